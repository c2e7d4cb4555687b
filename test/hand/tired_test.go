package hand

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/box/fetch"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// accepts says yes to the new boxes, at a terminal, and returns what was on it.
func (w *world) accepts() string {
	w.t.Helper()
	p := terminal(w.t, homes(w.t), "sluice", "trust", "accept", "-store", w.store.String(), "-key", w.own()+".key")
	asked := p.reads("[y/N]")
	p.types("y\n")
	exit, out := p.ends()
	left, err := verb.NewBoxes(w.t.Context(), later(w.op))
	if !asked || exit != 0 || err != nil || len(left) > 0 {
		w.t.Errorf("exit status %d, %d boxes are left, %v: %s", exit, len(left), err, out)
	}
	return out
}

// Nobody goes back to a release that every box has refused: neither a rollback nor a halt.
func TestNobodyGoesBackToWhatFailed(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.accepts()
	w.promote(w.bundle("1", script("1")))
	w.roll()
	w.promote(w.unchecked("2", script("another version")))
	for i, p := range []string{"fetch once", "verify", "stage", "apply", "fetch once"} {
		w.step(p, map[int]int{3: outcome.ExitFailed}[i], "")
	}
	if r := w.result(); r.Outcome != outcome.Refused {
		t.Fatalf("%+v", r)
	}
	w.promote(w.unchecked("3", script("another version, too")))
	w.promote(w.unchecked("4", script("and another"))) // before any box has tried 3
	for i, p := range []string{"fetch once", "verify", "stage", "apply", "fetch once"} {
		w.step(p, map[int]int{3: outcome.ExitFailed}[i], "")
	}
	if out := w.ok("sluice", "rollback", "edge", "-yes"); w.promoted() != "1" {
		t.Error(out)
	}
}

// What a tired operator mistypes is told to him, and changes nothing.
func TestMistyped(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	one := w.bundle("1", script("1"))
	w.promote(one)
	other := filepath.Join(w.dir, "others-bucket")
	w.must(os.Mkdir(other, 0o755))
	file := filepath.Join(w.dir, "other.json")
	w.ok("sluice", "init", "-deployment", w.name+"-other", "-store", "file://"+other, "-o", file)
	for name, c := range map[string]struct {
		line   string
		status int
	}{
		"a channel":                 {"update -file " + one + " -channel stabel -yes -wait", 1},
		"a component twice":         {"init -components edge=stable,edge=canary", 2},
		"another deployment's file": {"init -o " + file, 2},
		"the store of another":      {"status -deployment " + w.name + " -store file://" + other, 1},
		"an update of another": {"update -deployment " + w.name + " -store file://" + other + " -file " + one + " -yes",
			1},
	} {
		t.Run(name, func(t *testing.T) {
			before := string(w.raw(pointerKey))
			args := strings.Fields(c.line)
			if !strings.Contains(c.line, "-deployment") {
				args = append(args, "-deployment", w.name)
			}
			status, out := run(t, "sluice", args...)
			if status != c.status {
				t.Errorf("exit status %d: %s", status, out)
			}
			tells(t, lastLine(out))
			if string(w.raw(pointerKey)) != before {
				t.Error("the pointer has changed")
			}
		})
	}
	tells(t, w.ends("init -components router=stable -deployment "+w.name, 2))
	for _, line := range []string{"router", "router=Stable", "box=edge", "SLUICE_STORE=file:///x", "SLUICE_RAET=1",
		"router.port=1", "edge.PORT=1"} {
		if status, out := run(t, "sluice", "set", "-deployment", w.name, "-yes", line); status != 2 {
			t.Errorf("%q: exit status %d: %s", line, status, out)
		}
	}
}

