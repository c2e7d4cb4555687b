package backup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// An expendable is a copy that may go before its time.
type expendable struct {
	Kept
	of Folder
}

// makeRoom returns ENOSPC if a copy has no room. Other copies of the folder and of its siblings go for it, but only if
// that helps: they may be all that is left of what a release had.
func (f Folder) makeRoom(ctx context.Context, siblings []Folder) error {
	need, err := f.needs(ctx)
	if err != nil || need == 0 {
		return err
	}
	free, err := f.free()
	if err != nil || free >= need {
		return err
	}
	copies, protected, err := f.expendables(siblings)
	if err != nil {
		return err
	}
	without := free
	for _, c := range copies {
		if err := c.measure(ctx, &without); err != nil {
			return err
		}
	}
	for ; without >= need && len(copies) > 0; copies = copies[1:] {
		if err := copies[0].of.discard(ctx, copies[0].name()); err != nil {
			return err
		}
		if free, err = f.free(); err != nil || free >= need {
			return err
		}
	}
	var hint string
	if protected != "" {
		hint = fmt.Sprintf(" (%q stays for `sluice rollback -with-data`: remove it if you can do without)", protected)
	}
	return fmt.Errorf("a copy of %q needs %d MiB, and %d are left%s: %w", f.path, need>>20+1, max(0, free>>20), hint,
		unix.ENOSPC)
}

// expendables returns the copies on the folder's filesystem in the order in which they go: those of failed builds, then
// the others, each the oldest first. The newest copy of a build that did not fail is the way back from the release that
// runs, so it is never among them. protected is its path.
func (f Folder) expendables(siblings []Folder) (copies []expendable, protected string, _ error) {
	var failed, older []expendable
	for _, folder := range append([]Folder{f}, siblings...) {
		if device(Holder(folder.at)) != device(Holder(f.at)) {
			continue
		}
		kept, err := folder.List()
		if err != nil {
			return nil, "", err
		}
		newest := true
		for _, k := range slices.Backward(kept) {
			switch {
			case k.Failed:
				failed = append(failed, expendable{k, folder})
			case !newest:
				older = append(older, expendable{k, folder})
			default:
				newest = false
				protected = cmp.Or(protected, k.Path)
			}
		}
	}
	oldestFirst := func(a, b expendable) int { return a.Began.Compare(b.Began) }
	slices.SortStableFunc(failed, oldestFirst)
	slices.SortStableFunc(older, oldestFirst)
	return append(failed, older...), protected, nil
}

// device returns the filesystem that a path is on; 0 if it is not there.
func device(at string) uint64 {
	var st unix.Stat_t
	if unix.Lstat(at, &st) != nil {
		return 0
	}
	return uint64(st.Dev)
}

// measure adds what the copy takes.
func (c expendable) measure(ctx context.Context, bytes *int64) error {
	holder, err := c.of.openHolder()
	if err != nil {
		return err
	}
	defer holder.Close()
	return measure(ctx, holder, c.name(), 0, bytes)
}

// free returns how many bytes copies may still take.
func (f Folder) free() (int64, error) {
	var is unix.Statfs_t
	err := unix.Statfs(Holder(f.at), &is)
	return availableBytes(is) - totalBytes(is)/spared, err
}

func availableBytes(fs unix.Statfs_t) int64 { return int64(fs.Bavail) * int64(fs.Bsize) }
func totalBytes(fs unix.Statfs_t) int64     { return int64(fs.Blocks) * int64(fs.Bsize) }

// needs returns how many bytes a copy takes; 0 if the filesystem lets files share them.
func (f Folder) needs(ctx context.Context) (bytes int64, _ error) {
	above, err := os.OpenFile(filepath.Dir(f.at), unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return 0, err
	}
	defer above.Close()
	if f.shares() {
		return 0, nil
	}
	return bytes, measure(ctx, above, filepath.Base(f.at), 0, &bytes)
}

// measure adds what a folder takes. The service is at work: what can't be read now is not counted. So room asks again
// while the folder is copied.
func measure(ctx context.Context, above *os.File, name string, deep int, bytes *int64) error {
	dir, err := open(above, name, unix.O_DIRECTORY)
	if err != nil || deep == maxDepth {
		return nil
	}
	defer dir.Close()
	_ = each(dir, func(entry string) error {
		st, err := look(dir, entry)
		if err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			return measure(ctx, dir, entry, deep+1, bytes)
		}
		if err == nil {
			*bytes += int64(st.Blocks) * 512 // whatever the filesystem's blocks are (statx(2))
		}
		return ctx.Err()
	})
	return ctx.Err()
}

// shares reports whether two files can share what they hold, so that a copy takes neither room nor time.
func (f Folder) shares() bool {
	var fds [2]int
	for i := range fds {
		var err error
		if fds[i], err = unix.Open(Holder(f.at), unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600); err != nil {
			return false
		}
		defer unix.Close(fds[i])
	}
	_, err := unix.Write(fds[0], make([]byte, os.Getpagesize()))
	return err == nil && unix.IoctlFileClone(fds[1], fds[0]) == nil
}
