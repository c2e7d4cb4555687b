package hand

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	changes "sluice/internal/ui/change"
)

// An apiUser changes things through the API of a desk.
type apiUser struct {
	d      *desk
	token  string
	client *http.Client
	heard  *bytes.Buffer // all answers
}

func (d *desk) apiUser(name string, args ...string) apiUser {
	authority, err := os.ReadFile(d.ca)
	d.w.must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	transport := d.documented(&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}})
	return apiUser{d: d, token: d.w.token(name, args...), heard: &bytes.Buffer{},
		client: &http.Client{Transport: transport}}
}

func (u apiUser) call(method, path string, body []byte, into any) int {
	w := u.d.w
	w.t.Helper()
	r, err := http.NewRequest(method, u.d.url+"/api/v1/"+w.name+path, bytes.NewReader(body))
	w.must(err)
	r.Header.Set("Authorization", "Bearer "+u.token)
	answer, err := u.client.Do(r)
	w.must(err)
	defer answer.Body.Close()
	data, err := io.ReadAll(io.TeeReader(answer.Body, u.heard))
	w.must(err)
	w.must(contract.DecodeKnown(data, into))
	return answer.StatusCode
}

// state makes a request about a change, and waits while that is busy. A refusal is a state with only a problem.
func (u apiUser) state(method, path string, body []byte, success int) (s changes.State) {
	w := u.d.w
	w.t.Helper()
	status := u.call(method, path, body, &s)
	if s.ID == "" {
		success = s.Problem.Code.Status()
	}
	if status != success {
		w.t.Fatalf("status %d: %+v", status, s)
	}
	w.await("the change to get on", func() bool {
		if s.Phase != changes.Planning && s.Phase != changes.Committing {
			return true
		}
		u.call("GET", "/changes/"+s.ID, nil, &s)
		return false
	})
	return s
}

func (u apiUser) upload(files ...string) (all []changes.Upload) {
	u.d.w.t.Helper()
	for _, file := range files {
		data, err := os.ReadFile(file)
		u.d.w.must(err)
		var upload changes.Upload
		if status := u.call("POST", "/uploads?name="+filepath.Base(file), data, &upload); status != http.StatusCreated {
			u.d.w.t.Fatal(status)
		}
		all = append(all, upload)
	}
	return all
}

func (u apiUser) propose(r changes.Request, files ...string) changes.State {
	u.d.w.t.Helper()
	r.Uploads = append(r.Uploads, u.upload(files...)...)
	return u.state("POST", "/changes", contract.EncodeJSON(r), http.StatusCreated)
}

func (u apiUser) plan(r changes.Request, files ...string) changes.State {
	u.d.w.t.Helper()
	s := u.propose(r, files...)
	if s.Phase != changes.Planned || s.Action != r.Action || s.Plan.Facts == nil || s.Plan.Warnings == nil {
		u.d.w.t.Fatalf("%+v, %v", s, s.Problem)
	}
	return s
}

func (u apiUser) commit(s changes.State) changes.State {
	u.d.w.t.Helper()
	return u.state("POST", "/changes/"+s.ID+"/commit", nil, http.StatusOK)
}

func (u apiUser) discard(s changes.State) changes.State {
	u.d.w.t.Helper()
	return u.state("DELETE", "/changes/"+s.ID, nil, http.StatusOK)
}

// carryOut discards a request, which must leave nothing, and then commits it twice, which must do it once.
func (u apiUser) carryOut(r changes.Request, files ...string) changes.Result {
	t := u.d.w.t
	t.Helper()
	before := u.d.settled()
	discarded := u.discard(u.plan(r, files...))
	if discarded.Phase != changes.Discarded || u.commit(discarded).Problem.Code != changes.Conflict {
		t.Errorf("%+v", discarded)
	}
	if !maps.Equal(before, u.d.settled()) {
		t.Error("a plan has written something")
	}
	done := u.commit(u.plan(r, files...))
	after := u.d.settled()
	if done.Phase != changes.Done || maps.Equal(before, after) {
		t.Fatalf("%+v, %v", done, done.Problem)
	}
	if u.commit(done).Phase != changes.Done || u.discard(done).Problem.Code != changes.Conflict ||
		!maps.Equal(after, u.d.settled()) {
		t.Error("another answer has changed something")
	}
	then := strings.Join(append([]string{"then: " + done.Result.Text}, done.Result.Notes...), "\n")
	tells(t, cardText(*done.Plan)+then, "shop-1", "BOX", "shop-2", "BOX") // either may be the first witness
	return *done.Result
}

