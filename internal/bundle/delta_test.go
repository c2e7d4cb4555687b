package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/test/golden"
)

// built unpacks a bundle of these files, and returns its folder and what a pointer says of it. Names that end in * are
// for their owner only.
func built(t *testing.T, version string, files map[string]string) (string, Info) {
	t.Helper()
	src, dir := t.TempDir(), t.TempDir()
	files["manifest.json"] = fmt.Sprintf(`{"component": "hello", "version": %q, "units": {}, "gate": {"soak": "1s"}}`,
		version)
	for name, text := range files {
		at, mode := filepath.Join(src, strings.TrimSuffix(name, "*")), fs.FileMode(0o644)
		if strings.HasSuffix(name, "*") {
			mode = 0o600
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, []byte(text), mode)); err != nil {
			t.Fatal(err)
		}
	}
	m, err := Read(src)
	if err != nil {
		t.Fatal(err)
	}
	var packed bytes.Buffer
	info, err := Pack(&packed, src, m, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Inspect(&durable.Disk{Scratch: true}, &packed, dir); err != nil {
		t.Fatal(err)
	}
	return dir, info
}

// A box makes the new build of the old one and a delta, or it says that it can't.
func TestDelta(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	noise := func(n int) string {
		out := make([]byte, n)
		for i := range out {
			out[i] = byte(r.Uint32())
		}
		return string(out)
	}
	program, library, data := noise(200_000), noise(50_000), noise(80_000)
	page, secret := noise(30_000), noise(len(data))
	old, _ := built(t, "1", map[string]string{"share/hello": program, "lib/json-1.2.jar": library, "data": data,
		"gone": "x", "app-fe.js": page, "secret*": secret})
	next, want := built(t, "2", map[string]string{"share/hello": program[:9000] + "new" + program[9000:],
		"web/app-ab.js":    page + "more",
		"lib/json-1.3.jar": library + "more", "moved/data": data, "empty": "", "new": "a new file", "secret*": secret})

	var delta bytes.Buffer
	if err := MakeDelta(t.Context(), &delta, old, next); err != nil {
		t.Fatal(err)
	}
	// The secret comes whole, because verify could not read the old one.
	if n := delta.Len(); n < len(data) || n > len(data)+5000 {
		t.Errorf("the delta has %d bytes", n)
	}
	patched := func(delta []byte, old string) (string, error) {
		dir := t.TempDir()
		_, err := Patch(&durable.Disk{Scratch: true}, bytes.NewReader(delta), int64(len(delta)), old, dir,
			contract.Artifact{ManifestSHA256: want.ManifestSHA256}, "hello", "2")
		return dir, err
	}
	dir, err := patched(delta.Bytes(), old)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range want.Manifest.Files {
		data, err := os.ReadFile(filepath.Join(dir, f.Path))
		if err != nil || contract.Sum(data) != f.SHA256 {
			t.Errorf("%s: %v", f.Path, err)
		}
	}
	third, _ := built(t, "3", map[string]string{"share/hello": program})
	for name, c := range map[string]struct {
		delta []byte
		old   string
	}{
		"of another build":  {delta.Bytes(), third},
		"no old build":      {delta.Bytes(), t.TempDir()},
		"more than needed":  {append(bytes.Clone(delta.Bytes()), delta.Bytes()...), old},
		"cut":               {delta.Bytes()[:delta.Len()-1], old},
		"only the manifest": {delta.Bytes()[:400], old},
		"nothing":           {nil, old},
	} {
		if _, err := patched(c.delta, c.old); err == nil {
			t.Errorf("%s: it is taken", name)
		}
	}
	// Whatever an attacker changes: the signed files, or an error.
	for range 300 {
		bad := bytes.Clone(delta.Bytes())
		at := r.IntN(len(bad))
		if r.IntN(2) == 0 {
			at = r.IntN(2000)
		}
		bad[at] ^= byte(1 + r.IntN(255))
		dir, err := patched(bad, old)
		for _, f := range want.Manifest.Files {
			data, rerr := os.ReadFile(filepath.Join(dir, f.Path))
			if err == nil && (rerr != nil || contract.Sum(data) != f.SHA256) {
				t.Fatalf("byte %d: %s has other bytes", at, f.Path)
			}
		}
	}
}

