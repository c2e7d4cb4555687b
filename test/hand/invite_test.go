package hand

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/invitation"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/test/bucket"
	"sluice/test/golden"
	"sluice/test/killer"
	"sluice/test/sample"
	"sluice/test/suite"
)

// behindOwnDoor has new boxes come through a door for which the deployment's own authority vouches.
func (w *world) behindOwnDoor() *gate {
	w.t.Helper()
	g := &gate{w: w, address: suite.Address(w.t)}
	files := filepath.Join(w.dir, "door")
	w.ok("sluice", "init", "-door", g.address, "-door-files", files)
	g.args = []string{"-store", w.store.String(), "-listen", g.address, "-cert", files + "/door.crt", "-tls-key",
		files + "/door.key", "-health", "", "-grace", "1s"}
	g.start()
	w.t.Cleanup(g.kill)
	return g
}

// withSecret promotes a release of edge that has a secret, and sets that.
func (w *world) withSecret() {
	w.t.Helper()
	folder := w.folder("1", script("1"))
	manifest, err := os.ReadFile(filepath.Join(folder, contract.ManifestName))
	w.must(err)
	w.write("edge-1/manifest.json", strings.Replace(string(manifest), "{",
		`{"values": {"KEY": {"secret": true}, "LEVEL": {"default": "info"}}, `, 1), 0o644)
	w.ok("sluice", "bundle", folder, "-o", folder+".tar.zst")
	w.promote(folder + ".tar.zst")
	if status, out := types(w.t, homes(w.t), "hidden", "set", "edge.KEY", "-secret", "-yes"); status != 0 {
		w.t.Fatal(out)
	}
	w.ok("sluice", "forget", "box-1", "-yes") // which would never take a change
}

func (w *world) invite(args ...string) string {
	w.t.Helper()
	status, ticket, said := runApart(w.t, homes(w.t), append([]string{"invite"}, args...)...)
	if status != 0 {
		w.t.Fatal(said)
	}
	return ticket
}

// machine is the same world with another box.
func (w *world) machine(name string) *world {
	other := *w
	other.root = layout.Root(filepath.Join(w.dir, "machines", name))
	w.must(os.MkdirAll(string(other.root), 0o755))
	return &other
}

func (w *world) enroll(ticket string, args ...string) (int, string) {
	w.t.Helper()
	return types(w.t, filepath.Join(w.dir, "nobody"), ticket,
		append([]string{"enroll", "-root", string(w.root)}, args...)...)
}

func (w *world) enrolls(ticket string, args ...string) *world {
	w.t.Helper()
	if status, out := w.enroll(ticket, args...); status != 0 {
		w.t.Fatalf("exit status %d: %s", status, out)
	}
	return w
}

// catchUp takes the box through all that is promoted, and returns the secret that it has then.
func (w *world) catchUp() string {
	w.t.Helper()
	for _, component := range []string{layout.Box, "edge"} {
		run(w.t, "fetch", "once", "-root", string(w.root))
		for _, program := range []string{"verify", "stage", "apply"} {
			run(w.t, program, "-root", string(w.root), "-component", component)
		}
	}
	run(w.t, "fetch", "once", "-root", string(w.root))
	secret, _ := os.ReadFile(filepath.Join(w.state().Path(layout.Secrets), "KEY"))
	return string(secret)
}

// files returns all that a machine has, also its folders.
func (w *world) files() map[string]string {
	all := map[string]string{}
	w.must(fs.WalkDir(os.DirFS(string(w.root)), ".", func(path string, e fs.DirEntry, err error) error {
		if data, _ := os.ReadFile(filepath.Join(string(w.root), path)); err == nil && path != "etc" && path != "opt" {
			all[path] = string(data)
		}
		return err
	}))
	return all
}

func (w *world) invitations() map[contract.Label]verb.InvitationRow {
	w.t.Helper()
	var shown struct{ Invitations []verb.InvitationRow }
	if status, said := w.decode(&shown, "invite", "-json"); status != 0 {
		w.t.Fatal(said)
	}
	rows := map[contract.Label]verb.InvitationRow{}
	for _, row := range shown.Invitations {
		rows[row.Name] = row
	}
	return rows
}

// accepted returns for each box that reports whether an operator has accepted it.
func (w *world) accepted() map[string]bool {
	boxes := map[string]bool{}
	for _, r := range w.rows() {
		if r.Component != "" || r.State == status.Silent {
			boxes[r.Label] = !r.New
		}
	}
	return boxes
}

