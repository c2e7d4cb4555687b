package impact

import (
	"maps"
	"slices"
	"strings"

	"sluice/internal/contract"
)

// A comparison tells how the files of two builds differ. Both may have 65,536, and a service may list them all.
type comparison struct {
	old, new contract.Index
	changed  []string
	sockets  []string // the names of the socket units among them
}

func compare(from, to contract.Manifest) comparison {
	c := comparison{old: from.Index(), new: to.Index(), changed: ChangedFiles(from, to)}
	for _, file := range c.changed {
		if name, isUnit := strings.CutPrefix(file, contract.UnitsFolder); isUnit && strings.HasSuffix(name, ".socket") {
			c.sockets = append(c.sockets, name)
		}
	}
	return c
}

func (c comparison) inOld(path string) bool { return c.old.Has(path) }
func (c comparison) inNew(path string) bool { return c.new.Has(path) }

// changedInputs returns what differs of the files that a service reads. The lists of both builds count.
func (c comparison) changedInputs(was, is contract.Restart) []string {
	if len(was.Inputs) == 0 || len(is.Inputs) == 0 {
		return c.changed
	}
	own := []string{contract.UnitsFolder + contract.UnitFile(is.Unit)}
	return slices.DeleteFunc(slices.Concat(own, was.Inputs, was.Reload, is.Inputs, is.Reload), func(path string) bool {
		before, _ := c.old.File(path)
		after, _ := c.new.File(path)
		return same(before, after)
	})
}

// same reports whether two files have the same bytes and mode. The zero value is a file that is not there.
func same(a, b contract.File) bool { return a.SHA256 == b.SHA256 && a.Mode == b.Mode }

// Differs reports whether a path leads to other bytes or another mode in one build than in the other.
func Differs(path string, a, b contract.Manifest) bool {
	inA, _ := a.File(path)
	inB, _ := b.File(path)
	return !same(inA, inB)
}

// ChangedFiles returns the files and links that are not the same in two builds, sorted.
func ChangedFiles(a, b contract.Manifest) []string {
	var changed []string
	left := make(map[string]contract.File, len(b.Files))
	for _, f := range b.Files {
		left[f.Path] = f
	}
	for _, f := range a.Files {
		if left[f.Path] != f {
			changed = append(changed, f.Path)
		}
		delete(left, f.Path)
	}
	changed = slices.AppendSeq(changed, maps.Keys(left))
	for _, links := range []map[string]string{a.Links, b.Links} {
		for at := range links {
			if a.Links[at] != b.Links[at] {
				changed = append(changed, at)
			}
		}
	}
	slices.Sort(changed)
	return slices.Compact(changed)
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}
