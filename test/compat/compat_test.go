package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/reason"
	"sluice/test/released"
)

// forEachRelease runs a test for each release, beside all others.
func forEachRelease(t *testing.T, test func(t *testing.T, release released.Release)) {
	t.Parallel()
	for _, release := range releases {
		t.Run(release.Commit, func(t *testing.T) {
			t.Parallel()
			test(t, release)
		})
	}
}

// Today's programs take over what a release has stored. This test needs no history.
func TestStoredCopies(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release released.Release) {
		if os.Getenv("GOLDEN") == "new" {
			takeSnapshot(t, programsOf(t, release), unreleased).save(t)
		}
		takeOver(t, loadSnapshot(t, release), programsOf(t, unreleased))
	})
}

// A release takes over what today's programs have stored, with all of today's features in use that it can read.
func TestReleasesReadToday(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release released.Release) {
		old := programsOf(t, release)
		takeOver(t, takeSnapshot(t, programsOf(t, unreleased), release), old)
	})
}

// takeOver has other programs than those that made a snapshot play every part in it.
func takeOver(t *testing.T, s snapshot, heir programs) {
	for name, test := range map[string]func(w *world){
		"the history is whole": func(w *world) {
			type history struct {
				History []struct{ Component, Channel, Action, From, To, By, At string }
			}
			want := decode[history](w, w.read(w.path(historyFile)))
			w.expect("the history", decode[history](w, w.sluice("history", "-json")), want)
		},
		// So all that follows is also shown for a deployment that has waves by default, and too few boxes for any.
		"only a new deployment has waves by default": func(w *world) {
			w.expect("whether it has", w.pointer(notes).Deployment.HasWaves(), atLeast(s.maker, wavesSince))
		},
		"the last heartbeat can be read": func(w *world) {
			type row struct{ Component, Running string }
			rows := decode[struct{ Boxes []row }](w, w.sluice("status", "-json")).Boxes
			if !slices.Contains(rows, row{string(notes), "2"}) {
				w.t.Errorf("the box runs notes 2, but:\n%s", w.sluice("status"))
			}
		},
		"recover undoes the open roll": func(w *world) {
			w.onBox("recover", "-component", string(notes))
			w.expectRunning(2)
			why := decode[struct{ Reason reason.Text }](w, w.read(w.place(layout.Result, notes))).Reason
			w.expect("the code of "+string(why), why.Code(), reason.Interrupted)
			w.expectContains(string(why), "gating")
		},
		"apply finishes the open roll": func(w *world) {
			w.finishRoll()
			w.expect("the good version", w.linked(layout.Good, notes), 3)
			w.expectCurrent()
			w.expectContains(w.sluice("why", label), string(notes))
			w.expectContains(w.onBox("sluice", "box"), string(notes))
		},
		"a rollback finds release and data": func(w *world) {
			w.finishRoll()
			w.sluice("rollback", "notes", "-to", "1", "-with-data", "-yes")
			w.settle()
			w.expect("the good version", w.linked(layout.Good, notes), 1)
			w.expect("the data", w.read(w.path(dataFile)), dataOf(1))
			w.expectCurrent()
		},
		"the deployment file enrolls a box": func(w *world) {
			w.must(os.RemoveAll(w.path(boxFolder)))
			w.onBox("sluice", "enroll", w.operatorFile("deployment.json"), "-label", "box-2")
			w.expect("the pipeline", w.linked(layout.Good, layout.Pipeline), 0)
		},
		"the console knows its home and its people": func(w *world) {
			w.finishRoll()
			w.useConsole(heir, heir)
			w.advance()
		},
		"the door knows its tokens": func(w *world) {
			w.finishRoll()
			w.useDoor(heir)
			w.advance()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(s.restore(t, heir, heir))
		})
	}
}

// finishRoll has apply find the open journal. It goes back, and tries the roll again.
func (w *world) finishRoll() {
	w.t.Helper()
	w.onBox("apply", "-component", string(notes))
	w.settle()
}

// During an upgrade, and after a rollback, a deployment has programs of two releases.
func TestMixedReleases(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release released.Release) {
		old, today := programsOf(t, release), programsOf(t, unreleased)
		s := takeSnapshot(t, old, release)
		for name, mix := range map[string]struct {
			command, box programs
			connect      func(w *world)
		}{
			"today's command, old box": {today, old, func(*world) {}},
			"old command, today's box": {old, today, func(*world) {}},

			"old command, today's console":     {old, old, func(w *world) { w.useConsole(today, today) }},
			"today's command, old console":     {today, old, func(w *world) { w.useConsole(old, old) }},
			"old console runs today's command": {old, old, func(w *world) { w.useConsole(old, today) }},

			"old box, today's door": {today, old, func(w *world) { w.useDoor(today) }},
			"today's box, old door": {today, today, func(w *world) { w.useDoor(old) }},
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				w := s.restore(t, mix.command, mix.box)
				w.finishRoll()
				mix.connect(w)
				w.advance()

				// Each release goes on from where the other has left the store, the operator's home and the box.
				w.home = operatorHome
				for _, next := range []programs{old, today} {
					w.command = next
					w.box = next
					w.expectRunning(w.version)
					w.advance()
				}
			})
		}
	})
}

