package durable

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"sluice/test/fault"
	"sluice/test/tree"
)

// The order of system calls is the whole promise of a durable write.
func TestWriteFileOrder(t *testing.T) {
	var ops []string
	d := &Disk{Fault: &fault.Points{Seen: func(_ int, op, _ string) { ops = append(ops, op) }}}
	path := filepath.Join(t.TempDir(), "f")
	if err := d.WriteFile(path, []byte("x"), 0o640); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(ops, ", "); got != "create, write, fsync, rename, fsync folder" {
		t.Error(got)
	}
	if st, _ := os.Stat(path); st.Mode().Perm() != 0o640 {
		t.Error(st.Mode())
	}
}

// Also a file that has its name from the start is flushed, and then the name.
func TestNewOrder(t *testing.T) {
	var ops []string
	d := &Disk{Fault: &fault.Points{Seen: func(_ int, op, _ string) { ops = append(ops, op) }}}
	temp, err := d.New(filepath.Join(t.TempDir(), "f"), 0o640, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := temp.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if err := temp.Commit(); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(ops, ", "); got != "create, write, fsync, fsync folder" {
		t.Error(got)
	}
}

// One flush is enough for a tree, if the kernel then tells of failed writes.
func TestBatchOrder(t *testing.T) {
	defer func(was func() string) { kernel = was }(kernel)
	const each = "create, write, fsync, rename, fsync folder, flush"
	for release, want := range map[string]string{"5.8.0": "create, write, rename, flush",
		"6.1.0-13-amd64": "create, write, rename, flush", "5.10-rc1": "create, write, rename, flush",
		"5.4.0-100-generic": each, "4.19.111": each, "": each} {
		t.Run("Linux "+release, func(t *testing.T) {
			kernel = func() string { return release }
			var ops []string
			d, folder := &Disk{Fault: &fault.Points{Seen: func(_ int, op, _ string) { ops = append(ops, op) }}}, t.TempDir()
			if err := d.Batch(func(d *Disk) error {
				return d.WriteFile(filepath.Join(folder, "f"), []byte("x"), 0o640)
			}, folder, filepath.Dir(folder)); err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(ops, ", "); got != want {
				t.Error(got)
			}
		})
	}
}

// Dying at any point leaves the old content or the new, whole.
func TestWriteFileDiesWhole(t *testing.T) {
	for at := 1; at <= 6; at++ {
		path := filepath.Join(t.TempDir(), "f")
		if err := os.WriteFile(path, []byte("old"), 0o644); err != nil {
			t.Fatal(err)
		}
		points := &fault.Points{At: at}
		d := &Disk{Fault: points}
		err := points.Run(func() error { return d.WriteFile(path, []byte("new"), 0o644) })
		got, _ := os.ReadFile(path)
		want := "old"
		if at > 4 {
			want = "new"
		}
		if string(got) != want || (err == nil) != (at > 5) {
			t.Errorf("died at %d: %q, %v", at, got, err)
		}
	}
}

// A copy is for no more people than the file was. In its sandbox, apply may give nothing away.
func TestKeep(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to give a file away")
	}
	for _, c := range []struct {
		name     string
		owner    int
		mode     fs.FileMode
		may      bool
		want     fs.FileMode
		wantsUID uint32
	}{
		{"root's", 0, 0o600, true, 0o600, 0},
		{"a user's", 12345, 0o640, true, 0o640, 12345},
		{"root's, in a sandbox", 0, 0o640, false, 0o640, 0},
		{"a user's, in a sandbox", 12345, 0o644, false, 0o600, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "f")
			if err := errors.Join(os.WriteFile(path, []byte("secret"), 0o600), os.Chown(path, c.owner, c.owner),
				os.Chmod(path, c.mode)); err != nil {
				t.Fatal(err)
			}
			if !c.may {
				runtime.LockOSThread() // which ends with this goroutine, and so does what it has lost
				drop(t, unix.CAP_CHOWN)
			}
			if err := (&Disk{}).Keep(path, path+".kept", 100); err != nil {
				t.Fatal(err)
			}
			st, err := os.Stat(path + ".kept")
			if err != nil || st.Mode() != c.want || st.Sys().(*syscall.Stat_t).Uid != c.wantsUID {
				t.Errorf("%+v, %v", st, err)
			}
		})
	}
}

