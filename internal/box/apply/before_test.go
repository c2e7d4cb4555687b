package apply

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/recorder"
	"sluice/test/signed"
)

// probing says that a build asks for answers at some addresses.
func probing(addresses ...string) func(*contract.Manifest) {
	return func(m *contract.Manifest) {
		for _, a := range addresses {
			m.Gate.Probes = append(m.Gate.Probes, contract.Probe{TCP: a})
		}
	}
}

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// A probe that failed before the roll too, while the service was up, asks for
// something that is not the new build's affair.
func TestProbesThatFailedBefore(t *testing.T) {
	for name, c := range map[string]struct {
		act     func(b *testbox, address string) (now contract.Tuple)
		outcome outcome.Outcome
		word    reason.Code
	}{
		"a good release": {func(b *testbox, address string) contract.Tuple {
			return b.stage("2", nil, probing(address))
		}, outcome.Applied, reason.Unproved},
		"a bad release goes back": {func(b *testbox, address string) contract.Tuple {
			b.manager.OnStart = b.failsOn("2")
			return b.stage("2", nil, probing(address))
		}, outcome.RolledBack, reason.Gate},
		"a new probe counts": {func(b *testbox, address string) contract.Tuple {
			return b.stage("2", nil, probing(address, "127.0.0.1:1"))
		}, outcome.RolledBack, reason.Gate},
		"the service was turned off": {func(b *testbox, address string) contract.Tuple {
			_, err := b.manager.Disable(context.Background(), []string{"edge.service"})
			b.must(errors.Join(err, b.manager.Stop(context.Background(), "edge.service")))
			return b.stage("2", nil, probing(address))
		}, outcome.Applied, reason.Off},
		"the service was down too": {func(b *testbox, address string) contract.Tuple {
			err := b.manager.Stop(context.Background(), "edge.service")
			b.must(err)
			return b.stage("2", nil, probing(address))
		}, outcome.RollbackFailed, reason.Gate},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			dependency := listen(t)
			address := dependency.Addr().String()
			b.stage("1", nil, probing(address))
			b.must(b.apply())
			dependency.Close()
			tuple := c.act(b, address)
			_ = b.apply()
			r := b.ended(tuple, c.outcome, c.word)
			if c.word == reason.Unproved && !strings.Contains(string(r.Reason), address) {
				t.Errorf("%q does not name the probe", r.Reason)
			}
		})
	}
}

// Once such a probe passes it counts as ever.
func TestProbesThatRecoverCount(t *testing.T) {
	b := newBox(t)
	dependency := listen(t)
	address := dependency.Addr().String()
	b.stage("1", nil, probing(address))
	b.must(b.apply())
	dependency.Close()
	two := b.stage("2", nil, func(m *contract.Manifest) {
		probing(address)(m)
		m.Gate.Soak = contract.Duration(30 * time.Second)
	})
	b.manager.OnStart = func(unit string, _ *systemd.Unit) string {
		if unit == "edge.service" && b.target() == "2" { // it is back, answers once, and goes away
			back, err := net.Listen("tcp", address)
			b.must(err)
			go func() {
				if c, err := back.Accept(); err == nil {
					c.Close()
				}
				back.Close()
			}()
		}
		return systemd.JobDone
	}
	_ = b.apply()
	if r := b.ended(two, outcome.RolledBack, reason.Soak); !strings.Contains(string(r.Reason), address) {
		t.Errorf("%q does not name the probe", r.Reason)
	}
}

// target is the version that the box runs from.
func (b *testbox) target() string {
	to, _ := os.Readlink(b.state.Path(layout.Current))
	return strings.TrimPrefix(to, "sets/")
}

