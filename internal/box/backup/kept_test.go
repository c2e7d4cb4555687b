package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/test/cut"
	"sluice/test/fault"
	"sluice/test/tree"
)

// mounted returns a folder on a filesystem of its own.
func mounted(t *testing.T, kind string) string {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can mount")
	}
	s, at := &shelf{t: t}, t.TempDir()
	var options string
	switch kind {
	case "ext4", "xfs":
		cut.New(t, kind, at)
		return at
	case "overlay":
		layers := mounted(t, "ext4")
		for _, layer := range []string{"lower", "upper", "work"} {
			s.must(os.Mkdir(filepath.Join(layers, layer), 0o755))
		}
		options = fmt.Sprintf("lowerdir=%s/lower,upperdir=%[1]s/upper,workdir=%[1]s/work", layers)
	}
	s.must(unix.Mount(kind, at, kind, 0, options))
	t.Cleanup(func() { _ = unix.Unmount(at, unix.MNT_DETACH) })
	return at
}

// mapFile maps a file of the folder for writing, until the test ends.
func (s *shelf) mapFile(name string, size int) []byte {
	s.t.Helper()
	f, err := os.OpenFile(filepath.Join(s.at, name), os.O_RDWR, 0)
	s.must(err)
	defer f.Close()
	pages, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	s.must(err)
	s.t.Cleanup(func() { s.must(unix.Munmap(pages)) })
	return pages
}

// goBack is the way back from a build that has failed.
func (s *shelf) goBack(copied int64) {
	s.t.Helper()
	s.must(Task{Verb: Return, Name: Name("1.0", began), Newer: Failed("2.0", began),
		Folders: []contract.Copy{{Folder: s.path, Inode: copied}}}.Run(s.t.Context(), s.root, s.disk))
}

// versions returns the versions of the copies, the oldest first.
func (s *shelf) versions() string {
	s.t.Helper()
	kept, err := s.List()
	s.must(err)
	var versions []string
	for _, k := range kept {
		versions = append(versions, k.Version)
	}
	return strings.Join(versions, " ")
}

// Writes through a mapping are in the copy, also where they change no time. So are those of the build that fails.
func TestMappedWrites(t *testing.T) {
	shelves := map[string]*shelf{}
	mappings := map[string][][]byte{}
	for _, kind := range []string{"ext4", "xfs", "tmpfs", "overlay"} {
		s := newShelfIn(t, mounted(t, kind), &durable.Disk{})
		for name, size := range map[string]int{"index": 100, "pages": large + block} {
			s.write(name, strings.Repeat("-", size))
			pages := s.mapFile(name, size)
			pages[size-1] = 'a'
			mappings[kind] = append(mappings[kind], pages)
		}
		shelves[kind] = s
	}
	settleDown()
	for kind, s := range shelves {
		write := func(b byte) {
			for _, pages := range mappings[kind] {
				pages[len(pages)-1] = b
			}
		}
		s.must(s.Begin(t.Context()))
		copied := s.Inode()
		write('b')
		old := s.picture(s.at)
		s.must(s.Complete(t.Context(), Name("1.0", began)))
		s.mapFile("index", 100)[0] = 'c'
		s.goBack(copied)
		if got := s.picture(s.at); got != old {
			t.Errorf("%s: it came back as\n%s\nand was\n%s", kind, got, old)
		}
		if s.versions() != "2.0" {
			t.Errorf("%s: what the failed build wrote is not kept", kind)
		}
	}
}

