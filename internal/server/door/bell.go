package door

import (
	"context"
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// bells holds the control/serial of each fleet that boxes wait for. However many boxes
// wait, only one reader asks the store.
type bells struct {
	poll time.Duration

	mu   sync.Mutex
	each map[string]*ring
}

// A ring is one bell. The door reads it as long as a box waits for it.
type ring struct {
	waiting atomic.Int64 // grows only while bells.mu is held
	stop    context.CancelFunc
	last    *sound
	err     error // of the last read
}

// A sound is what a bell says until it changes. Thousands of boxes hear the next one at once, so they need no lock
// for it.
type sound struct {
	object store.Object
	read   bool // object is set
	over   chan struct{}
	next   *sound // set when over is closed
}

// wait returns a fleet's bell as soon as its ETag differs from unless. If ctx ends
// first, or the door closes, the error is ErrNotModified.
func (b *bells) wait(ctx, closing context.Context, fleet string, s store.Store, unless string) (store.Object, error) {
	b.mu.Lock()
	r := b.each[fleet]
	if r == nil {
		life, stop := context.WithCancel(closing)
		r = &ring{last: &sound{over: make(chan struct{})}, stop: stop}
		b.each[fleet] = r
		go repeat(life, b.poll, func() { b.listen(life, r, s) })
	}
	r.waiting.Add(1)
	heard := r.last
	b.mu.Unlock()
	defer b.leave(fleet, r)
	for !heard.read || heard.object.ETag == unless {
		select {
		case <-heard.over:
			heard = heard.next
		case <-ctx.Done():
			b.mu.Lock()
			defer b.mu.Unlock()
			if r.err != nil { // it may have rung: the box must ask again
				return store.Object{}, r.err
			}
			return store.Object{}, store.ErrNotModified
		case <-closing.Done():
			return store.Object{}, store.ErrNotModified
		}
	}
	if heard.object.ETag == "" {
		return heard.object, fs.ErrNotExist
	}
	return heard.object, nil
}

// leave stops a bell that nobody waits for any more.
func (b *bells) leave(fleet string, r *ring) {
	if r.waiting.Add(-1) > 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.waiting.Load() == 0 && b.each[fleet] == r {
		r.stop()
		delete(b.each, fleet)
	}
}

// repeat calls do now, and then again and again until ctx ends.
func repeat(ctx context.Context, every time.Duration, do func()) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		do()
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

func (b *bells) listen(ctx context.Context, r *ring, s store.Store) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	b.mu.Lock()
	last := r.last
	b.mu.Unlock()
	o, err := s.Get(ctx, contract.SerialKey, contract.MaxSerial, last.object.ETag)
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case errors.Is(err, store.ErrNotModified):
		r.err = nil
		return
	case err != nil && !store.IsNotExist(err):
		r.err = err // the object stays: a store that fails for a moment must not wake all boxes
		return
	}
	r.err = nil
	if last.read && o.ETag == last.object.ETag {
		return
	}
	r.last = &sound{object: o, read: true, over: make(chan struct{})}
	last.next = r.last
	close(last.over)
}
