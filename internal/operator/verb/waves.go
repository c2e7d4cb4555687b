package verb

import (
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/status"
	"sluice/internal/waves"
)

// This file decides whether a promote has waves, and which.

// An origin says who wants the waves of a promote. That decides what happens if they can't be had.
type origin int

const (
	noWaves   origin = iota
	byDefault        // the deployment is new, and no pointer has a policy yet
	byHalt           // -halt-after implies them
	inherited        // the pointer has a policy
	typed            // -waves, or -bake
)

// policy returns the waves that a promote in the place of a head asks for, and the policy that its pointer is to have.
func (r Rollout) policy(head repo.Head, deployment contract.DeploymentID) (use contract.WavePolicy, from origin,
	keep *contract.WavePolicy) {
	keep = head.Payload.Policy
	use = waves.DefaultPolicy()
	switch {
	case keep != nil:
		if use = *keep; len(use.Waves) > 0 {
			from = inherited
		}
	case deployment.HasWaves():
		from = byDefault
	}
	if r.Waves == nil && r.Guard.HaltAfter > 0 && (!chosen(keep, deployment) || len(use.Waves) == 0) {
		use = waves.HaltPolicy(r.Guard.HaltAfter)
		if r.Bake != nil {
			use.Bake = contract.Duration(*r.Bake)
		}
		from = max(from, byHalt)
	} else if r.Waves != nil || r.Bake != nil {
		if r.Waves != nil {
			use.Waves = *r.Waves
		}
		if r.Bake != nil {
			use.Bake = contract.Duration(*r.Bake)
		}
		from = typed
		keep = &use
		if len(use.Waves) == 0 && !deployment.HasWaves() { // older releases can read the pointer again
			keep = nil
		}
	}
	if r.allAtOnce() && (r.Urgent || from != typed) || len(use.Waves) == 0 {
		from = noWaves
	}
	return use, from, keep
}

// chosen reports whether an operator has asked for the policy of a pointer. A new deployment signs its default, too.
func chosen(policy *contract.WavePolicy, deployment contract.DeploymentID) bool {
	return policy != nil && !(deployment.HasWaves() && waves.IsDefault(*policy))
}

func (r Rollout) allAtOnce() bool { return r.Urgent || r.Spread != nil && *r.Spread == 0 }

func (r Rollout) withoutWaves() bool { return r.allAtOnce() || r.Waves != nil && len(*r.Waves) == 0 }

// A wavePlanner adds waves to one step.
type wavePlanner struct {
	*Plan
	step    *Step
	exposed func(*status.Row) bool
	policy  contract.WavePolicy
	from    origin
	mute    []contract.Label // the witnesses that the rollout before has waited for in vain
}

// addWaves gives a step its policy and its waves. exposed says on which boxes it can break something.
func (p *Plan) addWaves(ctx context.Context, step *Step, exposed func(*status.Row) bool) error {
	w := wavePlanner{Plan: p, step: step, exposed: exposed}
	w.policy, w.from, step.Policy = p.Rollout.policy(step.head, p.snapshot.Trust.Document.Deployment)
	if len(step.head.Rollout().Waves) > 0 {
		before, err := p.snapshot.Rollout(ctx, step.head.Pointer, p.rows)
		if err != nil {
			w.warn("%s", err)
		}
		step.unproven = unproven(step.head.Pointer, before, err, p.rows)
		if before.State == status.RolloutStopped && step.From == step.To {
			w.warn("%s has failed on %s, and is tried again", status.ReleaseName(step.head.Pointer), status.Some(before.Failed))
		}
		w.mute = slices.Concat(before.Mute, unanswered(before))
	}
	if step.head.Rollout().Paused() {
		w.warn("the rollout of %s is paused. This promote takes its place, and is not paused",
			status.ReleaseName(step.head.Pointer))
	}
	if before := step.head.Rollout(); p.carries && len(before.Waves) > 0 && w.from == noWaves &&
		!p.Rollout.allAtOnce() && p.Rollout.Waves == nil { // what has stopped there must not reach all boxes with this
		w.policy = contract.WavePolicy{Waves: waves.DefaultPolicy().Waves, Bake: before.Bake}
		w.from = inherited
	}
	switch {
	// A setup that restarts nothing gives no evidence, and may be what brings a new box its secrets.
	case w.from == noWaves, step.Component == layout.Box && len(p.parts) == 0 && w.from != typed:
		return nil
	case p.rowsErr != nil && w.from != byHalt:
		return fmt.Errorf("can't choose witnesses: %w. %s", p.rowsErr, withoutWaves)
	}
	return w.plan(ctx)
}

