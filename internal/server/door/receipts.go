package door

import (
	"context"
	"sync"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// receipts serves what thousands of boxes read of a few witnesses, and tells them when that changes.
type receipts struct {
	mu      sync.Mutex
	reads   map[caller]*receiptRead
	written map[caller]int64 // when each box has last written through this door, in nanoseconds since 1970
	waiters map[caller]map[chan struct{}]bool
	clock   int64 // the last of those times that was given out: they never go back
}

// A receiptRead is one request to the store, for all who ask within contract.ReceiptCacheTime of its beginning.
type receiptRead struct {
	began  time.Time
	done   chan struct{}
	object store.Object
	err    error
}

func newReceipts() *receipts {
	return &receipts{reads: map[caller]*receiptRead{}, written: map[caller]int64{},
		waiters: map[caller]map[chan struct{}]bool{}}
}

// get returns the receipt of a box. life ends when the door closes.
func (r *receipts) get(ctx, life context.Context, s store.Store, box caller) (store.Object, error) {
	r.mu.Lock()
	read := r.reads[box]
	if read == nil || time.Since(read.began) >= contract.ReceiptCacheTime {
		read = &receiptRead{began: time.Now(), done: make(chan struct{})}
		r.reads[box] = read
		go r.read(life, s, box, read)
	}
	r.mu.Unlock()
	select {
	case <-read.done:
		return read.object, read.err
	case <-ctx.Done():
		return store.Object{}, ctx.Err()
	}
}

func (r *receipts) read(ctx context.Context, s store.Store, box caller, read *receiptRead) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	read.object, read.err = s.Get(ctx, contract.ReceiptKey(box.label), contract.MaxReport, "")
	close(read.done)
	time.AfterFunc(contract.ReceiptCacheTime, func() { // a box can ask for any name
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.reads[box] == read {
			delete(r.reads, box)
		}
	})
}

// now returns a time that is later than all before. The lock is held.
func (r *receipts) now() int64 {
	r.clock = max(r.clock+1, time.Now().UnixNano())
	return r.clock
}

// wrote notes that a box has written its receipt.
func (r *receipts) wrote(box caller) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.reads, box)
	r.written[box] = r.now()
	for waiter := range r.waiters[box] {
		select {
		case waiter <- struct{}{}:
		default:
		}
	}
}

// wait returns those of some boxes that have written since a cursor, as soon as there are any or ctx ends, and the next
// cursor. For cursor 0 it returns all: their receipts may have changed since the caller read them. It asks the store
// nothing, so it misses what comes through another door.
func (r *receipts) wait(ctx, life context.Context, fleet string, labels []contract.Label,
	cursor int64) (changed []contract.Label, next int64) {
	woken := make(chan struct{}, 1)
	r.subscribe(fleet, labels, woken, true)
	defer r.subscribe(fleet, labels, woken, false)
	for over := false; ; {
		r.mu.Lock()
		for _, label := range labels {
			if cursor == 0 || r.written[caller{label, fleet}] > cursor {
				changed = append(changed, label)
			}
		}
		next = r.now()
		r.mu.Unlock()
		if len(changed) > 0 || over {
			return changed, next
		}
		select {
		case <-woken:
		case <-ctx.Done():
			over = true
		case <-life.Done():
			over = true
		}
	}
}

func (r *receipts) subscribe(fleet string, labels []contract.Label, woken chan struct{}, on bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, label := range labels {
		box := caller{label, fleet}
		if r.waiters[box] == nil {
			r.waiters[box] = map[chan struct{}]bool{}
		}
		if r.waiters[box][woken] = true; !on {
			delete(r.waiters[box], woken)
		}
		if len(r.waiters[box]) == 0 {
			delete(r.waiters, box)
		}
	}
}
