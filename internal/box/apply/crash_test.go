package apply

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/unit"
	"sluice/test/fault"
	"sluice/test/sample"
	"sluice/test/tree"
)

// Every durable operation and every call of the manager is a point at which a run can die. What
// a death leaves there is recovered, and the recovery can die at each of its own points, and is
// recovered again. Deaths that leave the same state are one: recovery knows nothing else.
//
// The recoveries of one scenario mostly take the same steps. `make test` dies in the transaction at every point, and
// at each step of the recoveries once. `make exhaustive` dies at each step of each recovery.

// A scenario is a transaction to die in.
type scenario struct {
	name      string
	component contract.Component
	prepare   func(*testbox) // leaves something to do
	bad       bool           // the new build does not pass its gate
	old       string         // what runs if the transaction is not committed; "" is nothing, or what was there by hand
	// heal says that heal begins the transaction, and again after a death.
	heal bool
	gone bool // the component is removed
	// variant says that it shares most steps with another. `make test` takes it only if it is bad, dies once in
	// it, and fails no disk.
	variant bool
	// How many points the transaction has, and how many states deaths leave. Fewer means that something is not
	// counted any more, such as a flush that is gone: see what, before you change this.
	points, states int
}

var scenarios = []scenario{
	{name: "first install", component: "edge", prepare: func(b *testbox) { b.stageFull("1") }, points: 81, states: 487},
	{name: "first install, bad", component: "edge", prepare: func(b *testbox) {
		b.stageFull("1")
	}, bad: true, points: 96, states: 510},
	{name: "adopting", component: "edge", prepare: func(b *testbox) { b.byHand(); b.stageFull("1") },
		points: 144, states: 768},
	{name: "adopting, bad", component: "edge", prepare: func(b *testbox) {
		b.byHand()
		b.stageFull("1")
	}, bad: true, points: 165, states: 799},
	{name: "forward", component: "edge", prepare: func(b *testbox) {
		b.stageFull("1")
		b.must(b.apply())
		b.stageFull("2")
	}, old: "1", points: 105, states: 878},
	{name: "back", component: "edge", prepare: func(b *testbox) {
		b.stageFull("1")
		b.must(b.apply())
		b.stageFull("2")
	}, bad: true, old: "1", points: 128, states: 901},
	{name: "self-update", component: "sluice", prepare: func(b *testbox) {
		b.stageSelf("1")
		b.must(b.apply())
		b.stageSelf("2")
	}, old: "1", points: 75, states: 240},
	{name: "self-update, put back", component: "sluice", prepare: func(b *testbox) {
		b.onTrial(trialLimit + time.Second)
	}, bad: true, old: "1", heal: true, points: 63, states: 77},
	{name: "other values", component: "edge", prepare: (*testbox).otherValues, old: "1 " + defaultValues,
		points: 55, states: 144},
	{name: "other values, bad", component: "edge", prepare: (*testbox).otherValues, bad: true, old: "1 " + defaultValues,
		points: 70, states: 170},
	{name: "first values, bad", component: "edge", prepare: func(b *testbox) {
		b.stage("1", nil, nil)
		b.must(b.apply())
		b.stageValued("2", port)
	}, bad: true, old: "1", points: 95, states: 402},
	{name: "no values any more", component: "edge", prepare: func(b *testbox) {
		b.stageValued("1", port)
		b.must(b.apply())
		b.stage("2", nil, nil)
	}, old: "1 " + defaultValues, points: 74, states: 319},
	{name: "another secret, bad", component: "edge", prepare: (*testbox).otherSecret, bad: true, old: "1 " + withSecretA,
		points: 85, states: 233},
	{name: "no secret any more", component: "edge", prepare: func(b *testbox) {
		b.otherSecret()
		b.promoted("edge.PW=" + secretA.Value())
		b.stage("2", nil, nil)
	}, old: "1 " + withSecretA, points: 75, states: 324},
	{name: "data", component: "edge", prepare: (*testbox).nextOwning, old: "1", points: 76, states: 260},
	{name: "data, bad", component: "edge", prepare: (*testbox).nextOwning, bad: true, old: "1", points: 94, states: 313},
	{name: "data found late", component: "edge", prepare: (*testbox).lateOwning, old: "1", variant: true,
		points: 94, states: 558},
	{name: "data found late, bad", component: "edge", prepare: (*testbox).lateOwning, bad: true, old: "1", variant: true,
		points: 115, states: 616},
	{name: "data at a first install", component: "edge", prepare: (*testbox).firstOwning, variant: true,
		points: 83, states: 293},
	{name: "data at a first install, bad", component: "edge", prepare: (*testbox).firstOwning, bad: true, variant: true,
		points: 95, states: 314},
	{name: "back with its data", component: "edge", prepare: (*testbox).backWithData, old: "2", points: 67, states: 206},
	{name: "back with its data, bad", component: "edge", prepare: (*testbox).backWithData, bad: true, old: "2",
		points: 85, states: 245},
	{name: "removal", component: "edge", prepare: func(b *testbox) {
		b.stage("1", nil, nil)
		b.must(b.apply())
		b.refuse()
	}, old: "1", gone: true, points: 56, states: 121},
	{name: "removal, with values", component: "edge", prepare: func(b *testbox) {
		b.stageValued("1", port)
		b.must(b.apply())
		b.refuse()
	}, old: "1 " + defaultValues, gone: true, points: 66, states: 144},
	{name: "removal, adopted", component: "edge", prepare: func(b *testbox) {
		b.byHand()
		b.stageFull("1")
		b.must(b.apply())
		b.refuse()
	}, old: "1", gone: true, points: 98, states: 220},
}

