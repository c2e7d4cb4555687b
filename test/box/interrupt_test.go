package box

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/sample"
)

// edge makes a bundle of the service at a version, with a timer that only this
// version has.
func (f *Fleet) edge(t *testing.T, version, fault, gate string) string {
	t.Helper()
	files := must[map[string]string](t)(Edge(version, fault, gate))
	files["units/only"+version+".timer"] = "[Timer]\nOnCalendar=weekly\n[Install]\nWantedBy=timers.target\n"
	files["units/only"+version+".service"] = "[Service]\nType=oneshot\nExecStart=/bin/true\n"
	files["manifest.json"] = strings.Replace(files["manifest.json"], `"edge.socket"]`,
		`"edge.socket", "only`+version+`.timer"]`, 1)
	return f.pack(t, "edge-"+version, files)
}

// oneBuild judges that links, record, files, enablement, what is active and
// what answers are of exactly one build, and returns its version.
func (f *Fleet) oneBuild(t *testing.T) string {
	t.Helper()
	ctx := t.Context()
	state := f.State("edge")
	a, _, err := record.Load[contract.Applied](state, layout.Applied)
	good, _ := os.Readlink(state.Path(layout.Good))
	version := string(a.Version)
	if err != nil || filepath.Base(good) != version || f.running("edge") != version || state.Open() {
		t.Errorf("applied %s, good %s, current %s, a journal: %v, %v", version, good, f.running("edge"), state.Open(), err)
	}
	m, err := record.CheckSet(state.Set(a.Version), a.ManifestSHA256)
	if err != nil {
		t.Fatal(err)
	}
	units := filepath.Join(f.Root, string(layout.SystemdUnits))
	entries := must[[]os.DirEntry](t)(os.ReadDir(units))
	var have []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "edge") || strings.HasPrefix(e.Name(), "only") {
			have = append(have, e.Name())
			file, _ := m.File(contract.UnitsFolder + e.Name())
			if data := must[[]byte](t)(os.ReadFile(filepath.Join(units, e.Name()))); contract.Sum(data) != file.SHA256 {
				t.Errorf("%s is not that of %s", e.Name(), version)
			}
		}
	}
	if want := slices.Sorted(slices.Values(m.UnitFiles())); !slices.Equal(have, want) {
		t.Errorf("unit files %v, %s has %v", have, version, want)
	}
	links, _ := filepath.Glob(filepath.Join(units, "*.wants", "*"))
	var enabled []string
	for _, l := range links {
		if name := filepath.Base(l); strings.HasPrefix(name, "edge") || strings.HasPrefix(name, "only") {
			enabled = append(enabled, name)
		}
	}
	slices.Sort(enabled)
	if want := slices.Sorted(slices.Values(m.Units.Enable)); !slices.Equal(enabled, want) {
		t.Errorf("enabled %v, %s enables %v", enabled, version, want)
	}
	for _, u := range m.Units.Enable {
		if out, err := f.Exec(ctx, "systemctl", "is-active", u); err != nil {
			t.Errorf("%s: %s is %s", version, u, strings.TrimSpace(out))
		}
	}
	if answer, err := f.Answers(ctx); err != nil || answer != version {
		t.Errorf("%s answers, %s is good, %v", answer, version, err)
	}
	return version
}

// held is StopApply for edge.
func (f *Fleet) held(t *testing.T, phase contract.Phase, begin func()) {
	t.Helper()
	must[struct{}](t)(struct{}{}, f.StopApply(t.Context(), "edge", phase, begin))
}

// byHand promotes, and runs apply from a shell: it is no unit of the manager's, which does not notice
// how it ends.
func (f *Fleet) byHand(t *testing.T, bundle string) contract.Pointer {
	t.Helper()
	ctx := t.Context()
	// heal starts the path unit again.
	must[string](t)(f.Exec(ctx, "systemctl", "stop", "sluice-heal-urgent.timer", "sluice-heal.timer",
		"sluice-apply@edge.path"))
	p := must[contract.Pointer](t)(f.Promote(ctx, bundle, noDeltas))
	must[struct{}](t)(struct{}{}, Until(ctx, "the bundle to be staged", RollTime, func() (bool, error) {
		s, _, err := record.Load[contract.Staged](f.State("edge"), layout.StagedRecord)
		return s.Tuple.Equal(p.Tuple()), err
	}))
	// Below a shell of its own: nsenter stops when its child does, and would leave it a zombie.
	apply := f.Command(ctx, "sh", "-c", "("+applyCommand("edge")+"); exit")
	must[struct{}](t)(struct{}{}, apply.Start())
	go func() { _ = apply.Wait() }()
	return p
}

