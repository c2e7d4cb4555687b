package upkeep

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/internal/box/node"
	"sluice/internal/box/probe"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/systemd"
	"sluice/test/golden"
	"sluice/test/recorder"
)

// A probedBox has the component shop, whose service answers over HTTP, and a prober whose ticks the test counts.
type probedBox struct {
	t       *testing.T
	state   record.State
	manager *recorder.Manager
	prober  *Prober
	now     ticks
	applied contract.Applied
	url     string
	broken  atomic.Bool
	asked   atomic.Int64
	onAsk   atomic.Pointer[func()]
}

const shopService = "shop.service"

// newProbedBox has a build that was applied a year ago. change may add files, too.
func newProbedBox(t *testing.T, change func(*contract.Manifest, map[string]string)) *probedBox {
	root := layout.Root(t.TempDir())
	b := &probedBox{t: t, state: record.State{Root: root, Disk: &durable.Disk{Scratch: true}, Name: "shop"},
		manager: &recorder.Manager{Root: root, Component: "shop"}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		b.asked.Add(1)
		if do := b.onAsk.Swap(nil); do != nil {
			(*do)()
		}
		if b.broken.Load() {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	t.Cleanup(server.Close)
	b.url = server.URL
	// The recorder's services have started when the machine did, unless a test says otherwise.
	passWithin := contract.Duration(min(10*time.Minute, record.Uptime().Truncate(time.Second)/2))
	m := contract.Manifest{Component: "shop", Version: "7", Platform: contract.Here(), Files: []contract.File{},
		Units: contract.Units{Enable: []string{shopService}, Restart: []contract.Restart{{Unit: shopService}}},
		Gate:  contract.Gate{PassWithin: passWithin, Probes: []contract.Probe{{HTTP: b.url}}}}
	files := map[string]string{"units/" + shopService: "[Service]\nExecStart=/bin/shop\n"}
	if change != nil {
		change(&m, files)
	}
	set := b.state.Set(m.Version)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		b.write(filepath.Join(set, name), files[name])
		m.Files = append(m.Files, contract.File{Path: name, Mode: 0o755, SHA256: contract.Sum([]byte(files[name]))})
	}
	b.write(filepath.Join(set, contract.ManifestName), string(m.Encode()))
	b.must(os.Symlink(set, b.state.Path(layout.Current)))
	b.must(os.MkdirAll(b.state.Path(layout.ProbeRun), 0o755))
	yearAgo := contract.At(time.Now().AddDate(-1, 0, 0))
	b.applied = contract.Applied{At: yearAgo, Build: contract.Build{ManifestSHA256: contract.Sum(m.Encode()),
		Tuple: contract.Tuple{Channel: "stable", Version: m.Version, PromotedAt: yearAgo}}}
	b.must(b.state.Save(layout.Applied, b.applied))
	b.start(shopService, false)
	b.restartProber()
	return b
}

func (b *probedBox) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *probedBox) write(path, text string) {
	b.t.Helper()
	b.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o755)))
}

// start starts a service, just now or long ago.
func (b *probedBox) start(service string, justNow bool) {
	b.manager.OnStart = func(_ string, u *systemd.Unit) string {
		if justNow {
			u.ActiveEnter = uint64(record.Uptime().Microseconds())
		}
		return systemd.JobDone
	}
	b.must(b.manager.Start(b.t.Context(), service))
}

func (b *probedBox) restartProber() {
	b.prober = &Prober{Root: b.state.Root, Manager: b.manager, Log: slog.New(slog.DiscardHandler), Beat: func() {},
		answerTime: time.Minute}
	b.now = 0
	b.must(b.prober.begin())
}

// pass lets some ticks pass.
func (b *probedBox) pass(n ticks) {
	for range n {
		b.prober.step(b.t.Context(), b.now)
		b.prober.asking.Wait()
		b.now++
	}
}

// tells compares what a heartbeat would say of the probe; "" for nothing.
func (b *probedBox) tells(want contract.NodeState) contract.DriftRef {
	b.t.Helper()
	var got contract.DriftRef
	if drift := b.state.DriftWithProbes(); drift != nil {
		got = drift.Refs[len(drift.Refs)-1]
	}
	if got.State != want {
		b.t.Fatalf("at tick %d it tells %+v, want %q", b.now, got, want)
	}
	return got
}

func (b *probedBox) openRoll(name contract.Component) (end func()) {
	journal := b.state.Root.Path(layout.Journal, string(name))
	b.write(journal, "")
	return func() { b.must(os.Remove(journal)) }
}

