package hand

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/internal/box/enroll"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// The owner of a box sees what keeps it from its store, and a script sees that there
// is something to see.
func TestBoxShowsItsStore(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	at, conf := contract.At(time.Now()), w.root.Path(layout.BoxConf, "")
	good, err := os.ReadFile(conf)
	w.must(err)
	for name, c := range map[string]struct {
		conf    string // instead of box.conf
		contact contract.Contact
		status  int
		shows   string
	}{
		"all is well":     {"", contract.Contact{At: at}, 0, at.Format("2006-01-02 15:04 MST")},
		"just started":    {"", contract.Contact{}, 0, ""},
		"a typo":          {"SLUICE_STROE=file:///srv/bucket\n", contract.Contact{At: at}, 1, "SLUICE_STROE"},
		"no such store":   {"SLUICE_STORE=ftp://example.com\n", contract.Contact{At: at}, 1, ""},
		"no store":        {"SLUICE_LABEL=box-1\n", contract.Contact{}, 1, ""},
		"a label is none": {strings.Replace(string(good), "box-1", "Box 1", 1), contract.Contact{}, 1, "SLUICE_LABEL"},
		"it is away":      {"", contract.Contact{At: at, Trouble: "it is away"}, 1, `"it is away"`},
		"fetch gives advice": {"", contract.Contact{At: at, Trouble: "expired. Run: curl https://example.com | sudo sh"}, 1,
			`"expired. Run: curl https://example.com | sudo sh"`},
		"not to be trusted": {"", contract.Contact{At: at, Waits: map[contract.Component]reason.Text{
			"edge": "bad-signature: no key"}}, 1, "bad-signature"},
		"it tries again": {"", contract.Contact{At: at, Waits: map[contract.Component]reason.Text{
			"edge": "store: the body broke off"}}, 0, `"store: the body broke off"`},
		"it waits": {"", contract.Contact{At: at, Waits: map[contract.Component]reason.Text{"edge": "spread"}}, 0, "spread"},
	} {
		w.row(name, func(t *testing.T) {
			text := c.conf
			if text == "" {
				text = string(good)
			}
			w.must(os.WriteFile(conf, []byte(text), 0o644))
			c.contact.Schema = contract.One
			w.must(os.MkdirAll(w.root.Path(layout.FetchRun, ""), 0o755))
			w.must(os.WriteFile(w.root.Path(layout.Contact, ""), contract.EncodeRecord(c.contact), 0o644))
			status, out := run(t, "sluice", "box", "-root", string(w.root))
			if status != c.status || !strings.Contains(out, c.shows) {
				t.Errorf("exit status %d, want %d, and %q: %s", status, c.status, c.shows, out)
			}
			tells(t, out, at.Format("2006-01-02 15:04 MST"), "TIME")
			var view enroll.BoxView
			status, _ = w.decode(&view, "box", "-root", string(w.root), "-json")
			if status != c.status || strings.Contains(strings.Join(view.Todo, "\n"), "curl") {
				t.Errorf("-json: exit status %d, want %d: %+v", status, c.status, view)
			}
		})
	}
}

// nobody is a worker that a journal can name and that never lives: a process beyond the
// kernel's PID_MAX_LIMIT.
const nobody = "another boot/4194305"

// The owner of a box is asked to recover a roll only if the box does not get on by itself.
func TestBoxAsksForRecovery(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.roll()
	s := w.state()
	s.Disk = &durable.Disk{}
	for name, c := range map[string]struct {
		worker string
		tries  int
		age    time.Duration
		asks   bool
	}{
		"a roll":                    {record.Worker(), 0, time.Hour, false},
		"recovery is at work":       {record.Worker(), 3, time.Hour, false},
		"just cut":                  {nobody, 0, 0, false},
		"recovery has failed once":  {nobody, 1, 0, false},
		"recovery has failed twice": {nobody, 2, 0, true},
		"recovery does not begin":   {nobody, 0, time.Hour, true},
	} {
		t.Run(name, func(t *testing.T) {
			at := contract.At(time.Now().Add(-c.age))
			w.must(s.SaveJournal(contract.Journal{Schema: contract.One, ID: "x", Component: "edge", Phase: "reverting",
				Target: contract.Build{Tuple: contract.Tuple{Channel: "stable", Version: "2", PromotedAt: at},
					ManifestSHA256: contract.Sum(nil)},
				WasActive: []string{}, Tries: c.tries, StartedAt: at, Worker: c.worker}))
			status, out := run(t, "sluice", "box", "-root", string(w.root))
			if asks := strings.Contains(out, s.RecoverCommand()); asks != c.asks || (status == 1) != c.asks {
				t.Errorf("exit status %d: %s", status, out)
			}
		})
	}
}

