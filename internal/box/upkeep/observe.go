package upkeep

import (
	"cmp"
	"context"
	"slices"
	"time"

	"sluice/internal/box/node"
	"sluice/internal/box/probe"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// managerTime is how long the prober waits for the service manager. A box may have no system bus.
const managerTime = 3 * time.Second

// observe asks a probe, unless that would wake its service or keep it awake. The manager is asked only if its answer
// can matter: an idle box would pay for that in each round.
func (c *probed) observe(ctx context.Context, w *watchedProbe, now ticks, clients func() probe.Clients) observation {
	if w.Wakes && c.running(ctx, c.listed, w).None() {
		return observation{finding: stopped}
	}
	if now < w.restsUntil && !w.HasClients(clients()) {
		return observation{finding: notAsked}
	}
	var err error
	if len(w.Exec) > 0 {
		err = runExecProbe(ctx, c.state.Path(layout.Current), w.Exec, probe.ExecTime, quotedOutput(c.manifest))
	} else {
		err = probe.AskRunning(ctx, w.Probe, cmp.Or(c.answerTime, probe.AnswerTime))
	}
	if err == nil {
		return observation{finding: passed, absent: c.absentAtPass(ctx, w)}
	}
	if w.status.PassedUptimeMS == 0 && c.state.Excused(c.applied, w.Probe) {
		return observation{finding: excused}
	}
	switch c.explain(ctx, w) {
	case probe.Stopped:
		return observation{finding: stopped}
	case probe.Starting:
		return observation{finding: starting}
	}
	return observation{finding: failed, err: err}
}

// absentAtPass returns the services that a probe passes without. With one service there are none.
func (c *probed) absentAtPass(ctx context.Context, w *watchedProbe) []string {
	if len(w.Services) < 2 {
		return nil
	}
	return c.running(ctx, c.listed, w).Absent
}

func (c *probed) explain(ctx context.Context, w *watchedProbe) probe.Cause {
	running := c.running(ctx, c.Manager, w) // anew: it may have stopped while it was asked
	known := probe.GateEvidence(c.state.LastGate(c.applied))
	known.Absent = slices.Concat(w.absent, c.untold(running.Absent))
	if w.status.PassedUptimeMS != 0 {
		known.Age = min(known.Age, record.Uptime()-time.Duration(w.status.PassedUptimeMS)*time.Millisecond)
	}
	ctx, cancel := context.WithTimeout(ctx, managerTime)
	defer cancel()
	cause, _ := w.Explain(ctx, c.Manager, running, known) // if the manager can't tell, the failure counts
	return cause
}

// untold returns those of some services of which root tells nothing, such as a template without instances. If their
// absence explained a failure, the operator would hear of neither.
func (c *probed) untold(services []string) []string {
	untold := slices.Clone(services)
	for _, ref := range c.state.Kept(c.applied) {
		untold = slices.DeleteFunc(untold, func(service string) bool {
			return ref.Code() != "" && (ref.Name() == service || contract.UnitFile(ref.Name()) == service)
		})
	}
	return untold
}

// running says which services of a probe run. Without an answer of the manager it goes by what root has last seen, and
// takes a service that runs on demand for asleep.
func (c *probed) running(ctx context.Context, manager systemd.Manager, w *watchedProbe) probe.Running {
	ctx, cancel := context.WithTimeout(ctx, managerTime)
	defer cancel()
	running, err := w.Running(ctx, manager)
	if err == nil {
		return running
	}
	told := c.state.Kept(c.applied)
	up := func(service string) bool {
		return !w.OnDemand && told[node.ServiceRef(service)].State != contract.NodeChanged
	}
	return probe.Running{Absent: slices.DeleteFunc(slices.Clone(w.Services), up)}
}