func (b *probedBox) rootSawStopped(service string) {
	b.must(b.state.NoteDrift(b.applied, nil,
		[]contract.DriftRef{{Ref: string(node.ServiceRef(service)), State: contract.NodeChanged}}, b.applied.At))
}

// untilFault is how many ticks pass at most until a probe that fails is told.
const untilFault = round + 2

func TestAHungServiceIsTold(t *testing.T) {
	b := newProbedBox(t, nil)
	before := record.Uptime().Milliseconds()
	b.pass(1)
	b.tells("")
	status, known := b.state.ProbeStatus(b.applied, contract.Probe{HTTP: b.url})
	if !known || status.PassedAt.IsZero() || status.PassedUptimeMS < before {
		t.Errorf("the success is not noted: %+v", status)
	}
	b.broken.Store(true)
	b.pass(untilFault - 1)
	b.tells("")
	b.pass(1)
	ref := b.tells(contract.NodeDown)
	if ref.Ref != "probe:http "+b.url {
		t.Errorf("%+v", ref)
	}
	golden.Wording(t, ref.Text)
	b.pass(2 * round)
	if again := b.tells(contract.NodeDown); again != ref {
		t.Errorf("the heartbeat changes from %+v to %+v", ref, again)
	}
	b.broken.Store(false)
	b.pass(round)
	b.tells("")
}

func TestFailuresBetweenSuccessesAreNoFault(t *testing.T) {
	b := newProbedBox(t, nil)
	for range 4 {
		b.broken.Store(true)
		for range 2 {
			b.pass(1)
			b.tells("")
		}
		b.broken.Store(false)
		b.pass(1)
	}
}

// What the prober makes of a probe that fails all the time.
func TestWhoseFailureItIs(t *testing.T) {
	const worker = "worker.service"
	withWorker := func(m *contract.Manifest, _ map[string]string) {
		m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: worker})
	}
	stop := func(b *probedBox) { b.must(b.manager.Stop(b.t.Context(), shopService)) }
	stopWorker := func(b *probedBox) { b.rootSawStopped(worker) }
	excuse := func(b *probedBox) { b.must(b.state.SaveExcused(b.applied.Build, []string{"http " + b.url})) }
	for name, c := range map[string]struct {
		change func(*contract.Manifest, map[string]string)
		before func(*probedBox)
		tells  contract.NodeState
	}{
		"it hangs directly after its gate": {tells: contract.NodeDown},
		"the manifest turns it off": {change: func(m *contract.Manifest, _ map[string]string) {
			m.Gate.Probes[0].Watch = contract.WatchOff
		}},
		"the owner has stopped it": {before: stop},
		"it is starting":           {before: func(b *probedBox) { b.start(shopService, true) }},
		"it has been starting for long": {before: func(b *probedBox) {
			b.manager.OnStart = func(_ string, u *systemd.Unit) string {
				u.ActiveState = "activating"
				return systemd.JobDone
			}
			b.must(b.manager.Start(b.t.Context(), shopService))
		}},
		"root has put it back lately": {tells: contract.NodeDown, before: func(b *probedBox) {
			b.must(b.state.NoteDrift(b.applied, nil,
				[]contract.DriftRef{{Ref: contract.ProbeRef + "http " + b.url, State: contract.NodeUp}}, b.applied.At))
		}},
		"it has started, and answered once": {tells: contract.NodeDown, before: func(b *probedBox) {
			b.start(shopService, true)
			// Time is the subject: the answer must be later than the start, and a report has whole milliseconds.
			time.Sleep(2 * time.Millisecond)
			b.pass(1)
		}},
		"it has passed its gate on the way back": {tells: contract.NodeDown, before: func(b *probedBox) {
			b.start(shopService, true)
			b.must(b.state.Revalued(contract.Result{Tuple: b.applied.Tuple, Outcome: outcome.RolledBack, Reason: "gate: x",
				Config: contract.Sum(nil), At: contract.At(time.Now())}, ""))
		}},
		"it is excused": {before: excuse},
		"it was excused, and has passed": {tells: contract.NodeDown, before: func(b *probedBox) {
			excuse(b)
			b.pass(1)
		}},
		"another build was excused": {tells: contract.NodeDown, before: func(b *probedBox) {
			other := b.applied.Build
			other.Version = "6"
			b.must(b.state.SaveExcused(other, []string{"http " + b.url}))
		}},
		"a roll is open": {before: func(b *probedBox) { b.openRoll("shop") }},
		"what it needs rolls": {before: func(b *probedBox) { b.openRoll("db") },
			change: func(m *contract.Manifest, _ map[string]string) {
				m.Needs = map[contract.Component]contract.OneOf{"db": {"1"}}
			}},
		"another component rolls":                  {nil, func(b *probedBox) { b.openRoll("db") }, contract.NodeDown},
		"a service is stopped that may be its own": {withWorker, stopWorker, contract.NodeChanged},
		"a service is stopped that it passed without": {tells: contract.NodeDown, change: withWorker,
			before: func(b *probedBox) {
				stopWorker(b)
				b.pass(1)
			}},
		"a template has no instances": {tells: contract.NodeDown, change: func(m *contract.Manifest, _ map[string]string) {
			m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: "worker@.service"})
		}},
		"the instance of a template is stopped": {tells: contract.NodeChanged,
			before: func(b *probedBox) { b.rootSawStopped("worker@east.service") },
			change: func(m *contract.Manifest, _ map[string]string) {
				m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: "worker@.service"})
			}},
		"another service is off than it names": {tells: contract.NodeDown,
			change: func(m *contract.Manifest, files map[string]string) {
				withWorker(m, files)
				m.Gate.Probes[0].Unit = shopService
			}},
		"an instance of a template hangs": {tells: contract.NodeDown,
			before: func(b *probedBox) { b.start("shop@north.service", false) },
			change: func(m *contract.Manifest, _ map[string]string) { m.Units.Restart[0].Unit = "shop@.service" }},
		"there is no system bus": {nil, func(b *probedBox) { b.prober.Manager = away{b.manager} }, contract.NodeDown},
		"there is no bus, and root saw it stopped": {tells: contract.NodeChanged, before: func(b *probedBox) {
			b.prober.Manager = away{b.manager}
			b.rootSawStopped(shopService)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newProbedBox(t, c.change)
			if c.before != nil {
				c.before(b)
			}
			b.broken.Store(true)
			b.pass(3 * round)
			b.tells(c.tells)
		})
	}
}

