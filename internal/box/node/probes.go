package node

import (
	"context"
	"errors"
	"slices"

	"sluice/internal/box/graph"
	"sluice/internal/box/probe"
	"sluice/internal/contract"
	"sluice/internal/systemd"
)

// keptProbes are the probes whose manifest asks for a restart when they fail. Other probes are no nodes: there is
// nothing for root to do about them, and fetch tells of them.
func (k Maker) keptProbes(b Build, applied contract.Applied) []graph.Node {
	restarts := func(p contract.Probe) bool { return p.Watch == contract.WatchRestart }
	valuesLost := b.Values != "" && b.environment == nil // then its probes would ask at no address
	if !k.Manager.Live() || valuesLost || !slices.ContainsFunc(b.Manifest.Gate.Probes, restarts) {
		return nil
	}
	var nodes []graph.Node
	for _, target := range probe.Targets(b.Manifest, b.Set) {
		if !restarts(target.Probe) {
			continue
		}
		var seen *graph.Check // root takes seconds to see that a service hangs, and a look checks more than once
		nodes = append(nodes, graph.Node{
			Ref:   graph.Ref(contract.ProbeRef + target.Name()),
			Step:  stepServices,
			Runs:  true,
			Needs: []graph.Ref{Link, Environment, "reload"},
			Check: func(ctx context.Context) graph.Check {
				if seen == nil {
					seen = new(k.checkProbe(ctx, target, applied))
				}
				return *seen
			},
			Up: func(ctx context.Context) error {
				seen = nil
				return k.restartHung(ctx, b, target)
			},
		})
	}
	return nodes
}

// checkProbe fails only for a service that hangs.
func (k Maker) checkProbe(ctx context.Context, target probe.Target, applied contract.Applied) graph.Check {
	if k.State.Excused(applied, target.Probe) {
		return graph.Check{Answer: graph.Skipped}
	}
	var answer graph.Check
	if k.AskProbe == nil {
		answer = k.reportedAnswer(target, applied)
	} else {
		answer = k.ownAnswer(ctx, target)
	}
	if answer.Answer != graph.Failed {
		return answer
	}
	running, err := target.Running(ctx, k.Manager)
	if err != nil {
		return graph.Check{Answer: graph.Unknown, Text: err.Error()}
	}
	switch cause, err := target.Explain(ctx, k.Manager, running, probe.GateEvidence(k.State.LastGate(applied))); {
	case err != nil:
		return graph.Check{Answer: graph.Unknown, Text: err.Error()}
	case cause == probe.Stopped:
		return graph.Check{Answer: graph.Skipped}
	case cause == probe.Starting:
		return graph.Check{Answer: graph.Unknown, Text: "its service is starting"}
	}
	return answer
}

// reportedAnswer is what the prober says of a probe.
func (k Maker) reportedAnswer(target probe.Target, applied contract.Applied) graph.Check {
	status, known := k.State.ProbeStatus(applied, target.Probe)
	switch {
	case !known || status.State == contract.ProbeWaiting:
		return graph.Check{Answer: graph.Unknown, Text: "the prober has no answer yet"}
	case status.State == contract.ProbeFailing:
		return graph.Check{Answer: graph.Failed, Text: contract.ClipProbeError(status.Text)}
	case status.State == contract.ProbePassing:
		return graph.Check{Answer: graph.Success}
	}
	return graph.Check{Answer: graph.Skipped}
}

// ownAnswer asks a probe, unless that would wake its service.
func (k Maker) ownAnswer(ctx context.Context, target probe.Target) graph.Check {
	running, err := target.Running(ctx, k.Manager)
	if err != nil {
		return graph.Check{Answer: graph.Unknown, Text: err.Error()}
	}
	if running.None() {
		return graph.Check{Answer: graph.Skipped}
	}
	switch err := k.AskProbe(ctx, target.Probe); {
	case ctx.Err() != nil || errors.Is(err, systemd.ErrAway): // that says nothing of the service
		return graph.Check{Answer: graph.Unknown, Text: "it could not be run"}
	case err != nil:
		return graph.Check{Answer: graph.Failed, Text: contract.ClipProbeError(err.Error())}
	}
	return graph.Check{Answer: graph.Success}
}

// restartHung restarts the services of a probe that run. It starts none that somebody has stopped.
func (k Maker) restartHung(ctx context.Context, b Build, target probe.Target) error {
	running, err := target.Running(ctx, k.Manager)
	if err != nil {
		return err
	}
	k.Jobs = map[string]string{}
	if err := k.Restart(ctx, b, running.Units); err != nil {
		return err
	}
	var errs []error
	for _, name := range running.Units {
		errs = append(errs, systemd.Done("restarting", name, k.Jobs[name], nil))
	}
	return errors.Join(errs...)
}
