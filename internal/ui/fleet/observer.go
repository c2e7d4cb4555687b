package fleet

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
)

const (
	beat         = 2 * time.Second        // at most one reading begins in each
	boxesPerBeat = 10_000                 // a larger fleet is read less often
	mostBeats    = 3                      // from one reading to the next
	usableFor    = 10 * time.Second       // it is still given at once, while the next one is read
	quickRead    = 100 * time.Millisecond // nobody notices if they wait for that
	patience     = 10 * time.Second       // for a new reading, if there is an old one
	readTime     = 2 * time.Minute        // the first look at a large fleet is slow, above all on a busy machine
)

// ErrSlow is why a reading is stale while the next one is under way.
var ErrSlow = errors.New("the store is slow to answer")

// An Observer reads a deployment for all who look at it, once for all of them. While nobody looks, it reads nothing.
type Observer struct {
	Open func() (*repo.Repo, error)

	mu      sync.Mutex
	last    *Reading      // nil until one has succeeded
	failure error         // of the last try
	ended   time.Time     // when that ended; zero if the deployment was changed since it began
	due     time.Time     // when the next may begin; zero like ended
	took    time.Duration // how long it took
	reading chan struct{} // is closed when the try ends that is under way; nil if none is
	began   time.Time     // that one
	changes int           // counts the calls of Changed

	repo *repo.Repo // belongs to the try that is under way. It has the heartbeats that were checked before
}

// Changed says that the deployment was changed. Whoever asks from now on gets a reading that began later.
func (o *Observer) Changed() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.changes++
	o.ended = time.Time{}
	o.due = time.Time{}
}

// Reading returns the deployment as it is, or was a moment ago. If it can't be read, an earlier reading says so.
func (o *Observer) Reading(ctx context.Context) (*Reading, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for asked := time.Now(); !asked.Before(o.due); {
		if o.reading == nil {
			o.reading = make(chan struct{})
			o.began = time.Now()
			go o.read(o.last, o.changes)
		}
		if o.took > quickRead && asked.Sub(o.ended) < usableFor {
			break
		}
		done, last := o.reading, o.last
		var impatient <-chan time.Time
		if last != nil { // from when the try began: while the store hangs, each page would wait anew
			impatient = time.After(time.Until(o.began.Add(patience)))
		}
		o.mu.Unlock()
		select {
		case <-done:
			o.mu.Lock()
		case <-impatient:
			o.mu.Lock()
			return last.Stale(ErrSlow), nil
		case <-ctx.Done():
			o.mu.Lock()
			return nil, ctx.Err()
		}
	}
	return o.latest()
}

// Latest returns what came of the last try that has ended, however long ago, and waits for nothing.
func (o *Observer) Latest() (*Reading, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.latest()
}

func (o *Observer) latest() (*Reading, error) {
	if o.failure == nil && o.last == nil {
		return nil, ErrSlow
	}
	if o.failure != nil && o.last != nil {
		return o.last.Stale(o.failure), nil
	}
	return o.last, o.failure
}

// read makes one try. Those who wait for it may go, and the others go on to wait: so it has a context of its own.
func (o *Observer) read(last *Reading, changes int) {
	ctx, cancel := context.WithTimeout(context.Background(), readTime)
	defer cancel()
	began := time.Now()
	next, err := o.look(ctx, last)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failure = err; err == nil {
		o.last = next
	}
	o.took = time.Since(began)
	if changes == o.changes {
		o.ended = time.Now()
		o.due = o.dueAfter(began)
	}
	close(o.reading)
	o.reading = nil
}

// firstBeat has a monotonic clock, which Truncate would lose.
var firstBeat = time.Now()

// dueAfter returns when the next try may begin. That is at a beat, and does not depend on how long a try takes: counted
// from its end, many who ask would begin the next sooner than one, and cost the store more.
func (o *Observer) dueAfter(began time.Time) time.Time {
	beats := 1
	if o.last != nil {
		beats = min(1+o.last.Counts.All/boxesPerBeat, mostBeats)
	}
	due := began.Add(time.Duration(beats)*beat - began.Sub(firstBeat)%beat)
	for !due.After(o.ended) {
		due = due.Add(beat)
	}
	return due
}

func (o *Observer) look(ctx context.Context, last *Reading) (*Reading, error) {
	opened, err := o.Open() // again each time: the home may have another store by now
	if err != nil {
		return nil, err
	}
	if o.repo == nil || o.repo.Store.String() != opened.Store.String() ||
		!bytes.Equal(o.repo.Home.Deployment.Enrolment, opened.Home.Deployment.Enrolment) {
		o.repo = opened
	}
	var notices []string
	var noting sync.Mutex
	s, err := o.repo.WithNotice(func(text string) {
		noting.Lock()
		defer noting.Unlock()
		notices = append(notices, text)
	}).Snapshot(ctx)
	if contract.IsUpgrade(err) && s != nil { // what this build is able to read is still worth showing
		s.Notice("The console needs a newer sluice: " + err.Error())
	} else if err != nil {
		return nil, err
	}
	next, err := Read(ctx, s, last)
	if err != nil {
		return nil, err
	}
	for _, text := range notices[:min(len(notices), maxNotices)] {
		next.advise(errors.New(text))
	}
	return next, nil
}

// maxNotices is how many of them a reading has: each box may cause one.
const maxNotices = 10
