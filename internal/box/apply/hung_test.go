package apply

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/graph"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// A flakyService answers over HTTP, and fails as often as it is told to.
type flakyService struct {
	probe    contract.Probe
	failures atomic.Int64
}

const forEver = 1 << 30

func newFlakyService(t *testing.T, watch contract.Watch) *flakyService {
	s := &flakyService{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if s.failures.Add(-1) >= 0 {
			w.WriteHeader(http.StatusGatewayTimeout)
		}
	}))
	t.Cleanup(server.Close)
	s.probe = contract.Probe{HTTP: server.URL, Watch: watch}
	return s
}

func (s *flakyService) inManifest(m *contract.Manifest) {
	// A roll waits so long for the good build before it excuses a probe.
	m.Gate.PassWithin = contract.Duration(min(3*time.Second, record.Uptime().Truncate(time.Second)/2))
	m.Gate.Probes = []contract.Probe{s.probe}
}

func (b *testbox) goodBuild() contract.Applied {
	return *record.Optional[contract.Applied](b.state, layout.Applied)
}

// proberSays writes the report of a prober.
func (b *testbox) proberSays(p contract.Probe, state contract.ProbeState) {
	b.must(os.MkdirAll(b.state.Path(layout.ProbeRun), 0o755))
	b.must(b.state.Save(layout.ProbeReport, contract.ProbeReport{Applied: b.goodBuild().At,
		UptimeMS: record.Uptime().Milliseconds(),
		Probes:   []contract.ProbeStatus{{Probe: p.Name(), State: state, Since: contract.At(time.Now())}}}))
}

// hinted reports whether upkeep, which only reads the prober's report, finds something for root to do.
func (b *testbox) hinted() bool {
	applied := b.goodBuild()
	m, _, err := record.Manifest(b.state.Set(applied.Version))
	b.must(err)
	good, err := node.New(b.state, m, applied.Build)
	b.must(err)
	kept := node.Maker{State: b.state, Manager: b.manager}.Kept(b.t.Context(), good, applied)
	_, due := kept.Keep(b.t.Context(),
		graph.Keeping{Now: contract.At(time.Now()), Pause: decide.Backoff}, b.state.Kept(applied))
	return due
}

// The prober says that a service hangs. Root restarts it only if the manifest asks for that, and it finds the same.
func TestRestartOfAHungService(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		watch            contract.Watch
		failures         int64
		before           func(*testbox, contract.Probe)
		hinted, restarts bool
	}{
		"it hangs":            {contract.WatchRestart, forEver, nil, true, true},
		"the prober is wrong": {contract.WatchRestart, 0, nil, true, false},
		"it answers at last":  {contract.WatchRestart, 2, nil, true, false},
		"it is only reported": {"", forEver, nil, false, false},
		"the box is held": {contract.WatchRestart, forEver, func(b *testbox, _ contract.Probe) {
			b.must(os.WriteFile(b.state.Path(layout.Hold), nil, 0o644))
		}, true, false},
		"the owner has stopped it": {contract.WatchRestart, forEver, func(b *testbox, _ contract.Probe) {
			b.must(b.manager.Stop(b.t.Context(), "edge.service"))
		}, false, false},
		"it is excused": {contract.WatchRestart, forEver, func(b *testbox, p contract.Probe) {
			b.must(b.state.SaveExcused(b.goodBuild().Build, []string{p.String()}))
		}, false, false},
		"it is starting": {contract.WatchRestart, forEver, func(b *testbox, _ contract.Probe) {
			b.manager.OnStart = func(_ string, u *systemd.Unit) string {
				u.ActiveEnter = ago(b.t, -time.Hour) // however long the test takes, it has only just started
				return systemd.JobDone
			}
			b.must(b.manager.Start(b.t.Context(), "edge.service"))
		}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBox(t)
			service := newFlakyService(t, c.watch)
			b.stage("1", nil, service.inManifest)
			b.must(b.apply())
			service.failures.Store(c.failures)
			b.proberSays(service.probe, contract.ProbeFailing)
			if c.before != nil {
				c.before(b, service.probe)
			}
			if got := b.hinted(); got != c.hinted {
				t.Errorf("upkeep has root look: %t", got)
			}
			b.manager.Forget()
			b.must(b.applier().Repair(t.Context(), false))
			if calls := strings.Join(b.manager.Calls(), ", "); strings.Contains(calls, "restart edge.service") != c.restarts {
				t.Errorf("calls: %s", calls)
			}
		})
	}
}

func TestRestartsOfAHungServiceBackOff(t *testing.T) {
	t.Parallel()
	b := newBox(t)
	service := newFlakyService(t, contract.WatchRestart)
	b.stage("1", nil, service.inManifest)
	b.must(b.apply())
	service.failures.Store(forEver)
	began := time.Now()
	for _, look := range []struct {
		after time.Duration
		tries int
	}{{0, 1}, {decide.Backoff(1) - time.Second, 1}, {decide.Backoff(1), 2}} {
		root := b.applier()
		root.Now = func() time.Time { return began.Add(look.after) }
		b.must(root.Repair(t.Context(), false))
		told := b.state.Kept(b.goodBuild())[graph.Ref(contract.ProbeRef+service.probe.Name())]
		if told.Tries != look.tries || told.State != contract.NodeDown || !strings.Contains(told.Text, "504") {
			t.Fatalf("after %s: %+v", look.after, told)
		}
	}
}

