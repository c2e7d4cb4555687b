package hand

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"sluice/test/bucket"
)

// peaks is the most memory, in MiB, that a program may take while one of these artifacts
// passes through it.
var peaks = []struct {
	program string
	limit   int64
}{{"fetch", 40}, {"verify", 64}, {"stage", 24}, {"apply", 32}}

const (
	artifactSize  = 96 << 20
	artifactFiles = 8 << 10 // with contract.MaxFiles it is up to 90 MiB
)

func TestPeakMemory(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("/usr/bin/time"); err != nil {
		t.Skip("needs the package time: ", err)
	}
	for _, c := range []struct {
		name string
		fill func(w *world, share string)
	}{
		{"96 MiB", func(w *world, share string) {
			noise, err := os.Open("/dev/urandom")
			w.must(err)
			defer noise.Close()
			out, err := os.Create(filepath.Join(share, "blob"))
			w.must(err)
			_, err = io.CopyN(out, noise, artifactSize)
			w.must(errors.Join(err, out.Close()))
		}},
		{"many files", func(w *world, share string) {
			const folder = 256
			for n := range artifactFiles {
				dir := filepath.Join(share, "node_modules", fmt.Sprintf("package-with-a-name-%d", n/folder))
				if n%folder == 0 {
					w.must(os.MkdirAll(dir, 0o755))
				}
				w.must(os.WriteFile(filepath.Join(dir, fmt.Sprint(n, ".js")), fmt.Append(nil, n), 0o644))
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			file := w.bundle("1", script("1"))
			share := filepath.Join(w.dir, "edge-1", "share")
			w.must(os.MkdirAll(share, 0o755))
			c.fill(w, share)
			w.ok("sluice", "bundle", filepath.Join(w.dir, "edge-1"), "-o", file)
			w.promote(file)
			store := w.store.String()
			if os.Getenv("VERSITYGW") != "" { // the way of most boxes
				store = s3URL("bucket", serveS3(t, w.dir))
			}
			for _, p := range peaks {
				peak := w.peak(p.program, store)
				t.Logf("SHOW peak memory of %s, %s: %d MiB, the limit is %d", p.program, c.name, peak, p.limit)
				if peak > p.limit {
					t.Errorf("%s takes %d MiB, more than %d", p.program, peak, p.limit)
				}
			}
			if w.running() != "1" {
				t.Errorf("runs %s", w.running())
			}
		})
	}
}

// peak runs a program of the box once, and returns the most memory that it took, in MiB.
func (w *world) peak(program, store string) int64 {
	w.t.Helper()
	args := []string{"-root", string(w.root), "-component", "edge"}
	if program == "fetch" {
		args = []string{"once", "-root", string(w.root), "-store", store}
	}
	// time(1) forks from a small process: a child of this one would be
	// charged with this one's memory until it has called execve(2).
	figure := filepath.Join(w.dir, "peak")
	c := exec.CommandContext(w.t.Context(), "/usr/bin/time",
		append([]string{"-f", "%M", "-o", figure, filepath.Join(bin, program)}, args...)...)
	c.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID="+s3User, "AWS_SECRET_ACCESS_KEY="+s3Secret)
	if text, err := c.CombinedOutput(); err != nil {
		w.t.Fatalf("%s: %v: %s", program, err, text)
	}
	data, err := os.ReadFile(figure)
	w.must(err)
	peak, err := strconv.ParseInt(strings.TrimSpace(string(data)), 10, 64)
	w.must(err)
	return peak >> 10 // KiB
}

// Who speaks to the S3 server.
const s3User, s3Secret = "operator", "operator-secret"

var s3URL = bucket.URL

// serveS3 serves the buckets of a folder, and returns the address.
func serveS3(t *testing.T, dir string) string { return bucket.Serve(t, dir).Address }