// Of a failed build a copy is kept if it has changed anything, and only then.
func TestOnlyChangesOfAFailedBuildAreKept(t *testing.T) {
	in := func(s *shelf, name string) string { return filepath.Join(s.at, name) }
	changes := map[string]func(*shelf){
		"nothing":    nil,
		"a new file": func(s *shelf) { s.write("deep/new", "") },
		"a removal":  func(s *shelf) { s.must(os.Remove(in(s, "wal/1"))) },
		"a mode":     func(s *shelf) { s.must(os.Chmod(in(s, "wal"), 0o700)) },
		"a link": func(s *shelf) {
			var st unix.Stat_t
			s.must(errors.Join(unix.Lstat(in(s, "link"), &st), os.Remove(in(s, "link")),
				os.Symlink("/etc/shells", in(s, "link"))))
			s.must(unix.UtimesNanoAt(unix.AT_FDCWD, in(s, "link"), []unix.Timespec{st.Atim, st.Mtim},
				unix.AT_SYMLINK_NOFOLLOW))
		},
		"a byte in a hole, with the old time": func(s *shelf) {
			st, err := os.Stat(in(s, "hole"))
			s.must(err)
			f, err := os.OpenFile(in(s, "hole"), os.O_WRONLY, 0)
			s.must(err)
			_, err = f.WriteAt([]byte("x"), 7<<30)
			s.must(errors.Join(err, f.Close(), os.Chtimes(in(s, "hole"), st.ModTime(), st.ModTime())))
		},
	}
	for _, kind := range []string{"ext4", "overlay"} {
		disk := mounted(t, kind)
		for name, change := range changes {
			t.Run(kind+"/"+name, func(t *testing.T) {
				s := newShelfIn(t, filepath.Join(disk, name), &durable.Disk{})
				s.fill()
				old := s.picture(s.at)
				s.must(s.Begin(t.Context()))
				copied := s.Inode()
				s.must(s.Complete(t.Context(), Name("1.0", began)))
				want := ""
				if change != nil {
					change(s)
					want = "2.0"
				}
				for range 2 { // recovery may repeat it
					s.goBack(copied)
					if s.picture(s.at) != old || s.versions() != want {
						t.Errorf("kept is %q, want %q; it came back as\n%s", s.versions(), want, s.picture(s.at))
					}
				}
			})
		}
	}
}

// Copies of failed builds make room first, also those of another folder, and the newest good one never does.
func TestRoomIsMadeInOrder(t *testing.T) {
	const size = 1 << 20
	disk := mounted(t, "tmpfs")
	s := newShelfIn(t, disk, &durable.Disk{})
	s.must(unix.Mount("", disk, "", unix.MS_REMOUNT, "size=8M"))
	uploads, err := Open(s.root, s.disk, "/lib/uploads")
	s.must(err)
	sibling := &shelf{t, uploads}
	plant := func(of *shelf, name string) {
		s.must(os.MkdirAll(of.in(name), 0o700))
		s.must(os.WriteFile(of.in(name+"/db"), make([]byte, size), 0o600))
	}
	day := func(n int) time.Time { return began.AddDate(0, 0, n) }
	plant(s, Name("1", day(1)))
	plant(s, Name("2", day(2)))
	plant(s, Name("3", day(3)))
	plant(sibling, Failed("4", day(4)))
	plant(s, Failed("5", day(5)))
	s.write("db", strings.Repeat("x", size))
	// 6 MiB are taken, and 0.4 stay free. Each step takes one more.
	for step, want := range []string{"1 2 3 5 | 4", "1 2 3 5 | ", "1 2 3 | ", "2 3 | ", "3 | ", "3 | "} {
		s.must(os.WriteFile(filepath.Join(disk, "filling"), make([]byte, step*size), 0o600))
		err := s.Begin(t.Context(), uploads)
		if got := s.versions() + " | " + sibling.versions(); got != want {
			t.Errorf("step %d: kept are %q, want %q", step, got, want)
		}
		if full := step == 5; errors.Is(err, unix.ENOSPC) != full ||
			full && !strings.Contains(err.Error(), Name("3", day(3))) {
			t.Errorf("step %d: %v", step, err)
		}
		s.must(s.erase(t.Context(), partial))
	}
}

