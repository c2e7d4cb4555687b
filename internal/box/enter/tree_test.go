package enter

import (
	"archive/tar"
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/operator/image"
	"sluice/test/oci"
)

// Few names, so that entries meet. Two differ only in case, and no bundle can hold the last two.
var names = []string{"a", "b", "A", "c", "é\n", strings.Repeat("n", 250)}

// bindService is CAP_NET_BIND_SERVICE, as the attribute has it.
var bindService = "\x01\x00\x00\x02\x00\x04" + strings.Repeat("\x00", 14)

func drawPath(t *rapid.T) string {
	return path.Join(rapid.SliceOfN(rapid.SampledFrom(names), 1, 3).Draw(t, "path")...)
}

// drawEntry draws an entry of a layer. files are the names that were files once.
func drawEntry(t *rapid.T, files *[]string) oci.Entry {
	e := oci.Entry{Header: tar.Header{Name: drawPath(t), Uid: rapid.SampledFrom([]int{0, 0, 999}).Draw(t, "user"),
		Gid:  rapid.SampledFrom([]int{0, 0, 70000}).Draw(t, "group"),
		Mode: rapid.SampledFrom([]int64{0o644, 0o755, 0o600, 0o4755, 0o1777, 0o711, 0}).Draw(t, "mode")}}
	kinds := strings.Fields("file file folder folder link hard-link fifo whiteout opaque")
	switch rapid.SampledFrom(kinds).Draw(t, "kind") {
	case "folder":
		e.Typeflag = tar.TypeDir
	case "link":
		e.Typeflag = tar.TypeSymlink
		e.Linkname = rapid.SampledFrom([]string{"", "/", "../../../../"}).Draw(t, "from") + drawPath(t)
	case "fifo":
		e.Typeflag = tar.TypeFifo
	case "whiteout":
		return oci.File(path.Join(path.Dir(e.Name), ".wh."+path.Base(e.Name)), "")
	case "opaque":
		return oci.File(e.Name+"/.wh..wh..opq", "")
	case "hard-link":
		if other := slices.DeleteFunc(slices.Clone(*files), func(name string) bool {
			return strings.HasPrefix(name+"/", e.Name+"/") // it would replace its own target
		}); len(other) > 0 {
			e.Typeflag = tar.TypeLink
			e.Linkname = rapid.SampledFrom(other).Draw(t, "target")
			break
		}
		fallthrough
	default:
		e.Typeflag = tar.TypeReg
		e.Content = rapid.SampledFrom([]string{"", "one", "two"}).Draw(t, "content")
		if rapid.Bool().Draw(t, "capable") {
			e.PAXRecords = map[string]string{"SCHILY.xattr." + capabilityAttribute: bindService}
		}
		*files = append(*files, e.Name)
	}
	return e
}

// describeTree returns a line for each path, with all that a program can see of it but its times.
func describeTree(dir string) (lines []string, _ error) {
	first := map[uint64]string{}
	return lines, filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
		info, unknown := os.Lstat(name)
		if err := cmp.Or(err, unknown); err != nil {
			return err
		}
		stat := info.Sys().(*syscall.Stat_t)
		content, _ := os.Readlink(name)
		capabilities := make([]byte, 64)
		size, _ := unix.Lgetxattr(name, capabilityAttribute, capabilities)
		if info.Mode().IsRegular() {
			data, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			first[stat.Ino] = cmp.Or(first[stat.Ino], strings.TrimPrefix(name, dir))
			content = fmt.Sprintf("%s, as %s", data, first[stat.Ino])
		}
		lines = append(lines, fmt.Sprintf("%q %s %d:%d %q %x", strings.TrimPrefix(name, dir), info.Mode(), stat.Uid,
			stat.Gid, content, capabilities[:max(0, size)]))
		return nil
	})
}

