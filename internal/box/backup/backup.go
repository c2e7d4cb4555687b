// Package backup copies the folders that services own, so that they can go back with their program.
//
// A copy stands beside its folder, because only there one rename can exchange the two:
//
//	/var/lib/hello                              the folder
//	/var/lib/.hello.sluice-data/                only root can look into it
//	/var/lib/.hello.sluice-data/.partial        a copy that is being made
//	/var/lib/.hello.sluice-data/1.0@20261218T…  whole: what belonged to 1.0 when the roll of that time began
//	/var/lib/.hello.sluice-data/…Z.failed       what a build has written that did not pass its gate then
//
// The attacker here is the service. It owns the folder, and can change it while it is copied. They want root to read
// or to change a file that they can't touch themselves, to fill the disk or the memory, or to have root wait for ever.
// So each entry is opened relative to an open folder, and no link in the folder is followed. Of the links that lead to
// the folder, only root's are: see Locate. Nobody but root can reach the copy.
//
// Not promised: a hard link from outside the folder, which leads to the newer file after the exchange; and what a
// symbolic link in the folder leads to.
package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/intake"
	"sluice/internal/durable"
	"sluice/internal/layout"
)

const (
	holder    = ".sluice-data" // ends the name of the folder with the copies
	partial   = ".partial"     // the copy that is being made
	discarded = ".discarded"   // the copy that is being removed
	givenUp   = ".given-up"    // made by the box's owner: the copy of the open roll is lost for good
	locked    = ".lock"
)

// A Folder is one folder of a service.
type Folder struct {
	root layout.Root
	disk *durable.Disk
	path string // below root, without links
	at   string // the same, with root
}

// Open finds a folder of a service, which need not be there. Nobody but root may be able to change what is above it,
// because root renames there. The error is intake.ErrRejected if somebody can. If the folder is a link, Open does not
// follow it.
func Open(root layout.Root, disk *durable.Disk, folder string) (Folder, error) {
	parent, name := path.Split(strings.TrimRight(folder, "/"))
	above, err := intake.OnlyRoots(root, parent)
	if err != nil {
		return Folder{}, fmt.Errorf("%q can't be kept: %w", folder, err)
	}
	at := path.Join(above, name)
	return Folder{root, disk, at, root.Join(at)}, nil
}

// Path returns where the folder is on the box. There is no link above it.
func (f Folder) Path() string { return f.path }

// Holder returns the folder with the copies.
func Holder(folder string) string {
	return filepath.Join(filepath.Dir(folder), "."+filepath.Base(folder)+holder)
}

// Name names a copy: the version that it belongs to, and when the roll began that it was made for.
func Name(version string, began time.Time) string { return version + "@" + began.UTC().Format(stamp) }

// Failed names what a version has written in a roll that it did not survive. Nobody goes back to that.
func Failed(version string, began time.Time) string { return Name(version, began) + failed }

const (
	stamp  = "20060102T150405.000000000Z"
	failed = ".failed"
)

func (f Folder) in(name string) string { return filepath.Join(Holder(f.at), name) }

