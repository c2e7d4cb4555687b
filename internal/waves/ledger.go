package waves

import (
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
)

// watchTime is how long a failure still counts once the rollout could have ended. After that a witness keeps saying
// that it has passed: an outage next week must not keep the release from a box that comes back then.
const watchTime = time.Hour

// A Ledger is the account that a box keeps of the promotes for which others wait.
type Ledger struct {
	Bakes map[contract.Target]contract.Bake

	stretches map[contract.Target]stretch
}

// A stretch is a time without a break in which a promote was healthy, in this run of fetch.
type stretch struct {
	began  time.Duration // uptime
	before time.Duration // for which it was healthy until then
}

// NewLedger returns a ledger that goes on from what an earlier run has recorded.
func NewLedger(recorded map[contract.Target]contract.Bake) *Ledger {
	l := &Ledger{Bakes: map[contract.Target]contract.Bake{}, stretches: map[contract.Target]stretch{}}
	maps.Copy(l.Bakes, recorded)
	return l
}

// An Observation is how a promote is doing on this box now.
type Observation struct {
	Standing contract.Standing // StandingBaking if it is healthy; never StandingPassed
	Now      time.Time
	Uptime   time.Duration
	Probed   time.Duration // the uptime up to which probes vouch for it
}

// Tracks reports whether the ledger has the promote of a pointer.
func (l *Ledger) Tracks(p contract.Pointer) bool { return l.Bakes[p.Target()].Of(p) }

// HasPassed reports whether the promote of a pointer has been healthy for long enough.
func (l *Ledger) HasPassed(p contract.Pointer) bool {
	return l.Tracks(p) && l.Bakes[p.Target()].Standing == contract.StandingPassed
}

// Observe takes note of a promote. If it bakes, left is how long that takes at least.
func (l *Ledger) Observe(p contract.Pointer, o Observation) (left time.Duration, bakes bool) {
	target := p.Target()
	bake := l.Bakes[target]
	if !bake.Of(p) {
		bake = contract.Bake{ReceiptEntry: contract.ReceiptEntry{Version: p.Payload.Current.Version,
			PromotedAt: p.PromotedAt}}
		delete(l.stretches, target)
	}
	standing := o.Standing
	switch {
	case bake.Standing == contract.StandingFailed:
		standing = contract.StandingFailed
	case bake.Standing == contract.StandingPassed:
		if standing != contract.StandingFailed || o.Now.Sub(bake.Since.Time) > Length(p)+watchTime {
			standing = contract.StandingPassed
		}
	case standing == contract.StandingBaking:
		current, begun := l.stretches[target]
		if !begun {
			current = stretch{began: o.Uptime, before: time.Duration(bake.HealthyMS) * time.Millisecond}
			l.stretches[target] = current
		}
		healthy := current.before + max(0, o.Probed-current.began)
		bake.HealthyMS = max(bake.HealthyMS, healthy.Milliseconds())
		wanted := time.Duration(p.Rollout().Bake)
		if healthy >= wanted {
			standing = contract.StandingPassed
		}
		left = wanted - current.before - (o.Uptime - current.began)
	}
	if standing != contract.StandingBaking {
		delete(l.stretches, target)
	}
	if standing != bake.Standing {
		bake.Standing = standing
		bake.Since = contract.At(o.Now)
	}
	bake.Left = false
	l.Bakes[target] = bake
	return max(0, left), standing == contract.StandingBaking
}

// Keep notes which channels the box follows. Of one that it has left it goes on saying that it passed or failed, as
// long as there is room: other boxes may still wait for that.
func (l *Ledger) Keep(follows func(contract.Target) bool) {
	var left []contract.Target
	for target, bake := range l.Bakes {
		switch {
		case follows(target):
		case bake.Standing == contract.StandingPassed, bake.Standing == contract.StandingFailed:
			bake.Left = true
			l.Bakes[target] = bake
			left = append(left, target)
		default:
			delete(l.Bakes, target)
			delete(l.stretches, target)
		}
	}
	slices.SortFunc(left, func(a, b contract.Target) int { return l.Bakes[a].Since.Compare(l.Bakes[b].Since.Time) })
	for _, oldest := range left[:min(len(left), max(0, len(l.Bakes)-contract.MaxReceiptEntries))] {
		delete(l.Bakes, oldest)
	}
}

// Entries returns what the receipt says. That a box waits is news only for its group.
func (l *Ledger) Entries(grouped bool) map[contract.Target]contract.ReceiptEntry {
	entries := map[contract.Target]contract.ReceiptEntry{}
	for target, bake := range l.Bakes {
		if grouped || bake.Standing != contract.StandingWaiting {
			entries[target] = bake.ReceiptEntry
		}
	}
	return entries
}