// drop takes a capability from this thread.
func drop(t *testing.T, capability int) {
	t.Helper()
	h := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&h, &data[0]); err != nil {
		t.Fatal(err)
	}
	data[capability/32].Effective &^= 1 << (capability % 32)
	if err := unix.Capset(&h, &data[0]); err != nil {
		t.Fatal(err)
	}
}

// An operation that fails leaves nothing behind.
func TestWriteFileFailsClean(t *testing.T) {
	for at := 1; at <= 4; at++ {
		dir := t.TempDir()
		d := &Disk{Fault: &fault.Points{At: at, Err: unix.ENOSPC}}
		if err := d.WriteFile(filepath.Join(dir, "f"), []byte("new"), 0o644); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("failed at %d: %v", at, err)
		}
		if left, _ := os.ReadDir(dir); len(left) != 0 {
			t.Errorf("failed at %d: left %v", at, left)
		}
	}
}

func TestSymlinkReplacesAndKeeps(t *testing.T) {
	d := &Disk{}
	link := filepath.Join(t.TempDir(), "current")
	for _, target := range []string{"sets/1", "sets/2", "sets/2"} {
		if err := d.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
		if got, _ := os.Readlink(link); got != target {
			t.Errorf("got %q, want %q", got, target)
		}
	}
	if left, _ := os.ReadDir(filepath.Dir(link)); len(left) != 1 {
		t.Errorf("left %v", left)
	}
}

func TestRemoveTree(t *testing.T) {
	d := &Disk{}
	dir := t.TempDir()
	for _, name := range []string{"set", ".set.partial"} {
		if err := os.MkdirAll(filepath.Join(dir, name, "a/b"), 0o755); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := d.RemoveTree(filepath.Join(dir, name)); err != nil {
				t.Error(err)
			}
		}
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Errorf("left %v", left)
	}
}

func TestLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	ctx := context.Background()
	l, err := Acquire(ctx, path)
	if err != nil {
		t.Fatal(err)
	}
	if st, _ := os.Stat(path); st.Mode().Perm() != 0o600 {
		t.Errorf("mode %v: who can open a lock can hold it", st.Mode())
	}
	now, cancel := context.WithCancel(ctx)
	cancel()
	if _, err := Acquire(now, path); !errors.Is(err, ErrBusy) || !strings.Contains(err.Error(), fmt.Sprint(os.Getpid())) {
		t.Errorf("second holder: %v", err)
	}
	l.Release()
	if l, err = Acquire(now, path); err != nil {
		t.Errorf("after the release: %v", err)
	}
	l.Release()
}

func TestMkdirMode(t *testing.T) {
	d := &Disk{}
	path := filepath.Join(t.TempDir(), "a/b")
	if err := d.Mkdir(path, 0o700|fs.ModeSetgid); err != nil {
		t.Fatal(err)
	}
	if st, _ := os.Stat(path); st.Mode() != fs.ModeDir|fs.ModeSetgid|0o700 {
		t.Error(st.Mode())
	}
}

// Every folder above has the mode as well: one without the setgid bit would
// hand none on, and a sandbox may not set it.
func TestMkdirModeOfAll(t *testing.T) {
	dir := t.TempDir()
	const mode = 0o750 | fs.ModeSetgid
	if err := os.Chmod(dir, mode); err != nil {
		t.Fatal(err)
	}
	if err := (&Disk{}).Mkdir(filepath.Join(dir, "a/b/c"), mode); err != nil {
		t.Fatal(err)
	}
	for _, p := range []string{"a", "a/b", "a/b/c"} {
		if st, err := os.Stat(filepath.Join(dir, p)); err != nil || st.Mode()&(fs.ModePerm|fs.ModeSetgid) != mode {
			t.Errorf("%s: %v, %v", p, st.Mode(), err)
		}
	}
}

