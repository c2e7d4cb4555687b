package fetch

import (
	"context"
	"errors"
	"sync"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// Watch follows the box's components until ctx ends. A poll that finds
// nothing writes nothing.
func (f *Fetcher) Watch(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f.began = time.Now()
	f.heart.news = make(chan struct{}, 1)
	f.heart.looked = make(chan struct{}, 1)
	f.stirred = make(chan struct{}, 1)
	all.Go(func() { f.pulse(ctx) })
	heard := make(chan error)
	all.Go(func() { f.listen(ctx, heard) })
	changed := time.Now()
	watched := map[*component]bool{}
	var k contact
	var inspector inspector
	for {
		news := f.inspect(&inspector, time.Now())
		if f.Salvaged && f.inspected().mistake == nil {
			f.Log.Info("box.conf is valid again: exiting, to be restarted with its settings")
			return nil
		}
		followed, err := f.followed()
		if err != nil {
			f.Log.Debug(err.Error())
		}
		alive := true
		for _, c := range followed {
			if !watched[c] { // one that is followed no more says so, and is ready for when it is again
				watched[c] = true
				all.Go(func() { c.watch(ctx) })
			}
			alive = alive && c.moved.Load()
		}
		if news {
			for c := range watched {
				wake(c.reinspected)
			}
		}
		if alive { // one that hangs is noticed by the watchdog
			for _, c := range followed {
				c.moved.Store(false)
			}
			f.Beat()
		}
		f.show(&k, followed)
		select {
		case <-ctx.Done():
			return nil
		case <-f.at(time.Now().Add(pace(f.Box.Poll, time.Since(changed)))):
		case <-f.stirred:
			changed = time.Now()
		case err := <-heard:
			changed = time.Now()
			if err == nil && k.deaf != nil {
				f.returns.Add(1)
			}
			if err == nil {
				f.witness.rung.Store(true)
			}
			k.heard(err)
			for _, c := range followed {
				if err == nil {
					c.ring()
				}
			}
		}
	}
}

// at sends about a time. All that Watch waits for falls due together: each time that a box at rest wakes up costs it.
func (f *Fetcher) at(t time.Time) <-chan time.Time {
	return time.After(time.Until(f.began.Add(t.Sub(f.began).Round(min(f.Box.Poll, lookMost)))))
}

// maxListenRetry is the longest that a bell is not listened to after it could not
// be heard, unless the box polls more seldom.
const maxListenRetry = 15 * time.Second

// How often a store is asked that can't tell by itself. Each time costs a request, and next to none brings news.
const (
	busy     = time.Hour        // after a change another one may follow: the box asks as often as its owner says
	mostPoll = 30 * time.Second // then ever more seldom, up to this
	slowing  = 120              // of how much longer it has been quiet than that, the box waits this part
)

// interval returns how long to wait until the store is asked again, after it has been quiet for some time.
func interval(poll, quiet time.Duration) time.Duration {
	return max(poll, min(mostPoll, (quiet-busy)/slowing))
}

// listen tells of the bell: nil when it has rung, or can be heard again, and
// otherwise why it can't be heard. However fast the store answers, it is not asked
// more often than the box polls.
func (f *Fetcher) listen(ctx context.Context, heard chan<- error) {
	next, at := interval, f.at
	ask := func(ctx context.Context, limit int64, unless string) (store.Object, error) {
		ctx, cancel := context.WithTimeout(ctx, requestLimit)
		defer cancel()
		return f.Store.Get(ctx, contract.SerialKey, limit, unless)
	}
	if w, ok := f.Store.(store.Waiter); ok {
		ask = w.Wait
		next = func(poll, _ time.Duration) time.Duration { return poll }
		at = func(t time.Time) <-chan time.Time { return time.After(time.Until(t)) } // it hears nothing until it asks
	}
	etag, pause, deaf, changed := "", f.Box.Poll, false, time.Now()
	for ctx.Err() == nil {
		began := time.Now()
		o, err := ask(ctx, contract.MaxSerial, etag)
		rung := err == nil
		switch {
		case rung:
			etag, changed = o.ETag, began
		case errors.Is(err, store.ErrNotModified):
			err = nil
		case store.IsNotExist(err): // every deployment has a bell
			err = outcome.Config("%s holds no deployment: is SLUICE_STORE right, and mounted? It has no %q", f.Store,
				contract.SerialKey)
		}
		if rung || err != nil || deaf {
			select {
			case heard <- err:
			case <-ctx.Done():
			}
		}
		if deaf = err != nil; deaf {
			pause = max(f.Box.Poll, min(2*pause, maxListenRetry))
		} else {
			pause = next(f.Box.Poll, time.Since(changed))
		}
		select {
		case <-at(began.Add(pause)):
		case <-ctx.Done():
		}
	}
}
