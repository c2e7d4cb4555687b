package node

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/graph"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/impact"
	"sluice/internal/systemd"
	"sluice/internal/unit"
)

// Enable returns the units that a build arms on this box: a template without
// an instance stands for one instance a component.
func (k Maker) Enable(m contract.Manifest) []string {
	var out []string
	for _, u := range m.Units.Enable {
		if at := strings.Index(u, "@."); at >= 0 {
			for _, c := range k.Components {
				out = append(out, u[:at+1]+string(c)+u[at+1:])
			}
			continue
		}
		out = append(out, u)
	}
	return out
}

// instances returns units as they are on this box: a template stands for its
// instances that were active when the roll began.
func (k Maker) instances(units []string) []string {
	var out []string
	for _, u := range units {
		before, after, template := strings.Cut(u, "@.")
		if !template {
			out = append(out, u)
			continue
		}
		for _, a := range k.WasActive {
			if strings.HasPrefix(a, before+"@") && strings.HasSuffix(a, "."+after) {
				out = append(out, a)
			}
		}
	}
	return out
}

// Restarts returns the services that a move from other to b restarts on this box:
// those of Changed and of Revive, except for what its owner has turned off.
func (k Maker) Restarts(b, other Build) []string {
	return slices.DeleteFunc(k.withRevived(b, k.instances(Changed(b, other))), func(u string) bool {
		off := slices.Contains(k.Off, u) && !slices.Contains(k.WasActive, u)
		return off || Masked(k.State.Root.Join(Target(contract.UnitsFolder+contract.UnitFile(u))))
	})
}

func (m *move) quiet(b Build) []graph.Node {
	var nodes []graph.Node
	for _, u := range b.Manifest.Units.Quiesce {
		nodes = append(nodes, graph.Node{
			Ref: graph.Ref("quiet:" + u), Step: stepQuiet,
			Check: func(ctx context.Context) graph.Check { return m.inactive(ctx, m.instances([]string{u})) },
			Up:    func(ctx context.Context) error { return m.stop(ctx, m.instances([]string{u})...) },
		})
	}
	return nodes
}

func (k Maker) daemonReload(ctx context.Context) error {
	return call(ctx, reloadTimeout, k.Manager.Reload)
}

// reload is one for all unit files of a build. It holds up the manager, so it only comes if one of them has changed. On
// the way back, and if an earlier life has changed them, nobody can tell what the manager knows.
func (k Maker) reload(b, other Build) graph.Node {
	var needs []graph.Ref
	for _, name := range b.Manifest.UnitFiles() {
		if !late(k.State.Name, contract.UnitsFolder+name) {
			needs = append(needs, about("file", Target(contract.UnitsFolder+name))...)
		}
	}
	isUnit := func(file string) bool { return strings.HasPrefix(file, contract.UnitsFolder) }
	due := k.Back || k.Still || slices.ContainsFunc(impact.ChangedFiles(b.Manifest, other.Manifest), isUnit)
	return graph.Node{Ref: "reload", Step: stepReload, Needs: needs, Up: k.daemonReload,
		Check: func(ctx context.Context) graph.Check {
			// The roll may have replaced an edit, which is perhaps why the service had failed.
			if due || slices.ContainsFunc(k.Restarts(b, other), func(name string) bool {
				u, err := k.Manager.Unit(ctx, name)
				return err == nil && u.NeedReload
			}) {
				return graph.Check{Answer: graph.Immaterial}
			}
			return graph.Check{Answer: graph.Success}
		}}
}

