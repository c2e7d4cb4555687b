package apply

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// stageQueue stages a release with the services of a queue. No release changes an input of theirs.
func (b *testbox) stageQueue(version string, probes ...contract.Probe) contract.Tuple {
	b.t.Helper()
	const service = "[Service]\nExecStart=/x\nExecReload=/x\n[Install]\nWantedBy=multi-user.target\n"
	files := map[string]string{"bin/queue": "#!queue", "units/queue.service": service, "units/worker@.service": service}
	return b.stage(version, files, func(m *contract.Manifest) {
		m.Values = map[string]contract.Value{"PORT": port}
		m.Gate.Probes = probes
		m.Units.Enable = append(m.Units.Enable, "queue.service")
		m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: "queue.service", Inputs: []string{"bin/queue"}},
			contract.Restart{Unit: "worker@.service", Inputs: []string{"bin/queue"}})
	})
}

// repromote stages the good build once more, as stage does that leaves a promote to apply.
func (b *testbox) repromote(urgent bool) contract.Tuple {
	b.t.Helper()
	staged := *record.Optional[contract.Staged](b.state, layout.StagedRecord)
	b.promote++
	staged.Build = record.Optional[contract.Applied](b.state, layout.Applied).Build
	staged.PromotedAt = contract.At(time.Unix(int64(b.promote), 0))
	staged.Values = ""
	staged.Urgent = urgent
	b.must(errors.Join(b.state.Save(layout.StagedRecord, staged), intake.Raise(b.state.Path(layout.Staged))))
	b.manager.Forget()
	return staged.Tuple
}

// tells writes a ref into drift.json.
func (b *testbox) tells(ref string, state contract.NodeState) {
	b.t.Helper()
	applied := record.Optional[contract.Applied](b.state, layout.Applied)
	b.must(b.state.NoteDrift(*applied, nil, []contract.DriftRef{{Ref: ref, State: state}}, applied.At))
}

// restarts returns how often a unit was restarted.
func (b *testbox) restarts(unit string) int {
	return len(slices.DeleteFunc(b.manager.Calls(), func(call string) bool { return call != "restart "+unit }))
}

// applyUntil runs an apply whose soak does not end before ctx does.
func (b *testbox) applyUntil(ctx context.Context) {
	b.t.Helper()
	conf := b.state.Path(layout.BoxConf)
	b.must(os.WriteFile(conf, []byte("SLUICE_MIN_SOAK=1m\n"), 0o644))
	_ = b.applier().Run(ctx, b.t.Context())
	b.must(os.Remove(conf))
}

// Each kind of roll starts what has failed, and nothing that the owner has turned off.
func TestRollsStartWhatHasFailed(t *testing.T) {
	ctx := context.Background()
	rolls := map[string]func(b *testbox){
		"a release":        func(b *testbox) { b.stageQueue("2") },
		"values":           func(b *testbox) { b.promoted("edge.PORT=70") },
		"the same release": func(b *testbox) { b.repromote(false) },
	}
	for name, c := range map[string]struct {
		unit     string
		fail     func(b *testbox, unit string)
		restarts int
	}{
		"it is well":        {"queue.service", func(*testbox, string) {}, 0},
		"it has failed":     {"queue.service", func(b *testbox, u string) { b.manager.Break(u, 1) }, 1},
		"it is not retried": {"queue.service", func(b *testbox, u string) { b.manager.Break(u, outcome.ExitConfig) }, 1},
		"an instance has":   {"worker@3.service", func(b *testbox, u string) { b.manager.Break(u, 1) }, 1},
		"it is up between two deaths": {"queue.service", func(b *testbox, u string) {
			b.tells("service:"+u, contract.NodeLooping)
		}, 1},
		"it is stopped": {"queue.service", func(b *testbox, u string) { b.must(b.manager.Stop(ctx, u)) }, 0},
		"it went down with a unit that it requires": {"queue.service", func(b *testbox, name string) {
			b.manager.OnStart = func(_ string, u *systemd.Unit) string {
				u.ActiveState, u.Requires = "inactive", []string{"db.service"}
				u.ActiveExit, u.MainExit, u.Left = 5, 6, 7
				return systemd.JobDone
			}
			b.must(errors.Join(b.manager.Start(ctx, name), b.manager.Start(ctx, "db.service")))
			b.manager.OnStart = nil
		}, 0},
		"it has failed, and is disabled": {"queue.service", func(b *testbox, u string) {
			b.manager.Break(u, 1)
			must(b.manager.Disable(ctx, []string{u}))
		}, 0},
		"it has failed, and is masked": {"queue.service", func(b *testbox, u string) {
			b.manager.Break(u, 1)
			file := b.root.Join("/etc/systemd/system/" + u)
			b.must(errors.Join(os.Remove(file), os.Symlink(os.DevNull, file)))
		}, 0},
	} {
		for kind, roll := range rolls {
			t.Run(name+", "+kind, func(t *testing.T) {
				b := newBox(t)
				b.stageQueue("1")
				b.must(b.apply())
				c.fail(b, c.unit)
				roll(b)
				b.must(b.apply())
				if got := b.restarts(c.unit); got != c.restarts {
					t.Errorf("%d restarts: %v", got, b.manager.Calls())
				}
				if r := record.Optional[contract.Result](b.state, layout.Result); r.Reason.List().Has(reason.Unproved) {
					t.Errorf("%+v", r)
				}
			})
		}
	}
}

