package status

import (
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/phrase"
	"sluice/internal/reason"
	"sluice/internal/waves"
)

// A RolloutState says whether a rollout goes on.
type RolloutState string

// The states of a rollout.
const (
	RolloutRunning RolloutState = "running" // a wave is under way
	RolloutOpen    RolloutState = "open"    // all waves have passed, so every box may begin
	RolloutPaused  RolloutState = "paused"
	RolloutStopped RolloutState = "stopped" // witnesses have failed
	RolloutStalled RolloutState = "stalled" // too few witnesses can answer
)

// A Rollout is how far the waves of a promote are, by the receipts that boxes go by.
type Rollout struct {
	Component  contract.Component `json:"component"`
	Channel    contract.Channel   `json:"channel"`
	Version    contract.Version   `json:"version"`
	PromotedAt contract.Time      `json:"promoted_at"`
	State      RolloutState       `json:"state"`
	Since      contract.Time      `json:"since"` // in this state and this wave
	Wave       int                `json:"wave"`  // from 1 on: the one that is under way, or has stopped it
	Waves      int                `json:"waves"`
	Bake       contract.Duration  `json:"bake"`
	Need       int                `json:"need"`      // more witnesses of that wave that must pass
	WaitsFor   []contract.Label   `json:"waits_for"` // those that may yet
	Mute       []contract.Label   `json:"mute"`      // those that can't
	Failed     []contract.Label   `json:"failed"`
	Reason     reason.Text        `json:"reason"` // of the first that has failed, or else of the first that is mute
	By         string             `json:"by"`     // who has paused it

	Forgotten contract.Label `json:"forgotten,omitzero"` // the witness whose failure has become that pause

	Evidence waves.Evidence `json:"-"`
}

// HasRollout reports whether boxes wait for waves or for the end of a pause.
func HasRollout(p contract.Pointer) bool { return len(p.Rollout().Waves) > 0 || p.Rollout().Paused() }

// Target returns the component and channel.
func (r Rollout) Target() contract.Target {
	return contract.Target{Component: r.Component, Channel: r.Channel}
}

// NeedsPerson reports whether the rollout does not go on by itself, although nobody has decided so.
func (r Rollout) NeedsPerson() bool { return r.State == RolloutStopped || r.State == RolloutStalled }

// StoppedBy reports whether the rollout has stopped, and a box is among the witnesses that have failed.
func (r Rollout) StoppedBy(label contract.Label) bool {
	return r.State == RolloutStopped && slices.Contains(r.Failed, label)
}

// RolloutOf judges the rollout of a pointer. rows are those of all boxes.
func RolloutOf(p contract.Pointer, evidence waves.Evidence, rows []Row, now time.Time) Rollout {
	signed := p.Rollout()
	r := Rollout{Component: p.Component, Channel: p.Channel, Version: p.Payload.Current.Version, PromotedAt: p.PromotedAt,
		State: RolloutOpen, Since: p.PromotedAt, Wave: 1, Waves: max(1, len(signed.Waves)), Bake: signed.Bake,
		WaitsFor: []contract.Label{}, Mute: []contract.Label{}, Failed: []contract.Label{}, Evidence: evidence}
	if signed.Pause != nil {
		r.Since = signed.Pause.At
	}
	if len(signed.Waves) > 0 {
		r.judgeWaves(p, witnessRows(p, rows), now)
	}
	if signed.Paused() && r.State != RolloutStopped {
		r.State = RolloutPaused
		r.Since = signed.Pause.At
		r.By = signed.Pause.By
		r.Forgotten = signed.Pause.Failed
	}
	return r
}

// A judged row has its verdict on one promote.
type judged struct {
	Row
	verdict Verdict
}

func witnessRows(p contract.Pointer, rows []Row) map[contract.Label]judged {
	named := map[string]bool{}
	for _, wave := range p.Rollout().Waves {
		for label := range wave.Witnesses {
			named[string(label)] = true
		}
	}
	var theirs []Row
	found := map[contract.Label]judged{}
	for i := range rows {
		if named[rows[i].Label] {
			theirs = append(theirs, rows[i])
		}
	}
	var changes Parts
	if p.Component == layout.Box {
		changes = PartsFrom(p.Rollout().Changes)
	}
	for r, verdict := range Verdicts(theirs, p, changes) {
		found[contract.Label(r.Label)] = judged{*r, verdict}
	}
	return found
}

