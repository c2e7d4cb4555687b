package hand

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
	"sluice/test/suite"
)

// Whatever becomes of the answer to the write of a pointer, on the way from a real
// S3 server: the command says which of the three it is, and the history has one entry.
func TestLostAnswersOfAnS3Server(t *testing.T) {
	t.Parallel()
	w, m := behindMallory(t)
	through := s3URL("bucket", strings.TrimPrefix(m.URL, "http://"))
	w.promote(w.bundle("1", script("1")))
	last := "1"
	for name, c := range map[string]struct {
		loses  func(n int64) bool // the nth try's answer
		lands  bool
		status int
		answer int // instead of a cut connection

	}{
		"cut after it was written":          {func(n int64) bool { return n == 1 }, true, 0, 0},
		"cut before it was written":         {func(n int64) bool { return n == 1 }, false, 0, 0},
		"cut before, however often":         {func(int64) bool { return true }, false, 1, 0},
		"written, and then it says 500":     {func(n int64) bool { return n == 1 }, true, 0, 500},
		"written, and then 503, every time": {func(int64) bool { return true }, true, 0, 503},
		"not written, and it says 503":      {func(n int64) bool { return n <= 2 }, false, 0, 503},
	} {
		w.row(name, func(t *testing.T) {
			version := "v" + strings.ReplaceAll(strings.ReplaceAll(name, " ", "-"), ",", "")
			file := w.bundle(version, script(version))
			var tries atomic.Int64
			m.answers(func(rw http.ResponseWriter, r *http.Request) bool {
				if r.Method != http.MethodPut || !strings.HasSuffix(r.URL.Path, "/"+pointerKey) {
					return false
				}
				if n := tries.Add(1); !c.loses(n) {
					return false
				}
				if c.lands {
					m.Through.ServeHTTP(httptest.NewRecorder(), r)
				}
				if c.answer != 0 {
					rw.WriteHeader(c.answer)
				} else {
					suite.CutOff(rw)
				}
				return true
			})
			status, out := run(t, "sluice", "update", "-store", through, "-key", w.own()+".key", "-file", file, "-yes")
			if status != c.status {
				t.Errorf("exit status %d, want %d: %s", status, c.status, out)
			}
			if c.lands {
				tells(t, out, version, "VERSION")
			} else if c.status != 0 {
				tells(t, afterLast(out, ": ")) // the connection ends in one of several ways
			}
			if tries.Load() == 0 {
				t.Error("nothing was tried")
			}
			m.answers(nil)
			p, err := contract.Spoken.DecodePointer(mustPayload(w, w.raw(pointerKey)))
			w.must(err)
			want := version
			if c.status != 0 {
				want = last
			}
			entries := slices.DeleteFunc(append([]contract.Release{p.Payload.Current}, p.Payload.History...),
				func(r contract.Release) bool { return string(r.Version) != version })
			if string(p.Payload.Current.Version) != want || len(entries) > 1 || c.status == 0 &&
				string(p.Payload.History[0].Version) != last {
				t.Errorf("current is %s, want %s; %d entries of it", p.Payload.Current.Version, want, len(entries))
			}
			last = want
		})
	}
}

// Whoever stops a promote while its pointer is written hears what became of it, and boxes hear of it, too.
func TestStoppedWhileItWrites(t *testing.T) {
	t.Parallel()
	w, m := behindMallory(t)
	update := command(t, homes(t), "sluice", "update", "-store", s3URL("bucket", strings.TrimPrefix(m.URL, "http://")),
		"-key", w.own()+".key", "-file", w.bundle("1", script("1")), "-yes")
	var rung atomic.Bool
	m.answers(func(_ http.ResponseWriter, r *http.Request) bool {
		switch {
		case r.Method != http.MethodPut:
		case strings.HasSuffix(r.URL.Path, "/"+pointerKey):
			_ = update.Process.Signal(os.Interrupt)
			select {
			case <-r.Context().Done(): // it has given up
			case <-time.After(time.Second):
			}
		case strings.HasSuffix(r.URL.Path, "/"+contract.SerialKey):
			rung.Store(true)
		}
		return false
	})
	out, err := update.CombinedOutput()
	if err != nil || w.promoted() != "1" || !rung.Load() {
		t.Errorf("%v, boxes hear of it: %t: %s", err, rung.Load(), out)
	}
	tells(t, lastLine(string(out)))
}

// A promote stops when the operator's clock is far off that of the store: promotes
// are ordered by their times.
func TestClockOffTheStores(t *testing.T) {
	t.Parallel()
	w, m := behindMallory(t)
	file := w.bundle("1", script("1"))
	for off, status := range map[time.Duration]int{-6 * time.Minute: 78, 6 * time.Minute: 78, -4 * time.Minute: 0,
		4 * time.Minute: 0} {
		t.Run(off.String(), func(t *testing.T) {
			m.answers(func(rw http.ResponseWriter, r *http.Request) bool {
				a := httptest.NewRecorder()
				m.Through.ServeHTTP(a, r)
				for name, values := range a.Header() {
					rw.Header()[name] = values
				}
				rw.Header().Set("Date", time.Now().Add(off).UTC().Format(http.TimeFormat))
				rw.WriteHeader(a.Code)
				_, _ = rw.Write(a.Body.Bytes())
				return true
			})
			got, out := run(t, "sluice", "update", "-store", s3URL("bucket", strings.TrimPrefix(m.URL, "http://")), "-key",
				w.own()+".key", "-file", file, "-yes")
			if got != status {
				t.Errorf("exit status %d, want %d: %s", got, status, out)
			}
			if status != 0 {
				tells(t, out)
			}
		})
	}
}

// A store that stops in the middle of a body is given up by everybody who reads one.
func TestStoreThatStopsInABody(t *testing.T) {
	t.Parallel()
	w, m := behindMallory(t)
	through := s3URL("bucket", strings.TrimPrefix(m.URL, "http://"))
	deployment, err := os.ReadFile(filepath.Join(w.dir, "deployment.json"))
	w.must(err)
	_, direct, _ := strings.Cut(w.store.String(), "endpoint=")
	w.write("through.json", strings.Replace(string(deployment), direct, m.URL, 1), 0o644)
	file := w.bundle("1", script("1"))
	w.promote(file)
	m.answers(on("/bootstrap/", func(rw http.ResponseWriter, r *http.Request) {
		rw.Header().Set("ETag", `"stops"`)
		rw.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		// One of another length is refused before it is read.
		object, err := os.Stat(filepath.Join(filepath.Dir(w.bucket), r.URL.Path))
		if err != nil {
			t.Error(err)
			return
		}
		rw.Header().Set("Content-Length", fmt.Sprint(object.Size()))
		_, _ = rw.Write(make([]byte, 1000))
		_ = http.NewResponseController(rw).Flush()
		select {
		case <-r.Context().Done():
		case <-time.After(3 * store.SlowPatience):
			t.Errorf("%s: still waited for", r.URL.Path)
		}
	}))
	for name, c := range map[string]struct {
		status int
		args   []string
	}{
		"update": {1, []string{"-store", through, "-key", w.own() + ".key", "-file", file, "-yes"}},
		"enroll": {69, []string{filepath.Join(w.dir, "through.json"), "-root", t.TempDir(), "-label", "box-2"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			status, out := run(t, "sluice", append([]string{name}, c.args...)...)
			if status != c.status {
				t.Errorf("exit status %d, want %d: %s", status, c.status, out)
			}
			tells(t, lastLine(out))
		})
	}
}
