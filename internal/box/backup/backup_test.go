package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/intake"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/test/cut"
	"sluice/test/fault"
	"sluice/test/golden"
)

var began = time.Date(2026, 12, 18, 4, 50, 0, 0, time.UTC)

// A shelf is a service's folder, in a place of its own.
type shelf struct {
	t testing.TB
	Folder
}

// newShelf makes one on a real filesystem: what a copy can hold, and how it is made, is the filesystem's affair.
func newShelf(t testing.TB, kind string) *shelf {
	t.Helper()
	root := t.TempDir()
	if kind != "" {
		cut.New(t, kind, root)
	}
	return newShelfIn(t, root, &durable.Disk{})
}

func newShelfIn(t testing.TB, root string, disk *durable.Disk) *shelf {
	t.Helper()
	s := &shelf{t: t}
	s.must(os.MkdirAll(filepath.Join(root, "lib"), 0o755))
	var err error
	s.Folder, err = Open(layout.Root(root), disk, "/lib/hello")
	s.must(err)
	return s
}

func (s *shelf) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *shelf) write(name, text string) {
	s.t.Helper()
	at := filepath.Join(s.at, name)
	s.must(os.MkdirAll(filepath.Dir(at), 0o755))
	s.must(os.WriteFile(at, []byte(text), 0o640))
}

// settleDown waits until nothing counts as just changed. A ctime can't be set.
func settleDown() { time.Sleep(settled + 100*time.Millisecond) }

// picture has all that a copy has to have, except for what access changes.
func (s *shelf) picture(at string) string {
	s.t.Helper()
	var out strings.Builder
	names := map[uint64]string{}
	s.must(filepath.WalkDir(at, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel(at, path)
		info, err := e.Info()
		if err != nil {
			return err
		}
		st := info.Sys().(*syscall.Stat_t)
		fmt.Fprintf(&out, "%s %s %d:%d", rel, info.Mode(), st.Uid, st.Gid)
		if rel != "." { // xfs gives a folder that moves another mtime
			fmt.Fprintf(&out, " %s", info.ModTime().Format(time.RFC3339Nano))
		}
		if first, linked := names[st.Ino]; linked {
			fmt.Fprintf(&out, " = %s", first)
		}
		names[st.Ino] = rel
		attributes, err := attributesOf(path)
		s.must(err)
		slices.Sort(attributes)
		for _, a := range attributes {
			value := make([]byte, 4096)
			n, _ := unix.Lgetxattr(path, a, value)
			fmt.Fprintf(&out, " %s=%x", a, value[:max(n, 0)])
		}
		switch {
		case info.Mode().IsRegular() && st.Size < 1<<20:
			data, err := os.ReadFile(path)
			s.must(err)
			fmt.Fprintf(&out, " %q", data)
		case info.Mode().IsRegular() && st.Size < 1<<30:
			data, err := os.ReadFile(path)
			s.must(err)
			fmt.Fprintf(&out, " %x", sha256.Sum256(data))
		case info.Mode().IsRegular():
			fmt.Fprintf(&out, " %d bytes, holes: %v", st.Size, st.Blocks*512 < st.Size)
		case e.Type()&fs.ModeSymlink != 0:
			to, _ := os.Readlink(path)
			fmt.Fprintf(&out, " -> %s", to)
		}
		fmt.Fprintln(&out)
		return nil
	}))
	return out.String()
}