func (r *Rollout) judgeWaves(p contract.Pointer, witnesses map[contract.Label]judged, now time.Time) {
	all := p.Rollout().Waves
	if number, stopped := r.Evidence.StoppedBy(all); stopped {
		r.State = RolloutStopped
		r.Wave = number + 1
		r.Failed = r.Evidence.With(all[number], contract.StandingFailed)
		r.Reason = witnesses[r.Failed[0]].failure()
		r.noteSince(r.Failed, all[number].StopAfter, now)
		return
	}
	number := r.Evidence.Open(all)
	r.Wave = number + 1
	if number > 0 {
		r.noteSince(r.Evidence.With(all[number-1], contract.StandingPassed), all[number-1].Need, now)
	}
	if number == len(all)-1 {
		return
	}
	wave := all[number]
	r.State = RolloutRunning
	r.Need = wave.Need
	for _, label := range waves.Witnesses(wave) {
		entry := r.Evidence[label]
		witness, follows := witnesses[label]
		switch {
		case entry.Standing == contract.StandingPassed:
			r.Need--
		case entry.Standing == contract.StandingFailed:
			r.Failed = append(r.Failed, label)
		case !follows || witness.mute(entry, r, now):
			r.Mute = append(r.Mute, label)
		default:
			r.WaitsFor = append(r.WaitsFor, label)
		}
	}
	if len(r.WaitsFor) < r.Need {
		r.State = RolloutStalled
	}
	if len(r.Mute) > 0 {
		r.Reason = witnesses[r.Mute[0]].Reason
	}
}

// noteSince moves Since to when so many of some witnesses had their standing. Their clocks may be wrong.
func (r *Rollout) noteSince(labels []contract.Label, count int, now time.Time) {
	var times []time.Time
	for _, label := range labels {
		times = append(times, r.Evidence[label].Since.Time)
	}
	slices.SortFunc(times, time.Time.Compare)
	if count > 0 && count <= len(times) && times[count-1].After(r.Since.Time) && !times[count-1].After(now) {
		r.Since = contract.At(times[count-1])
	}
}

// failure returns why a witness has failed. A service may have come back since.
func (w judged) failure() reason.Text {
	if w.verdict.Progress == Failed {
		return w.Reason
	}
	return ""
}

// mute reports whether a witness will not pass by itself.
func (w judged) mute(entry contract.ReceiptEntry, r *Rollout, now time.Time) bool {
	switch {
	case w.verdict.Blames: // its receipt is on its way, and will stop the rollout
		return now.Sub(w.LastEnding().At.Time) > LateAfter
	case w.verdict.Health == NeedsPerson, w.verdict.Progress == Postponed:
		return true
	case w.Code() == reason.Group: // while other members roll, witnesses among them have news
		last := r.Since.Time
		for _, other := range r.Evidence {
			if other.Since.After(last) {
				last = other.Since.Time
			}
		}
		return now.Sub(last) > time.Duration(r.Bake)+LateAfter
	case w.verdict.Progress != Done:
		return false
	}
	// It is healthy, so its receipt must come: unless it can't write one, or the store withholds it.
	healthySince := slices.MaxFunc([]time.Time{r.Since.Time, w.LastEnding().At.Time, entry.Since.Time}, time.Time.Compare)
	return now.Sub(healthySince) > time.Duration(r.Bake)+LateAfter
}

// Describe says in a sentence what the rollout waits for, or who has stopped it. With the zero time it leaves out since
// when, so that the sentence changes only with the rollout.
func (r Rollout) Describe(now time.Time) string {
	wave := fmt.Sprintf("wave %d of %d", r.Wave, r.Waves)
	since := ""
	if !now.IsZero() {
		since = " " + phrase.When(r.Since.Time, now)
	}
	why := ""
	if r.Reason != "" {
		why = ": " + string(r.Reason)
	}
	switch {
	case r.Forgotten != "":
		return fmt.Sprintf("paused%s, in %s. It had failed on %s, which is forgotten", since, wave, r.Forgotten)
	case r.State == RolloutPaused && r.Waves > 1:
		return fmt.Sprintf("paused by %s%s, in %s", r.By, since, wave)
	case r.State == RolloutPaused:
		return fmt.Sprintf("paused by %s%s", r.By, since)
	case r.State == RolloutStopped:
		return fmt.Sprintf("stopped%s in %s. It has failed on %s%s", since, wave, Some(r.Failed), why)
	case r.State == RolloutStalled && len(r.Mute) == 0:
		return fmt.Sprintf("stalled in %s, which has too few witnesses left", wave)
	case r.State == RolloutStalled:
		if since != "" {
			wave += ", which began" + since
		}
		return fmt.Sprintf("stalled in %s. No evidence can come from %s%s", wave, Some(r.Mute), why)
	case r.State == RolloutOpen:
		return fmt.Sprintf("%s, the last, began%s", wave, since)
	}
	who := Some(r.WaitsFor)
	if r.Need < len(r.WaitsFor) {
		who = fmt.Sprintf("%d of %s", r.Need, who)
	}
	return fmt.Sprintf("%s began%s. The next waits for %s to be healthy for %s", wave, since, who,
		phrase.Exact(time.Duration(r.Bake)))
}

// Remedy returns the commands with which an operator ends a pause, a stop or a stall; "" if there is none.
func (r Rollout) Remedy() string {
	target := fmt.Sprintf("%s -channel %s", r.Component, r.Channel)
	switch {
	case r.State == RolloutStopped, r.Forgotten != "":
		return "sluice rollback " + target
	case r.State == RolloutPaused, r.State == RolloutStalled:
		return "sluice continue " + target
	}
	return ""
}