// running are the services of a build, each one node: it is restarted if its file
// or an input changed. On the way back what was active is to be active again.
func (m *move) running(b, other Build) []graph.Node {
	changed := m.Restarts(b, other)
	services := slices.Clone(changed)
	if m.Back && b.Set == m.live.Set {
		armed := m.Enable(b.Manifest)
		for _, u := range m.WasActive {
			if !slices.Contains(services, u) && b.Manifest.Ships(u) && !(unit.Armed(u) && slices.Contains(armed, u)) {
				services = append(services, u)
			}
		}
	}
	sockets := m.socketsByService(b)
	var nodes []graph.Node
	for _, u := range services {
		n := graph.Node{Ref: graph.Ref("service:" + u), Step: stepServices, Batch: m.services,
			Needs: slices.Concat([]graph.Ref{Link, Environment, Data, barrierLifted, "reload"},
				about("file", Target(contract.UnitsFolder+contract.UnitFile(u))),
				about("socket", sockets[u]...))}
		if !m.Back { // what went on well before comes up again, whatever the tools say now
			n.Needs = append(n.Needs, m.fragments(b)...)
		}
		if !slices.Contains(changed, u) {
			n.Check = func(ctx context.Context) graph.Check { return m.isActive(ctx, u) }
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// fragments are the accounts and folders that a component's services may need.
func (m *move) fragments(b Build) []graph.Ref {
	var out []graph.Ref
	for _, n := range m.made(b) {
		out = append(out, n.Ref)
	}
	return out
}

// Restart restarts services of a build together, whatever their start limits say,
// and notes how each job ended: the gate judges that, since it knows the reason.
func (k Maker) Restart(ctx context.Context, b Build, units []string) error {
	return k.restart(ctx, b, units, func(string) bool { return false })
}

// restart is Restart, and has those services that can read anew what has changed do that.
func (k Maker) restart(ctx context.Context, b Build, units []string, rereads func(unit string) bool) error {
	var stop time.Duration
	var queued, reread []string
	for _, u := range units {
		k.resetFailed(ctx, u)
		if slices.Contains(b.Manifest.Units.Quiesce, u) { // a oneshot that was in the middle of a pass
			if err := k.queue(ctx, u); err != nil {
				return err
			}
			continue
		}
		if rereads(u) {
			reread = append(reread, u)
			continue
		}
		queued, stop = append(queued, u), max(stop, k.stopTime(ctx, u))
	}
	pass, _ := b.Manifest.Gate.Windows(0)
	return k.within(ctx, stop+max(startTimeout, pass), func(ctx context.Context) error {
		jobs, err := k.Manager.Restart(ctx, queued)
		maps.Copy(k.Jobs, jobs)
		if err == nil && len(reread) > 0 {
			jobs, err = k.Manager.Reread(ctx, reread)
			maps.Copy(k.Jobs, jobs)
		}
		return err
	})
}

// resetFailed comes before each restart: a unit in start-limit-hit is stopped by a restart and then not started. The
// call fails for a unit that is not loaded, which says nothing.
func (k Maker) resetFailed(ctx context.Context, u string) {
	_ = call(ctx, callTimeout, func(ctx context.Context) error { return k.Manager.ResetFailed(ctx, u) })
}

func (k Maker) queue(ctx context.Context, u string) error {
	return call(ctx, callTimeout, func(ctx context.Context) error { return k.Manager.Queue(ctx, u) })
}

// enabling are the units that a build arms, once it has proved itself.
func (m *move) enabling(b Build) []graph.Node {
	relinked := m.relink()
	var nodes []graph.Node
	for _, u := range m.Enable(b.Manifest) {
		if slices.Contains(m.Off, u) {
			continue
		}
		file := contract.UnitsFolder + contract.UnitFile(u)
		nodes = append(nodes, graph.Node{Ref: graph.Ref("enabled:" + u), Step: stepEnabled, Batch: m.enabled,
			Needs: about("file", Target(file)), Late: true, Last: late(m.State.Name, file),
			Check: func(ctx context.Context) graph.Check {
				// Links are made from [Install]: where that differs, those of the other
				// build are still there, and look like enabled.
				if slices.Contains(relinked, u) {
					return graph.Check{Answer: graph.Failed, Text: "its [Install] section changed"}
				}
				return m.isArmed(ctx, u)
			}})
	}
	return nodes
}

// relink returns the units that the two builds enable by other links.
func (m *move) relink() []string {
	var out []string
	live, retiring := m.live, m.retiring
	before := m.Enable(retiring.Manifest)
	for _, u := range m.Enable(live.Manifest) {
		file := contract.UnitsFolder + contract.UnitFile(u)
		if slices.Contains(before, u) && impact.Differs(file, live.Manifest, retiring.Manifest) &&
			live.install(file) != retiring.install(file) {
			out = append(out, u)
		}
	}
	return out
}

// install is what enabling a unit file makes links of; what can't be read is
// like nothing else.
func (b Build) install(file string) string {
	data, err := durable.ReadFile(filepath.Join(b.Set, filepath.FromSlash(file)), unit.MaxFile)
	if err != nil {
		return err.Error()
	}
	return unit.Install(data)
}

// arm enables units in one call, and starts those that may be started from
// here.
func (m *move) arm(ctx context.Context, refs []graph.Ref) error {
	units := names(refs)
	var changed bool
	err := call(ctx, callTimeout, func(ctx context.Context) error {
		var stale []string
		for _, u := range units {
			if slices.Contains(m.relink(), u) {
				stale = append(stale, u)
			}
		}
		if len(stale) > 0 {
			if _, err := m.Manager.Disable(ctx, stale); err != nil && !errors.Is(err, systemd.ErrNoUnit) {
				return err
			}
		}
		var err error
		changed, err = m.Manager.Enable(ctx, units)
		return err
	})
	if err != nil {
		return err
	}
	if changed { // new links are dependencies that the manager has to read
		if err := m.daemonReload(ctx); err != nil {
			return err
		}
	}
	var errs []error
	for _, u := range units {
		switch {
		case m.Boot:
			errs = append(errs, m.queue(ctx, u))
		case unit.Armed(u), m.Still && m.missed(ctx, u):
			errs = append(errs, m.start(ctx, u))
		}
	}
	return errors.Join(errs...)
}

func (m *move) start(ctx context.Context, u string) (err error) {
	if isSocket(u) && m.socketIsDown(ctx, u) {
		err = m.restartSocket(ctx, u, m.live.forImpact().ServiceOf(u), true)
	} else {
		err = m.within(ctx, startTimeout, func(ctx context.Context) error { return m.Manager.Start(ctx, u) })
	}
	if m.Back {
		return m.unlessDownBefore(u, err)
	}
	return err
}

// disarm is disable --now: triggers first, so that nothing starts what has
// just been stopped.
func (m *move) disarm(ctx context.Context, refs []graph.Ref) error {
	units := names(refs)
	kept := func(u string) bool { // it is not enabled any more, and still a service of the live build
		return slices.ContainsFunc(m.live.Manifest.Units.Restart, func(r contract.Restart) bool { return r.Unit == u })
	}
	slices.SortStableFunc(units, func(a, b string) int {
		switch {
		case unit.Armed(a) == unit.Armed(b):
			return 0
		case unit.Armed(a):
			return -1
		}
		return 1
	})
	if !m.Boot {
		if err := m.stop(ctx, slices.DeleteFunc(slices.Clone(units), kept)...); err != nil {
			return err
		}
	}
	return call(ctx, callTimeout, func(ctx context.Context) error {
		_, err := m.Manager.Disable(ctx, units)
		if errors.Is(err, systemd.ErrNoUnit) {
			return nil // the walk that is undone had not come so far
		}
		return err
	})
}

func (k Maker) isArmed(ctx context.Context, u string) graph.Check {
	got, err := k.Manager.Unit(ctx, u)
	if err != nil {
		return graph.Check{Answer: graph.Unknown, Text: err.Error()}
	}
	if got.UnitFileState != "enabled" || k.Boot || unit.Armed(u) && k.Manager.Live() && !got.Active() ||
		k.Still && k.missed(ctx, u) {
		return graph.Check{Answer: graph.Failed, Text: got.UnitFileState + ", " + got.ActiveState}
	}
	return graph.Check{Answer: graph.Success}
}

// missed reports whether this boot has never started a unit: it was not enabled yet, and the recovery that would have
// started it was cut, too.
func (k Maker) missed(ctx context.Context, u string) bool {
	got, err := k.Manager.Unit(ctx, u)
	return err == nil && got.InvocationID == "" && got.ActiveState == "inactive" && !got.HasJob
}

func (k Maker) isActive(ctx context.Context, u string) graph.Check {
	got, err := k.Manager.Unit(ctx, u)
	if err != nil || !got.Active() {
		return graph.Check{Answer: graph.Failed}
	}
	return graph.Check{Answer: graph.Success}
}

func (k Maker) inactive(ctx context.Context, units []string) graph.Check {
	for _, u := range units {
		got, err := k.Manager.Unit(ctx, u)
		if err != nil || got.LoadState != "not-found" && got.ActiveState != "inactive" {
			return graph.Check{Answer: graph.Failed}
		}
	}
	return graph.Check{Answer: graph.Success}
}

// alive returns a unit, or, of a template, the instances that run.
func (k Maker) alive(ctx context.Context, name string) ([]string, error) {
	before, after, template := strings.Cut(name, "@.")
	if !template {
		return []string{name}, nil
	}
	return k.Manager.Units(ctx, before+"@*."+after, "active", "activating", "reloading", "deactivating")
}

// stop stops units that are not inactive, one after the other.
func (k Maker) stop(ctx context.Context, units ...string) error {
	for _, u := range units {
		got, err := k.Manager.Unit(ctx, u)
		if err == nil && (got.LoadState == "not-found" || got.ActiveState == "inactive" || got.ActiveState == "failed") {
			continue
		}
		err = k.within(ctx, k.stopTime(ctx, u), func(ctx context.Context) error { return k.Manager.Stop(ctx, u) })
		if err != nil {
			return err
		}
	}
	return nil
}

// Stopping a unit takes as long as the manager gives it: TimeoutStopSec= for
// each of ExecStop=, SIGTERM and SIGKILL (systemd.service(5)). Nobody else waits
// meanwhile. One that may take for ever, or nearly, is given up after maxStop.
const (
	stopPhases = 3
	stopSlack  = 5 * time.Second
	maxStop    = 15 * time.Minute
)

func (k Maker) stopTime(ctx context.Context, u string) time.Duration {
	got, err := k.Manager.Unit(ctx, u)
	if err != nil || got.TimeoutStop > (maxStop-stopSlack)/stopPhases {
		return maxStop
	}
	return stopPhases*got.TimeoutStop + stopSlack
}
