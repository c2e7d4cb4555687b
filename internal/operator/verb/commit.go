package verb

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/deltas"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// Progress hears of what takes long.
type Progress interface {
	// Copy begins a copy. report gets how many of all bytes are done.
	Copy(label string) (report func(done, total int64), end func())
	// Status says what is being waited for.
	Status(text string)
}

// NoProgress is a Progress for a caller that shows none.
type NoProgress struct{}

// Copy shows nothing.
func (NoProgress) Copy(string) (func(int64, int64), func()) { return func(int64, int64) {}, func() {} }

// Status shows nothing.
func (NoProgress) Status(string) {}

// A Result is what a plan has written. It may come with an error: then it is less than the plan.
type Result struct {
	Promoted []repo.Head

	plan *Plan
}

// Commit writes the plan: first all bundles, then each pointer in the place of the head that the plan has shown.
func (p *Plan) Commit(ctx context.Context, progress Progress) (Result, error) {
	result := Result{plan: p}
	if err := p.checkReadersStay(ctx); err != nil {
		return result, err
	}
	if err := p.mirror(ctx, progress); err != nil {
		return result, err
	}
	var errs []error
	together := rand.Text()
	for _, step := range p.Steps {
		if ctx.Err() != nil {
			errs = append(errs, fmt.Errorf("stopped before %s %s", step.Component, step.pastTense()))
			break
		}
		finishing, end := finishingContext(ctx, progress)
		head, err := p.write(finishing, step, together)
		end()
		errs = append(errs, err)
		if head.Component != "" { // it is written, even if something went wrong after that
			result.Promoted = append(result.Promoted, head)
		}
		if err != nil && step.rollback == nil { // the next may need this one. The others of a rollback still go back
			break
		}
	}
	if len(p.Steps) == 0 && len(p.Skips) > 0 && len(p.resumes) > 0 {
		// The run that has promoted it may have been killed before it could do this.
		errs = append(errs, repo.BumpSerial(ctx, p.snapshot.Store, p.snapshot.Now()))
	}
	if len(result.Promoted) == len(p.Steps) && p.finish != nil {
		errs = append(errs, p.finish())
	}
	return result, errors.Join(errs...)
}

// checkReadersStay returns an error if the plan has encrypted secrets for a box that was forgotten since. A plan may
// wait long for its answer, and the box may have been stolen. It would read the bundle without any pointer.
func (p *Plan) checkReadersStay(ctx context.Context) error {
	var readers []contract.Label
	for _, step := range p.Steps {
		readers = append(readers, step.Readers...)
	}
	if len(readers) == 0 {
		return nil
	}
	s, err := p.snapshot.Again(ctx)
	if err != nil {
		return err
	}
	then, thenErr := p.snapshot.Roster(ctx)
	now, err := s.Roster(ctx)
	if err := cmp.Or(thenErr, err); err != nil {
		return err
	}
	for _, label := range readers {
		if then.Payload.Boxes[label].Fingerprint() != now.Payload.Boxes[label].Fingerprint() {
			err := fmt.Errorf("since this was planned, box %s was forgotten, which could read its secrets. Nothing was "+
				"promoted: ask for it again", label)
			return outcome.About(outcome.NoInput, err)
		}
	}
	return nil
}

func (s Step) pastTense() string {
	if s.rollback != nil {
		return "went back"
	}
	return "was promoted"
}

// mirror copies the bundles of the plan to the store, and makes their deltas.
func (p *Plan) mirror(ctx context.Context, progress Progress) error {
	for i := range p.Steps {
		step := &p.Steps[i]
		if step.rollback != nil {
			continue
		}
		report, end := progress.Copy("mirroring " + string(step.Component))
		err := step.upload.Mirror(ctx, p.snapshot.Store, report)
		end()
		if err != nil {
			return err
		}
		if !p.Rollout.Urgent { // a delta of a large program takes a minute
			step.upload.Release = deltas.Add(ctx, p.snapshot, step.head, step.upload, p.rows)
		}
	}
	return nil
}

// write signs and writes the pointer of one step. op is the id that the promotes of one plan share.
func (p *Plan) write(ctx context.Context, step Step, op string) (repo.Head, error) {
	r := p.snapshot.Repo
	if step.rollback != nil {
		return r.Rollback(ctx, step.head, *step.rollback)
	}
	head, err := r.Promote(ctx, step.head, repo.Promotion{
		Release: step.upload.Release, Manifest: step.upload.ManifestVersion, Op: op,
		Spread: step.Spread, Life: p.Rollout.Life, At: p.Rollout.At.Time, Urgent: p.Rollout.Urgent,
		Policy: step.Policy, Rollout: step.Rollout,
		Strand: p.Rollout.Strand, Untaken: step.unproven || status.Untaken(step.head.Pointer, p.rows),
	})
	if head.Component != "" {
		err = errors.Join(err, step.upload.Keep(ctx, r.Store))
	}
	return head, err
}

// finishTime is how long a write may go on after the command was stopped. A busy store takes that long, and a
// console kills its job only after 30 seconds.
const finishTime = 25 * time.Second

// finishingContext returns a context for a write that would be left half-done. It ends finishTime after ctx.
func finishingContext(ctx context.Context, progress Progress) (context.Context, context.CancelFunc) {
	write, end := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		progress.Status("finishing this step")
		select {
		case <-write.Done():
		case <-time.After(finishTime):
			end()
		}
	})
	return write, func() { stop(); end() }
}