// Replace takes away what stands in the way; without it that is an error.
func TestReplace(t *testing.T) {
	for _, replace := range []bool{true, false} {
		t.Run(fmt.Sprintf("replace %v", replace), func(t *testing.T) {
			d := &Disk{Replace: replace}
			dir := t.TempDir()
			for _, name := range []string{"file", "tree/deep"} {
				if err := os.MkdirAll(filepath.Join(dir, name, "in", "the", "way"), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.Symlink("/etc", filepath.Join(dir, "folder")); err != nil {
				t.Fatal(err)
			}
			if err := os.MkdirAll(filepath.Join(dir, ".tree.partial"), 0o755); err != nil {
				t.Fatal(err)
			}
			for what, err := range map[string]error{
				"a file over a folder": d.WriteFile(filepath.Join(dir, "file"), []byte("new"), 0o644),
				"a folder over a link": d.Mkdir(filepath.Join(dir, "folder"), 0o755),
				"a tree over a folder": d.Rename(filepath.Join(dir, ".tree.partial"), filepath.Join(dir, "tree")),
			} {
				if (err == nil) != replace {
					t.Errorf("%s: %v", what, err)
				}
			}
		})
	}
}

// An attacker who was the owner of a folder for a moment can leave nothing there that
// stops its program for ever.
func TestLeftovers(t *testing.T) {
	long := strings.Repeat("x", unix.NAME_MAX)
	for name, leave := range map[string]func(t *testing.T, dir string) error{
		"a folder that can't be emptied": func(_ *testing.T, dir string) error {
			return errors.Join(os.MkdirAll(filepath.Join(dir, "x/y/z"), 0o700), os.Chmod(filepath.Join(dir, "x/y"), 0),
				os.Chmod(filepath.Join(dir, "x"), 0o500))
		},
		"folders without end": func(t *testing.T, dir string) error {
			few(t)
			return os.MkdirAll(filepath.Join(dir, strings.Repeat("x/", 500)), 0o700)
		},
		"a name that can't get longer": func(_ *testing.T, dir string) error {
			return os.Mkdir(filepath.Join(dir, long), 0o700)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if !tree.Unprivileged(t) {
				return
			}
			dir := tree.InMemory(t)
			if err := errors.Join(leave(t, dir), os.WriteFile(filepath.Join(dir, "ours"), nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			if err := (&Disk{Replace: true}).Only(dir, "ours"); err != nil {
				t.Errorf("%.200s", err)
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
				t.Errorf("left %v, %v", left, err)
			}
		})
	}
}

// What can't be removed stays, and all else goes, however deep it is.
func TestErase(t *testing.T) {
	if !tree.Unprivileged(t) {
		return
	}
	dir := tree.InMemory(t)
	few(t)
	deep := filepath.Join(dir, "x", strings.Repeat("d/", 500))
	kept := filepath.Join(dir, "x/d/closed/f")
	err := errors.Join(os.MkdirAll(deep, 0o700), os.WriteFile(filepath.Join(deep, "f"), nil, 0o600),
		os.Symlink(t.TempDir(), filepath.Join(deep, "link")), os.Mkdir(filepath.Dir(kept), 0o700),
		os.WriteFile(kept, nil, 0o600), os.Chmod(filepath.Dir(kept), 0o500))
	if err != nil {
		t.Fatal(err)
	}
	folder, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	if err := Erase(folder, "x", func() error { return nil }); !errors.Is(err, unix.EACCES) {
		t.Errorf("it says %v", err)
	}
	var left []string
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { left = append(left, path); return nil })
	if len(left) != 5 || left[4] != kept {
		t.Errorf("left %d entries, the last is %.200q", len(left), left[len(left)-1])
	}
	if err := errors.Join(os.Chmod(filepath.Dir(kept), 0o700), Erase(folder, "x", func() error { return nil }),
		Erase(folder, "x", func() error { return nil })); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left %v", left)
	}
}

// few lets this process have few files open, for the time of a test.
func few(t *testing.T) {
	t.Helper()
	var most unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &most); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Setrlimit(unix.RLIMIT_NOFILE, &most) })
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 64, Max: most.Max}); err != nil {
		t.Fatal(err)
	}
}

// What stands where a lock belongs, and is no file that this user can open, goes.
func TestLockInTheWay(t *testing.T) {
	for name, leave := range map[string]func(path string) error{
		"a folder": func(p string) error {
			return errors.Join(os.MkdirAll(filepath.Join(p, "y"), 0o700), os.Chmod(p, 0o500))
		},
		"a link":   func(p string) error { return os.Symlink("/nowhere", p) },
		"a socket": func(p string) error { return unix.Mknod(p, unix.S_IFSOCK|0o600, 0) },
		"closed":   func(p string) error { return os.WriteFile(p, nil, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			if !tree.Unprivileged(t) {
				return
			}
			path := filepath.Join(tree.InMemory(t), "lock")
			if err := leave(path); err != nil {
				t.Fatal(err)
			}
			l, err := (&Disk{Replace: true}).Acquire(context.Background(), path)
			if err != nil {
				t.Fatal(err)
			}
			l.Release()
		})
	}
}