// withAndWithoutDoor runs a test for boxes that write to a folder, and for boxes behind a door.
func withAndWithoutDoor(t *testing.T, test func(t *testing.T, w *world)) {
	t.Parallel()
	w := newWorld(t)
	w.withSecret()
	w.row("folder", func(t *testing.T) { test(t, w) })
	for _, label := range []string{"shop", "till", "lab", "lab-1", "lab-2"} {
		run(t, "sluice", "forget", label, "-yes")
	}
	w.must(os.RemoveAll(filepath.Join(w.dir, "machines")))
	w.behindOwnDoor()
	w.row("door", func(t *testing.T) { test(t, w) })
}

func TestAnInvitedBoxGetsItsSecrets(t *testing.T) {
	withAndWithoutDoor(t, func(t *testing.T, w *world) {
		before := w.setupPointer().Payload
		operator := terminal(t, homes(t), "sluice", "invite", "shop", "-wait")
		operator.reads("paste it")
		ticket := strings.Fields(operator.text())[0]
		shop := w.machine("shop")
		owner := terminal(t, filepath.Join(w.dir, "nobody"), "sluice", "enroll", "-root", string(shop.root))
		owner.reads("invitation: ")
		owner.types(ticket + "\n")
		if status, out := owner.ends(); status != 0 {
			t.Fatal(out)
		}
		if status, out := operator.ends(); status != 0 {
			t.Fatal(out)
		}
		if secret := shop.catchUp(); secret != "hidden" || shop.running() != "1" || !w.accepted()["shop"] {
			t.Errorf("it has %q, runs %s, and is accepted: %v", secret, shop.running(), w.accepted())
		}
		after := w.setupPointer().Payload
		if fmt.Sprint(after.History, after.Audit) != fmt.Sprint(before.History, before.Audit) {
			t.Errorf("the history has changed: %+v", after)
		}
		key, err := invitation.Parse(ticket)
		w.must(err)
		for name, text := range shop.files() {
			if strings.Contains(text, ticket) || strings.Contains(text, string(key.Key.Seed())) {
				t.Errorf("%s has the invitation", name)
			}
		}
		shop.enrolls(ticket) // as a playbook does that runs again

		// Any verb that promotes does the same.
		till := w.machine("till").enrolls(w.invite("till"))
		if secret := till.catchUp(); secret != "" || w.accepted()["till"] {
			t.Errorf("nobody has signed, and it has %q", secret)
		}
		w.ok("sluice", "refresh", "-plan")
		if w.accepted()["till"] {
			t.Error("a plan has accepted it")
		}
		w.ok("sluice", "refresh")
		if secret := till.catchUp(); secret != "hidden" {
			t.Errorf("it has %q", secret)
		}
		const want = "invited[shop] boxes-admitted[shop] invited[till] boxes-admitted[till]"
		if acts, _ := w.acts(); !strings.HasSuffix(strings.Join(acts, " "), want) {
			t.Errorf("acts: %q", acts)
		}
	})
}

func TestInvitationsThatLetNobodyIn(t *testing.T) {
	withAndWithoutDoor(t, func(t *testing.T, w *world) {
		used, withdrawn, replaced := w.invite("shop"), w.invite("till"), w.invite("lab")
		expired, good := w.invite("lab-1", "-expires", "1ms"), w.invite("lab")
		w.ok("sluice", "forget", "till", "-yes")
		shop, empty := w.machine("shop").enrolls(used), w.machine("empty")
		if status, _ := run(t, "sluice", "invite", "shop"); status == 0 || w.accepted()["shop"] {
			t.Error("whoever wants to replace an invitation has accepted the machine that has used it")
		}
		for _, row := range []struct {
			name, ticket string
			on           *world
			args         []string
			status       int
		}{
			{"used", used, empty, nil, outcome.ExitConfig},
			{"withdrawn", withdrawn, empty, nil, outcome.ExitConfig},
			{"replaced", replaced, empty, nil, outcome.ExitConfig},
			{"expired", expired, empty, nil, outcome.ExitConfig},
			{"cut short", good[:len(good)-9], empty, nil, outcome.ExitConfig},
			{"something else", "hunter2", empty, nil, outcome.ExitConfig},
			{"nothing", "", empty, nil, outcome.ExitUsage},
			{"as an argument", "", empty, []string{strings.TrimSpace(good)}, outcome.ExitUsage},
			{"under another name", good, empty, []string{"-label", "mine"}, outcome.ExitUsage},
			{"of another kind", good, empty, []string{"-channel", "canary"}, outcome.ExitUsage},
			{"on a box", good, shop, nil, outcome.ExitConfig},
		} {
			t.Run(row.name, func(t *testing.T) {
				before := row.on.files()
				status, out := row.on.enroll(row.ticket, row.args...)
				if status != row.status || !maps.Equal(row.on.files(), before) || strings.Contains(out, good[20:60]) {
					t.Errorf("exit status %d, and it has %d files of %d: %s", status, len(row.on.files()), len(before), out)
				}
				golden.Wording(t, out)
			})
		}
		empty.enrolls(good)
	})
}