// fill makes one of everything that a service may keep.
func (s *shelf) fill() {
	s.t.Helper()
	s.write("db", "one")
	s.write("wal/1", "log")
	s.write("wal/2", "log")
	s.write("deep/er/and/deeper", "x")
	s.must(os.Symlink("/etc/passwd", filepath.Join(s.at, "link")))
	s.must(os.Link(filepath.Join(s.at, "db"), filepath.Join(s.at, "wal/same")))
	s.must(unix.Mkfifo(filepath.Join(s.at, "fifo"), 0o620))
	s.must(unix.Mknod(filepath.Join(s.at, "socket"), unix.S_IFSOCK|0o666, 0))
	s.must(os.WriteFile(filepath.Join(s.at, "hole"), nil, 0o600))
	s.must(os.Truncate(filepath.Join(s.at, "hole"), 10<<30))
	f, err := os.OpenFile(filepath.Join(s.at, "hole"), os.O_WRONLY, 0)
	s.must(err)
	_, err = f.WriteAt([]byte("in the middle"), 5<<30)
	s.must(errors.Join(err, f.Close()))
	s.must(os.Chmod(filepath.Join(s.at, "deep/er"), 0o500))
	s.must(os.Chtimes(filepath.Join(s.at, "wal/1"), began, began.Add(-time.Hour)))
	s.must(unix.Lsetxattr(filepath.Join(s.at, "db"), "user.note", []byte("kept"), 0))
	if os.Geteuid() == 0 {
		s.must(os.Lchown(filepath.Join(s.at, "link"), 61234, 61235))
		s.must(os.Chown(filepath.Join(s.at, "wal/2"), 61234, 61235))
		s.must(os.Chmod(filepath.Join(s.at, "wal/2"), 0o750|fs.ModeSetuid|fs.ModeSetgid))
		s.must(os.Chown(s.at, 61234, 61235))
	}
}

// What comes back is what was there, and what stood there meanwhile is kept. No change is missed, however it is
// hidden.
func TestComesBackAsItWas(t *testing.T) {
	for _, kind := range cut.Kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s, ctx := newShelf(t, kind), context.Background()
			s.fill()
			for _, name := range []string{"sized", "renamed", "gone", "mapped", "kind"} {
				s.write(name, "old "+name)
			}
			s.must(errors.Join(os.Mkdir(filepath.Join(s.at, "a"), 0o755), os.Mkdir(filepath.Join(s.at, "b"), 0o755)))
			for _, name := range []string{"a", "b"} { // within one tick of the clock
				s.must(os.WriteFile(filepath.Join(s.at, name, "f"), []byte(name), 0o644))
			}
			for _, name := range []string{"grown", "shrunk"} {
				s.write(name, strings.Repeat("x", 2*large+large/2))
			}
			mapped, err := os.OpenFile(filepath.Join(s.at, "mapped"), os.O_RDWR, 0)
			s.must(err)
			page, err := unix.Mmap(int(mapped.Fd()), 0, 10, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
			s.must(err)
			page[0] = 'O' // dirty: what follows changes no time, unless it is cleaned
			settleDown()
			s.disk.Fault = &fault.Points{Seen: func(_ int, op, _ string) {
				if op == "flush" { // when all has been copied
					page[1] = 'L'
				}
			}}
			s.must(s.Begin(ctx))
			s.disk.Fault = nil
			inode := s.Inode()

			s.must(errors.Join(unix.Munmap(page), mapped.Close()))
			st, err := os.Stat(filepath.Join(s.at, "sized"))
			s.must(err)
			s.write("sized", "new sized")
			s.must(os.Chtimes(filepath.Join(s.at, "sized"), st.ModTime(), st.ModTime()))
			s.write("grown", strings.Repeat("x", large+5)+"y"+strings.Repeat("x", 2*large))
			s.write("shrunk", strings.Repeat("x", large+large/3)+"y")
			s.write("other", "x")
			s.must(os.Rename(filepath.Join(s.at, "other"), filepath.Join(s.at, "renamed")))
			for _, step := range [][2]string{{"a", "c"}, {"b", "a"}, {"c", "b"}} {
				s.must(os.Rename(filepath.Join(s.at, step[0]), filepath.Join(s.at, step[1])))
			}
			s.must(os.Remove(filepath.Join(s.at, "gone")))
			s.must(os.Remove(filepath.Join(s.at, "kind")))
			s.write("kind/of", "folder")
			s.must(os.Chmod(filepath.Join(s.at, "wal/1"), 0o600))
			s.must(unix.Lremovexattr(filepath.Join(s.at, "db"), "user.note"))
			old := s.picture(s.at)
			s.must(s.Complete(ctx, Name("1.0", began)))

			s.write("db", "migrated")
			s.must(os.RemoveAll(filepath.Join(s.at, "wal")))
			newer := s.picture(s.at)
			for range 2 { // a run that was cut is repeated
				s.must(s.Return(ctx, Name("1.0", began), Name("2.0", began), inode))
				if got := s.picture(s.at); got != old {
					t.Errorf("it came back as\n%s\nand was\n%s", got, old)
				}
				if got := s.picture(s.in(Name("2.0", began))); got != newer {
					t.Errorf("kept is\n%s\nand was\n%s", got, newer)
				}
			}
		})
	}
}

