package upkeep

import (
	"time"

	"sluice/internal/box/probe"
	"sluice/internal/box/record"
	"sluice/internal/contract"
)

// A watchedProbe is one probe, with what is known of it.
type watchedProbe struct {
	probe.Target
	status contract.ProbeStatus
	due    ticks    // when it is looked at next
	absent []string // services that did not run when it last passed

	// Of a service that runs on demand: how long it is left alone after it has passed, and until when.
	rest, restsUntil ticks
}

// A finding is what one look at a probe has shown.
type finding int

const (
	notAsked finding = iota
	passed
	failed   // although its service runs
	excused  // it has failed, as it did before the roll
	starting // it has failed, and its service has time left
	stopped  // its service does not run
)

// An observation is a finding with its details.
type observation struct {
	finding finding
	err     error    // of failed
	absent  []string // of passed
}

func nextRound(now ticks) ticks { return now - now%round + round }

// note decides what an observation means, and when the probe is looked at again.
func (w *watchedProbe) note(o observation, now ticks) {
	if now < w.due {
		return
	}
	w.due = nextRound(now)
	switch o.finding {
	case passed:
		w.enter(contract.ProbePassing)
		w.status.PassedAt = contract.At(time.Now())
		w.status.PassedUptimeMS = record.Uptime().Milliseconds()
		w.absent = o.absent
		w.backOff(now)
	case failed:
		w.fail(o.err, now)
		w.restsUntil = 0 // also if its clients give up
	case excused:
		w.enter(contract.ProbeExcused)
		w.backOff(now)
	case starting:
		if w.status.State != contract.ProbeFailing { // a restart has cured nothing until the probe passes
			w.enter(contract.ProbeWaiting)
		}
	case stopped:
		w.enter(contract.ProbeIdle)
		w.rest = 0
		w.restsUntil = 0
	}
}

func (w *watchedProbe) fail(err error, now ticks) {
	if w.status.State == contract.ProbeFailing { // its text stays: each change of it would be a heartbeat
		return
	}
	w.status.Failures++
	if w.status.Failures < probe.Strikes {
		w.due = now + 1
		return
	}
	w.enter(contract.ProbeFailing)
	w.status.Text = contract.ClipProbeError(probe.Fault(err).Error())
}

// backOff leaves a service that runs on demand alone, for twice as long each time. An ask because of clients does
// not count.
func (w *watchedProbe) backOff(now ticks) {
	if w.OnDemand && now >= w.restsUntil {
		w.rest = min(max(2*w.rest, firstOnDemand), mostOnDemand)
		w.restsUntil = now + w.rest
	}
}

// pause is for a look while a roll is open. The probe is asked as soon as that has ended.
func (w *watchedProbe) pause(now ticks) {
	w.status.Failures = 0
	w.due = now + 1
}

func (w *watchedProbe) enter(state contract.ProbeState) {
	if w.status.State != state {
		w.status.State = state
		w.status.Since = contract.At(time.Now())
	}
	w.status.Failures = 0
	w.status.Text = ""
}
