package draft

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/phrase"
)

// An update brings a draft into a folder that somebody has edited. It is a three-way merge, file by file. First it
// plans, and prepares each file in the workplace. Then it takes these steps, and a kill after each leaves:
//
//	write the old record with Pending   the old files, which are not packed until the next run
//	remove and rename, file by file     each file old or new. Pending tells which, so the next run has the right base
//	write the new record                the new folder
type update struct {
	*draft
	disk               *durable.Disk
	base, ours, theirs listing
	steps              []step
	pending            map[string]change
	kept               []string        // the files whose edits are kept
	started            map[string]bool // the paths in the user's ExecStart= lines
	hasAside           bool
}

// A step renames a prepared file into the user's folder, or removes a file there.
type step struct {
	rel    string
	from   string // "" to remove it
	edited bool   // it has the user's work in it, which must survive a power cut
}

// asideFolder has the side of each conflict that has lost.
const asideFolder = bundle.DraftPrefix + "/aside"

// update merges a draft, of which fresh is the record, into the existing folder.
func (d *draft) update(ctx context.Context, disk *durable.Disk, fresh record) error {
	folder := d.request.Folder
	ours, err := list(ctx, folder)
	if err != nil {
		return err
	}
	last, err := readRecord(folder)
	if errors.Is(err, fs.ErrNotExist) {
		last = d.unknownBase(ours, fresh.Files)
	} else if err != nil {
		return err
	}
	last.settle(ours)
	for _, line := range last.Warnings {
		d.warn("%s", line)
	}
	d.said = slices.DeleteFunc(slices.Clone(d.said), func(line string) bool { return slices.Contains(last.Guesses, line) })
	u := &update{draft: d, disk: disk, base: last.Files, ours: ours, theirs: fresh.Files, pending: map[string]change{}}
	if err := u.plan(); err != nil {
		return err
	}
	if len(u.steps) > 0 {
		last.Pending = u.pending
		last.Warnings = d.warned
		if err := last.write(disk, folder); err != nil {
			return err
		}
	}
	for _, step := range u.steps {
		if err := u.take(step); err != nil {
			return fmt.Errorf("updating %q: %w. Mend that, and run the command again", folder, err)
		}
	}
	return fresh.write(disk, folder)
}

// unknownBase stands in for the record of a folder that has none.
func (d *draft) unknownBase(ours, theirs listing) record {
	base := listing{}
	if ours[contract.ManifestName].absent() {
		return record{Files: base}
	}
	var others []string
	for rel := range ours {
		if theirs[rel].absent() {
			others = append(others, rel)
		}
	}
	for rel := range theirs {
		// A unit that is missing may have been removed, and the user's manifest does not list it.
		if !ours[rel].absent() || !contract.MayLink(rel) {
			base[rel] = entry{Unknown: true}
		}
	}
	d.warn("%q has no record of what was generated, so your edits can't be told from the old release. Units and settings "+
		"stay as they are, and other files are replaced. From now on there is a record", d.request.Folder)
	if slices.Sort(others); len(others) > 0 {
		d.warn("not in the new release: %s. Remove what is not yours", phrase.Some(others, maxNamed))
	}
	return record{Files: base}
}

// take takes one step.
func (u *update) take(s step) error {
	disk := *u.disk
	disk.Scratch = !s.edited // the source has all others
	at := filepath.Join(u.request.Folder, s.rel)
	if s.from == "" {
		if err := disk.Remove(at); err != nil {
			return err
		}
		for dir := path.Dir(s.rel); dir != "." && syscall.Rmdir(filepath.Join(u.request.Folder, dir)) == nil; {
			dir = path.Dir(dir)
		}
		return nil
	}
	if err := u.makeRoom(&disk, s.rel); err != nil {
		return err
	}
	return disk.Rename(s.from, at)
}

// makeRoom prepares the place of a file in the user's folder.
func (u *update) makeRoom(disk *durable.Disk, rel string) error {
	at := filepath.Join(u.request.Folder, rel)
	info, err := os.Lstat(at)
	switch {
	case err != nil:
		return makeFolder(filepath.Dir(at))
	case rel == platformsFolder:
		return disk.Rename(at, filepath.Join(u.work, "replaced"))
	case info.IsDir():
		return removeEmpty(at)
	case u.ours[rel].absent() && !bundle.IsBookkeeping(rel): // made meanwhile, or the filesystem ignores case
		return fmt.Errorf("%q is in the way", at)
	}
	return nil
}

// removeEmpty removes a folder that has nothing but folders.
func removeEmpty(dir string) error {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			_ = removeEmpty(filepath.Join(dir, e.Name())) // the last line says so
		}
	}
	return os.Remove(dir)
}