// The phases of a roll, whether it takes a build that does not pass its gate to
// come there, and what the box ends on.
var phases = []struct {
	phase contract.Phase
	bad   bool
	ends  string
}{
	{"opening", false, "1"}, {"converging", false, "1"}, {"gating", false, "1"}, {"gated", false, "2"},
	{"reverting", true, "1"}, {"reverted", true, "1"},
}

// sampledPhases has each interruption, and each phase twice: recovered while the manager runs, and at boot.
var sampledPhases = map[string][]contract.Phase{
	"killed":    {"converging", "gated", "reverted"},
	"inside":    {"gating"},
	"read-only": {"opening", "reverting"},

	"rebooted": {"converging", "gating", "reverting"}, // in the others apply may finish before the box is down
	"cut":      {"opening", "gated", "reverted"},
}

// inside kills apply, which runs by hand, together with the service that it rolls: it
// was started from a shell in there. The manager starts no recovery for that.
const inside = `group=$(systemctl show -P ControlGroup edge.service)
for d in /sys/fs/cgroup/systemd /sys/fs/cgroup/unified /sys/fs/cgroup; do
	[ ! -e $d$group/cgroup.procs ] || pidof apply >$d$group/cgroup.procs
done
systemctl kill -s KILL edge.service
kill -KILL $(pidof apply) || : # without a group of its own, or dead already`

// readOnly is a unit that keeps /opt from being written, from before recovery at
// boot, for as long as a file is there.
const readOnly = `[Unit]
DefaultDependencies=no
Before=local-fs.target
ConditionPathExists=/etc/read-only
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'mount --bind /opt /opt && mount -o remount,bind,ro /opt'
`

// named waits until the box says that nobody works on the roll, and has heal look:
// by its timer in one phase, at once in the others.
func (f *Fleet) named(t *testing.T, phase contract.Phase) {
	t.Helper()
	ctx := t.Context()
	must[struct{}](t)(struct{}{}, Until(ctx, "`sluice box` to say that the roll was cut", RollTime, func() (bool, error) {
		out, err := f.Sluice(ctx, "box")
		return strings.Contains(out, "cut ("), errors.Join(err, errors.New(out))
	}))
	if phase == "gating" {
		must[string](t)(f.Exec(ctx, "systemctl", "start", "sluice-heal-urgent.timer"))
		return
	}
	must[string](t)(f.Exec(ctx, "systemctl", "start", "sluice-heal-urgent.service"))
}

