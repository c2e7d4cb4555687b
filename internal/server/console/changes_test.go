package console

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/ui/change"
	"sluice/internal/ui/consolejob"
)

// planner has a card for every request, and a secret after a yes.
const planner = `report '{"kind":"planned","card":{"title":"x"}}'
read answer && report '{"kind":"ended","result":{"secret":"s"}}'`

func (d *desk) letsIn(name string, role contract.Role) visitor {
	d.t.Helper()
	given := d.token(d.people, name, role, time.Now().Add(time.Hour))
	who, err := d.console.holder(d.t.Context(), "shops", token.Hash(given))
	d.must(err)
	return who
}

// reaches waits until a change is in a phase.
func (d *desk) reaches(who visitor, id string, phase change.Phase) (state change.State) {
	d.t.Helper()
	d.await("a change to be "+string(phase), func() bool {
		state, _, _ = d.console.changeOf(who, id)
		return state.Phase == phase || state.Phase.Ended()
	})
	if state.Phase != phase {
		d.t.Fatalf("%+v, %v", state, state.Problem)
	}
	return state
}

func (d *desk) planned(who visitor, r change.Request) string {
	d.t.Helper()
	state, err := d.console.propose(d.t.Context(), who, "", r)
	d.must(err)
	return d.reaches(who, state.ID, change.Planned).ID
}

func TestAChangeIsItsMakers(t *testing.T) {
	d := newDesk(t, planner)
	ann, bob := d.letsIn("ann", contract.RoleOwner), d.letsIn("bob", contract.RoleOwner)
	id := d.planned(ann, change.Request{Action: change.Invite, Name: "a"})
	demoted, elsewhere := ann, ann
	demoted.Role = contract.RoleBuild
	elsewhere.fleet = "other"
	for _, who := range []visitor{bob, demoted, elsewhere} {
		_, _, unread := d.console.changeOf(who, id)
		_, undecided := d.console.decide(t.Context(), who, id, true)
		if unread == nil || undecided == nil || d.console.ownJob(who, id) != nil {
			t.Errorf("%+v: %v, %v", who, unread, undecided)
		}
	}
	_, err := d.console.decide(t.Context(), ann, id, true)
	d.must(err)
	if state := d.reaches(ann, id, change.Done); state.Result.Secret != "s" {
		t.Errorf("%+v", state)
	}
}

func TestAChangeKeepsNoSecret(t *testing.T) {
	d := newDesk(t, `read secret; { echo "$*"; env; } | grep -q sesame && exit; `+planner)
	ann := d.letsIn("ann", contract.RoleOwner)
	id := d.planned(ann, change.Request{Action: change.Secret, Name: "a.B", Value: "sesame"})
	if _, r, err := d.console.changeOf(ann, id); err != nil || r.Name != "a.B" || r.Value != "" {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestTheSecretOfAResultGoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wrote := 0
		p := newProgress(change.Request{}, func() { wrote++ })
		p.move(to(change.Committing), change.Planning)
		p.ended(consolejob.Event{Result: &change.Result{Text: "x", Secret: "s"}})
		p.exited(nil)
		time.Sleep(keepSecret + time.Second)
		if state, _ := p.current(); state.Phase != change.Done || state.Result.Secret != "" || wrote != 1 {
			t.Errorf("%+v, %d", state, wrote)
		}
	})
}

func TestPlansThatEndByThemselves(t *testing.T) {
	d := newDesk(t, planner)
	ann := d.letsIn("ann", contract.RoleOwner)
	var ids []string
	for range maxJobs + 1 {
		ids = append(ids, d.planned(ann, change.Request{Action: change.Pause}))
	}
	unseenFor := func(id string, since time.Duration) *job {
		d.console.mu.Lock()
		defer d.console.mu.Unlock()
		d.console.jobs[id].seen = time.Now().Add(-since)
		return d.console.jobs[id]
	}
	unseenFor(ids[1], 10*time.Minute)
	<-unseenFor(ids[2], keepPlan).over // whose guard looks after that of the one before
	d.reaches(ann, ids[1], change.Planned)
	d.stop()
	for i, code := range []change.Code{change.Conflict, change.Unavailable, change.Conflict} {
		if state := d.reaches(ann, ids[i], change.Failed); state.Problem.Code != code {
			t.Errorf("%d: %+v", i, state.Problem)
		}
	}
	d.empty()
}