// away is a manager that can't be reached.
type away struct{ systemd.Manager }

func (away) Units(context.Context, string, ...string) ([]string, error) { return nil, systemd.ErrAway }

func TestAFaultOutlastsRestarts(t *testing.T) {
	b := newProbedBox(t, nil)
	b.broken.Store(true)
	for range 3 { // each life of the prober asks once
		b.tells("")
		b.restartProber()
		b.pass(1)
	}
	b.tells(contract.NodeDown)
	b.start(shopService, true)
	b.pass(2 * round)
	b.tells(contract.NodeDown)
	end := b.openRoll("shop")
	b.tells("")
	b.pass(round)
	end()
	b.tells(contract.NodeDown)
	b.must(b.manager.Stop(t.Context(), shopService))
	b.pass(round)
	b.tells("")
}

// A roll restarts the service, so neither the failures before it count, nor one that it has caused.
func TestARollEndsARunOfFailures(t *testing.T) {
	b := newProbedBox(t, nil)
	b.broken.Store(true)
	b.pass(probe.Strikes - 1)
	journal := b.state.Path(layout.Journal)
	b.onAsk.Store(new(func() { _ = os.WriteFile(journal, nil, 0o644) }))
	b.pass(1)
	b.must(os.Remove(journal))
	b.pass(probe.Strikes - 1)
	b.tells("")
	b.pass(1)
	b.tells(contract.NodeDown)
}

func TestAProberThatIsStuckDoesNotBeat(t *testing.T) {
	b := newProbedBox(t, nil)
	beats := 0
	b.prober.Beat = func() { beats++ }
	b.pass(1)
	b.prober.components["shop"].busy.Lock() // its asks never end
	b.pass(stuckAfter)
	before := beats
	b.pass(2 * round)
	if before < 2 || beats != before {
		t.Errorf("%d beats while it was slow, and %d since", before, beats-before)
	}
}

func TestAServiceOfASocketSleeps(t *testing.T) {
	b := newProbedBox(t, func(m *contract.Manifest, files map[string]string) {
		files["units/shop.socket"] = "[Socket]\nListenStream=/run/shop\n"
		m.Units.Enable = []string{"shop.socket"}
	})
	const idleTime = ticks(10 * time.Minute / tick)
	for quiet := ticks(0); quiet < idleTime; quiet++ {
		asked := b.asked.Load()
		if b.pass(1); b.asked.Load() > asked {
			quiet = 0
		}
		if b.now > 4*idleTime {
			t.Fatal("the probes keep it awake")
		}
	}
	b.must(b.manager.Stop(t.Context(), shopService))
	asked := b.asked.Load()
	b.pass(round)
	b.prober.Manager = away{b.manager}
	b.pass(round)
	b.prober.Manager = b.manager
	if b.tells(""); b.asked.Load() != asked {
		t.Error("a probe has woken it")
	}
	b.start(shopService, false)
	b.broken.Store(true)
	b.pass(untilFault)
	b.tells(contract.NodeDown)
}

