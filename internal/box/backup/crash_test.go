package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/durable"
	"sluice/test/cut"
	"sluice/test/fault"
	"sluice/test/tree"
)

// A roll keeps the folder, starts a build that changes it, and goes back. Its state is what the journal has.
type roll struct {
	copied  int64
	makes   bool // the new build makes the folder
	started bool // the new build
}

func (r *roll) forward(s *shelf) error {
	ctx := context.Background()
	if err := s.Begin(ctx); err != nil {
		return err
	}
	r.copied = s.Inode()
	if err := s.Complete(ctx, "1.0"); err != nil {
		return err
	}
	r.started = true
	if r.makes {
		s.must(os.MkdirAll(s.at, 0o755))
	}
	return (&durable.Disk{}).WriteFile(filepath.Join(s.at, "db"), []byte("two"), 0o644)
}

func (r *roll) back(s *shelf) error { return s.Return(context.Background(), "1.0", "2.0", r.copied) }

// holds judges a shelf after the way back: the old build has its data, and what the new one made is kept.
func (r *roll) holds(s *shelf, was string) error {
	data, err := os.ReadFile(filepath.Join(s.at, "db"))
	if was == "" && errors.Is(err, os.ErrNotExist) {
		err = nil
	}
	if string(data) != was || err != nil {
		return fmt.Errorf("it has %q, and had %q: %v", data, was, err)
	}
	if newer, err := os.ReadFile(filepath.Join(s.in("2.0"), "db")); r.started && string(newer) != "two" {
		return fmt.Errorf("of the new build is kept %q, %v", newer, err)
	}
	return nil
}

// It dies at each step of keeping, exchanging and dropping, goes back, dies at each step of that too, and goes back
// again. Each time the old build has its data.
func TestDeaths(t *testing.T) {
	for name, was := range map[string]string{"a folder": "one", "none yet": ""} {
		t.Run(name, func(t *testing.T) {
			deaths := 0
			for n, more := 1, true; more; n++ {
				for m := 1; ; m++ {
					s := newShelfIn(t, tree.InMemory(t), &durable.Disk{})
					if was != "" {
						s.write("db", was)
					}
					r, points := &roll{makes: was == ""}, &fault.Points{At: n}
					s.disk.Fault = points
					_ = points.Run(func() error { return r.forward(s) })
					more = points.Count() >= n
					again := &fault.Points{At: m}
					s.disk.Fault = again
					_ = again.Run(func() error { return r.back(s) })
					s.disk.Fault = nil
					s.must(r.back(s))
					if err := r.holds(s, was); err != nil {
						t.Fatalf("died at %d, and at %d of the way back: %v", n, m, err)
					}
					if deaths++; again.Count() < m {
						break
					}
				}
			}
			t.Logf("SHOW data, killed: %d of %d times the old build has its data", deaths, deaths)
		})
	}
}

// A copy of an earlier roll takes the place of the folder, and goes back. It dies at each step of both.
func TestRecallDeaths(t *testing.T) {
	const link = "a link"
	for name, row := range map[string]struct {
		was, is string // what the folder holds; "" if there is none
		unknown bool   // nobody knew of the folder then
	}{
		"a folder":          {"one", "two", false},
		"a new folder":      {"", "two", false},
		"an unknown folder": {"", "two", true},
		"it has gone":       {"one", "", false},
		"none":              {"", "", false},
		"it is a link now":  {"one", link, false},
		"it is a new link":  {"", link, false},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, deaths := context.Background(), 0
			for n, more := 1, true; more; n++ {
				for m := 1; ; m++ {
					s := newShelfIn(t, tree.InMemory(t), &durable.Disk{})
					holds := func(at, want string) {
						t.Helper()
						if want == link {
							want = ""
						}
						if data, _ := os.ReadFile(filepath.Join(at, "db")); string(data) != want {
							t.Fatalf("died at %d, and at %d of the way back: %s has %q, want %q", n, m, filepath.Base(at), data, want)
						}
					}
					if row.was != "" {
						s.write("db", row.was)
					}
					if !row.unknown {
						s.must(errors.Join(s.Begin(ctx), s.Complete(ctx, "1.0"), os.RemoveAll(s.at)))
					}
					if row.is == link {
						s.must(os.Symlink("private/hello", s.at))
					} else if row.is != "" {
						s.write("db", row.is)
					}
					copied, stood := s.Copied("1.0"), s.Stands()

					points, again := &fault.Points{At: n}, &fault.Points{At: m}
					s.disk.Fault = points
					_ = points.Run(func() error { return s.Recall(ctx, "1.0", "2.0", copied) })
					if more = points.Count() >= n; !more {
						holds(s.at, row.was)
						holds(s.in("2.0"), row.is)
					}
					s.disk.Fault = again
					_ = again.Run(func() error { return s.Return(ctx, "2.0", "1.0", stood) })
					s.disk.Fault = nil
					s.must(s.Return(ctx, "2.0", "1.0", stood))
					holds(s.at, row.is)
					holds(s.in("1.0"), row.was)
					if deaths++; again.Count() < m {
						break
					}
				}
			}
			t.Logf("SHOW rollback with data, killed: %d of %d times both builds have their data", deaths, deaths)
		})
	}
}