// In each phase apply is killed, by itself or with the service that it rolls, the box
// is rebooted, and the box loses its power, also with a disk that can't be written at
// the next boot. Each time it ends on exactly one build, and says how that came.
func TestInterruptedInEachPhase(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(f *Fleet, t *testing.T, phase contract.Phase) error{
		"killed": func(f *Fleet, t *testing.T, _ contract.Phase) error {
			_, err := f.Exec(t.Context(), "systemctl", "kill", "-s", "KILL", "sluice-apply@edge.service")
			return err
		},
		"inside": func(f *Fleet, t *testing.T, phase contract.Phase) error {
			must[string](t)(f.Exec(t.Context(), "sh", "-c", inside))
			f.named(t, phase)
			return Until(t.Context(), "the service that was killed to be back", RollTime, func() (bool, error) {
				_, err := f.Exec(t.Context(), "systemctl", "is-active", "edge.service")
				return err == nil, err
			})
		},
		"read-only": func(f *Fleet, t *testing.T, phase contract.Phase) error {
			const unit = "/etc/systemd/system/read-only.service"
			wants := filepath.Join(f.Root, "/etc/systemd/system/local-fs.target.wants")
			must[struct{}](t)(struct{}{}, errors.Join(f.Write(unit, readOnly, 0o644), f.Write("/etc/read-only", "", 0o644),
				os.MkdirAll(wants, 0o755), os.RemoveAll(wants+"/read-only.service"), os.Symlink(unit, wants+"/read-only.service"),
				f.Cut(), f.Boot(t.Context())))
			// A run that has begun goes first: it can't write, and named would have its error.
			must[string](t)(f.Exec(t.Context(), "systemctl", "stop", "sluice-heal-urgent.timer", "sluice-heal.timer",
				"sluice-heal-urgent.service", "sluice-heal.service"))
			must[string](t)(f.Exec(t.Context(), "sh", "-c", "rm /etc/read-only && mount -o remount,bind,rw /opt"))
			f.named(t, phase)
			return nil
		},
		"rebooted": func(f *Fleet, t *testing.T, _ contract.Phase) error {
			if err := f.Halt(); err != nil {
				return err
			}
			return f.Boot(t.Context())
		},
		"cut": func(f *Fleet, t *testing.T, _ contract.Phase) error {
			if err := f.Cut(); err != nil {
				return err
			}
			return f.Boot(t.Context())
		},
	} {
		t.Run(name, func(t *testing.T) {
			needsStrace(t)
			f := enrolled(t, "edge=stable")
			ctx := t.Context()
			one := f.edge(t, "1", "", Quick)
			two := f.edge(t, "2", "", Quick)
			bad := f.edge(t, "3", "deaf", `"pass_within": "1s", "soak": "1s"`)
			must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, one)), outcome.Applied))
			for _, c := range phases {
				if !sample.Exhaustive() && !slices.Contains(sampledPhases[name], c.phase) {
					continue
				}
				if !t.Run(string(c.phase), func(t *testing.T) {
					bundle := two
					if c.bad {
						bundle = bad
					}
					var p contract.Pointer
					f.held(t, c.phase, func() {
						if name == "inside" {
							p = f.byHand(t, bundle)
							return
						}
						p = must[contract.Pointer](t)(f.Promote(ctx, bundle, noDeltas))
					})
					must[string](t)(f.Sluice(ctx, "hold")) // not tried again while it is looked at
					must[struct{}](t)(struct{}{}, interrupt(f, t, c.phase))
					r := must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied, outcome.RolledBack, outcome.RollbackFailed))
					if version := f.oneBuild(t); version != c.ends {
						t.Errorf("it ends on %s", version)
					}
					// At a reboot, apply may come to a later phase before the box is down.
					word, says := reason.Interrupted, `opening|converging|gating`
					switch {
					case c.ends == "2":
						word, says = "", ""
					case c.bad:
						word, says = reason.Gate, " 1s"
					}
					if r.Reason.Code() != word || !regexp.MustCompile(says).MatchString(string(r.Reason)) {
						t.Errorf("it says %s %q", r.Outcome, r.Reason)
					}
					if out, _ := f.Sluice(ctx, "box"); !strings.Contains(out, string(r.Outcome)) ||
						!strings.Contains(out, string(r.Reason.First().Text())) {
						t.Errorf("`sluice box` does not tell: %s", out)
					}
					if t.Failed() {
						return
					}
					// While it is held: it would try again what was interrupted.
					back := must[contract.Pointer](t)(f.Promote(ctx, one, noDeltas))
					must[contract.Result](t)(f.Ended(ctx, back))
					must[string](t)(f.Sluice(ctx, "resume"))
					must[contract.Result](t)(f.Ended(ctx, back, outcome.Applied, outcome.Noted))
				}) {
					return // it is held, to be looked at
				}
			}
		})
	}
}

func needsStrace(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("strace"); err != nil {
		t.Skip("there is no strace: apt-get install strace")
	}
}

// The power goes at random instants of a roll.
func TestPowerCutAtRandom(t *testing.T) {
	t.Parallel()
	boxes, cuts := 1, 3
	if sample.Exhaustive() {
		boxes, cuts = 3, 10
	}
	for i := range boxes {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			f := enrolled(t, "edge=stable")
			ctx := t.Context()
			seed := uint64(time.Now().UnixNano())
			t.Logf("seed %d", seed)
			random := rand.New(rand.NewPCG(seed, uint64(i)))
			bundles := map[string]string{}
			for _, v := range []string{"1", "2"} {
				bundles[v] = f.edge(t, v, "", Quick)
			}
			must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, bundles["1"])), outcome.Applied))
			runs, where := "1", map[contract.Phase]int{}
			for range cuts {
				next := map[string]string{"1": "2", "2": "1"}[runs]
				must[contract.Pointer](t)(f.Promote(ctx, bundles[next]))
				// From the poll that hears of it to the end of its roll.
				after := time.Duration(random.Int64N(int64(5 * time.Second)))
				<-time.After(after)
				j, _, _ := record.Load[contract.Journal](f.State("edge"), layout.Journal)
				where[j.Phase]++
				must[struct{}](t)(struct{}{}, f.Cut())
				must[struct{}](t)(struct{}{}, f.Boot(ctx))
				// Recovery has run before anything else has; a new try may be under way.
				must[struct{}](t)(struct{}{}, Until(ctx, "the box to be at rest", RollTime, func() (bool, error) {
					a, _, err := record.Load[contract.Applied](f.State("edge"), layout.Applied)
					r, _, _ := record.Load[contract.Result](f.State("edge"), layout.Result)
					return err == nil && !f.State("edge").Open() && string(a.Version) == next && r.Outcome == outcome.Applied &&
						string(r.Version) == next, fmt.Errorf("applied %s, the last %s %s", a.Version, r.Version, r.Outcome)
				}))
				if runs = f.oneBuild(t); t.Failed() {
					t.Fatalf("cut %s after the promote, in phase %q", after, j.Phase)
				}
			}
			t.Logf("SHOW cut in phases %v: %d of %d end on exactly one build", where, cuts, cuts)
		})
	}
}