func (f Folder) openHolder() (*os.File, error) {
	return os.OpenFile(Holder(f.at), unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
}

// HasHolder reports whether the folder with the copies is there.
func (f Folder) HasHolder() bool { return inode(Holder(f.at)) != 0 }

// Inode returns the inode of the copy that is being made, by which Return knows it; 0 if there is none.
func (f Folder) Inode() int64 { return inode(f.in(partial)) }

func inode(at string) int64 {
	st, err := os.Lstat(at)
	if err != nil {
		return 0
	}
	return int64(st.Sys().(*syscall.Stat_t).Ino)
}

// lock keeps two programs from working on the same copies. One that was told to stop may take its time.
func (f Folder) lock(ctx context.Context) (*durable.Lock, error) {
	return durable.Acquire(ctx, f.in(locked))
}

// Begin makes a copy while the service runs. It needs not be whole: Complete copies again what has changed.
// If there is no room, older copies go, also those of siblings: the other folders of the same component. If that would
// not help, they stay, and the error is unix.ENOSPC.
func (f Folder) Begin(ctx context.Context, siblings ...Folder) error {
	if err := f.makeParents(); err != nil {
		return err
	}
	if err := f.disk.Mkdir(Holder(f.at), 0o700); err != nil {
		return err
	}
	lock, err := f.lock(ctx)
	if err != nil {
		return err
	}
	defer lock.Release()
	for _, leftover := range []string{partial, discarded, givenUp} {
		if err := f.erase(ctx, leftover); err != nil {
			return err
		}
	}
	there, err := f.copyable()
	if err != nil {
		return err
	}
	if !there { // a file says so
		return f.disk.WriteFile(f.in(partial), nil, 0o600)
	}
	if err := errors.Join(f.tryExchange(), f.erase(ctx, partial)); err != nil {
		return err
	}
	if err := f.makeRoom(ctx, siblings); err != nil {
		return err
	}
	if err := f.copy(ctx, false); err != nil {
		return errors.Join(err, f.erase(context.WithoutCancel(ctx), partial))
	}
	return nil
}

// tryExchange finds out now, and not on the way back, whether the filesystem can exchange two folders. NFS can't.
func (f Folder) tryExchange() error {
	a, b := f.in(partial+"/a"), f.in(partial+"/b")
	if err := errors.Join(os.MkdirAll(a, 0o700), os.MkdirAll(b, 0o700)); err != nil {
		return err
	}
	unflushed := *f.disk
	unflushed.Scratch = true
	err := unflushed.Exchange(a, b)
	if errors.Is(err, unix.EINVAL) { // renameat2(2)
		return fmt.Errorf("%q %w: its filesystem can't exchange two folders in one step", f.path, ErrUnfit)
	}
	return err
}

// copyable is there for a folder that is to be copied. Any link but that of DynamicUser= would hide the data.
func (f Folder) copyable() (bool, error) {
	if target, err := os.Readlink(f.at); err == nil && !f.leadsToPrivate(target) {
		return false, fmt.Errorf("%q %w: it is a link, to %q", f.path, ErrUnfit, target)
	}
	return f.there()
}

// there reports whether there is a folder. DynamicUser= makes a link to another place, which is kept by its own name.
func (f Folder) there() (bool, error) {
	st, err := os.Lstat(f.at)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case st.Mode()&fs.ModeSymlink != 0:
		return false, nil
	case !st.IsDir():
		return false, fmt.Errorf("%q is not a folder", f.path)
	}
	return true, nil
}

// Complete copies what has changed since Begin, and gives the copy its name. From then on it is whole, and on the
// disk. The service must not run. It may be called again.
func (f Folder) Complete(ctx context.Context, name string) error {
	if inode(f.in(name)) != 0 {
		return nil
	}
	lock, err := f.lock(ctx)
	if err != nil {
		return err
	}
	defer lock.Release()
	there, err := f.copyable()
	if err != nil {
		return err
	}
	if st, err := os.Lstat(f.in(partial)); err != nil || st.IsDir() != there {
		return errors.Join(err, fmt.Errorf("%q was created or removed after its copy began", f.path))
	}
	if there {
		if err := f.copy(ctx, true); err != nil {
			return err
		}
	}
	return f.disk.Rename(f.in(partial), f.in(name))
}

// Recall is Return for a copy that an earlier roll has made. Going back from that is Return with the names swapped, and
// the inode of what stands there now. 0 for the copy says that the folder was not known then: what is there is kept.
func (f Folder) Recall(ctx context.Context, name, newer string, copied int64) error {
	if copied == 0 && f.hasParent() {
		if err := errors.Join(f.disk.Mkdir(Holder(f.at), 0o700), f.none(name)); err != nil {
			return err
		}
	}
	return f.Return(ctx, name, newer, copied)
}

