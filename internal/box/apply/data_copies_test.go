package apply

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/backup"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// copies returns component and version of each copy that the box lists; "?" for a component that is not known.
func (b *testbox) copies() []string {
	b.t.Helper()
	known, unknown, err := ListCopies(b.root)
	b.must(err)
	known["?"] = unknown
	var listed []string
	for name, copies := range known {
		for _, k := range copies {
			listed = append(listed, string(name)+" "+k.Version)
		}
	}
	slices.Sort(listed)
	return listed
}

// ageCopies makes all copies of a folder older than they may get.
func (b *testbox) ageCopies(folder string) {
	b.t.Helper()
	copies, _ := filepath.Glob(b.root.Join(backup.Holder(folder) + "/*@*"))
	for _, at := range copies {
		version, _, _ := strings.Cut(filepath.Base(at), "@")
		b.must(os.Rename(at, filepath.Join(filepath.Dir(at), backup.Name(version, time.Now().Add(-contract.DataRetention)))))
	}
}

// A copy is listed and goes in time, whatever has become of its component.
func TestEveryCopyIsListedAndGoes(t *testing.T) {
	const folder = "/srv/a/b/c/shop" // where no search would find it
	upgrade := func(b *testbox) {
		b.stage("1", nil, nil)
		b.must(b.apply())
		b.stageDeclaring("2", "", folder)
		b.must(b.apply())
	}
	thrice := func(b *testbox, stage func(version string)) { // so that no set is left that names the folder
		for _, version := range []string{"3", "4", "5"} {
			stage(version)
			b.must(b.apply())
		}
	}
	for name, row := range map[string]struct {
		life func(*testbox)
		want string
	}{
		"removed": {func(b *testbox) {
			upgrade(b)
			b.refuse()
			b.must(b.apply())
		}, "edge 1"},
		"rolled back on a first install": {func(b *testbox) {
			b.stageDeclaring("2", "", folder)
			b.spoils("2", folder+"/rows")
			_ = b.apply()
		}, "edge 2"},
		"no data any more": {func(b *testbox) {
			upgrade(b)
			thrice(b, func(version string) { b.stage(version, nil, nil) })
		}, "edge 1"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.writeFile(folder+"/rows", "old")
			row.life(b)
			b.must(b.applier().Heal(t.Context(), false))
			if kept := b.copies(); !slices.Equal(kept, []string{row.want}) {
				t.Errorf("listed are %q", kept)
			}
			b.ageCopies(folder)
			b.must(b.applier().Heal(t.Context(), false))
			index, err := backup.ReadIndex(b.root)
			if exists(b.root.Join(backup.Holder(folder))) || len(index.Owners) > 0 || err != nil {
				t.Errorf("left are %q; the index has %v, %v", b.copies(), index.Owners, err)
			}
			if rows, err := os.ReadFile(b.root.Join(folder + "/rows")); string(rows) != "old" {
				t.Errorf("the data is %q, %v", rows, err)
			}
		})
	}
}

// If not even root's state of a component is left, its copies go when component sluice is healed.
func TestCopiesOfAComponentWithoutState(t *testing.T) {
	b := newBox(t)
	b.nextOwning()
	b.must(b.apply())
	b.must(os.RemoveAll(b.state.Path(layout.OptOf)))
	b.ageCopies(owned)
	if kept := b.copies(); !slices.Equal(kept, []string{"edge 1"}) {
		t.Errorf("listed are %q", kept)
	}
	pipeline := b.applier()
	pipeline.State.Name = layout.Pipeline
	b.must(pipeline.pruneData(t.Context()))
	if exists(b.root.Join(backup.Holder(owned))) {
		t.Errorf("left are %q", b.copies())
	}
}

// Copies that no index names are found: by the sets of their component, or else by a search. So are those that a
// damaged index named.
func TestCopiesWithoutAnIndex(t *testing.T) {
	const orphan = "/srv/forgotten"
	for name, lose := range map[string]func(string) error{
		"there is none": os.Remove,
		"it is damaged": func(at string) error { return os.WriteFile(at, []byte(`{"owners": [`), 0o644) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.backWithData()
			b.must(lose(b.state.Path(layout.Copies)))
			b.writeFile(backup.Holder(orphan)+"/"+backup.Name("7", time.Now())+"/rows", "")
			pipeline := b.applier()
			pipeline.State.Name = layout.Pipeline
			b.must(pipeline.pruneData(t.Context()))
			if kept := b.copies(); !slices.Equal(kept, []string{"? 7", "edge 1"}) {
				t.Errorf("listed are %q", kept)
			}
			b.ageCopies(orphan)
			b.must(pipeline.pruneData(t.Context()))
			if kept := b.copies(); !slices.Equal(kept, []string{"edge 1"}) {
				t.Errorf("listed are %q", kept)
			}
		})
	}
}

// The copy of an open roll is its way back, however old it is and whoever the index takes for its owner.
func TestCopyOfAnOpenRollStays(t *testing.T) {
	b := newBox(t)
	b.stageOwning("1")
	b.must(b.apply())
	b.stageOwning("2")
	idle := b.manager.Clone(b.root) // the box's own will be in the middle of a call
	b.manager.OnStart = func(string, *systemd.Unit) string {
		b.must(os.Remove(b.state.Path(layout.Copies)))
		b.ageCopies(owned)
		pipeline := b.applier()
		pipeline.State.Name = layout.Pipeline
		pipeline.Manager = idle
		b.must(pipeline.pruneData(t.Context()))
		return systemd.JobDone
	}
	b.must(b.apply())
	if kept := b.copies(); !slices.Equal(kept, []string{"edge 1"}) {
		t.Errorf("listed are %q", kept)
	}
}

// Tries of a build that never starts pile up no copies.
func TestBuildThatNeverRanKeepsNoCopy(t *testing.T) {
	b := newBox(t)
	b.writeFile("/srv/shop/rows", "old")
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.manager.OnStart = b.failsOn("2")
	two := b.stageDeclaring("2", "", "/srv/shop")
	_ = b.apply()
	b.ended(two, outcome.RolledBack, reason.Gate)
	if kept := b.copies(); len(kept) > 0 {
		t.Errorf("listed are %q", kept)
	}
}

// A removal names the copies that stay. With Purge none does.
func TestRemovalAndCopies(t *testing.T) {
	for _, purge := range []bool{false, true} {
		b := newBox(t)
		b.linkOwned()
		b.backWithData()
		a := b.applier()
		a.Purge = purge
		b.must(a.Remove(t.Context()))
		result, err := os.ReadFile(b.state.Path(layout.Result))
		b.must(err)
		holder := backup.Holder("/disk/b/edge")
		if exists(b.root.Join(holder)) == purge || strings.Contains(string(result), holder) == purge {
			t.Errorf("purge %v: listed are %q, and the result is %s", purge, b.copies(), result)
		}
	}
}