// What has not changed since the first time is not copied again.
func TestCopiesOnlyWhatChanged(t *testing.T) {
	s, ctx := newShelf(t, "ext4"), context.Background()
	s.fill()
	settleDown()
	s.must(s.Begin(ctx))
	before := inode(s.in(partial + "/deep/er/and/deeper"))
	changed := inode(s.in(partial + "/db"))
	s.write("db", "two")
	s.must(s.Complete(ctx, "1.0"))
	if after := inode(s.in("1.0/deep/er/and/deeper")); after != before {
		t.Error("a file was copied again that had not changed")
	}
	if after := inode(s.in("1.0/db")); after == changed {
		t.Error("a file that had changed was not copied again")
	}
}

func TestRefuses(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can make these")
	}
	for name, spoil := range map[string]func(*shelf){
		"a device": func(s *shelf) { s.must(unix.Mknod(filepath.Join(s.at, "a/dev"), unix.S_IFCHR, 259)) },
		"a mount": func(s *shelf) {
			at := filepath.Join(s.at, "a")
			s.must(unix.Mount("none", at, "tmpfs", 0, ""))
			s.t.Cleanup(func() { _ = unix.Unmount(at, unix.MNT_DETACH) })
		},
		"an immutable file": func(s *shelf) {
			f, err := os.Open(filepath.Join(s.at, "a/f"))
			s.must(err)
			defer f.Close()
			s.must(unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, unix.STATX_ATTR_IMMUTABLE))
		},
		"folders without end": func(s *shelf) {
			at := s.at
			for range maxDepth {
				at = filepath.Join(at, "d")
			}
			s.must(os.MkdirAll(at, 0o755))
		},
		"a file in its place": func(s *shelf) {
			s.must(errors.Join(os.RemoveAll(s.at), os.WriteFile(s.at, nil, 0o644)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShelf(t, "ext4")
			s.write("a/f", "x")
			spoil(s)
			golden.Wording(t, s.Begin(context.Background()))
			if inode(s.in(partial)) != 0 {
				t.Error("a part of a copy was left")
			}
		})
	}
	t.Run("above it somebody else", func(t *testing.T) {
		s := newShelf(t, "")
		s.must(os.Chown(filepath.Dir(s.at), 61234, 61234))
		if _, err := Open(s.root, s.disk, "/lib/hello"); !errors.Is(err, intake.ErrRejected) {
			t.Error(err)
		}
	})
}

// A full disk is told before anything is copied. Copies stay if to remove them would not be enough.
func TestRoom(t *testing.T) {
	s, ctx := newShelf(t, "ext4"), context.Background() // of 32 MiB
	s.write("db", strings.Repeat("x", 3<<20))
	for _, name := range []string{Name("1.0", began), Failed("1.1", began.Add(time.Hour))} {
		s.must(s.Begin(ctx))
		s.must(s.Complete(ctx, name))
	}
	s.write("more", strings.Repeat("x", 11<<20))
	if err := s.Begin(ctx); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("there is no room, and %v", err)
	}
	if s.versions() != "1.0 1.1" || inode(s.in(partial)) != 0 {
		t.Errorf("%s is left", s.versions())
	}
}

func TestPrune(t *testing.T) {
	s, ctx := newShelf(t, ""), context.Background()
	s.write("db", "x")
	for _, at := range []time.Time{began, began.Add(time.Hour)} {
		s.must(s.Begin(ctx))
		s.must(s.Complete(ctx, Name("1.0", at)))
	}
	s.must(s.Begin(ctx)) // and then it was killed
	for _, row := range []struct {
		after time.Duration
		left  int
	}{{time.Hour, 2}, {contract.DataRetention, 1}, {contract.DataRetention + 2*time.Hour, 0}} {
		s.must(s.Prune(ctx, began.Add(row.after)))
		if kept, err := s.List(); err != nil || len(kept) != row.left || s.Inode() != 0 {
			t.Errorf("after %s %v is left, %v", row.after, kept, err)
		}
	}
	if inode(Holder(s.at)) != 0 {
		t.Error("the folder with the copies is left")
	}
}
