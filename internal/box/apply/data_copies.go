package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"sluice/internal/box/backup"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/unit"
)

// The copies that rolls have left on a box. backup.Index names their folders. A pipeline of release a235723 keeps no
// index, so its copies are found by the sets that are left, and by one search.

// unknownOwner has the copies of which nobody knows the component.
const unknownOwner = contract.Component(layout.Pipeline)

// indexFolders notes that this component is about to keep copies of folders.
func (a *Applier) indexFolders(ctx context.Context, folders []backup.Folder) error {
	return a.updateIndex(ctx, func(index *backup.Index) {
		for _, f := range folders {
			index.Owners[f.Path()] = a.State.Name
		}
	})
}

func (a *Applier) updateIndex(ctx context.Context, change func(*backup.Index)) error {
	return backup.UpdateIndex(ctx, a.State.Root, a.State.Disk, a.report, change)
}

// withCopies returns those folders that have copies, among the ones that a component's sets declare and some more.
func withCopies(s record.State, more ...string) []string {
	declared := slices.Clone(more)
	sets, _ := filepath.Glob(s.Set("*"))
	for _, set := range sets {
		if m, _, err := record.Manifest(set); err == nil { // Repair tells of one that is damaged
			folders, _ := dataOf(m, set)
			declared = append(declared, folders...)
		}
	}
	var found []string
	for _, at := range declared {
		for _, at := range []string{at, cmp.Or(unit.Twin(at), at)} { // an older release may have had it there
			if f, err := backup.Open(s.Root, s.Disk, at); err == nil && f.HasHolder() {
				found = append(found, f.Path())
			}
		}
	}
	return found
}

// claim gives a component those of some folders that have no known owner.
func claim(index *backup.Index, name contract.Component, folders []string) {
	for _, at := range folders {
		if owner, indexed := index.Owners[at]; !indexed || owner == unknownOwner {
			index.Owners[at] = name
		}
	}
}

// openHolders opens the folders of an owner that have copies. The error names those that root may not touch.
func openHolders(root layout.Root, index backup.Index, owns func(contract.Component) bool) ([]backup.Folder, error) {
	var folders []backup.Folder
	var errs []error
	for _, at := range slices.Sorted(maps.Keys(index.Owners)) {
		if !owns(index.Owners[at]) {
			continue
		}
		f, err := backup.Open(root, nil, at)
		if err == nil && f.HasHolder() {
			folders = append(folders, f)
		} else if err != nil && exists(root.Join(backup.Holder(at))) {
			errs = append(errs, fmt.Errorf("the copies in %q stay until you remove them: %w", backup.Holder(at), err))
		}
	}
	return folders, errors.Join(errs...)
}

// ListCopies returns the copies on a box by their component, and those whose component nobody knows. Only root can see
// any. With an error it returns what it has found.
func ListCopies(root layout.Root) (known map[contract.Component][]backup.Kept, unknown []backup.Kept, _ error) {
	index, err := backup.ReadIndex(root)
	errs := []error{err}
	names, _ := record.Components(root) // a machine without any has no sets either
	for _, name := range names {
		claim(&index, name, withCopies(record.State{Root: root, Name: name}))
	}
	known = map[contract.Component][]backup.Kept{}
	for _, name := range slices.Compact(slices.Sorted(maps.Values(index.Owners))) {
		folders, err := openHolders(root, index, func(owner contract.Component) bool { return owner == name })
		errs = append(errs, err)
		for _, f := range folders {
			kept, err := f.List()
			if !errors.Is(err, os.ErrPermission) {
				errs = append(errs, err)
			}
			if len(kept) > 0 {
				known[name] = append(known[name], kept...)
			}
		}
	}
	unknown = known[unknownOwner]
	delete(known, unknownOwner)
	return known, unknown, errors.Join(errs...)
}

// copyHolders returns the folders with the copies of this component's data.
func (a *Applier) copyHolders() []string {
	index, _ := backup.ReadIndex(a.State.Root) // what the sets declare is still found
	claim(&index, a.State.Name, withCopies(a.State))
	folders, _ := openHolders(a.State.Root, index, func(owner contract.Component) bool {
		return owner == a.State.Name && owner != unknownOwner
	})
	var holders []string
	for _, f := range folders {
		holders = append(holders, backup.Holder(f.Path()))
	}
	return holders
}

// pruneData removes the copies of this component that are too old, whatever has become of it. Component sluice does so
// for those without a component. The caller holds the lock, and no roll is open.
func (a *Applier) pruneData(ctx context.Context) error {
	index, err := a.discoverCopies(ctx)
	if err != nil {
		return err
	}
	names, err := record.Components(a.State.Root)
	if err != nil {
		return err
	}
	folders, untouchable := openHolders(a.State.Root, index, func(owner contract.Component) bool {
		return owner == a.State.Name || a.State.Name == unknownOwner && !slices.Contains(names, owner)
	})
	for _, name := range names { // a roll of an older pipeline has not told the index
		if j := record.Optional[contract.Journal](record.State{Root: a.State.Root, Name: name}, layout.Journal); j != nil {
			folders = slices.DeleteFunc(folders, func(f backup.Folder) bool {
				return slices.ContainsFunc(j.Data, func(c contract.Copy) bool { return sameHolder(a.State.Root, f, c) })
			})
		}
	}
	if len(folders) == 0 {
		return untouchable
	}
	pruned := a.runDataTask(ctx, backup.Task{Verb: backup.Prune, Folders: asCopies(folders)}, nil, updateTime)
	// Only a folder whose copies were there a moment ago is forgotten: another may be on a disk that is not mounted.
	forgotten := a.updateIndex(ctx, func(now *backup.Index) {
		for _, f := range folders {
			if !f.HasHolder() && now.Owners[f.Path()] == index.Owners[f.Path()] {
				delete(now.Owners, f.Path())
			}
		}
	})
	return errors.Join(untouchable, pruned, forgotten)
}

// sameHolder reports whether a copy in a journal is of a folder. The journal may name it through a link.
func sameHolder(root layout.Root, f backup.Folder, c contract.Copy) bool {
	copied, err := backup.Open(root, nil, c.Folder)
	return err == nil && copied.Path() == f.Path()
}

// discoverCopies adds to the index the copies that it does not name yet, and returns it.
func (a *Applier) discoverCopies(ctx context.Context) (backup.Index, error) {
	var resolved []string
	good := a.State.Path(layout.Good)
	if m, _, err := record.Manifest(good); err == nil && a.State.Name != unknownOwner {
		// Those in a drop-in or with a specifier, only the manager knows.
		if resolved, err = a.owned(ctx, node.Build{Manifest: m, Set: good}); err != nil {
			a.report(fmt.Errorf("looking for copies of data: %w, ignoring", err))
		}
	}
	found := withCopies(a.State, resolved...)
	index, err := backup.ReadIndex(a.State.Root)
	searches := a.State.Name == unknownOwner && !index.Searched
	if searches {
		found = append(found, backup.Search(a.State.Root)...)
	}
	if err == nil && len(found) == 0 && !searches {
		return index, nil
	}
	err = a.updateIndex(ctx, func(now *backup.Index) {
		claim(now, a.State.Name, found)
		now.Searched = now.Searched || searches
		index = *now
	})
	return index, err
}