func TestACommandThatDiesFailsItsChange(t *testing.T) {
	d := newDesk(t, `report '{"kind":"planned","card":{}}'; read answer`)
	ann := d.letsIn("ann", contract.RoleOwner)
	id := d.planned(ann, change.Request{Action: change.Pause})
	_, err := d.console.decide(t.Context(), ann, id, true)
	d.must(err)
	if state := d.reaches(ann, id, change.Failed); state.Problem.Code != change.Internal {
		t.Errorf("%+v", state.Problem)
	}
}

func TestRefusalsOfTheAPI(t *testing.T) {
	d := newDesk(t, planner)
	later := time.Now().Add(time.Hour)
	long := strings.Repeat(" ", maxRequest+1) // also for an upload here
	tokens := map[string]string{"owner": d.token(d.people, "ann", contract.RoleOwner, later),
		"build":  d.token(d.people, "ci", contract.RoleBuild, later),
		"viewer": d.token(d.people, "eve", contract.RoleViewer, later)}
	for name, c := range map[string]struct {
		who, request, body string
		status             int
		field              string
	}{
		"nobody":            {"", "POST changes", `{}`, http.StatusUnauthorized, ""},
		"a viewer":          {"viewer", "POST changes", `{"action":"pause"}`, http.StatusForbidden, ""},
		"an owner's action": {"build", "POST changes", `{"action":"forget"}`, http.StatusForbidden, ""},
		"an owner's member": {"build", "POST changes", `{"action":"promote","waves":"1"}`, http.StatusForbidden, "waves"},
		"no JSON":           {"owner", "POST changes", `{"value":sesame}`, http.StatusBadRequest, ""},
		"a wrong type":      {"owner", "POST changes", `{"uses":"sesame"}`, http.StatusBadRequest, "uses"},
		"an unknown member": {"owner", "POST changes", `{"action":"pause","yes":true}`, http.StatusBadRequest, "yes"},
		"a wrong member":    {"owner", "POST changes", `{"action":"pause","channel":"-"}`, http.StatusBadRequest, "channel"},
		"too long":          {"owner", "POST changes", long, http.StatusRequestEntityTooLarge, ""},
		"no name":           {"owner", "POST uploads", "x", http.StatusBadRequest, "name"},
		"too large":         {"owner", "POST uploads?name=x", long, http.StatusRequestEntityTooLarge, ""},
		"no such change":    {"owner", "POST changes/x/commit", "", http.StatusNotFound, ""},
		"no such path":      {"owner", "GET nothing/at/all", "", http.StatusNotFound, ""},
		"no such method":    {"owner", "PUT changes/x", "", http.StatusMethodNotAllowed, ""},
	} {
		t.Run(name, func(t *testing.T) {
			method, path, _ := strings.Cut(c.request, " ")
			status, body := d.ask(method, "/api/v1/shops/"+path, c.body, "Authorization", "Bearer "+tokens[c.who])
			var got apiError
			if err := contract.DecodeKnown([]byte(body), &got); err != nil || status != c.status ||
				got.Error.Code != change.CodeOf(status) || got.Error.Field != c.field || strings.Contains(body, "sesame") {
				t.Errorf("%d: %s", status, body)
			}
		})
	}
	if d.ran() > 0 {
		t.Error("the command has run")
	}
}

func TestADeploymentNamedAPI(t *testing.T) {
	d := newDesk(t, "")
	folder := filepath.Join(d.dir, "api")
	err := os.Mkdir(folder, 0o755)
	people, unopened := store.Open("file://" + folder)
	d.must(errors.Join(err, unopened))
	bearer := "Bearer " + d.token(people, "ann", contract.RoleOwner, time.Now().Add(time.Hour))
	for _, request := range []string{"GET /api/me", "POST /api/uploads", "POST /api/v1/api/uploads?name=x"} {
		method, path, _ := strings.Cut(request, " ")
		if status, body := d.ask(method, path, "x", "Authorization", bearer); status > http.StatusCreated {
			t.Errorf("%s: %d: %s", request, status, body)
		}
	}
}
