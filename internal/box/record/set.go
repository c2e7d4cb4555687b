package record

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/reason"
)

// CheckSet compares every file of a set with its manifest, whose digest must
// be want: bytes, modes, and that nothing else is there. Of a damaged set it still
// returns the manifest, if that is the signed one: files are put back by it.
func CheckSet(set string, want contract.Digest) (contract.Manifest, error) {
	return checkSet(set, want, time.Time{})
}

// CheckStaged is CheckSet for a set that may just have been staged: then files that nobody has touched since stage
// checked them are not read again. A roll would wait for that.
func CheckStaged(set string, want contract.Digest) (contract.Manifest, error) {
	st, err := os.Lstat(filepath.Join(set, contract.ManifestName)) // which stage writes last
	if err != nil {
		return CheckSet(set, want)
	}
	return CheckSince(set, want, Changed(st))
}

// CheckSince is CheckSet for a set that was checked just now, beginning at a time: files that nobody has touched since
// are not read again.
func CheckSince(set string, want contract.Digest, checked time.Time) (contract.Manifest, error) {
	var up unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &up); err != nil ||
		!justNow(checked, time.Now(), time.Duration(up.Nano())) {
		return CheckSet(set, want)
	}
	return checkSet(set, want, checked)
}

// moment is how long what was checked need not be read again. Later, a disk may have lost some of it.
const moment = time.Minute

// justNow reports whether something was a moment ago, on a machine that is up for so long. A power cut may have
// damaged what is older, and a clock that was set back tells nothing.
func justNow(at, now time.Time, up time.Duration) bool {
	age := now.Sub(at)
	return age >= 0 && age < min(moment, up)
}

// Changed is when a file was last changed, and not the time that its writer gave it (inode(7)).
func Changed(st fs.FileInfo) time.Time {
	return time.Unix(st.Sys().(*syscall.Stat_t).Ctim.Unix())
}

// checkSet is CheckSet for a set whose files were checked at a time, or never.
func checkSet(set string, want contract.Digest, checked time.Time) (contract.Manifest, error) {
	m, digest, err := Manifest(set)
	if err != nil {
		return contract.Manifest{}, err
	}
	if digest != want {
		return contract.Manifest{}, fmt.Errorf("%q: its manifest is not the one that was signed", set)
	}
	listed := map[string]bool{contract.ManifestName: true}
	for _, f := range m.Files {
		listed[f.Path] = true
	}
	if err := checkFiles(set, m.Files, checked); err != nil {
		return m, err
	}
	for at, to := range m.Links {
		listed[at] = true
		if err := checkLink(filepath.Join(set, filepath.FromSlash(at)), to); err != nil {
			return m, err
		}
	}
	return m, filepath.WalkDir(set, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		if rel, _ := filepath.Rel(set, path); !listed[filepath.ToSlash(rel)] {
			return fmt.Errorf("%q is not in the manifest", path)
		}
		return nil
	})
}

// checkFiles checks files on all processors, because a service may be down until its good set is checked. It returns
// the error of the first file in the list that is wrong.
func checkFiles(set string, files []contract.File, checked time.Time) error {
	errs, next := make([]error, len(files)), atomic.Int64{}
	var checking sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		checking.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(files)); i = next.Add(1) - 1 {
				errs[i] = checkFile(filepath.Join(set, filepath.FromSlash(files[i].Path)), files[i], checked)
			}
		})
	}
	checking.Wait()
	return cmp.Or(errs...)
}

func checkLink(path, want string) error {
	to, err := os.Readlink(path)
	if err == nil && to != want {
		err = fmt.Errorf("%q leads to %q, not to %q", path, to, want)
	}
	return err
}

func checkFile(path string, want contract.File, checked time.Time) error {
	st, err := os.Lstat(path)
	switch {
	case err != nil:
		return err
	case !st.Mode().IsRegular():
		return fmt.Errorf("%q is not a regular file", path)
	case st.Mode().Perm() != fs.FileMode(want.Mode):
		return fmt.Errorf("%q has mode %04o, not %04o", path, st.Mode().Perm(), want.Mode)
	case st.Size() != want.Size:
		return fmt.Errorf("%q has %d bytes, not %d", path, st.Size(), want.Size)
	}
	if Changed(st).Before(checked) {
		return nil
	}
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	got, _, err := contract.SumOf(f)
	if err != nil {
		return err
	}
	if got != want.SHA256 {
		return fmt.Errorf("%q does not match its signed digest", path)
	}
	return nil
}