// settled is written, once no upload is left. A change has its last phase before its command has ended.
func (d *desk) settled() map[string]string {
	d.w.await("the uploads of commands to go", func() bool {
		left, _ := filepath.Glob(filepath.Join(d.w.dir, "uploads", "job-*", "*"))
		return len(left) == 0
	})
	return d.written()
}

// written returns the files of the store and of the console's folder, and the people.
func (d *desk) written() map[string]string {
	all := map[string]string{"people": d.w.ok("sluice", "token", "-json")}
	for _, root := range []string{strings.TrimPrefix(d.w.store.String(), "file://"), filepath.Join(d.w.dir, "uploads")} {
		d.w.must(filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
			if data, unread := os.ReadFile(path); unread == nil {
				all[path] = string(data)
			}
			if os.IsNotExist(err) && path != root { // the folder of a command that has just ended
				return nil
			}
			return err
		}))
	}
	return all
}

func cardText(card changes.Card) string {
	text := fmt.Sprintf("%s\n[%s] danger: %t\n", card.Title, card.Button, card.Danger)
	for _, fact := range card.Facts {
		text += fact.Name + ": " + strings.Join(fact.Lines, " | ") + "\n"
	}
	for _, warning := range card.Warnings {
		text += "warning: " + warning + "\n"
	}
	return text
}

// withValues returns a bundle of edge that has a secret, and a value with a pattern.
func (w *world) withValues(version string) string {
	w.t.Helper()
	folder := w.folder(version, script(version))
	manifest, err := os.ReadFile(filepath.Join(folder, contract.ManifestName))
	w.must(err)
	w.write("edge-"+version+"/manifest.json", strings.Replace(string(manifest), "{", `{"values": {"KEY": {"secret": true},
		"PORT": {"default": "80", "pattern": "[0-9]+"}, "MODE": {"default": "x"}}, `, 1), 0o644)
	w.ok("sluice", "bundle", folder, "-o", folder+".tar.zst")
	return folder + ".tar.zst"
}