// A copy on another filesystem makes no room, so it stays.
func TestRoomIsNotMadeElsewhere(t *testing.T) {
	const size = 1 << 20
	disk := mounted(t, "tmpfs")
	s := newShelfIn(t, disk, &durable.Disk{})
	s.must(unix.Mount("", disk, "", unix.MS_REMOUNT, "size=2M"))
	s.write("db", strings.Repeat("x", size))
	elsewhere := newShelfIn(t, t.TempDir(), &durable.Disk{})
	s.must(os.MkdirAll(elsewhere.in(Failed("4", began)), 0o700))
	s.must(os.WriteFile(elsewhere.in(Failed("4", began)+"/db"), bytes.Repeat([]byte("x"), size), 0o600))
	if err := s.Begin(t.Context(), elsewhere.Folder); !errors.Is(err, unix.ENOSPC) || elsewhere.versions() != "4" {
		t.Errorf("it ended with %v, and kept are %q", err, elsewhere.versions())
	}
}

// A removal that is cut leaves nothing that a rollback would take for a whole copy.
func TestHalfACopyHasNoName(t *testing.T) {
	s := newShelfIn(t, tree.InMemory(t), &durable.Disk{})
	for i := range 20 {
		s.write(fmt.Sprint("segment", i), "x")
	}
	whole := s.picture(s.at)
	s.must(s.Begin(t.Context()))
	s.must(s.Complete(t.Context(), Name("1.0", began)))
	if err := s.Prune(&endsAfter{Context: t.Context(), checks: 10}, began.Add(2*contract.DataRetention)); err == nil {
		t.Fatal("the removal was not cut")
	}
	if s.HasCopy(Name("1.0", began)) && s.picture(s.in(Name("1.0", began))) != whole {
		t.Error("half a copy has the name of a whole one")
	}
	s.must(s.Prune(t.Context(), began.Add(2*contract.DataRetention)))
	if s.HasHolder() {
		t.Error("the rest of it is left")
	}
}

// endsAfter is a context that is cancelled once it has been asked so often.
type endsAfter struct {
	context.Context
	checks int
}

func (e *endsAfter) Err() error {
	if e.checks--; e.checks < 0 {
		return context.Canceled
	}
	return nil
}

// A way back that finds no copy says so, until the disk is there again or the owner of the box gives the copy up.
func TestLostCopy(t *testing.T) {
	s := newShelf(t, "ext4")
	s.write("db", "one")
	s.must(s.Begin(t.Context()))
	copied := s.Inode()
	s.must(s.Complete(t.Context(), "1.0"))
	s.write("db", "two")
	parent := filepath.Dir(s.at)
	for _, lose := range [][2]string{{parent, parent + ".away"}, {s.in("1.0"), parent + ".away"}} {
		s.must(os.Rename(lose[0], lose[1]))
		if err := s.Return(t.Context(), "1.0", "2.0", copied); err == nil || !strings.Contains(err.Error(), givenUp) {
			t.Errorf("without %s: %v", lose[0], err)
		}
		s.must(os.Rename(lose[1], lose[0]))
	}
	s.must(os.RemoveAll(Holder(s.at)))
	s.must(os.MkdirAll(s.in(givenUp), 0o755))
	s.must(s.Return(t.Context(), "1.0", "2.0", copied))

	// What was in memory has gone with its copy at a boot. No person can help that.
	s = newShelfIn(t, mounted(t, "tmpfs"), &durable.Disk{})
	s.must(os.Remove(filepath.Dir(s.at)))
	s.must(s.Return(t.Context(), "1.0", "2.0", copied))
}

// A filesystem on which the data could not go back is refused before anything is stopped.
func TestFilesystemWithoutExchange(t *testing.T) {
	s := newShelfIn(t, tree.InMemory(t), &durable.Disk{Fault: &fault.Points{Refuse: func(op, _ string) error {
		if op == "exchange" {
			return unix.EINVAL
		}
		return nil
	}}})
	s.write("db", "one")
	if err := s.Begin(t.Context()); !errors.Is(err, ErrUnfit) || s.Inode() != 0 {
		t.Error(err)
	}
}