// A probe that decided nothing at the roll stays excused until root has seen it pass.
func TestAnExcuseLastsUntilTheProbePasses(t *testing.T) {
	t.Parallel()
	for name, after := range map[string]func(*testbox){
		"by its record":                 func(*testbox) {},
		"by the result of an old apply": func(b *testbox) { b.must(os.Remove(b.state.Path(layout.Excused))) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBox(t)
			service := newFlakyService(t, "")
			expect := func(when string, want bool) {
				t.Helper()
				if got := b.state.Excused(b.goodBuild(), service.probe); got != want {
					t.Fatalf("%s it is excused: %t", when, got)
				}
			}
			b.stage("1", nil, service.inManifest)
			b.must(b.apply())
			expect("after a roll that it passed", false)
			service.failures.Store(forEver)
			b.stage("2", nil, service.inManifest)
			b.must(b.apply())
			after(b)
			expect("after a roll before which it failed", true)
			b.manager.OnStart = b.failsOn("3")
			b.stage("3", nil, service.inManifest)
			_ = b.apply()
			b.runs("2")
			b.proberSays(service.probe, contract.ProbePassing)
			b.must(b.applier().Repair(t.Context(), false))
			expect("after another release has failed, and on the prober's word", true)
			service.failures.Store(0)
			b.must(b.applier().Repair(t.Context(), false))
			expect("once it has passed", false)
		})
	}
}

func TestOnlyTheProbeThatFailedIsExcused(t *testing.T) {
	t.Parallel()
	b := newBox(t)
	broken, working := newFlakyService(t, ""), newFlakyService(t, "")
	both := func(m *contract.Manifest) {
		broken.inManifest(m)
		m.Gate.Probes = append(m.Gate.Probes, working.probe)
	}
	b.stage("1", nil, both)
	b.must(b.apply())
	broken.failures.Store(forEver)
	b.stage("2", nil, both)
	b.must(b.apply())
	if !b.state.Excused(b.goodBuild(), broken.probe) || b.state.Excused(b.goodBuild(), working.probe) {
		t.Errorf("%+v", record.Optional[contract.Excused](b.state, layout.Excused))
	}
}

// The history must not call a release good that was replaced because it hung.
func TestAHangIsRemembered(t *testing.T) {
	for _, held := range []bool{false, true} {
		b := newBox(t)
		service := newFlakyService(t, "")
		b.stage("1", nil, service.inManifest)
		b.must(b.apply())
		b.proberSays(service.probe, contract.ProbeFailing)
		two := b.stage("2", nil, service.inManifest)
		if held {
			b.must(os.WriteFile(b.state.Path(layout.Hold), nil, 0o644))
			_ = b.apply()
			b.ended(two, outcome.Deferred, reason.Held)
			b.must(os.Remove(b.state.Path(layout.Hold)))
		}
		b.must(b.apply())
		if r := b.ended(two, outcome.Applied, ""); len(r.Before) != 1 || r.Before[0].Reason.Code() != reason.Hung {
			t.Errorf("held: %t, earlier promotes: %+v", held, r.Before)
		}
	}
}

// To ask would wake a service that its socket starts.
func TestRootAsksNoServiceThatDoesNotRun(t *testing.T) {
	b := newBox(t)
	service := newFlakyService(t, contract.WatchRestart)
	b.stage("1", nil, service.inManifest)
	b.must(b.apply())
	b.must(b.manager.Stop(t.Context(), "edge.service"))
	service.failures.Store(1)
	b.must(b.applier().Repair(t.Context(), false))
	if service.failures.Load() != 1 {
		t.Error("it was asked")
	}
}

// A process that hangs reads no file anew.
func TestAHungServiceIsRestartedInsteadOfReloaded(t *testing.T) {
	b := newBox(t)
	probe := contract.Probe{TCP: listen(t).Addr().String()}
	stage := func(version string) contract.Tuple {
		files := map[string]string{"bin/edge": "#!edge", "etc/edge.conf": version,
			"units/edge.service": "[Service]\nExecStart=/x\nExecReload=/x\n[Install]\nWantedBy=multi-user.target\n"}
		return b.stage(version, files, func(m *contract.Manifest) {
			m.Gate.Probes = []contract.Probe{probe}
			m.Units.Restart[0].Inputs = []string{"bin/edge"}
			m.Units.Restart[0].Reload = []string{"etc/edge.conf"}
		})
	}
	stage("1")
	b.must(b.apply())
	stage("2")
	if b.must(b.apply()); b.restarts("edge.service") != 0 {
		t.Fatalf("while it is well: %v", b.manager.Calls())
	}
	b.tells(contract.ProbeRef+probe.Name(), contract.NodeDown)
	three := stage("3")
	b.must(b.apply())
	if b.ended(three, outcome.Applied, ""); b.restarts("edge.service") != 1 {
		t.Error(b.manager.Calls())
	}
}