// What the owner of a box has turned off stays off, and is told.
func TestOwnersNo(t *testing.T) {
	const path = "/etc/systemd/system/tidy.timer"
	for name, c := range map[string]struct {
		no  func(b *testbox)
		bad bool
	}{
		"disabled": {func(b *testbox) {
			_, err := b.manager.Disable(context.Background(), []string{"tidy.timer"})
			b.must(err)
		}, false},
		"disabled, and going back": {func(b *testbox) {
			_, err := b.manager.Disable(context.Background(), []string{"tidy.timer"})
			b.must(err)
		}, true},
		"masked": {func(b *testbox) {
			b.must(errors.Join(os.Remove(b.root.Join(path)), os.Symlink(os.DevNull, b.root.Join(path))))
		}, false},
		"masked, and going back": {func(b *testbox) {
			b.must(errors.Join(os.Remove(b.root.Join(path)), os.Symlink(os.DevNull, b.root.Join(path))))
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stageFull("1")
			b.must(b.apply())
			c.no(b)
			err := b.manager.Stop(context.Background(), "tidy.timer")
			b.must(err)
			masked := exists(b.root.Join(path)) && target(b.root.Join(path)) == os.DevNull
			two := b.stageFull("2")
			if c.bad {
				b.manager.OnStart = b.failsOn("2")
			}
			_ = b.apply()
			if c.bad {
				b.ended(two, outcome.RolledBack, reason.Gate)
			} else if r := b.ended(two, outcome.Applied, reason.Off); !strings.Contains(string(r.Reason), "tidy.timer") {
				t.Errorf("%q does not name the unit", r.Reason)
			}
			if slices.Contains(b.manager.Active(), "tidy.timer") || !masked &&
				slices.Contains(b.manager.Enabled(), "tidy.timer") {
				t.Errorf("it was turned on again: active %v, enabled %v", b.manager.Active(), b.manager.Enabled())
			}
			if masked && target(b.root.Join(path)) != os.DevNull {
				t.Error("it was unmasked")
			}
		})
	}
}

// A service that is masked while it runs can't be restarted, and is left alone.
func TestMaskedWhileItRuns(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	unit := b.root.Join("/etc/systemd/system/edge.service")
	b.must(errors.Join(os.Remove(unit), os.Symlink(os.DevNull, unit)))
	two := b.stage("2", nil, nil)
	b.must(b.apply())
	b.ended(two, outcome.Applied, reason.Off)
	if calls := b.manager.Calls(); slices.Contains(calls, "restart edge.service") {
		t.Errorf("%v", calls)
	}
}

func target(path string) string {
	to, _ := os.Readlink(path)
	return to
}

// A template that is to be restarted stands for its instances on this box.
func TestTemplatesAreRestarted(t *testing.T) {
	for _, bad := range []bool{false, true} {
		t.Run(map[bool]string{false: "forward", true: "back"}[bad], func(t *testing.T) {
			b := newBox(t)
			files := map[string]string{"units/work@.service": "[Service]\nExecStart=/x %i\n"}
			change := func(m *contract.Manifest) {
				m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: "work@.service"})
			}
			b.stage("1", files, change)
			b.must(b.apply())
			err := b.manager.Start(context.Background(), "work@a.service")
			b.must(err)
			b.stage("2", files, change)
			if bad {
				b.manager.OnStart = b.failsOn("2")
			}
			_ = b.apply()
			b.runs(map[bool]string{false: "2", true: "1"}[bad])
			calls := b.manager.Calls()
			if !slices.Contains(calls, "restart work@a.service") || slices.Contains(calls, "restart work@.service") {
				t.Errorf("%v", calls)
			}
			if !slices.Contains(b.manager.Active(), "work@a.service") {
				t.Errorf("active: %v", b.manager.Active())
			}
		})
	}
}

// slow is a manager whose restarts hang until they are let go.
type slow struct {
	*recorder.Manager
	began   chan time.Duration // how long the restart may take
	release chan struct{}
}

func (s slow) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u, err := s.Manager.Unit(ctx, name)
	u.TimeoutStop = 4 * time.Minute
	return u, err
}

func (s slow) Restart(ctx context.Context, units []string) (map[string]string, error) {
	at, _ := ctx.Deadline()
	s.began <- time.Until(at)
	<-s.release
	return s.Manager.Restart(ctx, units)
}