func TestTheInvitationOfAnotherDeployment(t *testing.T) {
	t.Parallel()
	w, other := newWorld(t), newWorldAt(t, t.TempDir())
	before := w.files()
	status, out := w.enroll(other.invite("shop", "-deployment", other.name))
	if status != outcome.ExitConfig || !maps.Equal(w.files(), before) {
		t.Errorf("exit status %d", status)
	}
	golden.Wording(t, out)
}

func TestTwoMachinesWithOneInvitation(t *testing.T) {
	withAndWithoutDoor(t, func(t *testing.T, w *world) {
		ticket := w.invite("shop")
		machines := []*world{w.machine("one"), w.machine("two")}
		statuses := make([]int, len(machines))
		var both sync.WaitGroup
		for i, m := range machines {
			both.Go(func() { statuses[i], _ = m.enroll(ticket) })
		}
		both.Wait()
		if statuses[0] != 0 {
			machines[0], machines[1] = machines[1], machines[0]
		}
		row := w.invitations()["shop"]
		if statuses[0]+statuses[1] != outcome.ExitConfig || row.State != verb.InvitationUsed || row.Refused == nil {
			t.Fatalf("exit statuses %v: %+v", statuses, row)
		}
		if machines[0].catchUp() != "hidden" || len(machines[1].files()) != 1 {
			t.Errorf("the one that was refused has %q", machines[1].files())
		}
		if out := w.ok("sluice", "status", "-json"); !strings.Contains(out, row.Refused.Fingerprint) {
			t.Errorf("status does not tell of the other: %s", out)
		}
		w.ok("sluice", "forget", "shop", "-yes")
		if out := w.ok("sluice", "status", "-json"); strings.Contains(out, row.Refused.Fingerprint) {
			t.Errorf("it would be taken for a warning about the next box of that name: %s", out)
		}
	})
}

func TestAnEnrolmentThatIsKilled(t *testing.T) {
	withAndWithoutDoor(t, func(t *testing.T, w *world) {
		const ownSteps = 9 // those of the invitation and the keys. What follows is the same for a deployment file
		isDoor := strings.HasSuffix(t.Name(), "door")
		for n, killed := 1, true; killed; n++ {
			if !sample.Exhaustive() && (n > ownSteps || !isDoor && n%3 != 0) {
				killed = n < ownSteps
				continue
			}
			label := fmt.Sprint(filepath.Base(t.Name()), "-", n)
			ticket, m := w.invite(label), w.machine(label)
			w.write("ticket", ticket, 0o600)
			var err error
			killed, err = killer.Run(command(t, homes(t), "sluice", "enroll", filepath.Join(w.dir, "ticket"), "-root",
				string(m.root)), killer.Renames, n)
			w.must(err)
			if n%2 == 0 { // the operator may have signed meanwhile
				w.invitations()
			}
			m.enrolls(ticket)
			if row := w.invitations()[contract.Label(label)]; row.Refused != nil || m.catchUp() != "hidden" {
				t.Fatalf("killed at step %d: %+v", n, row)
			}
		}
	})
}

func TestAnInvitationForMany(t *testing.T) {
	withAndWithoutDoor(t, func(t *testing.T, w *world) {
		ticket := w.invite("lab", "-uses", "2")
		host, err := os.Hostname()
		w.must(err)
		host = strings.ToLower(host)
		first, second := w.machine("one").enrolls(ticket), w.machine("two")
		for _, args := range [][]string{{"-label", host}, {"-label", "lab-2"}, {"-label", "lab-3"}} {
			m := map[bool]*world{true: second, false: w.machine("three")}[args[1] == "lab-2"]
			status, out := m.enroll(ticket, args...)
			if (status == 0) != (m == second) {
				t.Errorf("%s: exit status %d: %s", args, status, out)
			}
		}
		row := w.invitations()["lab"]
		if row.Used != 2 || row.State != verb.InvitationUsed || first.catchUp()+second.catchUp() != "" {
			t.Errorf("%+v", row)
		}
		for _, step := range [][]string{{"status"}, {"forget", "lab", "-yes"}} { // its boxes stay when it is withdrawn
			w.ok("sluice", step...)
			if got := w.accepted(); !maps.Equal(got, map[string]bool{host: false, "lab-2": false}) {
				t.Errorf("after %s: %v", step, got)
			}
		}
		w.ok("sluice", "forget", host, "-yes")
	})
}