// isWhole reports whether this run tries a scenario in all ways.
func (s scenario) isWhole() bool { return !s.variant || sample.Exhaustive() }

// target is what a box ends on if the transaction is committed; "" is nothing, or what was there by
// hand.
func (s scenario) target(b *testbox) string {
	if s.gone {
		return ""
	}
	return b.candidate()
}

// act is the transaction of a scenario.
func (s scenario) act(b *testbox) error {
	return b.faults().Run(func() error {
		if !s.heal {
			return b.apply()
		}
		a := b.applier()
		return errors.Join(a.Heal(context.Background(), false), a.Recover(context.Background(), false)) // which heal queues
	})
}

// stageSelf stages a pipeline, whose own units change after the gate only.
func (b *testbox) stageSelf(version string) contract.Tuple {
	return b.stage(version, map[string]string{
		"units/sluice-apply@.service": "[Service]\nType=oneshot\nExecStart=/x\n# " + version,
		"units/sluice-fetch.service":  "[Service]\nExecStart=/x\n[Install]\nWantedBy=multi-user.target\n",
	}, func(m *contract.Manifest) {
		m.Units.Enable, m.Units.Restart = append(m.Units.Enable, "sluice-fetch.service"),
			append(m.Units.Restart, contract.Restart{Unit: "sluice-fetch.service"})
	})
}

// fork is a box in the same state, in another folder.
func (b *testbox) fork(dir string, points *fault.Points, bad bool) *testbox {
	b.t.Helper()
	c := &testbox{t: b.t, root: layout.Root(dir), promote: b.promote, hand: b.hand, disk: &durable.Disk{Fault: points}}
	tree.Link(b.t, dir, string(b.root))
	c.manager = b.manager.Clone(c.root)
	c.manager.Fault = points
	c.state = record.State{Root: c.root, Disk: c.disk, Name: b.state.Name}
	c.renumber(b)
	if bad {
		c.manager.OnStart = c.failsOn(c.candidate())
	}
	return c
}

// reborn is the same box after a death: nothing fails any more.
func (b *testbox) reborn() *testbox {
	c := &testbox{t: b.t, root: b.root, promote: b.promote, hand: b.hand, disk: &durable.Disk{},
		manager: b.manager.Clone(b.root)}
	c.state = record.State{Root: c.root, Disk: c.disk, Name: b.state.Name}
	return c
}

// candidate is the build that is staged, or else the good one with the values that it is to get.
func (b *testbox) candidate() string {
	a := b.applier()
	a.conf, _ = config.LoadComponent(b.root, b.state.Name)
	if next, why, err := a.revalued(); err == nil && why == "" {
		return named(next)
	}
	s, _, _ := record.Load[contract.Staged](b.state, layout.StagedRecord)
	s.Values, _ = a.values(s.Build)
	return named(s.Build)
}

// picture is all of a box's state that a recovery goes by, to tell two apart.
func (b *testbox) picture() [32]byte {
	h := sha256.New()
	b.must(filepath.WalkDir(string(b.root), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() == "lock" || e.Name() == "host.lock" || e.Name() == filepath.Base(string(layout.Step)) {
			return err
		}
		fmt.Fprintln(h, strings.TrimPrefix(path, string(b.root)), e.Type())
		switch {
		case e.Type() == fs.ModeSymlink:
			target, err := os.Readlink(path)
			fmt.Fprintln(h, target)
			return err
		case e.IsDir(), strings.HasSuffix(e.Name(), durable.TempSuffix): // which nobody reads
			return nil
		}
		data, err := os.ReadFile(path)
		for line := range bytes.Lines(data) {
			if key, _, _ := bytes.Cut(line, []byte(":")); !slices.Contains(passing, string(bytes.TrimSpace(key))) {
				h.Write(line)
			}
		}
		return err
	}))
	fmt.Fprint(h, b.manager.State(), b.returned())
	return [32]byte(h.Sum(nil))
}