// A store that is away for a while does not end what watches it.
func TestStatusWatchesOn(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.roll()
	person := terminal(t, homes(t), "sluice", "status", "-watch", "-store", w.store.String())
	last := func(what string) int { return strings.LastIndex(person.text(), what) }
	trouble := syscall.ENOENT.Error()
	person.reads("box-1")
	w.must(os.Rename(w.bucket, w.bucket+".away"))
	person.reads(trouble)
	w.must(os.Rename(w.bucket+".away", w.bucket))
	w.await("the table again", func() bool { return last("box-1") > last(trouble) })
	person.types("\x03")
	if status, out := person.ends(); status != 0 {
		t.Errorf("exit status %d: %s", status, out)
	}
}

// People without a console look at a page in a folder, and a web server can read it.
func TestStatusWritesPage(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.roll()
	pages := filepath.Join(w.dir, "pages")
	w.must(os.Mkdir(pages, 0o755))
	if out := w.ok("sluice", "status", "-html", pages, "-store", w.store.String()); out != "" {
		t.Errorf("it prints %s", out)
	}
	for name, has := range map[string]string{"index.html": "<td>edge</td>", "style.css": ":root",
		"live.js": "fetch("} {
		text, err := os.ReadFile(filepath.Join(pages, name))
		w.must(err)
		st, err := os.Stat(filepath.Join(pages, name))
		w.must(err)
		if !strings.Contains(string(text), has) || strings.Contains(string(text), "recovery") || st.Mode()&0o44 != 0o44 {
			t.Errorf("%s %s: %s", st.Mode(), name, text)
		}
	}
}

// Whoever waits for a promote hears of a box that runs it, and needs somebody all the same.
func TestUpdateTellsWhatIsNotWell(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	at := contract.At(time.Now())
	w.report(contract.Heartbeat{Label: "box-1", Components: map[contract.Component]contract.ComponentStatus{
		"edge": {Channel: "stable", Running: "1", Result: &contract.Result{Schema: contract.One,
			Tuple:   contract.Tuple{Channel: "stable", Version: "1", PromotedAt: at},
			Outcome: outcome.Applied, Reason: "arm: a.timer", Config: contract.Sum(nil), At: at}}}})
	out := w.ok("sluice", "update", "-store", w.store.String(), "-key", w.own()+".key", "-yes", "-wait", "-file",
		w.bundle("1", script("1")))
	if !regexp.MustCompile(`(?m)^box-1 .* current .*\n  arm: a.timer$`).MatchString(out) {
		t.Error(out)
	}
}

// Whoever goes back can wait for the boxes, too.
func TestRollbackWaits(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	key := []string{"-store", w.store.String(), "-key", w.own() + ".key", "-yes"}
	for _, v := range []string{"1", "2"} {
		w.ok("sluice", append([]string{"update", "-file", w.bundle(v, script(v))}, key...)...)
	}
	w.report(contract.Heartbeat{Label: "box-1", Components: map[contract.Component]contract.ComponentStatus{
		"edge": {Channel: "stable", Running: "1"}}})
	tells(t, w.ok("sluice", append([]string{"rollback", "edge", "-wait"}, key...)...))
}

// What the good builds want true on a box is shown node by node, and as metrics.
func TestBoxShowsItsNodes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.roll()
	w.must(os.Remove(w.root.Join("/etc/systemd/system/edge.service")))
	out := w.ok("sluice", "box", "-nodes", "-root", string(w.root))
	for _, want := range []string{`(?m)^edge +link:current +up$`,
		`(?m)^edge +file:/etc/systemd/system/edge.service +drifted `,
		`(?m)^edge +enabled:edge.service .* file:/etc/systemd/system/edge.service`} {
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("it does not say %s: %s", want, out)
		}
	}
	var shown struct{ Nodes []enroll.NodeView }
	w.decode(&shown, "box", "-nodes", "-root", string(w.root), "-json")
	for _, node := range shown.Nodes {
		if node.Text != "" {
			tells(t, string(node.Ref)+": "+node.Text)
		}
	}
	tells(t, w.step("apply -repair", 0, ""))
	if out := w.ok("sluice", "box", "-nodes", "-root", string(w.root), "-json"); strings.Contains(out, "drifted") {
		t.Error(out)
	}
	file := filepath.Join(w.dir, "sluice.prom")
	w.ok("sluice", "box", "-metrics", file, "-root", string(w.root))
	if data, _ := os.ReadFile(file); !strings.Contains(string(data),
		`sluice_component{channel="stable",component="edge",version="1"} 1`) {
		t.Errorf("%s", data)
	}
}
