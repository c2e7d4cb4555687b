package waves

import (
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/phrase"
	"sluice/internal/reason"
)

// Receipts is how a box hears others, and is heard.
type Receipts interface {
	// Read returns the receipt of a box; the zero value if there is none, or none that its key has signed.
	Read(label contract.Label, key []byte) (contract.Receipt, error)
	// Claim says in the box's own receipt that it is about to roll, and returns once all others can read that.
	Claim() error
	// Release takes that back.
	Release()
}

// A Situation is what a box knows without asking others.
type Situation struct {
	Pointer contract.Pointer
	Label   contract.Label
	Poll    time.Duration // the shortest time between two rounds of requests

	FirstInstall bool          // nothing runs yet that could break
	Closed       reason.Reason // the hold or the window that keeps it from rolling now
	Window       time.Duration // how long its window is open each time; 0: always
	Hurry        bool          // its owner waits for it: window and spread don't count
	Asked        bool          // root has not answered. It may be at work, so the box keeps its claim
	Deaf         error         // why a receipt that is missing says nothing

	Group  contract.Group       // the zero value if it has none, or the promote restarts nothing
	Down   []contract.Component // on this box
	Broken bool                 // among them is one that the promote changes
}

// A Turn is the wait of one box for one promote.
type Turn struct {
	Record contract.Turn

	evidence Evidence
	counting time.Time // up to here the spread is in Record; zero while it does not run
	cursor   int       // among the witnesses: where the next round begins
	wave     backoff   // for the wave before
	last     backoff   // for Begin
	refusal  reason.Reason
	changed  []contract.Label
	watched  []contract.Label
}

// NewTurn begins to wait for a promote, or goes on from what an earlier run has recorded of it.
func NewTurn(promote contract.Tuple, recorded *contract.Turn) *Turn {
	t := &Turn{Record: contract.Turn{Schema: contract.One, Tuple: promote}, evidence: Evidence{}}
	if recorded != nil && recorded.Equal(promote) {
		t.Record = *recorded
	}
	return t
}

// Watched returns the boxes whose next receipt may end the wait.
func (t *Turn) Watched() []contract.Label { return t.watched }

// Changed notes that boxes have written new receipts.
func (t *Turn) Changed(labels []contract.Label) {
	t.changed = append(t.changed, labels...)
	if len(labels) > 0 {
		t.last.next = time.Time{}
	}
}

// Wait returns what keeps the box from downloading: a pause, its window, an earlier wave, or the spread. It is called
// again and again, and decides itself when to ask the store.
func (t *Turn) Wait(s Situation, receipts Receipts, now time.Time) reason.Reason {
	place := PlaceOf(s.Pointer, s.Label)
	if s.FirstInstall {
		place.Wave = 0
	}
	wait := t.beforeSpread(s, place, receipts, now)
	if wait.Code != "" {
		t.counting = time.Time{}
		return wait
	}
	if t.counting.IsZero() {
		t.counting = now
	}
	elapsed := now.Sub(t.counting).Truncate(time.Millisecond)
	t.counting = t.counting.Add(elapsed)
	offset := fitted(place, s).Milliseconds()
	t.Record.SpreadMS = min(t.Record.SpreadMS+elapsed.Milliseconds(), max(offset, t.Record.SpreadMS))
	if t.Record.SpreadMS < offset && !s.Hurry {
		return reason.Reason{Code: reason.Spread}
	}
	return reason.Reason{}
}

// fitted returns the offset of a box. A spread is pressed into the first half of a window, which keeps the order.
func fitted(place Place, s Situation) time.Duration {
	spread := s.Pointer.Payload.Spread
	if all := s.Pointer.Rollout().Waves; len(all) > 0 {
		spread = all[place.Wave].Spread
	}
	if room := s.Window / 2; room > 0 && time.Duration(spread) > room {
		return time.Duration(float64(place.Offset) * float64(room) / float64(spread))
	}
	return place.Offset
}

func (t *Turn) beforeSpread(s Situation, place Place, receipts Receipts, now time.Time) reason.Reason {
	rollout := s.Pointer.Rollout()
	if seen := t.Record.Pause; rollout.Pause != nil && (seen == nil || rollout.Pause.At.After(seen.At.Time)) {
		t.Record.Pause = rollout.Pause
		t.wave = backoff{}
	}
	if pause := t.Record.Pause; pause != nil && pause.On {
		t.watched = nil
		return reason.Of(reason.Paused, "by %s", pause.By)
	}
	if s.Closed.Code != "" && (s.Closed.Code != reason.Window || !s.Hurry) {
		t.watched = nil
		t.wave = backoff{} // the waves count from the opening
		return s.Closed
	}
	if err := t.poll(s, place, receipts, now); err != nil {
		return unreadable(err)
	}
	return t.forWaves(rollout, place)
}

// awaited returns the first wave before a box's own that is not known to have passed.
func (t *Turn) awaited(rollout contract.Rollout, place Place) (number int, waits bool) {
	if place.Wave == 0 {
		return 0, false
	}
	_, stopped := t.evidence.StoppedBy(rollout.Waves)
	number = t.evidence.Open(rollout.Waves)
	return number, number < place.Wave && !stopped
}

// forWaves says what the evidence so far keeps a box waiting for.
func (t *Turn) forWaves(rollout contract.Rollout, place Place) reason.Reason {
	if number, stopped := t.evidence.StoppedBy(rollout.Waves); stopped {
		t.watched = nil
		failed := t.evidence.With(rollout.Waves[number], contract.StandingFailed)
		return reason.Of(reason.Stopped, "it has failed in wave %d, on %s", number+1, phrase.Some(failed, maxNamed))
	}
	if number, waits := t.awaited(rollout, place); waits {
		t.watched = Witnesses(rollout.Waves[number])
		return reason.Of(reason.Wave, "it is in wave %d of %d", place.Wave+1, len(rollout.Waves))
	}
	if t.refusal.Code != reason.Group {
		t.watched = nil
	}
	return reason.Reason{}
}