// The manager's own timeout ends apply; recover is killed in turn. Something
// goes on with it each time.
func TestTimeoutAndKilledRecovery(t *testing.T) {
	needsStrace(t)
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	one := f.edge(t, "1", "", Quick)
	two := f.edge(t, "2", "", `"pass_within": "5m", "soak": "5m"`)
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, one)), outcome.Applied))
	var p contract.Pointer
	f.held(t, "gating", func() { p = must[contract.Pointer](t)(f.Promote(ctx, two)) })
	must[string](t)(f.Sluice(ctx, "hold"))
	// After a daemon-reload the timeout holds for the run that is under way, too.
	dropin := "/etc/systemd/system/sluice-apply@.service.d/timeout.conf"
	must[struct{}](t)(struct{}{}, f.Write(dropin, "[Service]\nTimeoutStartSec=1\n", 0o644))
	must[string](t)(f.Exec(ctx, "systemctl", "daemon-reload"))
	if r := must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack)); r.Reason.Code() != reason.Interrupted {
		t.Errorf("after the timeout: %s", r.Reason)
	}
	if version := f.oneBuild(t); version != "1" {
		t.Errorf("after the timeout it runs %s", version)
	}
	must[struct{}](t)(struct{}{}, os.Remove(filepath.Join(f.Root, dropin)))
	must[string](t)(f.Exec(ctx, "systemctl", "daemon-reload"))
	must[string](t)(f.Sluice(ctx, "resume"))
	// A new promote, since what was interrupted backs off.
	f.held(t, "gating", func() { p = must[contract.Pointer](t)(f.Promote(ctx, two)) })
	must[string](t)(f.Sluice(ctx, "hold"))
	// Recovery takes its time to begin, so that it can be killed.
	const slow = "/etc/systemd/system/sluice-recover@edge.service.d/slow.conf"
	must[struct{}](t)(struct{}{}, f.Write(slow, "[Service]\nExecStartPre=/bin/sleep infinity\nExecPaths=/bin /usr/bin\n",
		0o644))
	must[string](t)(f.Exec(ctx, "systemctl", "daemon-reload"))
	must[string](t)(f.Exec(ctx, "systemctl", "kill", "-s", "KILL", "sluice-apply@edge.service"))
	killed := false // as often as it takes: heal may start it again between two looks
	must[struct{}](t)(struct{}{}, Until(ctx, "recovery to be killed, and to have failed", RollTime, func() (bool, error) {
		out, err := f.Exec(ctx, "systemctl", "show", "-P", "ActiveState", "sluice-recover@edge.service")
		if strings.TrimSpace(out) == "activating" {
			_, err = f.Exec(ctx, "systemctl", "kill", "-s", "KILL", "sluice-recover@edge.service")
			killed = killed || err == nil
		}
		return killed && strings.TrimSpace(out) == "failed", err
	}))
	// The roll is still open, unless a stage that had waited for the lock has woken apply.
	must[struct{}](t)(struct{}{}, os.Remove(filepath.Join(f.Root, slow)))
	must[string](t)(f.Exec(ctx, "systemctl", "daemon-reload"))
	// heal may have begun it, as slow as before
	must[string](t)(f.Exec(ctx, "systemctl", "stop", "sluice-recover@edge.service"))
	must[string](t)(f.Exec(ctx, "systemctl", "start", "sluice-heal.service"))
	// If apply is faster than heal, it recovers, and goes on to say that the box is held.
	r := must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack, outcome.Deferred))
	if r.Reason.Code() != reason.Interrupted && r.Reason.Code() != reason.Held {
		t.Errorf("after the second: %s", r.Reason)
	}
	if version := f.oneBuild(t); version != "1" {
		t.Errorf("it runs %s", version)
	}
}