// What is revived is judged, and the good build gets it back, whenever apply dies.
func TestRevivedServiceGoesBack(t *testing.T) {
	for _, dies := range []bool{false, true} {
		t.Run(fmt.Sprint("apply dies: ", dies), func(t *testing.T) {
			b := newBox(t)
			b.stageQueue("1")
			b.must(b.apply())
			b.manager.Break("queue.service", 1)
			two := b.stageQueue("2")
			ctx, die := context.WithCancel(t.Context())
			defer die()
			var startedWith []string
			b.manager.OnStart = func(unit string, u *systemd.Unit) string {
				if unit != "queue.service" {
					return systemd.JobDone
				}
				if startedWith = append(startedWith, b.target()); dies {
					die() // it is up, with the files of the new build
				} else if b.target() == "2" {
					return failing(unit, u)
				}
				return systemd.JobDone
			}
			if dies {
				b.applyUntil(ctx)
			} else {
				_ = b.apply()
			}
			b.must(b.applier().Recover(t.Context(), false))
			b.ended(two, outcome.RolledBack, map[bool]reason.Code{false: reason.Gate, true: reason.Interrupted}[dies])
			if !slices.Equal(startedWith, []string{"2", "1"}) {
				t.Errorf("it was started with %v", startedWith)
			}
		})
	}
}

// A release that would mend a service is not given up because it was interrupted while the good build is dead.
func TestInterruptedWayOutIsTriedAgain(t *testing.T) {
	b := newBox(t)
	b.stageQueue("1")
	b.must(b.apply())
	b.manager.Break("queue.service", 1)
	two := b.stageQueue("2")
	ctx, die := context.WithCancel(t.Context())
	defer die()
	b.manager.OnStart = func(unit string, u *systemd.Unit) string {
		if die(); unit == "queue.service" && b.target() == "1" {
			return failing(unit, u)
		}
		return systemd.JobDone
	}
	b.applyUntil(ctx)
	b.must(b.applier().Recover(t.Context(), false))
	b.ended(two, outcome.RolledBack, reason.Interrupted)
	b.must(b.apply())
	b.ended(two, outcome.Applied, "")
}

// A behaviour is what a server does with a request: a status, or one of these.
type behaviour int

const (
	hangs behaviour = iota
	refuses
)

// A server is what a probe of queue.service asks.
type server struct {
	t       *testing.T
	address string

	listener net.Listener // nil while it refuses
}

func newServer(t *testing.T) *server {
	// An address of its own, on which nobody else gets the port while this one refuses.
	s := &server{t: t, address: fmt.Sprintf("127.77.%d.%d:0", rand.N(250), 1+rand.N(250))}
	s.becomes(http.StatusOK)
	t.Cleanup(func() { s.becomes(refuses) })
	return s
}

func (s *server) becomes(how behaviour) {
	if s.listener != nil {
		s.listener.Close()
		s.listener = nil
	}
	if how == refuses {
		return
	}
	l, err := net.Listen("tcp", s.address)
	if err != nil {
		s.t.Error(err)
		return
	}
	s.address = l.Addr().String()
	s.listener = l
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if how == hangs {
			<-r.Context().Done()
			return
		}
		w.WriteHeader(int(how))
	}))
}