// A file that was there twice, and has changed in one place, does not come whole.
func TestDeltaOfATwin(t *testing.T) {
	data := make([]byte, 100_000)
	for i, r := 0, rand.New(rand.NewPCG(1, 2)); i < len(data); i++ {
		data[i] = byte(r.Uint32())
	}
	old, _ := built(t, "1", map[string]string{"a": string(data), "b": string(data)})
	for _, changed := range []string{"a", "b"} {
		files := map[string]string{"a": string(data), "b": string(data)}
		files[changed] += "more"
		next, _ := built(t, "2", files)
		var delta bytes.Buffer
		if err := MakeDelta(t.Context(), &delta, old, next); err != nil || delta.Len() > 2000 {
			t.Errorf("%s: %d bytes, %v", changed, delta.Len(), err)
		}
	}
}

// Among many files of one size, each finds the one that it is made from, whatever their names are.
func TestDeltaOfRenamedFiles(t *testing.T) {
	const files, size = 50, 8000
	random, was, is := rand.NewChaCha8([32]byte{}), map[string]string{}, map[string]string{}
	data := make([]byte, size)
	_, _ = random.Read(data)
	for i := range files {
		_, _ = random.Read(data[size/2:]) // all begin alike, as with a licence
		was[fmt.Sprint("dist/", i)], is[fmt.Sprint("build/", random.Uint64())] = string(data), "new"+string(data)
	}
	old, _ := built(t, "1", was)
	next, _ := built(t, "2", is)
	var delta bytes.Buffer
	if err := MakeDelta(t.Context(), &delta, old, next); err != nil || delta.Len() > files*300 {
		t.Errorf("%d bytes, %v", delta.Len(), err)
	}
}

// What has happened to the old build is not blamed on the release, and nothing waits for it.
func TestDeltaFromADamagedBuild(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"a pipe":      func(path string) error { return errors.Join(os.Remove(path), unix.Mkfifo(path, 0o644)) },
		"other bytes": func(path string) error { return os.WriteFile(path, []byte("edit"), 0) },
	} {
		for change, more := range map[string]string{"kept": "", "patched": "more"} {
			t.Run(name+", "+change, func(t *testing.T) {
				text := strings.Repeat("the same ", 100)
				old, _ := built(t, "1", map[string]string{"a": text})
				next, info := built(t, "2", map[string]string{"a": text + more})
				var delta bytes.Buffer
				if err := errors.Join(MakeDelta(t.Context(), &delta, old, next), damage(filepath.Join(old, "a"))); err != nil {
					t.Fatal(err)
				}
				_, err := Patch(&durable.Disk{Scratch: true}, bytes.NewReader(delta.Bytes()), int64(delta.Len()), old, t.TempDir(),
					contract.Artifact{ManifestSHA256: info.ManifestSHA256}, "hello", "2")
				if errors.Is(err, ErrBad) {
					t.Errorf("the delta is blamed: %v", err)
				}
				golden.Wording(t, err)
			})
		}
	}
}

// Whoever stops the command does not wait for the delta of a large file.
func TestDeltaIsStopped(t *testing.T) {
	data := make([]byte, 8<<20)
	for i, r := 0, rand.New(rand.NewPCG(1, 2)); i < len(data); i++ {
		data[i] = byte(r.Uint32())
	}
	old, _ := built(t, "1", map[string]string{})
	next, _ := built(t, "2", map[string]string{"data": string(data)})
	ctx, cancel := context.WithCancel(t.Context())
	stops := begun(func() { time.AfterFunc(10*time.Millisecond, cancel) })
	if err := MakeDelta(ctx, stops, old, next); !errors.Is(err, context.Canceled) {
		t.Errorf("it goes on: %v", err)
	}
}

// begun does something when the manifest is written, and the files follow.
type begun func()

func (b begun) Write(p []byte) (int, error) { b(); return len(p), nil }