func TestEachChangeThroughTheAPI(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	one, two := w.bundle("1", script("1")), w.bundle("2", script("2"))
	w.promote(one)
	for _, label := range []contract.Label{"shop-1", "shop-2"} {
		w.report(contract.Heartbeat{Label: label, Components: map[contract.Component]contract.ComponentStatus{
			"edge": {Channel: "stable", Running: "1"}}})
	}
	ann := openDesk(w).apiUser("ann", "-role", "owner")
	edge := contract.Target{Component: "edge", Channel: "stable"}
	paused := func() bool {
		head, err := later(w.op).Head(t.Context(), edge)
		w.must(err)
		return head.Rollout().Paused()
	}
	for _, c := range []struct {
		name    string
		request changes.Request
		files   []string
		holds   func(changes.Result) bool
	}{
		{"accept", changes.Request{Action: changes.Accept}, nil, func(changes.Result) bool { return w.accepted()["shop-1"] }},
		{"promote", changes.Request{Action: changes.Promote}, []string{two},
			func(r changes.Result) bool { return w.promoted() == "2" && slices.Contains(r.Promoted, edge) }},
		{"pause", changes.Request{Action: changes.Pause, Component: "edge"}, nil,
			func(r changes.Result) bool { return paused() && slices.Contains(r.Promoted, edge) }},
		{"continue", changes.Request{Action: changes.Continue}, nil, func(changes.Result) bool { return !paused() }},
		{"promote from a channel",
			changes.Request{Action: changes.Promote, Component: "edge", From: "stable", Channel: "beta"},
			nil, func(r changes.Result) bool { return r.Promoted[0].Channel == "beta" }},
		{"roll back", changes.Request{Action: changes.RollBack, Component: "edge", To: "1"}, nil,
			func(changes.Result) bool { return w.promoted() == "1" }},
		{"invite", changes.Request{Action: changes.Invite, Name: "shop-7", Expires: "2d"}, nil, func(r changes.Result) bool {
			w.machine("shop-7").enrolls(r.Secret)
			// The console accepts it by itself. That must be over before the next rows compare the store.
			w.await("the invitation to be spent", func() bool {
				list, err := later(w.op).Invitations(t.Context())
				w.must(err)
				return slices.ContainsFunc(slices.Collect(maps.Values(list.Invitations)), func(i contract.Invitation) bool {
					return i.Ended == contract.InvitationUsed
				})
			})
			return w.accepted()["shop-7"]
		}},
		{"forget", changes.Request{Action: changes.Forget, Name: "shop-2"}, nil,
			func(changes.Result) bool { return !w.accepted()["shop-2"] }},
		{"token", changes.Request{Action: changes.Token, Name: "ci", Role: "build", Only: "edge@beta, edge@canary"}, nil,
			func(r changes.Result) bool {
				ci := ann
				ci.token = r.Secret
				return ci.propose(changes.Request{Action: changes.Pause, Component: "edge"}).Problem.Code == changes.Forbidden
			}},
	} {
		w.row(c.name, func(t *testing.T) {
			if result := ann.carryOut(c.request, c.files...); !c.holds(result) {
				t.Errorf("%+v", result)
			}
		})
	}
	w.row("a token is in the history", func(t *testing.T) {
		if out := w.ok("sluice", "history"); !strings.Contains(out, "let ci in") {
			t.Error(out)
		}
	})
	w.row("a box and a person don't share a name", func(t *testing.T) {
		ann.carryOut(changes.Request{Action: changes.Invite, Name: "depot"})
		ann.read("/overview", "health") // as the page does that has the form
		for _, r := range []changes.Request{{Action: changes.Invite, Name: "ci"},
			{Action: changes.Token, Name: "depot", Role: "viewer"}} {
			if problem := ann.propose(r).Problem; problem == nil || problem.Field != "name" {
				t.Errorf("%s: %+v", r.Action, problem)
			}
		}
	})
	w.row("a card brings nobody back", func(t *testing.T) {
		waiting := ann.plan(changes.Request{Action: changes.Token, Name: "ci", Role: "build"})
		w.ok("sluice", "forget", "ci", "-yes")
		if problem := ann.commit(waiting).Problem; problem == nil || problem.Code != changes.Conflict {
			t.Errorf("%+v", problem)
		}
	})
	w.row("nothing to change", func(t *testing.T) {
		s := ann.propose(changes.Request{Action: changes.Continue, Component: "edge"})
		if s.Phase != changes.Done || s.Plan != nil || s.Result.Text == "" || len(s.Result.Promoted) > 0 {
			t.Errorf("%+v", s)
		}
	})
	w.row("overtaken", func(t *testing.T) {
		w.promote(two)
		plans := []changes.State{ann.plan(changes.Request{Action: changes.Promote}, w.bundle("3", script("3"))),
			ann.plan(changes.Request{Action: changes.RollBack, Component: "edge"}),
			ann.plan(changes.Request{Action: changes.Pause})}
		w.promote(w.bundle("4", script("4")))
		for _, s := range plans {
			if s = ann.commit(s); s.Problem == nil || s.Problem.Code != changes.Conflict || w.promoted() != "4" || paused() {
				t.Fatalf("%+v, %+v", s, s.Problem)
			}
			tells(t, s.Problem.Message)
		}
	})
}