// none says by a file that there was no folder.
func (f Folder) none(name string) error {
	if inode(f.in(name)) != 0 {
		return nil
	}
	return f.disk.WriteFile(f.in(name), nil, 0o600)
}

// Return puts a copy back in the place of its folder, and keeps what stood there under the name newer. copied is the
// inode of the copy: once it stands in its place, all is done, so that Return may be called again. Without a whole copy
// nothing has started that could have changed the folder, so it stays.
func (f Folder) Return(ctx context.Context, name, newer string, copied int64) error {
	if err := f.checkNotLost(name, newer, copied); err != nil || !f.HasHolder() {
		return err
	}
	lock, err := f.lock(ctx)
	if err != nil {
		return err
	}
	defer lock.Release()
	whole, err := os.Lstat(f.in(name))
	if errors.Is(err, fs.ErrNotExist) {
		if copied != 0 && inode(f.in(newer)) == copied { // Recall was cut after it had exchanged them
			return f.disk.Exchange(f.at, f.in(newer))
		}
		return f.settle()
	}
	if err != nil {
		return err
	}
	is := inode(f.at)
	switch {
	case !whole.IsDir(): // there was none
		there, err := f.there()
		if there {
			err = f.disk.Rename(f.at, f.in(newer))
		} else if err == nil {
			err = f.none(newer)
		}
		if err != nil {
			return err
		}
		return f.disk.Remove(f.in(name))
	case copied == 0, is != copied && inode(f.in(name)) != copied:
		return fmt.Errorf("%q is not the copy that was made for this roll", f.in(name))
	case is == copied: // a run that was cut has exchanged them
	case is == 0: // the new build has moved it away
		if err := f.none(newer); err != nil {
			return err
		}
		return f.disk.Rename(f.in(name), f.at)
	default:
		if err := f.disk.Exchange(f.at, f.in(name)); err != nil {
			return err
		}
	}
	return f.disk.Rename(f.in(name), f.in(newer))
}

// checkNotLost returns an error if the copy is nowhere: neither whole, nor unfinished, nor back in its place. Its disk
// may not be mounted yet. To go on would start the old build on whatever the new one has left.
func (f Folder) checkNotLost(name, newer string, copied int64) error {
	if copied == 0 || f.Stands() == copied || f.Inode() == copied {
		return nil
	}
	for _, trace := range []string{name, newer, givenUp} {
		if inode(f.in(trace)) != 0 {
			return nil
		}
	}
	if !f.HasHolder() && inMemory(filepath.Dir(f.at)) { // it has gone at a boot, and the data with it
		return nil
	}
	return fmt.Errorf("the copy of %q is not in %q. Mount its disk. If the copy is lost, go on with the data as it is: "+
		"mkdir -p %q", f.path, Holder(f.path), path.Join(Holder(f.path), givenUp))
}

// inMemory reports whether a path is, or would be, on a filesystem that does not outlive a boot.
func inMemory(at string) bool {
	var st unix.Statfs_t
	err := unix.Statfs(at, &st)
	if errors.Is(err, unix.ENOENT) {
		return inMemory(filepath.Dir(at))
	}
	return err == nil && (uint32(st.Type) == unix.TMPFS_MAGIC || uint32(st.Type) == unix.RAMFS_MAGIC)
}

// settle makes durable what a run has renamed that was cut before its fsync.
func (f Folder) settle() error {
	return errors.Join(f.disk.SyncFolder(filepath.Dir(f.at)), f.disk.SyncFolder(Holder(f.at)))
}

// Copied returns the inode of a copy, or of the file which says that there was no folder; 0 if there is neither.
func (f Folder) Copied(name string) int64 { return inode(f.in(name)) }

// HasCopy reports whether there is a whole copy of this name.
func (f Folder) HasCopy(name string) bool {
	st, err := os.Lstat(f.in(name))
	return err == nil && st.IsDir()
}

// Stands returns the inode of what stands in the folder's place; 0 if there is nothing.
func (f Folder) Stands() int64 { return inode(f.at) }
