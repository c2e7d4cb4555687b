package record

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/intake"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// ProbeReportLife is how long a report of the prober counts, and how long a new build may be without one.
const ProbeReportLife = 45 * time.Second

// nobodyProbes is the text of a probe for which there is no report that counts.
const nobodyProbes = "the probe is not running, so a hung service would go unnoticed: see 'systemctl status " +
	layout.ProbeService + "'"

// Uptime returns the monotonic clock, which all programs of a box share, and which nobody can set.
func Uptime() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // it fails only for a clock that does not exist
	return time.Duration(now.Nano())
}

// ProbeReport returns what the prober has last written of the good build, or nil. It counts only if it is fresh: a
// prober that has died or hangs leaves its last one behind.
func (s State) ProbeReport(applied contract.Applied) (_ *contract.ProbeReport, fresh bool) {
	folder, err := intake.OpenFolder(s.Path(layout.ProbeRun))
	if err != nil {
		return nil, false
	}
	defer folder.Close()
	prober, _, _, err := folder.Stat() // and not by name: PrivateUsers= shows another id
	if err != nil {
		return nil, false
	}
	data, err := folder.Read(filepath.Base(s.Path(layout.ProbeReport)), prober, contract.MaxRecord)
	var report contract.ProbeReport
	if err != nil || contract.Spoken.DecodeRecord(data, &report) != nil || !report.Applied.Equal(applied.At.Time) ||
		len(report.Probes) > contract.MaxProbes {
		return nil, false
	}
	// A report of no probes is written once.
	return &report, len(report.Probes) == 0 || recent(Uptime()-time.Duration(report.UptimeMS)*time.Millisecond)
}

// ProbeStatus returns what a fresh report says of one probe.
func (s State) ProbeStatus(applied contract.Applied, p contract.Probe) (_ contract.ProbeStatus, known bool) {
	if report, fresh := s.ProbeReport(applied); fresh {
		for _, status := range report.Probes {
			if status.Probe == p.Name() {
				return status, true
			}
		}
	}
	return contract.ProbeStatus{}, false
}

// ProbedUntil returns the uptime up to which probes vouch for the good build: when the one passed last that has not
// passed for the longest time. It is 0 while one has yet to pass, and now if there are none.
func (s State) ProbedUntil(now time.Duration) time.Duration {
	applied := Optional[contract.Applied](s, layout.Applied)
	if applied == nil {
		return now
	}
	report, fresh := s.ProbeReport(*applied)
	if !fresh {
		if report == nil && len(s.unasked(*applied)) == 0 {
			return now
		}
		return 0
	}
	until := now
	for _, status := range report.Probes {
		switch status.State {
		case contract.ProbeIdle, contract.ProbeExcused: // they never pass, and are not the build's fault
		case contract.ProbePassing:
			until = min(until, time.Duration(status.PassedUptimeMS)*time.Millisecond)
		default:
			return 0
		}
	}
	return until
}

// LastGate returns when the good build last passed its gate: when it was applied, or when the box went back to it from
// a release or from values that had failed theirs.
func (s State) LastGate(applied contract.Applied) time.Time {
	last := applied.At.Time
	for r := Optional[contract.Result](s, layout.Result); r != nil; r = r.Unfit {
		code := r.Reason.Code()
		if r.Outcome == outcome.RolledBack && (code == reason.Gate || code == reason.Soak) && r.At.After(last) {
			last = r.At.Time
		}
	}
	return last
}

func recent(age time.Duration) bool { return age >= 0 && age < ProbeReportLife }

// ProbeFaults returns a ref for each probe of the good build that fails (down), or that nobody asks (drifted). It
// needs no other program to be alive. While a roll is open there are none: its gate judges.
func (s State) ProbeFaults() []contract.DriftRef {
	applied := Optional[contract.Applied](s, layout.Applied)
	if applied == nil {
		return nil
	}
	return s.probeFaults(*applied)
}

func (s State) probeFaults(applied contract.Applied) []contract.DriftRef {
	if s.Open() {
		return nil
	}
	report, fresh := s.ProbeReport(applied)
	unwatched := !fresh && s.expectsProber(applied)
	var statuses []contract.ProbeStatus
	if report != nil {
		statuses = report.Probes
	} else if unwatched {
		statuses = s.unasked(applied)
	}
	var refs []contract.DriftRef
	for _, status := range statuses {
		ref := contract.ProbeRef + contract.ClipProbeError(status.Probe)
		switch {
		case status.State == contract.ProbeFailing: // the death of the prober does not end that
			refs = append(refs, contract.DriftRef{Ref: ref, State: contract.NodeDown, Since: status.Since,
				Text: contract.ClipProbeError(status.Text)})
		case unwatched:
			refs = append(refs, contract.DriftRef{Ref: ref, State: contract.NodeDrifted, Text: nobodyProbes})
		}
	}
	return refs
}

// expectsProber reports whether a prober should have reported on the good build by now.
func (s State) expectsProber(applied contract.Applied) bool {
	if _, err := os.Lstat(s.Path(layout.ProbeRun)); err != nil && !s.Root.Live() { // no service runs on such a tree
		return false
	}
	pipeline := State{Root: s.Root, Name: layout.Pipeline} // its roll starts and stops the prober
	return !recent(time.Since(applied.At.Time)) && !pipeline.Open()
}

// unasked returns the probes that are to be watched, as the manifest spells them.
func (s State) unasked(applied contract.Applied) []contract.ProbeStatus {
	manifest, _, err := Manifest(s.Set(applied.Version))
	if err != nil { // drift.json tells of a damaged set
		return nil
	}
	var statuses []contract.ProbeStatus
	for _, p := range manifest.Gate.Probes {
		if p.Watched() {
			statuses = append(statuses, contract.ProbeStatus{Probe: p.Name()})
		}
	}
	return statuses
}

// DriftWithProbes returns all that is not as the good build made it: what root has written to drift.json, and
// ProbeFaults. It is nil if there is nothing to tell.
func (s State) DriftWithProbes() *contract.Drift {
	drift := Optional[contract.Drift](s, layout.Drift)
	applied := Optional[contract.Applied](s, layout.Applied)
	if applied == nil {
		return drift
	}
	if drift != nil && !drift.SetDamaged && !drift.Applied.IsZero() && !drift.Applied.Equal(applied.At.Time) {
		drift = nil // it tells of the build before, whose failure this one may have mended
	}
	for _, fault := range s.probeFaults(*applied) {
		if drift == nil { // not the time of day: each change of a heartbeat is a write to the store
			drift = &contract.Drift{Schema: contract.One, At: applied.At, Applied: applied.At}
		}
		// Root tells of a probe whose service it restarts, and knows how often it has tried.
		i := slices.IndexFunc(drift.Refs, func(r contract.DriftRef) bool { return r.Ref == fault.Ref })
		switch {
		case i < 0:
			drift.Refs = append(drift.Refs, fault)
		case !drift.Refs[i].State.Failed():
			drift.Refs[i] = fault
		}
		if fault.Since.After(drift.At.Time) {
			drift.At = fault.Since
		}
	}
	return drift
}