func TestACardWarnsOfARelease(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	// Their names say nothing of their order.
	old, current, next := w.bundle("9", script("9")), w.bundle("5", script("5")), w.bundle("1", script("1"))
	w.promote(old, "-channel", "canary")
	w.promote(current, "-channel", "canary")
	w.promote(current)
	at := w.promote(next, "-channel", "canary").PromotedAt
	w.report(contract.Heartbeat{Label: "tester", Components: map[contract.Component]contract.ComponentStatus{
		"edge": {Channel: "canary", Running: "5", Result: &contract.Result{Schema: contract.One,
			Tuple:  contract.Tuple{Version: "1", PromotedAt: at, Channel: "canary"},
			Config: contract.Sum(nil), At: contract.At(time.Now()), Outcome: outcome.RolledBack,
			Reason: "gate: it did not come up"}}}})
	ann := openDesk(w).apiUser("ann", "-role", "owner")
	warns := func(name string, want int, r changes.Request, files ...string) {
		w.row(name, func(t *testing.T) {
			warnings := ann.discard(ann.plan(r, files...)).Plan.Warnings
			if tells(t, strings.Join(warnings, "\n")); len(warnings) != want {
				t.Error(warnings)
			}
		})
	}
	promote := changes.Request{Action: changes.Promote}
	warns("anybody can make a new box up", 0, promote, next)
	ann.commit(ann.plan(changes.Request{Action: changes.Accept, Name: "tester"}))
	warns("older", 1, promote, old)
	warns("failed", 1, promote, next)
	warns("failed where it comes from", 1, changes.Request{Action: changes.Promote, Component: "edge", From: "canary"})
}

func TestValuesAndSecretsThroughTheAPI(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.withValues("1"))
	d := openDesk(w)
	ann := d.apiUser("ann", "-role", "owner")
	w.catchUp() // so it says of which kind it is
	ann.commit(ann.plan(changes.Request{Action: changes.Accept}))
	const word = "open-sesame"
	secret := changes.Request{Action: changes.Secret, Name: "edge.KEY", Value: " " + word + "\r\n\ny\n" +
		strings.Repeat("\x01", contract.MaxSecret-100) + "\n"}

	w.row("secret", func(t *testing.T) {
		ann.carryOut(secret)
		if got := w.catchUp(); got != secret.Value {
			t.Errorf("the box has %d bytes: %.30q", len(got), got)
		}
	})
	w.row("value", func(t *testing.T) {
		ann.carryOut(changes.Request{Action: changes.Set, Name: "edge.MODE", Value: "upload:-yes", Box: "box-1"})
		if out := w.ok("sluice", "set", "-box", "box-1"); !strings.Contains(out, "edge.MODE=upload:-yes\n") {
			t.Error(out)
		}
	})
	w.row("encrypt", func(*testing.T) { ann.carryOut(changes.Request{Action: changes.Encrypt}) })

	w.row("a reader is forgotten meanwhile", func(t *testing.T) {
		waiting, before := ann.plan(secret), w.setupPointer().PromotedAt
		w.ok("sluice", "forget", "box-1", "-yes")
		problem := ann.commit(waiting).Problem
		if problem == nil || problem.Code != changes.Conflict || w.setupPointer().PromotedAt != before {
			t.Fatalf("%+v", problem)
		}
		tells(t, problem.Message)
	})

	if s := ann.propose(changes.Request{Action: changes.Set, Name: "edge.KEY", Value: word}); s.Problem == nil {
		t.Errorf("%+v", s)
	}
	secret.Name = "edge.PORT"
	if s := ann.propose(secret); s.Problem == nil {
		t.Errorf("%+v", s)
	}
	w.must(d.cmd.Process.Signal(os.Interrupt))
	w.must(d.cmd.Wait())
	if strings.Contains(fmt.Sprint(d.cmd.Stderr), "edge.KEY=") {
		t.Error("a command has run with the secret among its arguments")
	}
	for where, text := range map[string]string{"an answer": ann.heard.String(), "the log": fmt.Sprint(d.cmd.Stderr),
		"a file": fmt.Sprint(d.written())} {
		if strings.Contains(text, word) {
			t.Errorf("the secret is in %s", where)
		}
	}
}