const maxNamed = 3

// maxMisses is how many witnesses a round asks in vain before it gives up. Ten thousand boxes may wait for hours, and a
// bucket charges for each request.
const maxMisses = 3

// poll asks for the waves that a box waits for, if receipts are known to be new or if that is due.
func (t *Turn) poll(s Situation, place Place, receipts Receipts, now time.Time) (err error) {
	changed := t.changed
	if !t.wave.due(now) && len(changed) == 0 && t.wave.err == nil {
		return nil
	}
	rollout := s.Pointer.Rollout()
	number, waits := t.awaited(rollout, place)
	switch {
	case !waits:
		return nil
	case !t.wave.due(now) && len(changed) == 0:
		return t.wave.err
	}
	t.changed = nil
	for asked := -1; waits && number > asked && err == nil; number, waits = t.awaited(rollout, place) {
		err = t.askWave(s, rollout.Waves[number], changed, receipts)
		asked = number
		changed = nil
	}
	t.wave.tried(now, err, s.Poll, maxWavePause)
	return err
}

// askWave reads the receipts of a wave that have changed, or else some in turn. Each one that has passed or failed is
// worth another request.
func (t *Turn) askWave(s Situation, wave contract.Wave, changed []contract.Label, receipts Receipts) error {
	open := slices.DeleteFunc(Witnesses(wave), t.settled)
	if len(changed) > 0 {
		open = slices.DeleteFunc(open, func(label contract.Label) bool { return !slices.Contains(changed, label) })
		return t.read(s, wave, open, receipts)
	}
	budget := maxMisses
	for asked := 0; asked < len(open) && budget > 0 && !t.evidence.Passed(wave); asked++ {
		t.cursor++
		label := open[t.cursor%len(open)]
		if err := t.read(s, wave, []contract.Label{label}, receipts); err != nil {
			return err
		}
		if budget--; t.settled(label) {
			budget += 2
		}
	}
	return nil
}

func (t *Turn) settled(label contract.Label) bool {
	standing := t.evidence[label].Standing
	return standing == contract.StandingPassed || standing == contract.StandingFailed
}

// read adds receipts to the evidence. An older one, which the store may show, takes nothing back.
func (t *Turn) read(s Situation, wave contract.Wave, labels []contract.Label, receipts Receipts) error {
	for _, label := range labels {
		receipt, err := receipts.Read(label, wave.Witnesses[label])
		if err != nil {
			return err
		}
		if entry := receipt.About(s.Pointer); !t.settled(label) || entry.Standing == contract.StandingFailed {
			t.evidence[label] = entry
		}
	}
	return nil
}

// Begin is called once Wait has nothing more, and the release is downloaded. It returns what still keeps the box from
// asking root: its group, or a witness that has failed since. If there is nothing, the box must ask at once, and
// Release its claim when the roll has ended.
func (t *Turn) Begin(s Situation, receipts Receipts, now time.Time) reason.Reason {
	if !t.last.due(now) {
		return t.refusal
	}
	t.changed = nil
	t.watched = nil
	t.refusal = t.begin(s, receipts, now)
	switch t.refusal.Code {
	case "":
		t.last = backoff{}
		return t.refusal
	case reason.Group:
		t.watched = others(s)
	}
	if !s.Asked {
		receipts.Release()
	}
	// Two members that have claimed at the same moment must not do so again.
	t.last.tried(now, nil, s.Poll+time.Duration(rank(s))*claimGap, maxGroupPause)
	return t.refusal
}

func (t *Turn) begin(s Situation, receipts Receipts, now time.Time) reason.Reason {
	grouped := s.Group.Name != "" && !s.FirstInstall && !s.Asked
	// A box whose service is down has nothing to lose, and the promote may be the fix.
	ordered := grouped && !s.Broken
	if ordered {
		if wait := forGroup(s, receipts, now); wait.Code != "" {
			return wait
		}
	}
	if grouped {
		// First the claim, then the look at the others: of two that begin at once, at least one sees the other.
		if err := receipts.Claim(); err != nil && ordered {
			return unreadable(err)
		}
	}
	if ordered {
		if wait := forGroup(s, receipts, now); wait.Code != "" {
			return wait
		}
	}
	rollout := s.Pointer.Rollout()
	if s.Deaf != nil && len(rollout.Waves) > 0 {
		return unreadable(s.Deaf)
	}
	for _, wave := range rollout.Waves {
		if err := t.read(s, wave, Witnesses(wave), receipts); err != nil {
			return unreadable(err)
		}
	}
	return t.forWaves(rollout, Place{})
}

func unreadable(err error) reason.Reason {
	return reason.Of(reason.Store, "it can't tell whether its turn has come: %s", err)
}

// The longest times between two rounds of requests.
const (
	maxWavePause  = 10 * time.Minute
	maxGroupPause = time.Minute
)

// claimGap is longer than a claim takes.
const claimGap = 2 * contract.ReceiptCacheTime

// A backoff spaces requests by a part of how long they have been in vain.
type backoff struct {
	since, next time.Time
	err         error // of the last try
}

// patience is that part: a box that has waited for four minutes asks again after one.
const patience = 4

func (b *backoff) due(now time.Time) bool { return !now.Before(b.next) }

func (b *backoff) tried(now time.Time, err error, least, most time.Duration) {
	if b.since.IsZero() {
		b.since = now
	}
	b.err = err
	b.next = now.Add(max(least, min(most, now.Sub(b.since)/patience)))
}