// passing are the members of records that no recovery goes by: when something was, how long it took, and what is told.
var passing = []string{`"id"`, `"node"`, `"reason"`, `"tries"`, `"at"`, `"started_at"`,
	`"took_ms"`, `"down_ms"`, `"inode"`}

// instant judges what must hold at every instant, recovered or not: once a set
// was good, good and current resolve, and good is complete (I1, I4).
func (b *testbox) instant() error {
	if j := record.Optional[contract.Journal](b.state, layout.Journal); j != nil && Recovery(j.Phase) == Remove {
		return nil // it has no good build any more
	}
	good, err := os.Readlink(b.state.Path(layout.Good))
	if err != nil {
		return nil // a first install
	}
	version := filepath.Base(good)
	m, digest, err := record.Manifest(b.state.Set(contract.Version(version)))
	if err != nil {
		return fmt.Errorf("good does not resolve: %w", err)
	}
	if _, err := record.CheckSet(b.state.Set(m.Version), digest); err != nil {
		return fmt.Errorf("good is not complete: %w", err)
	}
	if _, err := os.Stat(b.state.Path(layout.Current)); err != nil {
		return fmt.Errorf("current does not resolve: %w", err)
	}
	return nil
}

// oneBuild judges that files, links, records, enablement and what runs are
// those of exactly one build (I1, I2). It returns its version, "" for none.
func (b *testbox) oneBuild() (string, error) {
	if err := b.instant(); err != nil {
		return "", err
	}
	if b.state.Open() {
		return "", errors.New("the journal is still there")
	}
	if barred := b.manager.Barred(); len(barred) > 0 {
		return "", fmt.Errorf("%q can't start", barred)
	}
	current, _ := os.Readlink(b.state.Path(layout.Current))
	good, _ := os.Readlink(b.state.Path(layout.Good))
	if current != good {
		return "", fmt.Errorf("current is %q, good is %q", current, good)
	}
	version := strings.TrimPrefix(current, "sets/")
	applied, _, err := record.Load[contract.Applied](b.state, layout.Applied)
	if err != nil || string(applied.Version) != version {
		return "", fmt.Errorf("applied.json says %q, current %q, %v", applied.Version, version, err)
	}
	if err := errors.Join(b.oneEnvironment(applied.Values), b.ownData(version)); err != nil {
		return "", err
	}
	m := b.hand
	if version != "" {
		if m, _, err = record.Manifest(b.state.Set(contract.Version(version))); err != nil {
			return "", err
		}
	}
	want := map[string]contract.File{}
	for _, f := range b.hand.Files { // also when a build has taken over: a program stays
		if at, ok := strings.CutPrefix(f.Path, contract.AdoptedFolder); ok && !node.Holds(b.root.Join("/"+at), f) {
			return "", fmt.Errorf("/%s is not what it was", at)
		}
	}
	for _, f := range m.Files {
		for folder, place := range map[string]layout.Place{"units/": layout.SystemdUnits, "sysusers.d/": layout.Sysusers,
			"tmpfiles.d/": layout.Tmpfiles} {
			if name, ok := strings.CutPrefix(f.Path, folder); ok {
				want[filepath.Join(string(place), name)] = f
			}
		}
	}
	for _, place := range []layout.Place{layout.SystemdUnits, layout.Sysusers, layout.Tmpfiles} {
		entries, err := os.ReadDir(b.root.Path(place, ""))
		if err != nil {
			return "", err
		}
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), ".") || e.IsDir() {
				continue // being written, or kept for going back, when it died: heal's affair
			}
			at := filepath.Join(string(place), e.Name())
			data, err := os.ReadFile(b.root.Join(at))
			if f, wanted := want[at]; err != nil || !wanted || contract.Sum(data) != f.SHA256 {
				return "", fmt.Errorf("%s is not of %q (wanted: %v)", at, version, wanted)
			}
			delete(want, at)
		}
	}
	if len(want) > 0 {
		return "", fmt.Errorf("missing of %q: %v", version, want)
	}
	if err := b.onePlaced(m); err != nil {
		return "", err
	}
	var links []string
	for _, u := range m.Units.Enable {
		_, by, _ := strings.Cut(unit.Install(must(os.ReadFile(b.root.Join(filepath.Join(string(layout.SystemdUnits), u))))),
			"WantedBy=")
		links = append(links, by+".wants/"+u)
	}
	slices.Sort(links)
	if got := b.manager.Links(); !slices.Equal(got, links) {
		return "", fmt.Errorf("links %v, %q wants %v", got, version, links)
	}
	enabled := slices.Sorted(slices.Values(m.Units.Enable))
	if got := b.manager.Enabled(); !slices.Equal(got, enabled) {
		return "", fmt.Errorf("enabled %v, %q wants %v", got, version, enabled)
	}
	got := slices.DeleteFunc(b.manager.Active(), func(u string) bool { // one is stopped by heal, the other was only queued
		return u == trialTimer || u == fullHealService || strings.HasPrefix(u, "sluice-recover@")
	})
	if !slices.Equal(got, enabled) {
		return "", fmt.Errorf("active %v, %q wants %v", got, version, enabled)
	}
	if applied.Version == "" {
		return version, nil
	}
	return named(applied.Build), nil
}