// unproven reports whether the current release of a pointer has yet to pass its waves. unknown is why its rollout can't
// be read. The waves of a promote that repeats what half of the boxes run decide nothing: one box that fails them must
// not push a rollback past that release.
func unproven(p contract.Pointer, rollout status.Rollout, unknown error, rows []status.Row) bool {
	if unknown != nil {
		return !status.HalfRun(p, rows)
	}
	promotes := 0
	for _, entry := range p.Payload.Audit {
		if entry.To == string(p.Payload.Current.Version) {
			promotes++
		}
	}
	passed := rollout.Wave == rollout.Waves && rollout.State != status.RolloutStopped
	return !passed && !(promotes > 1 && status.HalfRun(p, rows))
}

const withoutWaves = "To promote without waves, add -spread 0s"

func (w wavePlanner) warn(format string, args ...any) {
	w.step.Warnings = append(w.step.Warnings, fmt.Sprintf(format, args...))
}

// checkReaders returns an error if a pointer gets its first policy or rollout, and boxes are too old to read that.
func (p *Plan) checkReaders(ctx context.Context, step *Step) error {
	next := step.head.Pointer
	next.Payload.Policy = step.Policy
	next.Payload.Rollout = step.Rollout
	if warning := olderCommands(step.head, next); warning != "" {
		step.Warnings = append(step.Warnings, warning)
	}
	if step.Policy == nil && step.Rollout == nil || p.Rollout.Strand {
		return nil
	}
	return p.snapshot.CheckReadable(ctx, step.head.Pointer, next)
}

// olderCommands warns if released commands can read a pointer, and not the next.
func olderCommands(head repo.Head, next contract.Pointer) string {
	isNew := func(p contract.Pointer) bool { return p.Payload.Policy != nil || p.Payload.Rollout != nil }
	if head.PromotedAt.IsZero() || head.Deployment.HasWaves() || isNew(head.Pointer) || !isNew(next) {
		return ""
	}
	return fmt.Sprintf("with this, older releases of the command can't read the pointer of %s on %s. Upgrade each that "+
		"runs somewhere, such as a timer with 'sluice refresh'", head.Component, head.Channel)
}

func (w wavePlanner) plan(ctx context.Context) error {
	followers, unable, lost := w.followers()
	// Whoever writes to the store can hide heartbeats, and must not get a promote without waves by that.
	boxes := len(followers)
	if w.step.From != "" {
		boxes += lost
	}
	isDefault := waves.IsDefault(w.policy) && !chosen(w.step.Policy, w.snapshot.Trust.Document.Deployment)
	if isDefault && w.from != typed && w.from != byHalt && boxes < waves.DefaultFrom {
		return nil
	}
	choice := forecast.Choice{Head: w.step.head, Version: w.step.To, Seed: w.At, Mute: w.mute, Rows: w.rows}
	candidates, err := choice.Candidates(ctx, w.snapshot, followers)
	if err != nil {
		return err
	}
	if stop, err := w.checkUnable(unable, boxes); stop || err != nil {
		return err
	}
	all, sizes := w.request(boxes, candidates).Plan()
	if len(all) == 0 {
		return w.explainNoWaves(boxes, len(candidates))
	}
	w.step.Rollout = &contract.Rollout{Waves: all, Bake: w.policy.Bake}
	w.step.WaveSizes = sizes
	if w.from == byDefault {
		w.step.Policy = &w.policy
	}
	if w.from == typed && w.Rollout.Waves != nil && len(all) <= len(w.policy.Waves) {
		w.warn("with %d boxes, -waves %s makes only %d waves", boxes, w.policy.Waves, len(all))
	}
	w.warnOfReserves(candidates)
	return w.checkLength(len(all))
}

// request asks for the waves of the policy.
func (w wavePlanner) request(boxes int, candidates []waves.Candidate) waves.Request {
	haltAfter := w.Rollout.Guard.HaltAfter
	request := waves.Request{Sizes: w.policy.Waves, Boxes: boxes, Candidates: candidates, StopAfter: haltAfter,
		Spread: w.step.Spread}
	if w.from == typed || !slices.Equal(w.policy.Waves, waves.HaltPolicy(haltAfter).Waves) {
		return request
	}
	_, unguarded, _ := Rollout{}.policy(w.step.head, w.snapshot.Trust.Document.Deployment)
	if haltAfter >= boxes && boxes >= waves.DefaultFrom && unguarded != noWaves {
		// Its first wave would have all boxes. A guard must not take away the waves that the promote has without it.
		request.Sizes = waves.DefaultPolicy().Waves
	} else {
		request.Least = haltAfter // a smaller wave would stop, and be halted, after fewer failures
	}
	return request
}