// A box that was forgotten by mistake comes back, one gets another name or another token, and an
// enrolling that fails changes nothing.
func TestEnrolledAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.accepts()
	deployment := filepath.Join(w.dir, "deployment.json")
	enroll := func(args ...string) (int, string) {
		t.Helper()
		return run(t, "sluice", append([]string{"enroll", deployment, "-root", string(w.root)}, args...)...)
	}
	key := filepath.Join(w.root.Path(layout.Identity, ""), fetch.KeyFile)
	read := func(path string) string { data, _ := os.ReadFile(path); return string(data) }

	w.ok("sluice", "forget", "box-1", "-yes")
	w.must(done(enroll()))
	w.accepts()
	w.step("fetch once", 0, "")
	if out := w.ok("sluice", "status"); !strings.Contains(out, "box-1 ") || strings.Contains(out, "unreadable") {
		t.Error(out)
	}

	was := read(key)
	w.must(done(enroll("-label", "box-2")))
	if conf := read(w.root.Path(layout.BoxConf, "")); !strings.Contains(conf, "SLUICE_LABEL=box-2\n") ||
		strings.Contains(conf, "box-1") || !strings.Contains(conf, "SLUICE_STORE=") || read(key) == was {
		t.Error(conf)
	}
	w.ok("sluice", "forget", "box-1", "-yes") // which leaves the new name alone
	w.accepts()
	w.report(contract.Heartbeat{Label: "box-3"}) // somebody else's name
	was, conf := read(key), read(w.root.Path(layout.BoxConf, ""))
	if status, out := enroll("-label", "box-3"); status != 78 || !strings.Contains(out, "sluice forget box-3") {
		t.Errorf("exit status %d: %s", status, out)
	}
	if read(key) != was || read(w.root.Path(layout.BoxConf, "")) != conf {
		t.Error("an enrolling that failed has changed who the box is")
	}

	// Another kind of box.
	w.ok("sluice", "set", "-deployment", w.name, "-channel", "till", "-new", "edge=canary", "-yes")
	w.must(done(enroll("-channel", "till")))
	for _, program := range []string{"fetch once", "verify", "stage", "apply"} {
		args := append(strings.Fields(program), "-root", string(w.root), "-component", "box")
		if status, out := run(t, args[0], args[1:]...); status != 0 {
			t.Fatalf("%s: exit status %d: %s", program, status, out)
		}
	}
	if c, err := config.LoadComponent(w.root, "edge"); c.Channel != "canary" {
		t.Errorf("a till follows edge on %q (%v)", c.Channel, err)
	}
	if r := record.Optional[contract.Result](record.State{Root: w.root, Name: "box"}, layout.Result); r == nil ||
		r.Reason != "" {
		t.Errorf("the new setup ended with %+v", r)
	}
	// Another deployment.
	other := filepath.Join(w.dir, "other")
	w.must(os.Mkdir(other, 0o755))
	w.ok("sluice", "init", "-deployment", w.name+"-other", "-store", "file://"+other, "-o", other+".json")
	before := read(w.root.Path(layout.BoxConf, ""))
	if status, out := run(t, "sluice", "enroll", other+".json", "-root", string(w.root)); status != 78 ||
		!strings.Contains(out, "sluice leave") || read(w.root.Path(layout.BoxConf, "")) != before {
		t.Errorf("exit status %d: %s", status, out)
	}

	g := openGate(w)
	g.identity("box-2")
	good, bad := filepath.Join(w.dir, "identity-box-2", store.TokenFile), filepath.Join(w.dir, "bad")
	w.must(os.WriteFile(bad, []byte("no token"), 0o600))
	w.ok("sluice", "init", "-deployment", w.name, "-box-store", "https://"+g.address, "-o", deployment)
	w.must(done(enroll("-token-file", good, "-ca", filepath.Join(w.dir, "identity-box-2", store.CAFile))))
	status, out := enroll("-token-file", bad)
	if status != 78 {
		t.Errorf("exit status %d: %s", status, out)
	}
	tells(t, lastLine(out))
	if token := filepath.Join(w.root.Path(layout.Identity, ""), store.TokenFile); read(token) != read(good) {
		t.Errorf("the box has lost its token: %q", read(token))
	}
	if conf := read(w.root.Path(layout.BoxConf, "")); strings.Count(conf, "SLUICE_STORE=https://"+g.address+"\n") != 1 {
		t.Error(conf)
	}
}

// done returns an error if a program did not exit with 0.
func done(status int, out string) error {
	if status != 0 {
		return errors.New(out)
	}
	return nil
}

// -wait follows what a new setup rolls, and not only whether boxes know of it. Whoever is asked for a secret can stop.
func TestSetWaits(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	runs := map[contract.Component]contract.ComponentStatus{"box": {Channel: "stable"},
		"edge": {Channel: "stable", Running: "1"}}
	w.report(contract.Heartbeat{Label: "a", Components: runs})
	key := []string{"-key", w.own() + ".key"}
	operator := terminal(t, homes(t), "sluice", append([]string{"set", "edge.PASSWORD", "-secret"}, key...)...)
	operator.reads("edge.PASSWORD:")
	operator.types("\x03")
	status, out := operator.ends()
	if status != 1 {
		t.Errorf("exit status %d: %s", status, out)
	}
	tells(t, lastLine(out))
	operator = terminal(t, homes(t), "sluice", append([]string{"set", "edge=", "-wait"}, key...)...)
	operator.reads("[y/N]")
	tells(t, operator.text())
	operator.types("y\n")
	operator.reads("STATE") // the table of the boxes that it waits for
	shown, err := later(w.op).Head(t.Context(), contract.Target{Component: "box", Channel: "stable"})
	w.must(err)
	runs["box"] = contract.ComponentStatus{Channel: "stable", Running: string(shown.Payload.Current.Version)}
	runs["edge"] = contract.ComponentStatus{Running: "1", Gone: true}
	w.report(contract.Heartbeat{Label: "a", Components: runs})
	if !operator.reads(string(reason.Leaving)) {
		t.Errorf("it does not wait for what goes: %s", operator.text())
	}
	delete(runs, "edge")
	w.report(contract.Heartbeat{Label: "a", Components: runs})
	if status, out := operator.ends(); status != 0 {
		t.Errorf("exit status %d: %s", status, out)
	}
}