// What only the plan can tell. Package change tests what the request itself shows.
func TestWrongChanges(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("0", script("0")))
	one := w.withValues("1")
	w.promote(one)
	w.promote(one, "-channel", "beta")
	d := openDesk(w)
	ann, ci := d.apiUser("ann", "-role", "owner"), d.apiUser("ci", "-role", "build", "-only", "other@stable")
	type request = changes.Request
	for _, c := range []struct {
		name    string
		who     apiUser
		request request
		files   []string
		code    changes.Code
		field   string
	}{
		{"no bundle", ann, request{Action: changes.Promote}, []string{d.ca}, changes.Invalid, "uploads"},
		{"of another component", ann, request{Action: changes.Promote, Component: "other"}, []string{one}, changes.Invalid,
			"uploads"},
		{"no upload", ann, request{Action: changes.Promote, Uploads: []changes.Upload{{ID: "x"}}}, nil, changes.Invalid,
			"uploads"},
		{"from", ann, request{Action: changes.Promote, Component: "edge", From: "beat"}, nil, changes.Invalid, "from"},
		{"component", ann, request{Action: changes.Pause, Component: "egde"}, nil, changes.Invalid, "component"},
		{"channel", ann, request{Action: changes.RollBack, Component: "edge", Channel: "x"}, nil, changes.Invalid, "channel"},
		{"to", ann, request{Action: changes.RollBack, Component: "edge", To: "7"}, nil, changes.Invalid, "to"},
		{"data", ann, request{Action: changes.RollBack, Component: "edge", WithData: true}, nil, changes.Invalid,
			"with_data"},
		{"nothing before", ann, request{Action: changes.RollBack, Component: "edge", Channel: "beta"}, nil, changes.Conflict,
			""},
		{"kind", ann, request{Action: changes.Set, Name: "edge.PORT", Value: "1", Channel: "x"}, nil, changes.Invalid,
			"channel"},
		{"box", ann, request{Action: changes.Set, Name: "edge.PORT", Value: "1", Box: "x"}, nil, changes.Invalid, "box"},
		{"undeclared", ann, request{Action: changes.Set, Name: "edge.HOST", Value: "x"}, nil, changes.Invalid, "name"},
		{"pattern", ann, request{Action: changes.Set, Name: "edge.PORT", Value: "x"}, nil, changes.Invalid, "value"},
		{"not set", ann, request{Action: changes.Set, Name: "edge.PORT"}, nil, changes.Invalid, "value"},
		{"a secret as a value", ann, request{Action: changes.Set, Name: "edge.KEY", Value: "x"}, nil, changes.Invalid,
			"value"},
		{"name of a box", ann, request{Action: changes.Invite, Name: "box-1"}, nil, changes.Invalid, "name"},
		{"kind to invite", ann, request{Action: changes.Invite, Name: "x", Channel: "x"}, nil, changes.Invalid, "channel"},
		{"no new box", ann, request{Action: changes.Accept, Name: "x"}, nil, changes.Invalid, "name"},
		{"nobody to forget", ann, request{Action: changes.Forget, Name: "x"}, nil, changes.Invalid, "name"},
		{"oneself", ann, request{Action: changes.Forget, Name: "ann"}, nil, changes.Invalid, "name"},
		{"out of scope", ci, request{Action: changes.Promote}, []string{one}, changes.Forbidden, ""},
	} {
		w.row(c.name, func(t *testing.T) {
			problem := c.who.propose(c.request, c.files...).Problem
			if problem == nil || problem.Code != c.code || problem.Field != c.field {
				t.Fatalf("%+v", problem)
			}
			tells(t, problem.Message)
		})
	}
}