// Keeping and going back with the power cut, which loses what was not flushed.
func TestPowerCut(t *testing.T) {
	for _, kind := range cut.Kinds {
		t.Run(kind, func(t *testing.T) {
			if testing.Short() {
				t.Skip("needs root and loop devices: `make test` has them")
			}
			root := t.TempDir()
			disk := cut.New(t, kind, root)
			cuts := 0
			for n, more := 1, true; more; n++ {
				for m := 1; ; m++ {
					s := newShelfIn(t, root, &durable.Disk{})
					s.write("db", "one")
					s.must(disk.Sync())
					r := &roll{}
					die := func(at int, do func(*shelf) error) bool {
						points := &fault.Points{At: at, Seen: func(i int, _, _ string) {
							if i == at {
								s.must(disk.Cut())
							}
						}}
						s.disk = &durable.Disk{Fault: points}
						_ = points.Run(func() error { return do(s) })
						if points.Count() < at {
							s.must(disk.Cut())
						}
						s.must(disk.Revive())
						return points.Count() >= at
					}
					more = die(n, r.forward)
					last := !die(m, r.back)
					s.disk = &durable.Disk{}
					s.must(r.back(s))
					if err := r.holds(s, "one"); err != nil {
						t.Fatalf("cut at %d, and at %d of the way back: %v", n, m, err)
					}
					s.must(disk.Clear())
					if cuts++; last {
						break
					}
				}
			}
			t.Logf("SHOW data, power cut, %s: %d of %d times the old build has its data", kind, cuts, cuts)
		})
	}
}

// A service that fights the copy: its files become links to what only root can read, FIFOs, huge holes and folders, and
// back, as fast as it can. Root neither reads what the service can't, nor waits, nor fills the disk.
func TestHostileService(t *testing.T) {
	s := newShelf(t, "ext4")
	secret := filepath.Join(filepath.Dir(filepath.Dir(s.at)), "secret")
	s.must(os.MkdirAll(filepath.Join(secret, "d"), 0o700))
	for _, name := range []string{"f", "d/f"} {
		s.must(os.WriteFile(filepath.Join(secret, name), []byte("only root reads this"), 0o600))
	}
	s.write("d/f", "mine")
	s.write("f", "mine")
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			for _, name := range []string{"f", "d"} {
				at, next := filepath.Join(s.at, name), filepath.Join(s.at, "next")
				_ = os.RemoveAll(next)
				switch i % 5 {
				case 0:
					_ = os.Symlink(filepath.Join(secret, name), next)
				case 1:
					_ = unix.Mkfifo(next, 0o600)
				case 2:
					_ = errors.Join(os.WriteFile(next, []byte("mine"), 0o600), os.Truncate(next, 10<<30))
				case 3:
					_ = errors.Join(os.Mkdir(next, 0o700), os.WriteFile(filepath.Join(next, "f"), []byte("mine"), 0o600))
				case 4:
					_ = os.WriteFile(next, []byte("mine"), 0o600)
				}
				if unix.Renameat2(unix.AT_FDCWD, next, unix.AT_FDCWD, at, unix.RENAME_EXCHANGE) != nil {
					_ = os.Rename(next, at)
				}
			}
		}
	}()
	copies := 0
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); copies++ {
		s.must(s.Begin(context.Background()))
		s.must(filepath.Walk(s.in(partial), func(path string, info os.FileInfo, err error) error {
			if err != nil || !info.Mode().IsRegular() {
				return err
			}
			head := make([]byte, 64)
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			defer f.Close()
			n, _ := f.Read(head)
			if text := strings.TrimRight(string(head[:n]), "\x00"); text != "" && text != "mine" {
				t.Errorf("%s is copied, and holds %q", path, text)
			}
			return nil
		}))
	}
	close(stop)
	<-done
	s.must(s.Complete(context.Background(), "1.0"))
	if s.picture(s.at) != s.picture(s.in("1.0")) {
		t.Error("once it is stopped, the copy is not what it left")
	}
	t.Logf("%d copies were made meanwhile", copies)
}
