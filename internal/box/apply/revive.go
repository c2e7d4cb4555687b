package apply

import (
	"context"
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"

	"sluice/internal/box/node"
	"sluice/internal/box/probe"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// A roll is a way out. Besides what it changes, it restarts and judges the services that have failed or hang: the cause
// may be a file that is nobody's input, or a passing one.

// isRevived reports whether an entry of a journal's Failing is the ref of such a service. These entries are for the way
// back, and go before COMMIT. They have no member of their own: a released program must be able to recover the roll.
func isRevived(entry string) bool {
	_, is := node.Service(entry)
	return is
}

// revive adds services to those that the roll restarts whatever has changed.
func (r *roll) revive(services ...string) {
	for _, name := range services {
		if ref := string(node.ServiceRef(name)); !slices.Contains(r.journal.Failing, ref) {
			r.journal.Failing = append(r.journal.Failing, ref)
		}
	}
}

// revived returns those services.
func (r *roll) revived() []string {
	var services []string
	for _, entry := range r.journal.Failing {
		if name, is := node.Service(entry); is {
			services = append(services, name)
		}
	}
	return services
}

// reviveFailed has the roll restart the services of the good build that have failed by now.
func (r *roll) reviveFailed(ctx context.Context) {
	applied := record.Optional[contract.Applied](r.State, layout.Applied)
	if applied != nil && !r.good.None() && !r.boot {
		r.revive(r.maker().Failed(ctx, r.good, *applied)...)
	}
}

// reviveHung has the roll restart the running services that may be the ones to answer a probe of the good build, and
// returns them.
func (r *roll) reviveHung(ctx context.Context, p contract.Probe) ([]string, error) {
	running, err := probe.TargetOf(r.good.Manifest, r.good.Set, p).Running(ctx, r.Manager)
	r.revive(running.Units...)
	return running.Units, err
}

// A failure is how a probe fails.
type failure int

const (
	answersBadly failure = iota
	notListening
	silent // it gets no answer in time: that is a hang, and never an excuse
)

func failureOf(err error) failure {
	var late interface{ Timeout() bool }
	switch {
	case errors.As(err, &late) && late.Timeout():
		return silent
	case errors.Is(err, syscall.ECONNREFUSED):
		return notListening
	}
	return answersBadly
}

// An excuse is a probe of the good build that fails while its services are up.
type excuse struct {
	probe    contract.Probe
	failure  failure
	suspects []string // services whose restart may mend it
}

// covers reports whether a build that fails the probe like this is no worse than the good one.
func (e excuse) covers(err error) bool {
	is := failureOf(err)
	return is == answersBadly || is == e.failure
}

// examineProbes asks the probes of the good build, and notes which are excused and which services may hang. down says
// that a service is down, which explains a failure and excuses none. off says that the owner of the box has turned one
// off, which does both.
func (r *roll) examineProbes(ctx context.Context, down, off bool) error {
	applied := record.Optional[contract.Applied](r.State, layout.Applied)
	if applied == nil {
		return nil
	}
	j := r.newJudge(r.good)
	r.excuses = map[string]excuse{}
	for _, p := range r.good.Manifest.Gate.Probes {
		failed := j.askStubbornly(ctx, p)
		e := excuse{probe: p, failure: failureOf(failed)}
		excusedBefore := r.State.Excused(*applied, p) // then a restart has been tried
		explained := down || off || excusedBefore
		if r.toldHung(p) || failed != nil && (e.failure == silent || !explained) {
			var err error
			if e.suspects, err = r.reviveHung(ctx, p); err != nil {
				return err
			}
		}
		// A roll that only restarts has no new build that could be blamed unjustly.
		if failed != nil && e.failure != silent && !down && (excusedBefore || !r.onlyRestarts) {
			r.journal.Failing = append(r.journal.Failing, p.String())
			r.excuses[p.String()] = e
		}
	}
	return ctx.Err()
}

// toldHung reports whether the box tells that the good build does not answer a probe. The prober sees more than a gate:
// the kernel accepts connections also for a process that hangs.
func (r *roll) toldHung(p contract.Probe) bool {
	drift := r.State.DriftWithProbes()
	return drift != nil && slices.ContainsFunc(drift.Refs, func(ref contract.DriftRef) bool {
		return ref.Ref == contract.ProbeRef+p.Name() && ref.State.Failed()
	})
}

// testExcuses finds out whether the good build itself is why its probes fail. It restarts the suspects, and gives them
// the time of their gate. Only a probe that fails even then, with the services up, stays excused.
func (r *roll) testExcuses(ctx context.Context) error {
	var suspects []string
	doubted := map[string]excuse{}
	for name, e := range r.excuses {
		if len(e.suspects) > 0 && slices.ContainsFunc(r.target.Manifest.Gate.Probes, func(p contract.Probe) bool {
			return p.String() == name
		}) {
			suspects = append(suspects, e.suspects...)
			doubted[name] = e
		}
	}
	if len(doubted) == 0 {
		return nil
	}
	slices.Sort(suspects)
	j, k := r.newJudge(r.good), r.maker()
	j.units, j.jobs = slices.Compact(suspects), k.Jobs
	for _, name := range j.units {
		r.note(string(node.ServiceRef(name)))
	}
	if err := k.Restart(ctx, r.good, j.units); err != nil {
		return err
	}
	window, _ := r.good.Manifest.Gate.Windows(r.Box.MinSoak)
	for begun := time.Now(); len(doubted) > 0; {
		late := time.Since(begun) >= window
		_, _, down := j.unitsUp(ctx)
		var dead fatal
		for _, name := range slices.Sorted(maps.Keys(doubted)) {
			e, failed := doubted[name], j.ask(ctx, doubted[name].probe)
			e.failure = failureOf(failed)
			switch {
			case failed == nil, errors.As(down, &dead), late && (down != nil || e.failure == silent):
				r.journal.Failing = slices.DeleteFunc(r.journal.Failing, func(entry string) bool { return entry == name })
			case late:
				r.excuses[name] = e
			default:
				continue
			}
			delete(doubted, name)
		}
		if err := pause(ctx, seldom(lookEvery, time.Since(begun)), nil); err != nil {
			return err
		}
	}
	return nil
}