// minFree is how much must be free below a component's folder so that records can be written.
const minFree = 256 << 10 // bytes

// Full says that nothing can be recorded of the component any more; "" if that is not so.
func (s State) Full() reason.Text {
	var st unix.Statfs_t // what root may use, and not only what everybody may
	if err := unix.Statfs(s.Path(layout.OptOf), &st); err != nil || int64(st.Bfree)*int64(st.Bsize) >= minFree {
		return ""
	}
	return reason.Of(reason.NoSpace, "the disk of %q is full, so problems there can't be recorded",
		s.Path(layout.OptOf)).Text()
}

// maxEdited is how many changed sets are kept. One more replaces the last.
const maxEdited = 9

// KeepEdited keeps what somebody has changed in a set that is replaced, which is at a folder now.
// What is as it was signed is in the new one.
func (s State) KeepEdited(folder string, m contract.Manifest) error {
	same := []error{s.Disk.Remove(filepath.Join(folder, contract.ManifestName))}
	for _, f := range m.Files {
		if path := filepath.Join(folder, filepath.FromSlash(f.Path)); checkFile(path, f, time.Time{}) == nil {
			same = append(same, s.Disk.Remove(path))
		}
	}
	for at, to := range m.Links {
		if path := filepath.Join(folder, filepath.FromSlash(at)); checkLink(path, to) == nil {
			same = append(same, s.Disk.Remove(path))
		}
	}
	edited := s.Path(layout.Edited)
	for n := 2; n <= maxEdited; n++ {
		if _, err := os.Lstat(edited); errors.Is(err, fs.ErrNotExist) {
			break
		}
		edited = fmt.Sprintf("%s-%d", s.Path(layout.Edited), n)
	}
	return errors.Join(append(same, s.Disk.RemoveTree(edited), s.Disk.Rename(folder, edited))...)
}

// Prune removes every set that nothing names, and what unfinished runs left. A set is
// named by a link (current, good, prior), by applied.json, by what is staged, and by an
// open journal. What the first roll took over from the owner stays: nobody else has a copy.
// The files of values go in the same way, and the secrets with them.
func (s State) Prune() error {
	entries, err := os.ReadDir(s.Path(layout.Sets))
	if err != nil {
		return err
	}
	named, values := map[contract.Version]bool{contract.BeforeSluice: true}, []string{string(s.Environment())}
	for _, link := range []layout.Place{layout.Current, layout.Good, layout.Prior} {
		target, err := os.Readlink(s.Path(link))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		named[contract.Version(filepath.Base(target))] = true
	}
	applied, err1 := Intact[contract.Applied](s, layout.Applied)
	staged, err2 := Intact[contract.Staged](s, layout.StagedRecord)
	journal, err3 := Intact[contract.Journal](s, layout.Journal)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	if applied != nil {
		named[applied.Version] = true
		values = append(values, string(applied.Values))
	}
	if staged != nil {
		named[staged.Version] = true
	}
	if journal != nil {
		named[journal.Target.Version] = true
		values = append(values, string(journal.Target.Values))
		if journal.Good != nil {
			named[journal.Good.Version] = true
			values = append(values, string(journal.Good.Values))
		}
	}
	var errs []error
	for _, e := range entries {
		if !named[contract.Version(e.Name())] && (strings.HasPrefix(e.Name(), ".") || e.IsDir()) {
			errs = append(errs, s.Disk.RemoveTree(s.Set(contract.Version(e.Name()))))
		}
	}
	files, _ := os.ReadDir(s.Path(layout.Environments)) // there is none without values
	for _, e := range files {
		if !slices.Contains(values, strings.TrimSuffix(e.Name(), secrets)) {
			remove := s.Disk.Remove
			if e.IsDir() {
				remove = s.Disk.RemoveTree
			}
			errs = append(errs, remove(s.EnvironmentFile(contract.Digest(e.Name()))))
		}
	}
	return errors.Join(errs...)
}