func TestTheSignersClockEndsAnInvitation(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.withSecret()
	ticket := w.invite("shop", "-expires", "1h")
	w.invite("till", "-expires", "1h")
	forMany := w.invite("lab", "-uses", "2", "-expires", "1h")
	w.machine("lab-1").enrolls(forMany, "-label", "lab-1").catchUp()
	shop := w.machine("shop").enrolls(ticket)
	late := *w.op.Repo
	late.Now = func() time.Time { return time.Now().Add(2 * time.Hour) }
	s, err := verb.Admitted(t.Context(), late.Under(w.op.Trust))
	w.must(err)
	rows, err := verb.Invitations(t.Context(), later(s))
	secret := shop.catchUp()
	if there := w.accepted(); secret != "" || !maps.Equal(there, map[string]bool{"shop": false, "lab-1": false}) ||
		err != nil || rows[0].State != verb.InvitationArrived || rows[1].State != verb.InvitationExpired {
		t.Errorf("%v, %+v, %v", there, rows, err)
	}
	if status, _ := w.machine("lab-2").enroll(forMany, "-label", "lab-2"); status == 0 {
		t.Error("a machine whose clock is behind gets in")
	}

	// By hand it is accepted as what it was invited for, also before it has said so, and gets its secrets all the same.
	w.must(w.store.Delete(t.Context(), contract.StatusKey("shop")))
	keys, err := later(w.op).NewEnrolments(t.Context())
	w.must(err)
	w.ok("sluice", "trust", "accept", "shop", "-fingerprint", keys["shop"].Fingerprint())
	if row := w.invitations()["shop"]; row.State != verb.InvitationUsed || shop.catchUp() != "hidden" {
		t.Errorf("%+v", row)
	}
}

func TestSecretsForANewBoxOvertakeNoRollout(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.withSecret()
	shop := w.machine("shop").enrolls(w.invite("shop"))
	w.invitations()
	shop.catchUp()
	w.ok("sluice", "set", "edge.LEVEL=debug", "-yes")
	till := w.machine("till").enrolls(w.invite("till"))
	waits := func(why string) {
		t.Helper()
		before := w.setupPointer().Tuple()
		if row := w.invitations()["till"]; row.State != verb.InvitationArrived || !w.setupPointer().Tuple().Equal(before) {
			t.Fatalf("%s: %+v", why, row)
		}
	}
	waits("a box has yet to take the change")
	w.ok("sluice", "pause", layout.Box, "-yes")
	waits("the change is paused")
	w.ok("sluice", "continue", layout.Box, "-yes")
	shop.catchUp()
	if row := w.invitations()["till"]; row.State != verb.InvitationUsed || till.catchUp() != "hidden" {
		t.Fatalf("%+v", row)
	}
	if out := w.ok("sluice", "rollback", layout.Box, "-yes"); !strings.Contains(out, "set -again") {
		t.Errorf("it does not warn that the earlier setup has no secret for the new box: %s", out)
	}
	if out := w.ok("sluice", "set"); strings.Contains(out, "LEVEL") {
		t.Errorf("the rollback has not undone the last change: %s", out)
	}
	if shop.catchUp() != "hidden" || till.catchUp() != "hidden" {
		t.Error("the rollback has taken a secret away")
	}
}

func TestAConsoleAcceptsInvitedBoxes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.withSecret()
	d := openDesk(w)
	if status, out := runAt(t, d.joins("ci", "-role", "build"), "sluice", "invite", "shop"); status != 77 {
		t.Errorf("a build server invites: %s", out)
	}
	status, ticket, said := runApart(t, d.joins("ann", "-role", "owner"), "invite", "shop")
	if status != 0 {
		t.Fatal(said)
	}
	before := w.setupPointer().Tuple()
	shop := w.machine("shop").enrolls(ticket)
	w.await("the console to encrypt the secrets", func() bool {
		time.Sleep(100 * time.Millisecond) // the console looks every ten seconds: don't keep a processor busy
		return !w.setupPointer().Tuple().Equal(before)
	})
	if secret := shop.catchUp(); secret != "hidden" {
		t.Errorf("it has %q", secret)
	}
}

