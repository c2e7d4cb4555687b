package compat

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/test/released"
)

// Today's notifier does not repeat what that of a release has told, and tells when it is over. The release can go on
// after it.
func TestNotifierMemory(t *testing.T) {
	forEachRelease(t, func(t *testing.T, release released.Release) {
		old, today := programsOf(t, release), programsOf(t, unreleased)
		w := loadSnapshot(t, release).restore(t, old, old)
		w.finishRoll()

		w.failPromote()
		w.sluice("refresh", "notes", "-expires", "1d")
		w.expectEvents(old, "failed", "expires")
		w.expectEvents(today)
		w.expectEvents(old)

		w.silenceBox()
		w.expectEvents(old, "silent")
		w.expectEvents(today)

		w.advance()
		w.expectEvents(today, "well")
		w.expectEvents(old)
	})
}

// expectEvents has the notifier of some programs look once. All have the same folder for caches.
func (w *world) expectEvents(notifier programs, want ...string) {
	w.t.Helper()
	defer func(command programs) { w.command = command }(w.command)
	w.command = notifier
	const file = workFolder + "/events"
	w.write(file, "", 0o644)
	w.sluice("status", "-exec", "cat >>"+w.path(file))
	var kinds []string
	heard := w.read(w.path(file))
	for events := json.NewDecoder(strings.NewReader(heard)); events.More(); {
		var e struct{ Event string }
		w.must(events.Decode(&e))
		kinds = append(kinds, e.Event)
	}
	w.expect("what "+notifier.release.Commit+" tells in "+heard, kinds, want)
}

// failPromote promotes a release whose probe fails, and has the box go back from it.
func (w *world) failPromote() {
	w.t.Helper()
	const dir = workFolder + "/broken"
	w.write(dir+"/probe", "#!/bin/sh\nexit 1\n", 0o755)
	w.writeJSON(dir+"/manifest.json", object{"component": notes, "version": "broken",
		"gate": object{"pass_within": "1ms", "probes": []object{{"exec": []string{"probe"}}}}})
	w.sluice("bundle", w.path(dir), "-o", w.path(dir+".tar.zst"))
	w.sluice("update", "-file", w.path(dir+".tar.zst"), "-yes")
	w.onBox("fetch", "once")
	w.onBox("verify", "-component", string(notes))
	w.onBox("stage", "-component", string(notes))
	out, err := w.prepareOnBox("apply", "-component", string(notes)).CombinedOutput()
	w.expect("how apply ends, after "+string(out), err, "exit status 1")
	w.settle()
}

// silenceBox makes the last heartbeat an hour old, by the clock of the store.
func (w *world) silenceBox() {
	w.t.Helper()
	then := time.Now().Add(-time.Hour)
	w.must(os.Chtimes(w.path(storeFolder, contract.StatusKey(label)), then, then))
}
