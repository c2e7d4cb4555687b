package operator

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/internal/waves"
	"sluice/test/signed"
)

// A fleet is an operator with boxes of paper, which write heartbeats and receipts. It has a clock of its own.
type fleet struct {
	*planner
	boxes   map[contract.Label]*contract.Heartbeat
	off     map[contract.Label]bool // they write no more heartbeats
	ahead   time.Duration           // of the real clock
	notices []string
}

var (
	shopTarget  = contract.Target{Component: "shop", Channel: "stable"}
	setupTarget = contract.Target{Component: layout.Box, Channel: "stable"}
)

// newFleet returns a new deployment whose accepted boxes, box-1 and so on, run shop 1.
func newFleet(t *testing.T, boxes int) *fleet { return fleetOn(t, open(t, nil), boxes) }

// earlierFleet is newFleet for a deployment that an earlier release or `sluice migrate` has made.
func earlierFleet(t *testing.T, boxes int) *fleet {
	t.Helper()
	model := open(t, nil)
	s, err := store.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	document := model.Trust.Document
	document.Deployment = contract.NewDeploymentID()
	deployment := model.Home.Deployment
	deployment.Store = s.String()
	deployment.Trust = trust.Sign(contract.TrustLadder, document.Encode(), key)
	model.Store = s
	put(t, model, contract.TrustKey(1), deployment.Trust.Encode())
	if model.Home, err = profile.NewHome(t.TempDir(), deployment, nil); err != nil {
		t.Fatal(err)
	}
	return fleetOn(t, reopened(t, model), boxes)
}

func fleetOn(t *testing.T, o *repo.Snapshot, boxes int) *fleet {
	f := &fleet{
		planner: &planner{T: t, Snapshot: o, setup: contract.Setup{"": {}}},
		boxes:   map[contract.Label]*contract.Heartbeat{},
		off:     map[contract.Label]bool{},
	}
	f.Now = func() time.Time { return time.Now().Add(f.ahead) }
	f.Notice = func(text string) { f.notices = append(f.notices, text) }
	f.version = f.promote(f.packOnce("setup", func() repo.Upload {
		_, upload := f.edit("", "shop=stable")
		return upload
	}), "stable").Payload.Current.Version
	f.promote(f.upload("1"), "stable")
	var labels []contract.Label
	for number := range boxes {
		labels = append(labels, contract.Label(fmt.Sprint("box-", number+1)))
	}
	f.enroll(labels...)
	if boxes > 0 {
		f.accept()
	}
	f.ahead++ // a simulated clock stands still, and only a box that was accepted before a promote can halt it
	return f
}

func (f *fleet) upload(version contract.Version) repo.Upload {
	return f.packOnce("shop "+string(version), func() repo.Upload { return f.shop(string(version), "", nil) })
}

// packed has the bundles that all fleets share. To pack one takes longer than most tests.
var packed sync.Map

func (f *fleet) packOnce(name string, pack func() repo.Upload) repo.Upload {
	type bundle struct {
		repo.Upload
		data []byte
	}
	found, there := packed.Load(name)
	if !there {
		upload := pack()
		data, err := os.ReadFile(upload.Files[contract.Any])
		f.must(err)
		found, _ = packed.LoadOrStore(name, bundle{upload, data})
	}
	shared := found.(bundle)
	file := filepath.Join(f.TempDir(), "bundle")
	f.must(os.WriteFile(file, shared.data, 0o644))
	shared.Files = map[contract.Platform]string{contract.Any: file}
	return shared.Upload
}

func (f *fleet) labels() []contract.Label { return slices.Sorted(maps.Keys(f.boxes)) }

// except returns all boxes but some.
func (f *fleet) except(some ...contract.Label) []contract.Label {
	return slices.DeleteFunc(f.labels(), func(label contract.Label) bool { return slices.Contains(some, label) })
}

// enroll adds boxes that run all that is promoted. Nobody has accepted them.
func (f *fleet) enroll(labels ...contract.Label) {
	components := statuses{layout.Box: f.running(f.pointer(setupTarget)), "shop": f.running(f.pointer(shopTarget))}
	for _, label := range labels {
		f.boxes[label] = &contract.Heartbeat{Label: label, Speaks: contract.Spoken, Components: maps.Clone(components)}
		reportNow(f.T, f.Snapshot, *f.boxes[label])
	}
}

