package hand

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/status"
	"sluice/internal/trust"
	"sluice/test/signed"
)

// faults are what is done to a box that runs 1, and the code that `sluice why` must
// give for it.
var faults = map[string]func(w *world, m *mallory){
	"bad-signature": func(w *world, m *mallory) {
		_, theirs := w.keypair("mallory")
		p := w.promote(w.bundle("2", script("2")))
		w.put(pointerKey, trust.Sign(contract.PointerLadder, p.Encode(), theirs).Encode())
	},
	"wrong-channel": func(w *world, m *mallory) {
		w.promote(w.bundle("2", script("2")), "-channel", "canary")
		w.put(pointerKey, w.raw("control/system/edge/canary.json"))
	},
	"wrong-component": func(w *world, m *mallory) { w.put(pointerKey, w.raw("control/system/sluice/stable.json")) },
	"ahead":           putBack,
	"replay":          putBack,
	"expired": func(w *world, m *mallory) {
		p := w.promote(w.bundle("2", script("2")), "-expires", "1s")
		w.await("the pointer to expire", func() bool { return time.Now().After(p.Payload.ExpiresAt.Time) })
	},
	"upgrade-needed": func(w *world, m *mallory) {
		p := w.promote(w.bundle("2", script("2")))
		w.put(pointerKey, trust.Sign(contract.PointerLadder,
			[]byte(strings.Replace(string(p.Encode()), `"schema": "1.0"`, `"schema": "1.9"`, 1)), w.key).Encode())
	},
	"digest-mismatch": func(w *world, m *mallory) {
		w.promote(w.bundle("2", script("2")))
		w.put(w.current().Key, []byte(strings.Repeat("x", int(w.current().Size))))
	},
	"bad-bundle":  func(w *world, m *mallory) { w.craft("2", func(_ *contract.Manifest, e *[]entry) { *e = nil }) },
	"version-lie": func(w *world, m *mallory) { w.promote(w.unchecked("2", script("3"))) },
	"foreign-file": func(w *world, m *mallory) {
		w.must(os.WriteFile(w.root.Join("/etc/systemd/system/more.service"), []byte("# by hand\n"), 0o644))
		w.craft("2", func(m *contract.Manifest, e *[]entry) {
			const unit = "[Service]\nExecStart=/opt/sluice/edge/current/bin/edge\n"
			m.Files = append(m.Files, contract.File{Path: "units/more.service", Mode: 0o644, Size: int64(len(unit)),
				SHA256: contract.Sum([]byte(unit))})
			more := (*e)[0]
			more.header.Name, more.header.Mode, more.data = "units/more.service", 0o644, unit
			*e = append(*e, more)
		})
	},
	"needs": func(w *world, m *mallory) {
		w.craft("2", func(m *contract.Manifest, _ *[]entry) {
			m.Needs = map[contract.Component]contract.OneOf{"sluice": {"9"}}
		})
	},
	"mutated": func(w *world, m *mallory) {
		w.promote(w.bundle("2", script("2")))
		w.roll()
		w.must(os.RemoveAll(filepath.Join(w.bucket, "bootstrap")))
		w.craft("1", func(m *contract.Manifest, _ *[]entry) { m.VersionText = "edge" })
	},
	"gate": func(w *world, m *mallory) {
		w.craft("2", func(m *contract.Manifest, e *[]entry) {
			m.Gate.PassWithin, m.Gate.Probes = 1e6, []contract.Probe{{Exec: []string{"bin/edge", "check"}}}
			const program = "#!/bin/sh\n[ \"$1\" = check ] && exit 1\necho edge 2\n"
			m.Files[0].Size, m.Files[0].SHA256, (*e)[0].data = int64(len(program)), contract.Sum([]byte(program)), program
		})
	},
	"held": func(w *world, m *mallory) {
		w.promote(w.bundle("2", script("2")))
		w.ok("sluice", "hold", "-root", string(w.root))
	},
	"no-pointer": func(w *world, m *mallory) { w.must(os.Remove(filepath.Join(w.bucket, pointerKey))) },
	"spread":     func(w *world, m *mallory) { w.promote(w.bundle("2", script("2")), "-spread", "24h") },
	"config": func(w *world, m *mallory) {
		w.promote(w.bundle("2", script("2")))
		w.must(os.WriteFile(w.state().Path(layout.ComponentConf), []byte("SLUICE_CHANEL=stable\n"), 0o644))
	},
	"no-artifact": func(w *world, m *mallory) {
		p := w.promote(w.bundle("2", script("2")))
		here := p.Payload.Current.Artifacts[contract.Here()]
		p.Payload.Current.Artifacts = map[contract.Platform]contract.Artifact{"plan9-mips": here}
		w.put(pointerKey, trust.Sign(contract.PointerLadder, p.Encode(), w.key).Encode())
	},
	"store": func(w *world, m *mallory) {
		w.promote(w.bundle("2", script("2")))
		m.answers(on(pointerKey, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	},
	"stuck": func(w *world, m *mallory) {
		build := contract.Build{Tuple: contract.Tuple{Channel: "stable", Version: "2", PromotedAt: contract.At(time.Now())},
			ManifestSHA256: contract.Sum(nil)}
		s := w.state()
		s.Disk = &durable.Disk{}
		w.must(s.SaveJournal(contract.Journal{Schema: contract.One, ID: "x", Component: "edge", Phase: "reverting",
			Node: "file:/etc/x", Target: build, WasActive: []string{}, Tries: 3, StartedAt: build.PromotedAt,
			Worker: nobody}))
	},
	"bad-heartbeat": func(w *world, m *mallory) {},
	"silent":        func(w *world, m *mallory) {},
	"clock":         func(w *world, m *mallory) {},
}

// putBack rolls the box on, and then shows the old pointer.
func putBack(w *world, _ *mallory) {
	old := w.raw(pointerKey)
	w.promote(w.bundle("2", script("2")))
	w.roll()
	w.put(pointerKey, old)
}

// Each fault has a reason of its own, and none is unknown.
func TestWhy(t *testing.T) {
	t.Parallel()
	buckets := t.TempDir()
	address := serveS3(t, buckets)
	if len(faults) < 20 {
		t.Errorf("only %d faults", len(faults))
	}
	for want, induce := range faults {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			w, m := intercepted(t, buckets, address, "why-"+want)
			w.promote(w.bundle("1", script("1")))
			w.roll()
			induce(w, m)
			if want == "stuck" {
				_, _ = run(t, "fetch", "once", "-root", string(w.root))
			} else {
				w.pipeline()
				_, _ = run(t, "fetch", "once", "-root", string(w.root)) // publishes how it ended
			}
			key := contract.StatusKey("box-1")
			switch want {
			case "bad-heartbeat":
				w.put(key, make([]byte, contract.MaxReport+1))
			case "silent":
				old := time.Now().Add(-time.Hour)
				w.must(os.Chtimes(filepath.Join(w.bucket, key), old, old))
			case "clock":
				beat, err := signed.Heartbeat(w.raw(key))
				w.must(err)
				beat.At = contract.At(time.Now().Add(-time.Hour))
				for key, data := range signed.Report(w.op.Home.Deployment.Enrolment, beat) {
					w.put(key, data)
				}
			}
			who := []string{"-deployment", filepath.Join(w.dir, "deployment.json"), "-store", w.store.String()}
			if want == "replay" { // only who has seen the newer one can tell
				who = who[2:]
			}
			out := w.ok("sluice", append([]string{"why", "box-1", "-json"}, who...)...)
			var rows []struct {
				Row             status.Row
				Code, Means, Do string
			}
			w.must(json.Unmarshal([]byte(out), &rows))
			do := ""
			for _, r := range rows {
				if r.Row.Component == "edge" || want == "bad-heartbeat" {
					do = r.Do
					if r.Code != want || r.Means == "" || r.Do == "" {
						t.Errorf("%s, and not %s: %s", r.Code, want, out)
					}
				}
			}
			if do == "" {
				t.Errorf("no row of edge: %s", out)
			}
			if text := w.ok("sluice", append([]string{"why", "box-1"}, who...)...); !strings.Contains(text, "  "+want+": ") ||
				!strings.Contains(strings.Join(strings.Fields(text), " "), do) {
				t.Error(text)
			}
		})
	}
}
