package node

import (
	"context"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/graph"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/systemd"
	sdunit "sluice/internal/unit"
)

const servicePrefix = "service:"

// ServiceRef returns the ref of the node of a service.
func ServiceRef(unit string) graph.Ref { return graph.Ref(servicePrefix + unit) }

// Service returns the unit that a node of a kept build is about, if that is a service.
func Service(ref string) (unit string, is bool) { return strings.CutPrefix(ref, servicePrefix) }

// A keptService is a service of a good build, with what the build says of it.
type keptService struct {
	name       string
	enables    bool          // the build enables it
	keptUp     bool          // a roll restarts it, so a repair does, too
	passWithin time.Duration // how long the gate lets it start
	told       graph.Memory
}

// keptServices are those of a build. What a roll restarts is started again if it has failed. Any
// other, like a job of a timer, has its own turn: that it failed is only told.
func (m *move) keptServices(ctx context.Context, b Build, fragments []graph.Ref,
	told map[graph.Ref]graph.Memory) []graph.Node {
	if !m.Manager.Live() {
		return nil
	}
	together := &graph.Batch{Up: func(ctx context.Context, refs []graph.Ref) error {
		return m.revive(ctx, b, names(refs))
	}}
	enabled := m.Enable(b.Manifest)
	passWithin, _ := b.Manifest.Gate.Windows(0)
	var nodes []graph.Node
	for _, name := range m.watchedServices(ctx, b, told) {
		file, ref := contract.UnitFile(name), ServiceRef(name)
		quiesce := b.Manifest.Units.Quiesce
		s := keptService{name: name, enables: slices.Contains(enabled, name), passWithin: passWithin, told: told[ref],
			keptUp: restartOf(b.Manifest, name).Unit != "" && !slices.Contains(quiesce, name) &&
				!slices.Contains(quiesce, file)}
		n := graph.Node{Ref: ref, Step: stepServices, Runs: true,
			// Not the fragments: it may run without a folder that can't be made again.
			Needs: append([]graph.Ref{Link, Environment, "reload"}, about("file", Target(contract.UnitsFolder+file))...)}
		if s.keptUp {
			n.Batch = together
			n.Reads = append([]graph.Ref{Link}, fragments...)
			if len(b.reads(name, b.environment)) > 0 {
				n.Reads = append(n.Reads, Environment)
			}
		}
		n.Check = func(ctx context.Context) graph.Check {
			c := m.serves(ctx, s)
			switch {
			case !s.keptUp && c.Answer == graph.Failed:
				c.Text += ". It is not a long-running service: it runs when it is next triggered"
			case s.keptUp && c.Answer == graph.Success:
				return m.misread(ctx, name)
			}
			return c
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// Templates returns the service templates of a build whose instances are watched. Those of Sluice itself are the steps
// of its pipeline, and those of a socket with Accept=yes are one connection each.
func (b Build) Templates() []string {
	if b.Manifest.Component == layout.Pipeline {
		return nil
	}
	return slices.DeleteFunc(b.Manifest.UnitFiles(), func(name string) bool {
		stem, template := strings.CutSuffix(name, "@.service")
		return !template || b.accepts(stem+".socket")
	})
}

// accepts reports whether a socket of the build starts an instance for each connection (systemd.socket(5)).
func (b Build) accepts(socket string) bool {
	data, err := durable.ReadFile(filepath.Join(b.Set, contract.UnitsFolder, socket), sdunit.MaxFile)
	if err != nil {
		return false
	}
	opts, _ := sdunit.Parse(data)
	return sdunit.IsTrue(opts, "Socket", "Accept")
}

// watchedServices returns the services of a build on this box. A template stands for the instances that the build
// names, and those that the manager has loaded: it forgets one that is inactive, unless something wants it.
func (k Maker) watchedServices(ctx context.Context, b Build, told map[graph.Ref]graph.Memory) []string {
	services := slices.DeleteFunc(b.Manifest.UnitFiles(), func(name string) bool {
		return path.Ext(name) != ".service" || strings.Contains(name, "@.")
	})
	named := k.Enable(b.Manifest)
	for ref := range maps.Keys(told) { // what is known of them stays while the manager is away
		if name, is := Service(string(ref)); is {
			named = append(named, name)
		}
	}
	for _, template := range b.Templates() {
		// If the manager does not answer, the template's other nodes say so.
		loaded, _ := k.Manager.Units(ctx, strings.Replace(template, "@.", "@*.", 1),
			"active", "activating", "reloading", "deactivating", "failed", "inactive")
		instances := slices.DeleteFunc(slices.Concat(named, loaded), func(name string) bool {
			return contract.UnitFile(name) != template
		})
		slices.Sort(instances)
		services = append(services, slices.Compact(instances)...)
	}
	return services
}

// How long a repair waits for the services that it starts, and how much longer for each of them. Until then it can't
// tell the operator, and holds the lock that a promote needs. The manager goes on with a start that takes longer.
const (
	reviveTime     = 5 * time.Second
	reviveTimeEach = 200 * time.Millisecond
)

// revive restarts services together. How each of them has come up, the next look tells.
func (m *move) revive(ctx context.Context, b Build, services []string) error {
	if !m.Undo { // a person waits for the end
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, reviveTime+time.Duration(len(services))*reviveTimeEach)
		defer cancel()
	}
	k := m.Maker
	k.Jobs = map[string]string{}
	err := k.Restart(ctx, b, services)
	for _, name := range services {
		delete(m.undone, contract.UnitFile(name))
	}
	return err
}

// misread finds out that a service runs with what somebody had changed, although that is undone.
func (m *move) misread(ctx context.Context, name string) graph.Check {
	u, err := m.Manager.Unit(ctx, name)
	if err != nil || !u.Active() || u.MainStart == 0 {
		return graph.Check{Answer: graph.Success}
	}
	began := time.Now().Add(-systemd.Since(u.MainStart))
	if at, undone := m.undone[contract.UnitFile(name)]; undone && began.After(at) {
		return graph.Check{Answer: graph.Failed, Text: "it runs with a unit that was edited"}
	}
	for _, e := range m.edits {
		if began.After(e.from) && began.Before(e.to) {
			return graph.Check{Answer: graph.Changed, Text: "it runs with files of the build that were edited"}
		}
	}
	return graph.Check{Answer: graph.Success}
}

// idleFor is how long the manager may take until it starts a service again without a word of it.
const idleFor = 10 * time.Second

// serves says how a service is.
func (k Maker) serves(ctx context.Context, s keptService) graph.Check {
	u, err := k.Manager.Unit(ctx, s.name)
	failed := func(answer graph.Answer) graph.Check { return graph.Check{Answer: answer, Text: u.Ended()} }
	// Which instances there are is up to the owner of the box, too.
	enabled := u.UnitFileState == "enabled" && (s.enables || strings.Contains(s.name, "@"))
	// The bus starts a service of its type when a client comes.
	daemon := u.Type != "oneshot" && (enabled || s.keptUp && u.Type != "dbus")
	switch {
	case err != nil:
		return graph.Check{Answer: graph.Unknown, Text: err.Error()}
	case u.LoadState == "masked":
		return graph.Check{Answer: graph.Changed, Text: "masked"}
	case u.NRestarts >= graph.LoopsAfter &&
		time.Since(time.UnixMicro(int64(u.Began))) < time.Duration(u.NRestarts)*graph.Calm &&
		(u.SubState == "auto-restart" || systemd.Since(u.MainStart) < graph.Steady): // it lives shortly, each time
		text := fmt.Sprintf("started again %d times", u.NRestarts)
		if u.ExitCode != 0 {
			text += ": " + u.Ended()
		}
		return graph.Check{Answer: graph.Looping, Text: text}
	case u.SubState == "auto-restart" && systemd.Since(u.MainExit) > idleFor:
		return failed(graph.Hopeless) // the manager will start it
	case u.Wanted() && !u.Active() && daemon && u.ActiveState != "deactivating":
		return s.starting(u)
	case u.Wanted() && !u.Active() && !s.keptUp && s.told.State == contract.NodeDown:
		return graph.Check{Answer: graph.Unknown} // a job that has failed is well again once a run has ended well
	case u.Wanted():
		return graph.Check{Answer: graph.Success}
	case u.Type == "oneshot" && u.Unmet: // since it failed, there was nothing for it to do
		return graph.Check{Answer: graph.Completed}
	case u.ActiveState == "failed" && u.Misconfigured():
		return failed(graph.Hopeless)
	case u.ActiveState == "failed":
		return failed(graph.Failed)
	case u.Type == "oneshot" || len(u.TriggeredBy) > 0:
		return graph.Check{Answer: graph.Completed}
	case !daemon || u.Unmet || u.ActiveState == "deactivating":
		return graph.Check{Answer: graph.Skipped}
	case u.Misconfigured() && u.Result == "success": // reset-failed has mended nothing
		return failed(graph.Hopeless)
	case u.ActiveEnter != 0 && k.endedUnasked(ctx, s, u):
		return graph.Check{Answer: graph.Failed, Text: "nobody has stopped it, but " + u.Ended()}
	case !enabled:
		return graph.Check{Answer: graph.Skipped}
	case u.ActiveEnter == 0 && u.MainExit == 0:
		return graph.Check{Answer: graph.Failed, Text: "not started"}
	}
	return k.stopped(ctx, u, "stopped")
}

// wakeTime is how long a service may take to start without a word of it, if its socket or timer starts it again and
// again.
const wakeTime = 5 * time.Second

// starting says how a daemon is that is not up yet. It has as long as a roll would give it: the window of the gate from
// the start of its main process, and before that the time that a roll waits for a job.
func (s keptService) starting(u systemd.Unit) graph.Check {
	var took time.Duration
	text, limit := "it is starting", max(startTimeout, s.passWithin)
	switch {
	case u.SubState == "auto-restart":
		text = u.Ended() + ", and is started again"
	case u.ActiveState != "activating": // the manager does not say since when a job waits
		text = "it waits for other units"
		if s.told.State == contract.NodeStarting {
			took = time.Since(s.told.Since.Time)
		}
	case u.MainPID != 0:
		took, limit = systemd.Since(u.MainStart), s.passWithin
	default:
		took = systemd.Since(u.InactiveExit)
	}
	switch {
	case took > limit: // whether to give up is for TimeoutStartSec= to say
		return graph.Check{Answer: graph.Hopeless, Text: fmt.Sprintf("it has not come up within %s: %s", limit, text)}
	case len(u.TriggeredBy) > 0 && u.ActiveState == "activating" && took < wakeTime && s.told.State == "":
		return graph.Check{Answer: graph.Success}
	}
	return graph.Check{Answer: graph.Starting, Text: text}
}

// endedUnasked reports whether a daemon that is down without an error has ended by itself. Without evidence it
// counts as stopped: nothing is started that the owner of the box may want down.
func (k Maker) endedUnasked(ctx context.Context, s keptService, u systemd.Unit) bool {
	ending := u.Ending()
	if ending == systemd.EndingUnknown {
		ending = k.Manager.LoggedEnding(ctx, u)
	}
	if ending == systemd.EndingUnknown { // only root reads the journal, and has told what it found
		return s.told.State.Failed()
	}
	return ending == systemd.EndingUnasked
}