// edits changes what boxes say of themselves.
func (f *fleet) edits(edit func(*contract.Heartbeat), labels ...contract.Label) {
	f.ahead++ // each heartbeat has a new time
	for _, label := range labels {
		if edit(f.boxes[label]); !f.off[label] {
			reportNow(f.T, f.Snapshot, *f.boxes[label])
		}
	}
}

// says changes what boxes say of one component.
func (f *fleet) says(name contract.Component, edit func(*contract.ComponentStatus), labels ...contract.Label) {
	f.edits(func(beat *contract.Heartbeat) {
		component := beat.Components[name]
		edit(&component)
		beat.Components[name] = component
	}, labels...)
}

// wait lets time pass, in which the boxes go on reporting.
func (f *fleet) wait(duration time.Duration) {
	f.ahead += duration
	f.edits(func(*contract.Heartbeat) {}, f.labels()...)
}

// switchOff lets boxes fall silent.
func (f *fleet) switchOff(labels ...contract.Label) {
	for _, label := range labels {
		f.off[label] = true
	}
	f.wait(status.SilentAfter + time.Minute)
}

// withoutReceipts is a box whose door or policy keeps it from receipts.
func withoutReceipts(beat *contract.Heartbeat) {
	beat.Speaks = maps.Clone(beat.Speaks)
	delete(beat.Speaks, contract.ReceiptLadder)
}

// beforeWaves is a box of the last release that knew neither waves nor groups.
func beforeWaves(beat *contract.Heartbeat) {
	withoutReceipts(beat)
	delete(beat.Speaks, contract.SetupLadder)
	beat.Speaks[contract.PointerLadder] = []contract.Step{{Major: 1, Minor: 3}}
}

func (f *fleet) result(p contract.Pointer, how outcome.Outcome, why reason.Text) *contract.Result {
	result := resultOf(p, how, why)
	result.At = contract.At(f.Now())
	result.Attempt = 1
	return result
}

func (f *fleet) running(p contract.Pointer) contract.ComponentStatus {
	version := string(p.Payload.Current.Version)
	return contract.ComponentStatus{Channel: string(p.Channel), Running: version, Target: version,
		Result: f.result(p, outcome.Applied, "")}
}

// takes has boxes install a promote.
func (f *fleet) takes(p contract.Pointer, labels ...contract.Label) {
	f.says(p.Component, func(c *contract.ComponentStatus) { *c = f.running(p) }, labels...)
}

// awaits has boxes say what keeps them from a promote.
func (f *fleet) awaits(p contract.Pointer, why reason.Code, labels ...contract.Label) {
	f.says(p.Component, func(c *contract.ComponentStatus) {
		c.Target = string(p.Payload.Current.Version)
		c.Pending = reason.Text(why)
	}, labels...)
}

// rollsBack has boxes go back from a promote that has failed its gate.
func (f *fleet) rollsBack(p contract.Pointer, labels ...contract.Label) {
	f.says(p.Component, func(c *contract.ComponentStatus) {
		c.Target = string(p.Payload.Current.Version)
		c.Pending = ""
		c.Result = f.result(p, outcome.RolledBack, "gate: web.service: it exited 1")
	}, labels...)
}

// receipt returns what a box would say of a promote.
func (f *fleet) receipt(p contract.Pointer, standing contract.Standing, label contract.Label) contract.Receipt {
	entry := contract.ReceiptEntry{Version: p.Payload.Current.Version, PromotedAt: p.PromotedAt, Standing: standing,
		Since: contract.At(f.Now())}
	return contract.Receipt{Schema: contract.One, Deployment: p.Deployment, Label: label,
		Promotes: map[contract.Target]contract.ReceiptEntry{p.Target(): entry}}
}

func sealed(receipt contract.Receipt, signer contract.Label) []byte {
	return trust.Sign(contract.ReceiptLadder, receipt.Encode(), signed.Key(signer)).Encode()
}

// signs has boxes write their receipts.
func (f *fleet) signs(p contract.Pointer, standing contract.Standing, labels ...contract.Label) {
	for _, label := range labels {
		put(f.T, f.Snapshot, contract.ReceiptKey(label), sealed(f.receipt(p, standing, label), label))
	}
}

// passes has boxes take a promote, and stay healthy for its bake.
func (f *fleet) passes(p contract.Pointer, labels ...contract.Label) {
	f.takes(p, labels...)
	f.signs(p, contract.StandingPassed, labels...)
}