// A probe that fails because of the good build excuses no other build.
func TestHungGoodBuild(t *testing.T) {
	const ok, sick = http.StatusOK, http.StatusServiceUnavailable
	for name, c := range map[string]struct {
		before, restarted, next behaviour // of the good build as it runs, of it after a restart, and of the new one
		outcome                 outcome.Outcome
		code                    reason.Code
	}{
		"it hangs, and the new one works":           {hangs, ok, ok, outcome.Applied, ""},
		"it hangs, and so does the new one":         {hangs, ok, hangs, outcome.RolledBack, reason.Gate},
		"it hangs at each start":                    {hangs, hangs, refuses, outcome.RollbackFailed, reason.Gate},
		"it has closed its port":                    {refuses, ok, refuses, outcome.RolledBack, reason.Gate},
		"it is sick until it is restarted":          {sick, ok, sick, outcome.RolledBack, reason.Gate},
		"it is sick, and hangs after a restart":     {sick, hangs, sick, outcome.RollbackFailed, reason.Gate},
		"its database is down":                      {sick, sick, sick, outcome.Applied, reason.Unproved},
		"the same, and the new one never listens":   {sick, sick, refuses, outcome.RolledBack, reason.Gate},
		"its port was moved, and the new one hangs": {refuses, refuses, hangs, outcome.RolledBack, reason.Gate},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // they mostly wait for probes
			b, s := newBox(t), newServer(t)
			probe := contract.Probe{HTTP: "http://" + s.address + "/ready"}
			b.stageQueue("1", probe)
			b.must(b.apply())
			s.becomes(c.before)
			two := b.stageQueue("2", probe)
			b.manager.OnStart = func(unit string, _ *systemd.Unit) string {
				if unit == "queue.service" {
					s.becomes(map[string]behaviour{"1": c.restarted, "2": c.next}[b.target()])
				}
				return systemd.JobDone
			}
			_ = b.apply()
			b.ended(two, c.outcome, c.code)
			if c.code != reason.Unproved {
				return
			}
			three := b.stageQueue("3", probe)
			b.must(b.apply())
			if b.ended(three, outcome.Applied, reason.Unproved); b.restarts("queue.service") > 0 {
				t.Errorf("a probe that was excused restarts its service: %v", b.manager.Calls())
			}
		})
	}
}

// A service that loops is no excuse, also if it is up just now. So the way out does not begin by restarting it.
func TestLoopingGoodBuild(t *testing.T) {
	b, s := newBox(t), newServer(t)
	probe := contract.Probe{HTTP: "http://" + s.address + "/ready"}
	b.stageQueue("1", probe)
	b.must(b.apply())
	s.becomes(refuses)
	b.tells("service:queue.service", contract.NodeLooping)
	two := b.stageQueue("2", probe)
	var startedWith []string
	b.manager.OnStart = func(unit string, _ *systemd.Unit) string {
		if unit == "queue.service" {
			if startedWith = append(startedWith, b.target()); b.target() == "2" {
				s.becomes(http.StatusOK)
			}
		}
		return systemd.JobDone
	}
	b.must(b.apply())
	b.ended(two, outcome.Applied, "")
	if !slices.Equal(startedWith, []string{"2"}) {
		t.Errorf("it was started with %v", startedWith)
	}
}

// The kernel accepts connections for a process that hangs, so only the prober knows of it.
func TestServiceThatIsToldToHang(t *testing.T) {
	for _, state := range []contract.NodeState{contract.NodeDown, contract.NodeLooping} {
		t.Run(string(state), func(t *testing.T) {
			b := newBox(t)
			probe := contract.Probe{TCP: listen(t).Addr().String(), Unit: "queue.service"}
			b.stageQueue("1", probe)
			b.must(b.apply())
			b.tells(contract.ProbeRef+probe.Name(), state)
			again := b.repromote(false)
			b.must(b.apply())
			b.ended(again, outcome.Applied, "")
			if b.restarts("queue.service") != 1 || b.restarts("edge.service") != 0 {
				t.Error(b.manager.Calls())
			}
		})
	}
}

// The release that runs is promoted once more.
func TestRepromote(t *testing.T) {
	for name, c := range map[string]struct {
		prepare  func(b *testbox)
		urgent   bool
		outcome  outcome.Outcome
		restarts int
		port     string
	}{
		"its service is dead": {func(b *testbox) { b.manager.Break("queue.service", 1) },
			false, outcome.Applied, 1, "8080"},
		"and stays so": {func(b *testbox) {
			b.manager.Break("queue.service", 1)
			b.manager.OnStart = failing
		}, false, outcome.Noted, 1, "8080"},
		"and the box is held": {func(b *testbox) {
			b.manager.Break("queue.service", 1)
			b.hold()
		}, true, outcome.Noted, 0, "8080"},
		"values wait":           {func(b *testbox) { b.promoted("edge.PORT=70") }, false, outcome.Noted, 0, "8080"},
		"and it can't wait now": {func(b *testbox) { b.promoted("edge.PORT=70") }, true, outcome.Noted, 0, "70"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stageQueue("1")
			b.must(b.apply())
			b.must(os.WriteFile(b.state.Path(layout.BoxConf), []byte(shutWindow()+"\n"), 0o644))
			c.prepare(b)
			again := b.repromote(c.urgent)
			for range 2 { // it ends once
				_ = b.apply()
			}
			b.ended(again, c.outcome, "")
			if b.restarts("queue.service") != c.restarts || !strings.Contains(b.environment(), `"`+c.port+`"`) {
				t.Errorf("the environment is %q after %v", b.environment(), b.manager.Calls())
			}
			b.promoted("edge.PORT=71") // the next ones wait as ever
			if waits := b.state.NewValues(time.Now()); waits.Code().Severity() != reason.Pause {
				t.Errorf("others read %q", waits)
			}
		})
	}
}