// Today's pipeline is promoted to an old box, and the old one back. The box runs the programs that it has installed.
func TestPipelineForwardAndBack(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release released.Release) {
		old, today := programsOf(t, release), programsOf(t, unreleased)
		w := newWorld(t, old, release)
		w.promotePipeline(old)
		w.box.bin = filepath.Join(w.place(layout.Current, layout.Pipeline), "bin")
		w.command = today
		for _, next := range []programs{today, old} {
			w.promotePipeline(next)
			w.expectRunning(w.version)
			w.advance()
		}
	})
}

// What a release can't read does not reach its boxes, and its command still shows the boxes that have it.
func TestNewMinors(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release released.Release) {
		if !slices.ContainsFunc(features, func(f feature) bool { return !atLeast(release, f.reader) }) {
			return
		}
		old, today := programsOf(t, release), programsOf(t, unreleased)
		w := loadSnapshot(t, release).restore(t, today, old)
		w.finishRoll()
		w.box = today // but its heartbeat is still that of the release
		bundle := w.pack()
		out, err := w.prepareSluice("update", "-file", bundle, "-yes").CombinedOutput()
		w.expect("how the promote ends, after "+string(out), err, "exit status 1")
		w.expectContains(string(out), label)
		w.expectContains(string(out), "-strand")

		w.settle()
		w.advance()
		for _, f := range w.used {
			if f.end != nil {
				f.end(w)
			}
		}
		w.settle()
		w.command = old
		w.expectCurrent()
		w.sluice("rollback", "notes", "-yes")
		w.settle()
		w.expect("the good version", w.linked(layout.Good, notes), 3)
	})
}

// A command that knows neither waves nor groups must not sign a pointer without them.
func TestEarlierCommandsLeaveWavesAlone(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release released.Release) {
		if atLeast(release, wavesSince) {
			return
		}
		old, today := programsOf(t, release), programsOf(t, unreleased)
		w := loadSnapshot(t, release).restore(t, today, today)
		w.heir = release // so that it is not the bundle which is too new
		w.finishRoll()
		w.sluice("update", "-file", w.pack(), "-waves", "1", "-strand", "-yes")
		w.sluice("set", "SLUICE_GROUP=db", "-box", label, "-strand", "-yes")
		bundle := w.pack()
		pointers := func() []contract.Pointer { return []contract.Pointer{w.pointer(notes), w.pointer(layout.Box)} }
		before := string(contract.EncodeJSON(pointers()))

		w.command = old
		for _, args := range [][]string{
			{"update", "-file", bundle, "-yes"},
			{"update", "-file", bundle, "-yes", "-replace", "-strand"},
			{"rollback", "notes", "-yes"},
			{"refresh", "notes", "-expires", "48h"},
			{"set", "SLUICE_LOG_LINES=5", "-yes"},
			{"set", "notes=stable", "-yes", "-replace", "-strand"},
			{"set", "-again", "-yes"},
			{"rollback", "box", "-yes"},
		} {
			out, err := w.prepareSluice(args...).CombinedOutput()
			w.expect(fmt.Sprintf("how %s ends, after %s", args, out), err, "exit status 69")
			w.expectContains(string(out), string(reason.UpgradeNeeded))
			w.expect(fmt.Sprint("what is promoted after ", args), string(contract.EncodeJSON(pointers())), before)
		}
	})
}

// promotePipeline promotes the real bundle of some programs, and waits for the end of its trial.
func (w *world) promotePipeline(next programs) {
	w.t.Helper()
	bundles, err := filepath.Glob(filepath.Join(next.bin, "sluice_*.tar.zst"))
	w.must(err)
	w.expect("the number of bundles in "+next.bin, len(bundles), 1)
	// With -now no delta is made, which would take seconds. test/box has that.
	w.sluice("update", "-file", bundles[0], "-now", "-yes")
	w.settle()
	w.box.release = next.release
	version := w.output(w.prepare(workFolder, filepath.Join(next.bin, "apply"), "-version"))
	w.expectContains(version, " "+w.linked(layout.Good, layout.Pipeline)+" ")
	w.expect("whether it is on trial", exists(w.place(layout.Trial, layout.Pipeline)), false)
}