// failsOn has a promote fail its gate on some witnesses.
func (f *fleet) failsOn(p contract.Pointer, labels ...contract.Label) {
	f.rollsBack(p, labels...)
	f.signs(p, contract.StandingFailed, labels...)
}

// witnesses returns those of a wave, from 1 on.
func (f *fleet) witnesses(p contract.Pointer, wave int) []contract.Label {
	f.Helper()
	if len(p.Rollout().Waves) < wave {
		f.Fatalf("%s has %d waves, and no wave %d", p.Target(), len(p.Rollout().Waves), wave)
	}
	return waves.Witnesses(p.Rollout().Waves[wave-1])
}

func allWitnesses(p contract.Pointer) (all []contract.Label) {
	for _, wave := range p.Rollout().Waves {
		all = append(all, waves.Witnesses(wave)...)
	}
	return all
}

// snapshot is what the next command sees.
func (f *fleet) snapshot() *repo.Snapshot {
	f.Helper()
	s, err := f.Repo.Snapshot(f.Context())
	f.must(err)
	return s
}

func (f *fleet) pointer(target contract.Target) contract.Pointer {
	f.Helper()
	head, err := f.snapshot().Head(f.Context(), target)
	f.must(err)
	return head.Pointer
}

// planUpdate plans to promote a version of shop.
func (f *fleet) planUpdate(version contract.Version, rollout verb.Rollout) (*verb.Plan, error) {
	request := verb.Update{Source: filesOf(f.upload(version)), Channel: "stable", Rollout: rollout}
	return request.Plan(f.Context(), f.snapshot(), verb.NoProgress{})
}

// planSet plans to change the setup of one box, or of all.
func (f *fleet) planSet(box contract.Label, rollout verb.Rollout, lines ...string) (*verb.Plan, error) {
	return verb.Set{Scope: verb.SetupScope{Box: box}, Lines: lines, Rollout: rollout}.Plan(f.Context(), f.snapshot())
}

// carryOut commits a plan of one step, and returns its pointer as boxes read it. Its warnings join the notices. The
// boxes of later waves say that they wait.
func (f *fleet) carryOut(plan *verb.Plan, err error) contract.Pointer {
	f.Helper()
	if commit(f.T, plan, err); len(plan.Steps) != 1 {
		f.Fatalf("it has %d steps, and skips %+v", len(plan.Steps), plan.Skips)
	}
	f.notices = append(f.notices, plan.Steps[0].Warnings...)
	p := f.pointer(plan.Steps[0].Target)
	for _, label := range f.labels() {
		if waves.PlaceOf(p, label).Wave > 0 {
			f.awaits(p, reason.Wave, label)
		}
	}
	return p
}

// release promotes a version of shop.
func (f *fleet) release(version contract.Version, rollout verb.Rollout) contract.Pointer {
	f.Helper()
	return f.carryOut(f.planUpdate(version, rollout))
}

// everywhere has all boxes take a promote, and forgets what was said of it.
func (f *fleet) everywhere(p contract.Pointer) {
	f.passes(p, f.labels()...)
	f.notices = nil
}

func (f *fleet) status() verb.StatusResult {
	f.Helper()
	result, err := verb.Status{}.Read(f.Context(), f.snapshot())
	f.must(err)
	return result
}

// expectRollout checks the one rollout that `sluice status` shows.
func (f *fleet) expectRollout(state status.RolloutState, wave int) status.Rollout {
	f.Helper()
	all := f.status().Rollouts
	if len(all) != 1 || all[0].State != state || all[0].Wave != wave {
		f.Fatalf("want a rollout that is %s in wave %d: %+v", state, wave, all)
	}
	return all[0]
}

// steer pauses or continues shop, and returns the steps that it has taken.
func (f *fleet) steer(action verb.SteerAction) ([]verb.SteerStep, error) {
	plan, err := verb.Steer{Component: "shop", Channel: "stable", Action: action}.Plan(f.Context(), f.snapshot())
	if err != nil {
		return nil, err
	}
	return plan.Commit(f.Context())
}

// steered is steer where it must sign once. It returns the pointer, whose promote must be the same.
func (f *fleet) steered(action verb.SteerAction) contract.Pointer {
	f.Helper()
	before := f.pointer(shopTarget)
	taken, err := f.steer(action)
	after := f.pointer(shopTarget)
	if err != nil || len(taken) != 1 || !after.Tuple().Equal(before.Tuple()) {
		f.Fatalf("%d steps lead from %v to %v: %v", len(taken), before.Tuple(), after.Tuple(), err)
	}
	return after
}