// followers returns the accepted boxes that have something to lose by the promote, the boxes that could not wait for
// their wave, and how many accepted ones have no heartbeat that tells what they follow.
func (w wavePlanner) followers() (followers []*status.Row, unable []string, lost int) {
	trusted := status.Trusted(w.rows)
	for i := range w.rows {
		r := &w.rows[i]
		if r.Component == "" && !r.New {
			lost++
		}
		if r.Follows(w.step.Target) && trusted(*r) && !forecast.WritesReceipts(r) {
			unable = append(unable, r.Label)
		}
		_, hasBundle := w.step.upload.Release.For(contract.Platform(r.Platform))
		if r.Follows(w.step.Target) && !r.New && (r.Running != "" || w.step.From != "") && hasBundle && w.exposed(r) {
			followers = append(followers, r)
		}
	}
	return followers, unable, lost
}

// unanswered returns the witnesses that a rollout waits for, and that have not begun to bake.
func unanswered(r status.Rollout) []contract.Label {
	return slices.DeleteFunc(slices.Clone(r.WaitsFor), func(label contract.Label) bool {
		return r.Evidence[label].Standing == contract.StandingBaking
	})
}

// checkUnable decides what becomes of the waves if some boxes can't read and write receipts.
func (w wavePlanner) checkUnable(unable []string, boxes int) (stop bool, _ error) {
	if len(unable) == 0 {
		return false, nil
	}
	cause := fmt.Sprintf("%s can't take part in waves: Sluice or the door is too old, or the store's policy has no "+
		"line for %s", status.Some(unable), contract.ReceiptsPrefix)
	switch {
	case w.from == typed && !w.Rollout.Strand:
		return true, outcome.Config("%s. See 'Waves' in the guide. With -strand they are left behind",
			cause)
	case w.from >= inherited:
		w.warn("%s. They wait until that is mended. Those that can read the pointer also begin once the rollout is "+
			"complete", cause)
		return false, nil
	case w.from == byHalt:
		w.warn("-halt-after holds only while this command runs, because %s", cause)
	case boxes >= waves.DefaultFrom:
		w.warn("this promote has no waves, because %s", cause)
	}
	return true, nil
}

// explainNoWaves says why a promote that asks for waves has none, or refuses it.
func (w wavePlanner) explainNoWaves(boxes, candidates int) error {
	hasWaves := slices.ContainsFunc(w.policy.Waves, func(size contract.WaveSize) bool { return size.Of(boxes) < boxes })
	unaccepted := slices.ContainsFunc(w.step.Reaches, func(r status.Row) bool { return r.New && r.Running != "" })
	switch {
	case w.from == typed && boxes == 0 && unaccepted:
		return outcome.Config("only accepted boxes can be witnesses, and channel %s has none. See 'sluice trust accept'",
			w.step.Channel)
	case w.step.From == w.step.To && !status.HasRollout(w.step.head.Pointer): // as after a restore, with no heartbeats
	case w.from == byHalt && hasWaves && candidates == 0:
		w.warn("-halt-after holds only while this command runs, because no box can be a witness")
	case hasWaves && candidates == 0:
		return outcome.Config("no box of channel %s can be a witness: see 'sluice status'. %s", w.step.Channel, withoutWaves)
	case w.from == typed && boxes > 0:
		w.warn("with %s, -waves %s leaves none for a second wave. Later promotes inherit it", plural(boxes), w.policy.Waves)
	}
	return nil
}

func plural(boxes int) string {
	if boxes == 1 {
		return "1 accepted box"
	}
	return fmt.Sprintf("%d accepted boxes", boxes)
}

// warnOfReserves warns of a wave that can't pass before a box is back.
func (w wavePlanner) warnOfReserves(candidates []waves.Candidate) {
	for number, wave := range w.step.Rollout.Waves {
		var away []contract.Label
		for _, c := range candidates {
			if c.Reserve && wave.Witnesses[c.Label] != nil {
				away = append(away, c.Label)
			}
		}
		if len(wave.Witnesses)-len(away) < wave.Need {
			w.warn("wave %d needs %s, which may not answer: no better witness is left", number+1, status.Some(away))
		}
	}
}

// checkLength returns an error if the pointer would expire before its last wave begins.
func (w wavePlanner) checkLength(count int) error {
	length := w.step.Spread + time.Duration(count-1)*time.Duration(w.policy.Bake)
	life := w.Rollout.life(w.step.head)
	if life <= 0 || length < life {
		return nil
	}
	text := fmt.Sprintf("the waves take at least %s, and the pointer expires after %s", phrase.Exact(length),
		phrase.Exact(life))
	if w.from == typed {
		return outcome.Usage("%s: shorten -bake, or give it longer with -expires", text)
	}
	w.warn("%s, unless you refresh it", text)
	return nil
}