// A service that takes minutes to stop is waited for as long as its unit says, and
// no other component waits with it.
func TestSlowStop(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	two := b.stage("2", nil, nil)
	m := slow{b.manager, make(chan time.Duration), make(chan struct{})}
	a := b.applier()
	a.Manager = m
	ended := make(chan error)
	go func() { ended <- a.Run(context.Background(), context.Background()) }()
	if may := <-m.began; may < 4*time.Minute {
		t.Errorf("it may take %s", may)
	}
	other := b.beside("rim")
	one := other.stage("1", map[string]string{"units/rim.service": "[Service]\nExecStart=/x\n"},
		func(m *contract.Manifest) {
			m.Files = slices.DeleteFunc(m.Files, func(f contract.File) bool { return f.Path == "units/edge.service" })
			m.Units = contract.Units{Restart: []contract.Restart{{Unit: "rim.service"}}}
		})
	b.must(os.Remove(other.state.Set("1") + "/units/edge.service"))
	b.must(other.apply())
	other.ended(one, outcome.Applied, "")
	close(m.release)
	b.must(<-ended)
	b.ended(two, outcome.Applied, "")
}

// beside is another component of the same box.
func (b *testbox) beside(name contract.Component) *testbox {
	other := &testbox{t: b.t, root: b.root, manager: b.manager, disk: b.disk,
		state: record.State{Root: b.root, Disk: b.disk, Name: name}}
	for _, p := range []layout.Place{layout.Sets, layout.StagedMark} {
		b.must(os.MkdirAll(other.state.Path(p), 0o755))
	}
	b.must(os.WriteFile(other.state.Path(layout.ComponentConf), []byte("SLUICE_CHANNEL=stable\n"), 0o644))
	other.trusts(signed.First(contract.At(time.Unix(0, 0)), operator))
	return other
}

// At every moment of a self-update that renames the unit of boot recovery one of
// them is armed.
func TestBootRecoveryIsAlwaysArmed(t *testing.T) {
	for _, bad := range []bool{false, true} {
		t.Run(map[bool]string{false: "forward", true: "back"}[bad], func(t *testing.T) {
			b := newBoxOf(t, layout.Pipeline)
			stage := func(version, name string) contract.Tuple {
				return b.stage(version, map[string]string{
					"units/" + name: "[Service]\nType=oneshot\nExecStart=/x\n[Install]\nWantedBy=sysinit.target\n",
				}, func(m *contract.Manifest) { m.Units.Enable = append(m.Units.Enable, name) })
			}
			stage("1", "sluice-recover-boot.service")
			b.must(b.apply())
			two := stage("2", "sluice-recover-early.service")
			if bad {
				b.manager.OnStart = b.failsOn("2")
			}
			look := func(_ int, op, object string) {
				if !slices.ContainsFunc(b.manager.Links(), func(l string) bool {
					return strings.Contains(l, "sluice-recover-") &&
						exists(b.root.Join("/etc/systemd/system/"+l[len("sysinit.target.wants/"):]))
				}) {
					t.Errorf("none is armed at %s %s", op, object)
				}
			}
			b.faults().Seen = look
			_ = b.apply()
			if bad {
				b.ended(two, outcome.RolledBack, reason.Gate)
			} else {
				b.ended(two, outcome.Applied, "")
				if got := b.manager.Links(); slices.Contains(got, "sysinit.target.wants/sluice-recover-boot.service") {
					t.Errorf("the old one is armed still: %v", got)
				}
			}
		})
	}
}

// An apply that is told to stop before it has changed anything blames neither the build nor the
// disk, and the promote is tried again.
func TestToldToStopInTime(t *testing.T) {
	b := newBox(t)
	one := b.stage("1", nil, nil)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = b.applier().Run(ctx, context.Background())
	b.ended(one, outcome.Deferred, reason.Interrupted)
	b.must(b.apply())
	b.ended(one, outcome.Applied, "")
}