// oneEnvironment judges that the link, the file and the service that reads it have the same values.
func (b *testbox) oneEnvironment(values contract.Digest) error {
	if got := b.state.Environment(); got != values {
		return fmt.Errorf("the link leads to values %q, applied are %q", got, values)
	}
	if values == "" {
		return nil
	}
	data, err := os.ReadFile(b.state.EnvironmentFile(values))
	if contract.Sum(data) != values {
		return fmt.Errorf("the values are damaged: %q, %v", data, err)
	}
	_, secrets := contract.ReadEnvironment(data)
	for name, id := range secrets {
		text, err := os.ReadFile(filepath.Join(b.state.Path(layout.Secrets), name))
		if string(text) != string(id) {
			return fmt.Errorf("the secret is %q, not %q: %v", text, id, err)
		}
	}
	if read := b.manager.Read("edge.service"); filepath.Base(read) != string(values) {
		return fmt.Errorf("the service runs with %q, applied are %q", read, values)
	}
	return nil
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// after judges a recovered box: one build, and the result that says which. The
// old one unless the journal had been committed.
func (b *testbox) after(old, target string, committed bool) error {
	version, err := b.oneBuild()
	if err != nil {
		return err
	}
	want := old
	if committed {
		want = target
	}
	if version != want {
		return fmt.Errorf("it ends on %q, committed: %v", version, committed)
	}
	r, ok, err := record.Load[contract.Result](b.state, layout.Result)
	if err != nil {
		return err
	}
	if committed && target == "" {
		return b.removed(r)
	}
	if ok && string(r.Version) == target && (r.Outcome == outcome.Applied) != committed {
		return fmt.Errorf("it ends on %q, and the result says %s", version, r.Outcome)
	}
	if r.Unfit != nil && committed {
		return fmt.Errorf("it ends on %q, and the result says %+v", version, r.Unfit)
	}
	return nil
}

// committed reports whether the journal on the disk, or its absence after a
// result, says that the new build stays.
func (b *testbox) committed(target string) bool {
	if j, ok, _ := record.Load[contract.Journal](b.state, layout.Journal); ok {
		return j.Phase == Gated || Recovery(j.Phase) == Remove
	}
	a, _, _ := record.Load[contract.Applied](b.state, layout.Applied)
	return named(a.Build) == target
}

// revive goes on after a death: the manager lives on after a kill, and boots
// anew after a power cut.
func (b *testbox) revive(s scenario, boot bool) error {
	if boot {
		b.manager.PowerCycle()
	}
	a := &Applier{State: b.state, Manager: b.manager, Log: slog.New(slog.DiscardHandler), Status: func(string, ...any) {},
		Now: time.Now}
	err := b.faults().Run(func() error { return a.Recover(context.Background(), boot) })
	if s.heal && err == nil { // later, it runs by itself
		err = s.act(b)
	}
	return err
}

// shortStep is how many points a short run goes on from one that it tries.
const shortStep = 23

func TestCrash(t *testing.T) {
	debug.SetGCPercent(400) // it makes much garbage, and time is what it needs
	for _, s := range scenarios {
		if s.variant && !s.bad && !sample.Exhaustive() { // the bad one goes the same way forward, and then back
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			c := &crashes{t: t, s: s, dir: tree.InMemory(t), seen: map[string]bool{}, steps: map[step]bool{}}
			base := newBoxOf(t, s.component)
			s.prepare(base)
			points := c.run(base)
			t.Logf("SHOW %s: %d of %d end on exactly one build", s.name, c.ends-c.failed, c.ends)
			t.Logf("%d points; %d states that one death or two leave, each recovered after a kill and after a power cut",
				points, len(c.seen))
			if testing.Short() {
				return
			}
			if points < s.points {
				t.Errorf("%d points, there were %d: what is not counted any more?", points, s.points)
			}
			// How often a gate looks depends on the machine, and so do a few states.
			if sample.Exhaustive() && len(c.seen) < s.states*9/10 {
				t.Errorf("%d states, there were %d: what is not counted any more?", len(c.seen), s.states)
			}
			if !sample.Exhaustive() && s.isWhole() && len(c.steps) == 0 {
				t.Error("no recovery has died")
			}
		})
	}
}

