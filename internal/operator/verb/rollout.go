package verb

import (
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
)

// A Rollout says how boxes take a promote.
type Rollout struct {
	Spread *time.Duration      // within which all boxes begin; nil: by their number
	Urgent bool                // boxes don't wait for their windows
	Life   *time.Duration      // until the pointer expires; 0: never; nil: as before
	At     contract.Time       // the promote time that a plan has shown; zero: now
	Strand bool                // also if boxes are too old to read the pointer
	Waves  *contract.WaveSizes // nil: as before
	Bake   *time.Duration      // the same
	Guard  Guard
}

// A Guard follows the boxes of a promote, and rolls it back once too many have failed.
type Guard struct {
	Wait      bool
	HaltAfter int // accepted boxes; 0: it only watches
	Timeout   time.Duration
	Patient   bool // Timeout counts from the last turn of a box, and not from the promote
}

// Follows reports whether the command waits for the boxes.
func (g Guard) Follows() bool { return g.Wait || g.HaltAfter > 0 }

// maxAhead is how far ahead Rollout.At may be. Boxes act on a promote when they see it, and do not wait for its time.
const maxAhead = 5 * time.Minute

// check returns what is wrong with a rollout, without looking at the store.
func (r Rollout) check() error {
	switch {
	case r.Spread != nil && (*r.Spread < 0 || contract.Duration(*r.Spread) > contract.MaxSpread):
		return outcome.Usage("-spread must be between 0 and %gh", time.Duration(contract.MaxSpread).Hours())
	case r.Spread != nil && *r.Spread > 0 && r.Urgent:
		return outcome.Usage("-now is for what can't wait: leave out -spread")
	case r.Urgent && (r.Bake != nil || r.Waves != nil && len(*r.Waves) > 0):
		return outcome.Usage("-now is for what can't wait: leave out -waves and -bake")
	case r.Bake != nil && r.Waves != nil && len(*r.Waves) == 0:
		return outcome.Usage("-bake is the time between two waves, and -waves none has none: give one of them")
	case r.Bake != nil && (*r.Bake < 0 || contract.Duration(*r.Bake) > contract.MaxBake):
		return outcome.Usage("-bake must be between 0 and %gh", time.Duration(contract.MaxBake).Hours())
	case time.Until(r.At.Time) > maxAhead:
		return outcome.Usage("-at must be the time that -plan has just printed: %s is more than %s ahead", r.At,
			phrase.Exact(maxAhead))
	case r.Guard.Timeout < 0 || r.Guard.Timeout == 0 && r.Guard.Follows():
		return outcome.Usage("-timeout %s: it must be positive", r.Guard.Timeout)
	}
	return nil
}

// changesNothing is the one rule for a request that names no release of its own: it leaves a channel alone that has the
// same content, unless it asks for a time, for urgency that it lacks, for other waves, or for an expiry that is due. So
// a timer can repeat it.
func (r Rollout) changesNothing(head repo.Head, sameContent bool, now time.Time) bool {
	hurries := r.Urgent && !head.Payload.Urgent
	return sameContent && !hurries && r.At.IsZero() && !r.renews(head, now) && !r.changesPolicy(head)
}

func (r Rollout) changesPolicy(head repo.Head) bool {
	_, _, next := r.policy(head, head.Deployment)
	if had := head.Payload.Policy; had != nil && next != nil {
		return had.Bake != next.Bake || !slices.Equal(had.Waves, next.Waves)
	}
	return head.Payload.Policy != next
}

// life returns how long a promote in the place of a head is valid; not positive if it never expires.
func (r Rollout) life(head repo.Head) time.Duration {
	if r.Life != nil {
		return *r.Life
	}
	return head.Payload.Life()
}

// renews reports whether the rollout gives a pointer another lifetime, or the same one when half of it is over. A timer
// with -expires then keeps its channel alive, without a promote at each run.
func (r Rollout) renews(head repo.Head, now time.Time) bool {
	expires := head.Payload.ExpiresAt
	switch {
	case r.Life == nil:
		return false
	case expires.IsZero():
		return *r.Life > 0
	}
	return *r.Life != head.Payload.Life() || expires.Sub(now) < *r.Life/2
}

// spread returns the spread of a promote in the place of a head, given the usual one. No box should begin after the
// pointer has expired.
func (r Rollout) spread(usual time.Duration, head repo.Head) (time.Duration, error) {
	life := r.life(head)
	switch {
	case r.Urgent:
		return 0, nil
	case r.Spread == nil && life > 0:
		return min(usual, life/2), nil
	case r.Spread == nil:
		return usual, nil
	case life > 0 && *r.Spread >= life:
		return 0, outcome.Usage("-spread must be shorter than %s, after which the pointer expires: some boxes would "+
			"begin too late. Or give it longer with -expires", phrase.Exact(life))
	}
	return *r.Spread, nil
}