// An excuse that was carried over from the last roll covers no more than a new one.
func TestAnOldExcuseCoversNoWorseFailure(t *testing.T) {
	const sick = http.StatusServiceUnavailable
	for name, c := range map[string]struct {
		good, next behaviour
		outcome    outcome.Outcome
		code       reason.Code
	}{
		"the new build is as sick":    {sick, sick, outcome.Applied, reason.Unproved},
		"the new build never listens": {sick, refuses, outcome.RolledBack, reason.Gate},
		"both hang":                   {hangs, hangs, outcome.RolledBack, reason.Gate},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // they mostly wait for probes
			b, s := newBox(t), newServer(t)
			probe := contract.Probe{HTTP: "http://" + s.address + "/ready"}
			b.stageQueue("1", probe)
			b.must(b.apply())
			b.must(b.state.SaveExcused(b.goodBuild().Build, []string{probe.String()}))
			s.becomes(c.good)
			two := b.stageQueue("2", probe)
			b.manager.OnStart = func(string, *systemd.Unit) string {
				s.becomes(map[string]behaviour{"1": http.StatusOK, "2": c.next}[b.target()])
				return systemd.JobDone
			}
			_ = b.apply()
			b.ended(two, c.outcome, c.code)
		})
	}
}

// A service that is down explains why a probe fails, so the new build has to pass it.
func TestADeadServiceExcusesNoProbe(t *testing.T) {
	b, s := newBox(t), newServer(t)
	probe := contract.Probe{HTTP: "http://" + s.address + "/ready"}
	b.stageQueue("1", probe)
	b.must(b.apply())
	b.manager.Break("queue.service", 1)
	s.becomes(refuses)
	two := b.stageQueue("2", probe)
	b.manager.OnStart = func(string, *systemd.Unit) string {
		s.becomes(map[string]behaviour{"1": http.StatusOK, "2": refuses}[b.target()])
		return systemd.JobDone
	}
	_ = b.apply()
	b.ended(two, outcome.RolledBack, reason.Gate)
}

// To promote the release again must not turn a fault that is told into an excuse.
func TestARepromoteExcusesNoProbe(t *testing.T) {
	b, s := newBox(t), newServer(t)
	probe := contract.Probe{HTTP: "http://" + s.address + "/ready"}
	b.stageQueue("1", probe)
	b.must(b.apply())
	s.becomes(http.StatusServiceUnavailable)
	again := b.repromote(false)
	_ = b.apply()
	if b.ended(again, outcome.Noted, ""); b.state.Excused(b.goodBuild(), probe) {
		t.Error("the probe is excused")
	}
}

// The new build harms a service that the roll has not restarted. The way back restarts it.
func TestTheWayBackRevives(t *testing.T) {
	for name, c := range map[string]struct {
		sleeps bool // when the roll begins
		harm   func(*server, *systemd.Unit)
	}{
		"it is woken, and fails": {true, func(_ *server, queue *systemd.Unit) { failing(queue.Name, queue) }},
		"its probe fails":        {false, func(s *server, _ *systemd.Unit) { s.becomes(http.StatusBadGateway) }},
	} {
		t.Run(name, func(t *testing.T) {
			b, s := newBox(t), newServer(t)
			probe := contract.Probe{HTTP: "http://" + s.address + "/ready", Unit: "queue.service"}
			var queue *systemd.Unit
			b.manager.OnStart = func(unit string, u *systemd.Unit) string {
				switch {
				case unit == "queue.service":
					queue = u
					s.becomes(http.StatusOK)
				case b.target() == "2":
					c.harm(s, queue)
					return failing(unit, u)
				}
				return systemd.JobDone
			}
			b.stageQueue("1", probe)
			b.must(b.apply())
			if c.sleeps {
				b.must(b.manager.Stop(t.Context(), "queue.service"))
			}
			two := b.stageQueue("2", probe)
			_ = b.apply()
			if b.ended(two, outcome.RolledBack, reason.Gate); b.restarts("queue.service") != 1 {
				t.Error(b.manager.Calls())
			}
		})
	}
}