type crashes struct {
	t            *testing.T
	s            scenario
	dir          string
	n            int             // folders made
	seen         map[string]bool // states that have been recovered, or will be
	steps        map[step]bool   // of recoveries, at which one has died
	todo         []death
	ends, failed int
}

// A step is an operation of a recovery, told apart by the phase that is recovered and by the operation before it.
type step struct {
	phase               contract.Phase
	previous, operation string
}

// A death is a box as one or two deaths have left it, and what it has to end on.
type death struct {
	box       *testbox
	gone      func()
	committed bool
	booted    bool
	nth       int
	where     string
}

// fork forks a box into a folder that goes again.
func (c *crashes) fork(b *testbox, points *fault.Points, bad bool) (*testbox, func()) {
	c.n++
	dir := filepath.Join(c.dir, fmt.Sprint(c.n))
	return b.fork(dir, points, bad), func() { os.RemoveAll(dir) }
}

func (c *crashes) judge(err error, format string, args ...any) {
	if err != nil {
		if c.failed++; c.failed <= 5 {
			c.t.Errorf("%s: %v", fmt.Sprintf(format, args...), err)
		}
	}
}

// run lets the transaction go through, and recovers every state that it was in. It returns how many points it has.
func (c *crashes) run(base *testbox) int {
	target := c.s.target(base)
	points := &fault.Points{}
	b, gone := c.fork(base, points, c.s.bad)
	c.watch(b, death{}, func() bool { return !c.s.heal && b.committed(target) })
	_ = c.s.act(b)
	c.judge(b.after(c.s.old, target, !c.s.bad), "without a death")
	gone()
	for len(c.todo) > 0 {
		d := c.todo[0]
		c.todo = c.todo[1:]
		c.recover(d, target, false)
		c.recover(d, target, true)
		d.gone()
	}
	return points.Count()
}

func (c *crashes) recover(d death, target string, boot bool) {
	b, gone := c.fork(d.box, &fault.Points{}, false)
	defer gone()
	d.where = fmt.Sprintf("%s; boot %v", d.where, boot)
	// A service may start before recovery does. No barrier outlives a boot, so after one only its recovery prevents that.
	if d.booted = d.booted || boot; !d.booted {
		b.must(b.manager.StartByItself("edge.service"))
	}
	if d.nth == 1 && !testing.Short() && c.s.isWhole() {
		c.watch(b, d, func() bool { return d.committed })
	}
	err := b.revive(c.s, boot)
	if err == nil {
		err = b.after(c.s.old, target, d.committed)
	}
	c.ends++
	c.judge(err, "%s", d.where)
}

// watch keeps a copy of a box at each of its points, as a death would leave it there: a kill ends a process between
// two operations, and does nothing else. What was met before is recovered once.
func (c *crashes) watch(b *testbox, last death, committed func() bool) {
	same := false
	var at step
	if j := record.Optional[contract.Journal](b.state, layout.Journal); j != nil {
		at.phase = j.Phase
	}
	b.faults().Seen = func(n int, op, object string) {
		was := same
		// After these all is as before, except in files that have no name yet, which nobody reads.
		same = op == "write" || op == "fsync" || op == "fsync folder"
		if was || testing.Short() && n%shortStep != 1 {
			return
		}
		at.previous, at.operation = at.operation, op+" "+strings.TrimPrefix(object, string(b.root))
		if last.nth > 0 && !sample.Exhaustive() {
			if c.steps[at] {
				return
			}
			c.steps[at] = true
		}
		d := death{committed: committed(), booted: last.booted, nth: last.nth + 1,
			where: strings.TrimPrefix(fmt.Sprintf("%s; died at %d, %s %s", last.where, n, op, filepath.Base(object)), "; ")}
		state := fmt.Sprintf("%x %v", b.picture(), d.committed)
		if c.seen[state] {
			return
		}
		c.seen[state] = true
		c.judge(b.instant(), "%s", d.where)
		d.box, d.gone = c.fork(b, nil, false)
		c.todo = append(c.todo, d)
	}
}