// inTree writes an image as a bundle holds it, and calls do with the tree that a container would have.
func inTree(t *testing.T, layout oci.Layout, dir string, do func(tree string) error) error {
	opened, err := image.Open(t.Context(), string(layout), dir)
	if err != nil {
		return err
	}
	defer opened.Close()
	set, work := filepath.Join(dir, "set"), filepath.Join(dir, "work")
	if err := cmp.Or(opened.Variants["linux-amd64"].Write(t.Context(), set), os.Mkdir(work, 0o700)); err != nil {
		return err
	}
	must(t, checkPackable(set))
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // for ever: the thread ends with its namespace
		root, err := mountTree(set, work)
		if err == nil {
			err = cmp.Or(do(root.Name()), root.Close())
		}
		done <- err
	}()
	must(t, <-done)
	return nil
}

// checkPackable returns why a manifest could not list the files of a folder as they are.
func checkPackable(dir string) error {
	m := contract.Manifest{Component: "web", Version: "1"}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil && info.Mode()&^0o755 != 0 {
			err = fmt.Errorf("%q is %s", name, info.Mode())
		}
		m.Files = append(m.Files, contract.File{Path: name})
		return err
	})
	return cmp.Or(err, m.Check())
}

func needsRoot(t *testing.T) {
	if _, err := exec.LookPath("umoci"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and umoci: `make test` has them")
	}
}

func TestTheTreeIsThatOfUmoci(t *testing.T) {
	needsRoot(t)
	all, compared := 0, 0
	rapid.Check(t, func(r *rapid.T) {
		dir := t.TempDir()
		layout := oci.Layout(filepath.Join(dir, "layout"))
		tars := [][]byte{oci.Tar(r, oci.Entry{Header: tar.Header{Typeflag: tar.TypeDir, Name: "./", Mode: 0o755}},
			oci.File("keep", "an image needs a file"))}
		var files []string
		for range rapid.IntRange(1, 3).Draw(r, "layers") {
			entry := rapid.Custom(func(r *rapid.T) oci.Entry { return drawEntry(r, &files) })
			tars = append(tars, oci.Tar(r, rapid.SliceOfN(entry, 1, 5).Draw(r, "entries")...))
		}
		layout.Name(r, map[string]v1.Descriptor{"1": layout.Image(r, "amd64", v1.Config{}, tars...)})
		unpacked := filepath.Join(dir, "umoci")
		said, refused := exec.Command("umoci", "raw", "unpack", "--image", string(layout)+":1", unpacked).CombinedOutput()
		var got []string
		err := inTree(t, layout, dir, func(tree string) (err error) {
			got, err = describeTree(tree)
			return err
		})
		if all++; refused != nil { // such as a file below a file. Then either answer will do
			r.Logf("umoci: %s", said)
			return
		}
		compared++
		want, unknown := describeTree(unpacked)
		if err != nil || unknown != nil || !slices.Equal(got, want) {
			r.Fatalf("%v, %v\ngot:\n%s\nwant:\n%s", err, unknown, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
	if compared < all/3 {
		t.Errorf("umoci has taken only %d of %d images", compared, all)
	}
}

// Python compiles anew at each start if a source does not have the time that its compiled file has noted.
func TestPythonSourcesKeepTheirTimes(t *testing.T) {
	needsRoot(t)
	dir := t.TempDir()
	layout := oci.Layout(filepath.Join(dir, "layout"))
	source := oci.File("app/main.py", "pass")
	source.ModTime = time.Unix(1_700_000_000, 0)
	layout.Name(t, map[string]v1.Descriptor{"1": layout.Image(t, "amd64", v1.Config{},
		oci.Tar(t, source, oci.File("app/__pycache__/main.cpython-311.pyc", "x")))})
	must(t, inTree(t, layout, dir, func(tree string) error {
		info, err := os.Stat(filepath.Join(tree, source.Name))
		if _, moved := os.Lstat(filepath.Join(tree, container.Moved)); err == nil &&
			(!info.ModTime().Equal(source.ModTime) || moved == nil) {
			err = fmt.Errorf("it is of %s", info.ModTime())
		}
		return err
	}))
}
