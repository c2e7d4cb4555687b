package hand

import (
	"context"
	"crypto/rand"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/test/signed"
)

// watch runs `fetch watch` until the test ends.
func (w *world) watch() {
	w.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	c := exec.CommandContext(ctx, filepath.Join(bin, "fetch"), "watch", "-root", string(w.root), "-poll", "200ms")
	w.must(c.Start())
	w.t.Cleanup(func() { cancel(); _ = c.Wait() })
}

// fetched reports whether fetch has brought a version to verify.
func (w *world) fetched(component contract.Component, version string) bool {
	s := record.State{Root: w.root, Name: component}
	p := record.Optional[contract.Pending](s, layout.Pending)
	_, err := os.Lstat(s.Path(layout.Fetched))
	return err == nil && p != nil && p.Asked && string(p.Version) == version
}

// heavy is a bundle of 4 MiB that does not compress.
func (w *world) heavy(version string) string {
	w.t.Helper()
	noise := make([]byte, 4<<20)
	_, _ = rand.Read(noise)
	w.write("edge-"+version+"/share/noise", string(noise), 0o644)
	return w.bundle(version, script(version))
}

// Each row is a store, or a way to it, that is poor; what it promotes has to arrive.
func TestPoorStores(t *testing.T) {
	t.Parallel()
	buckets := t.TempDir()
	address := serveS3(t, buckets)
	// piece answers with part of the object of edge 2, as often as pause lets it.
	piece := func(w *world, size int, pause time.Duration) http.HandlerFunc {
		object, err := os.ReadFile(filepath.Join(w.dir, "edge-2.tar.zst"))
		w.must(err)
		return func(out http.ResponseWriter, r *http.Request) {
			from, _ := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(r.Header.Get("Range"), "bytes="), "-"))
			out.Header().Set("ETag", `"x"`)
			out.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			out.Header().Set("Content-Length", strconv.Itoa(len(object)-from))
			if from > 0 {
				out.Header().Set("Content-Range", "bytes "+strconv.Itoa(from)+"-"+strconv.Itoa(len(object)-1)+"/"+
					strconv.Itoa(len(object)))
				out.WriteHeader(http.StatusPartialContent)
			}
			for ; from < len(object); from += size {
				if _, err := out.Write(object[from:min(from+size, len(object))]); err != nil || pause == 0 {
					break
				}
				_ = http.NewResponseController(out).Flush()
				select {
				case <-time.After(pause):
				case <-r.Context().Done():
					return
				}
			}
			if pause == 0 {
				_ = http.NewResponseController(out).Flush()
				panic(http.ErrAbortHandler) // the link is reset
			}
		}
	}
	const object = "bootstrap/edge/2/"
	for name, test := range map[string]func(t *testing.T, w *world, m *mallory){
		"a download that takes minutes": func(t *testing.T, w *world, m *mallory) {
			file := w.heavy("2")
			m.answers(on(object, piece(w, 1<<10, 100*time.Millisecond)))
			w.promote(file)
			w.await("the heartbeat to tell of it", func() bool {
				beat, err := signed.Heartbeat(w.raw(w.status()))
				return err == nil && beat.Components["edge"].Pending.Code() == reason.Downloading
			})
			manifest, err := os.ReadFile(filepath.Join(w.dir, "sluice/manifest.json"))
			w.must(err)
			w.write("sluice/manifest.json", strings.Replace(string(manifest), `"0"`, `"9"`, 1), 0o644)
			w.ok("sluice", "bundle", filepath.Join(w.dir, "sluice"), "-o", filepath.Join(w.dir, "sluice-9.tar.zst"))
			w.promote(filepath.Join(w.dir, "sluice-9.tar.zst"))
			w.await("another component", func() bool { return w.fetched("sluice", "9") })
			w.promote(w.bundle("3", script("3")))
			w.await("a newer promote", func() bool { return w.fetched("edge", "3") })
		},
		"a link that breaks every 512 KiB": func(t *testing.T, w *world, m *mallory) {
			file := w.heavy("2")
			breaks, told := piece(w, 512<<10, 0), make(chan struct{})
			var tries atomic.Int64
			m.answers(on(object, func(out http.ResponseWriter, r *http.Request) {
				if tries.Add(1) >= 8 { // the last pieces wait: the cause is only told until the download ends
					select {
					case <-told:
					case <-r.Context().Done():
					}
				}
				breaks(out, r)
			}))
			w.promote(file)
			w.await("the cause to be told", func() bool {
				return slices.ContainsFunc(w.rows(), func(r status.Row) bool {
					return r.Component == "edge" && strings.Contains(string(r.Reason), string(reason.Store)+": ")
				})
			})
			close(told)
			w.await("the download", func() bool { return w.fetched("edge", "2") })
		},
		"a replica that lags": func(t *testing.T, w *world, m *mallory) {
			m.answers(on(pointerKey, with(w.raw(pointerKey))))
			w.promote(w.bundle("2", script("2")))
			w.await("the bell to be heard", func() bool {
				return strings.Contains(strings.Join(m.requests(), "\n"), pointerKey)
			})
			m.answers(nil)
			w.await("the promote to be noticed", func() bool { return w.fetched("edge", "2") })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, m := intercepted(t, buckets, address, strings.ToLower(strings.ReplaceAll(name, " ", "-")))
			w.promote(w.bundle("1", script("1")))
			w.roll()
			m.answers(nil) // and forget who has asked
			w.watch()
			w.await("fetch to listen", func() bool {
				return strings.Count(strings.Join(m.requests(), "\n"), contract.SerialKey) > 2
			})
			test(t, w, m)
		})
	}
}

// status is where the box's heartbeat is.
func (w *world) status() string {
	keys, err := w.store.List(w.t.Context(), "status/boxes/")
	if err != nil || len(keys) != 1 {
		return "status/boxes/none.json"
	}
	return keys[0]
}