// No report is no good news, whichever other program is dead.
func TestADeadProberIsTold(t *testing.T) {
	age := func(by time.Duration) func(*probedBox) {
		return func(b *probedBox) {
			report, _ := b.state.ProbeReport(b.applied)
			report.UptimeMS -= by.Milliseconds()
			b.must(b.state.Save(layout.ProbeReport, *report))
		}
	}
	remove := func(b *probedBox) { b.must(os.Remove(b.state.Path(layout.ProbeReport))) }
	reapply := func(ago time.Duration) func(*probedBox) {
		return func(b *probedBox) {
			b.applied.At = contract.At(time.Now().Add(-ago))
			b.must(b.state.Save(layout.Applied, b.applied))
		}
	}
	for name, c := range map[string]struct {
		then  func(*probedBox)
		tells contract.NodeState
	}{
		"it hangs":                    {age(record.ProbeReportLife), contract.NodeDrifted},
		"its report is of the future": {age(-time.Hour), contract.NodeDrifted},
		"it has never started":        {remove, contract.NodeDrifted},
		"its report is damaged": {func(b *probedBox) { b.write(b.state.Path(layout.ProbeReport), "{") },
			contract.NodeDrifted},
		"it dies before it asks": {func(b *probedBox) { age(time.Hour)(b); b.restartProber() }, contract.NodeDrifted},
		"it dies after it has found a fault": {func(b *probedBox) {
			b.broken.Store(true)
			b.pass(untilFault)
			age(time.Hour)(b)
		}, contract.NodeDown},
		"the manifest was edited": {func(b *probedBox) {
			file := filepath.Join(b.state.Set(b.applied.Version), contract.ManifestName)
			signed, err := os.ReadFile(file)
			b.must(err)
			b.write(file, string(signed)+"\n")
			remove(b)
			b.restartProber()
		}, contract.NodeDrifted},
		"it has missed a roll":   {reapply(time.Minute), contract.NodeDrifted},
		"a roll has just ended":  {reapply(0), ""},
		"Sluice itself rolls":    {func(b *probedBox) { remove(b); b.openRoll(layout.Pipeline) }, ""},
		"it is back":             {func(b *probedBox) { remove(b); b.restartProber() }, ""},
		"it has followed a roll": {func(b *probedBox) { reapply(time.Minute)(b); b.pass(round) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newProbedBox(t, nil)
			b.pass(1)
			c.then(b)
			if ref := b.tells(c.tells); c.tells != "" && ref.Ref != "probe:http "+b.url {
				t.Errorf("%+v", ref)
			}
		})
	}
}

func TestExecProbesAreAskedIfTheManifestSaysSo(t *testing.T) {
	for watch, tells := range map[contract.Watch]contract.NodeState{"": "", contract.WatchReport: contract.NodeDown} {
		t.Run("watch="+string(watch), func(t *testing.T) {
			b := newProbedBox(t, func(m *contract.Manifest, files map[string]string) {
				files["check"] = "#!/bin/sh\necho \"$1 is stuck\"; exit 3\n"
				m.Gate.Probes = []contract.Probe{{Exec: []string{"check", "queue"}, Watch: watch}}
			})
			b.pass(untilFault)
			if ref := b.tells(tells); tells != "" && !strings.HasSuffix(ref.Text, "exit status 3: queue is stuck") {
				t.Errorf("%+v", ref)
			}
		})
	}
}

func TestRunExecProbe(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "@prober")
	for name, c := range map[string]struct {
		script string
		within time.Duration
		fails  bool
	}{
		"it can't speak for the prober": {`test -z "$NOTIFY_SOCKET"`, time.Minute, false},
		"it hangs":                      {"exec sleep 600", time.Second, true},
		"it dies":                       {"kill -9 $$", time.Minute, true},
		"it floods":                     {"yes | head -c 100000; exit 1", time.Minute, true},
	} {
		t.Run(name, func(t *testing.T) {
			err := runExecProbe(t.Context(), "/bin", []string{"sh", "-c", c.script}, c.within, probe.ExecOutput)
			if golden.Refusal(t, err, c.fails); err != nil && len(err.Error()) > 2<<10 {
				t.Error(err)
			}
		})
	}
}

func TestAnExecProbeLeavesNoChild(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	script := `exec 3>"$0"; sleep 90 &` // the child holds the pipe for as long as it lives
	if err := runExecProbe(t.Context(), "/bin", []string{"sh", "-c", script, pipe}, time.Minute, 0); err != nil {
		t.Fatal(err)
	}
	if err := reader.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(reader); err != nil {
		t.Errorf("the child lives on: %v", err)
	}
}