func TestAPersonIsForgottenWithoutTheStore(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.token("mallory", "-role", "owner")
	w.must(os.Rename(w.bucket, w.bucket+".away"))
	if status, _ := run(t, "sluice", "forget", "mallory", "-yes"); status == 0 {
		t.Error("a box of that name would seem to be forgotten")
	}
	if strings.Contains(w.ok("sluice", "token", "-json"), "mallory") {
		t.Error("the token is still there")
	}
}

func TestPeopleAndInvitations(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.token("ann", "-role", "owner")
	if status, _ := run(t, "sluice", "invite", "ann"); status == 0 {
		t.Error("a box gets the name of a person")
	}
	w.invite("shop")
	w.invite("till", "-expires", "1ms")
	var result struct {
		Open []string `json:"open_invitations"`
	}
	if _, said := w.decode(&result, "forget", "ann", "-yes", "-json"); fmt.Sprint(result.Open) != "[shop]" {
		t.Errorf("what an owner may have left open is %q: %s", result.Open, said)
	}
}

// The guide's policies suffice, for a box with credentials of its own and for a door.
func TestInvitationsInABucket(t *testing.T) {
	t.Parallel()
	h := host(t, bucket.HidesMissing)
	h.begin("sluice")
	enroll := func(name string, invite []string, args ...string) {
		t.Helper()
		ticket := strings.Fields(h.as(bucket.AnOperator, "sluice", append([]string{"invite"}, invite...)...))[0]
		h.write("ticket", ticket, 0o600)
		h.as(bucket.ABox, "sluice", append([]string{"enroll", h.path("ticket"), "-root", h.path(name)}, args...)...)
		h.as(bucket.ABox, "fetch", "once", "-root", h.path(name))
		if out := h.as(bucket.AnOperator, "sluice", "status", "-json"); !strings.Contains(out, `"platform": "linux`) {
			t.Errorf("%s is not heard: %s", name, out)
		}
		h.as(bucket.AnOperator, "sluice", "forget", "box-1", "-yes")
	}
	enroll("one", []string{"box-1"}, "-s3-credentials", h.path("s3"))
	enroll("many", []string{"lab", "-uses", "3"}, "-s3-credentials", h.path("s3"), "-label", "box-1")

	var err error
	h.store, err = store.Open(h.url)
	h.must(err)
	door := openGate(h.world)
	door.kill()
	door.env = h.env(bucket.ADoor)
	door.start()
	h.as(bucket.AnOperator, "sluice", "init", "-box-store", "https://"+door.address)
	h.write("ca.crt", string(door.authority.PEM), 0o644)
	enroll("door", []string{"box-1"}, "-ca", h.path("ca.crt"))
	enroll("door-again", []string{"rack", "-uses", "3"}, "-ca", h.path("ca.crt"), "-label", "box-1")
}

// Invitations, and the boxes that have come by them, outlast a new enrolment key and a lost store. Those that would get
// a box accepted don't outlast a key that could have made them.
func TestInvitationsAndChangesOfKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	forMany, arrived, open := w.invite("lab", "-uses", "3"), w.invite("shop"), w.invite("till")
	w.machine("lab-1").enrolls(forMany, "-label", "lab-1").catchUp()
	w.machine("shop").enrolls(arrived).catchUp()
	w.trustIs([]string{w.own()}, nil, []string{"rekey"})
	w.must(w.store.Delete(t.Context(), contract.InvitationsKey))
	w.ok("sluice", "init", "-restore")
	w.machine("till").enrolls(open)
	w.invitations()
	if got := w.accepted(); !got["shop"] || !got["till"] || got["lab-1"] {
		t.Errorf("%v", got)
	}

	stolen, _ := w.keypair("stolen")
	w.trustIs([]string{w.own()}, nil, []string{"add", stolen + ".pub"})
	thiefs := w.invite("kiosk", "-key", stolen+".key")
	w.invite("other") // so the operator's key has signed the list
	w.trustIs([]string{w.own()}, nil, []string{"remove", stolen + ".pub"})
	if status, out := w.machine("kiosk").enroll(thiefs); status == 0 {
		t.Error(out)
	}
	next, _ := w.keypair("next")
	w.trustIs([]string{w.own(), next}, []string{next}, []string{"add", next + ".pub"},
		[]string{"remove", w.own() + ".pub"})
	w.machine("lab-2").enrolls(forMany, "-label", "lab-2").catchUp()
	for _, label := range []string{"lab-1", "lab-2"} {
		if _, heard := w.accepted()[label]; !heard {
			t.Errorf("%s is not heard", label)
		}
	}
}
