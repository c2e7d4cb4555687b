package fetch

import (
	"context"
	"slices"
	"sync"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// receiptNews hears from a door which of some boxes have written new receipts. It only saves time: without it, a turn
// asks by itself.
type receiptNews struct {
	watched []contract.Label
	stop    func() // nil if it does not listen

	mu      sync.Mutex
	changed []contract.Label
}

// Pauses between two requests for news.
const (
	newsPause      = 200 * time.Millisecond
	newsRetryPause = 30 * time.Second
)

// listen changes which boxes it hears of. It wakes who waits on a channel of one.
func (n *receiptNews) listen(ctx context.Context, s store.Store, labels []contract.Label, waiter chan struct{}) {
	door, tells := s.(store.ReceiptWaiter)
	if !tells || slices.Equal(labels, n.watched) {
		return
	}
	if n.stop != nil {
		n.stop()
		n.stop = nil
	}
	if n.watched = labels; len(labels) == 0 {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	var listening sync.WaitGroup
	n.stop = func() {
		cancel()
		listening.Wait()
	}
	listening.Go(func() {
		for cursor := ""; ctx.Err() == nil; {
			changed, next, err := door.WaitForReceipts(ctx, labels, cursor)
			pause := newsRetryPause
			if err == nil {
				cursor = next
				pause = newsPause
				n.add(changed)
				wake(waiter)
			}
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	})
}

func (n *receiptNews) add(labels []contract.Label) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.changed = slices.Compact(slices.Sorted(slices.Values(append(n.changed, labels...))))
}

func (n *receiptNews) take() []contract.Label {
	n.mu.Lock()
	defer n.mu.Unlock()
	changed := n.changed
	n.changed = nil
	return changed
}