// refreshes runs `sluice refresh`, and reports whether that has signed the rollout of shop as complete.
func (f *fleet) refreshes() (completes bool) {
	f.Helper()
	before := f.pointer(shopTarget)
	plan, err := verb.Refresh{}.Plan(f.Context(), f.snapshot())
	f.must(err)
	result, err := plan.Commit(f.Context())
	f.must(err)
	after := f.pointer(shopTarget)
	completes = len(after.Rollout().Waves) < len(before.Rollout().Waves)
	if completes != (len(result.Completed) == 1) || !after.Tuple().Equal(before.Tuple()) {
		f.Fatalf("it reports %d as complete, and leads from %+v to %+v", len(result.Completed), before, after)
	}
	return completes
}

// rotate replaces the operator's key.
func (f *fleet) rotate() {
	f.Helper()
	alice := seeded(3)
	path := filepath.Join(f.TempDir(), "trust.json")
	edited(f.T, f.Snapshot, path, rotate.AddKey(public(alice), rotate.Families),
		rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families))
	_, err := publish(f.Snapshot, handed(f.T, path, key, alice), alice)
	f.must(err)
	f.Keys[0] = alice
}

var boxName = regexp.MustCompile(`box-\d+`)

// worded compares with the golden file. Which boxes are witnesses differs from run to run.
func (f *fleet) worded(said any) {
	f.Helper()
	worded(f.T, boxName.ReplaceAllString(fmt.Sprint(said), "BOX"))
}

// expectNotices checks how many warnings and notices there were since the last time, and their wording.
func (f *fleet) expectNotices(count int) {
	f.Helper()
	if len(f.notices) != count {
		f.Errorf("want %d notices: %q", count, f.notices)
	} else if count > 0 {
		f.worded(strings.Join(f.notices, "\n"))
	}
	f.notices = nil
}

// refuses checks that a request ends with an exit status, and has signed nothing.
func (f *fleet) refuses(exit int, request func() error) {
	f.Helper()
	pointers := func() string { return string(f.pointer(shopTarget).Encode()) + string(f.pointer(setupTarget).Encode()) }
	before := pointers()
	err := request()
	if got := outcome.Exit(err); got != exit || pointers() != before {
		f.Fatalf("exit status %d, want %d and the same pointers: %v", got, exit, err)
	}
	f.worded(err)
}

func (f *fleet) refusesUpdate(exit int, rollout verb.Rollout) {
	f.Helper()
	f.refuses(exit, func() error {
		_, err := f.planUpdate("9", rollout)
		return err
	})
}

func (f *fleet) expectEqual(what string, got, want any) {
	f.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.Errorf("%s: %v, want %v", what, got, want)
	}
}

// shape says what a pointer has of waves: its policy, and the witnesses of each wave with the bake.
func shape(p contract.Pointer) string {
	policy := "no policy"
	if has := p.Payload.Policy; has != nil {
		policy = fmt.Sprintf("%s for %s", has.Waves, time.Duration(has.Bake))
	}
	var counts []int
	for _, wave := range p.Rollout().Waves {
		counts = append(counts, len(wave.Witnesses))
	}
	if counts == nil {
		return policy + ", no waves"
	}
	return fmt.Sprintf("%s, %v for %s", policy, counts, time.Duration(p.Rollout().Bake))
}

// releasedReads reports whether the releases from before waves can read a pointer.
func releasedReads(p contract.Pointer) bool { return p.Payload.Schema.Minor <= 3 }

func inWaves(sizes string) verb.Rollout {
	parsed, err := contract.ParseWaveSizes(sizes)
	if err != nil {
		panic(err)
	}
	return verb.Rollout{Waves: &parsed}
}

func baking(rollout verb.Rollout, bake time.Duration) verb.Rollout {
	rollout.Bake = &bake
	return rollout
}

func spreading(rollout verb.Rollout, spread time.Duration) verb.Rollout {
	rollout.Spread = &spread
	return rollout
}

// haltAfter is -halt-after without -timeout.
func haltAfter(boxes int) verb.Rollout {
	return verb.Rollout{Guard: verb.Guard{HaltAfter: boxes, Timeout: 30 * time.Minute, Patient: true}}
}
