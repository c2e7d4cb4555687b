package stage

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/cut"
)

// A file that the good set has takes no room again, where the filesystem can do that. Whatever has happened to that
// file, or happens later, the new set is whole, also after a power cut.
func TestPowerCutOfSharedFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("needs root and loop devices: `make test` has them")
	}
	data := bytes.Repeat([]byte("same"), 512<<10)
	for name, c := range map[string]struct {
		kind    string
		happens func(path string) error
		shared  bool
	}{
		"xfs":     {"xfs", nil, true},
		"ext4":    {"ext4", nil, false},
		"edited":  {"xfs", func(path string) error { return os.WriteFile(path, bytes.ToUpper(data), 0) }, false},
		"removed": {"xfs", os.Remove, false},
		"a pipe":  {"xfs", func(path string) error { return errors.Join(os.Remove(path), unix.Mkfifo(path, 0o644)) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			disk := cut.New(t, c.kind, filepath.Join(t.TempDir(), "disk"))
			b := newBench(t, "edge").fork(filepath.Join(disk.Path, "box"))
			free := func(version string) int64 { // after it is staged
				b.promoteWith(version, data)
				b.must(errors.Join(b.stage(nil), disk.Cut(), disk.Revive()))
				n, err := durable.Free(disk.Path)
				b.must(err)
				return n
			}
			before, old := free("1"), filepath.Join(b.state.Set("1"), "share/data")
			b.must(os.Symlink("sets/1", b.state.Path(layout.Good)))
			if c.happens != nil {
				b.must(c.happens(old))
			}
			if took := before - free("2"); c.shared {
				if took > int64(len(data))/2 {
					t.Errorf("the second set takes %d bytes", took)
				}
				b.must(os.WriteFile(old, []byte("edited"), 0))
			}
			got, err := os.ReadFile(filepath.Join(b.state.Set("2"), "share/data"))
			if b.staged() != "2" || !bytes.Equal(got, data) {
				t.Errorf("%q is staged, and its file has %.20q: %v", b.staged(), got, err)
			}
		})
	}
}

// Once verify has its tree, the disk has room for one and a half more copies of a release that changes next to nothing.
func TestRoomForSharedFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("needs root and loop devices: `make test` has them")
	}
	data := bytes.Repeat([]byte("same"), 1<<20)
	for kind, want := range map[string]reason.Code{"xfs": "", "ext4": reason.NoSpace} {
		t.Run(kind, func(t *testing.T) {
			disk := cut.New(t, kind, filepath.Join(t.TempDir(), "disk"))
			b := newBench(t, "edge").fork(filepath.Join(disk.Path, "box"))
			b.promoteWith("1", data)
			b.must(errors.Join(b.stage(nil), disk.Cut(), disk.Revive(), os.Symlink("sets/1", b.state.Path(layout.Good))))
			b.promoteWith("2", data)
			free, err := durable.Free(disk.Path)
			b.must(err)
			filler, err := os.Create(filepath.Join(disk.Path, "filler"))
			b.must(err)
			b.must(errors.Join(unix.Fallocate(int(filler.Fd()), 0, 0, free-int64(len(data))*3/2), filler.Close()))
			if err := b.stage(nil); outcome.CodeOf(err) != want || (b.staged() == "2") != (want == "") {
				t.Errorf("%q is staged: %v", b.staged(), err)
			}
		})
	}
}

func (b *bench) promoteWith(version string, data []byte) {
	b.promote(version, func(m *contract.Manifest) {
		m.Files = append(m.Files, contract.File{Path: "share/data", Mode: 0o644, Size: int64(len(data)),
			SHA256: contract.Sum(data)})
		b.tree[filepath.Join(layout.Root("/").Tree("edge", version), "share/data")] = data
	})
}
