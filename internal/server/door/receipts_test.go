package door

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// A box reads the receipts of its fleet, writes only its own, and hears of a new one without asking again.
func TestReceipts(t *testing.T) {
	h := newHouse(t)
	open := func(label contract.Label, fleet, below string) store.Store {
		return h.client(h.server.URL+below, h.identity(h.token(label, fleet), nil))
	}
	witness, waiter, foreign := open("box-1", "", ""), open("box-2", "", ""), open("box-3", "acme", "")
	write := func(s store.Store, text string) error {
		_, err := store.PutBytes(t.Context(), s, contract.ReceiptKey("box-1"), []byte(text), store.Condition{})
		return err
	}
	read := func(s store.Store) (string, error) {
		object, err := s.Get(t.Context(), contract.ReceiptKey("box-1"), contract.MaxReport, "")
		return string(object.Data), err
	}
	if err := write(waiter, "forged"); !errors.Is(err, store.ErrDenied) {
		t.Errorf("another box writes it: %v", err)
	}
	if _, err := read(foreign); !errors.Is(err, store.ErrDenied) {
		t.Errorf("a box of another fleet reads it: %v", err)
	}
	boxes := []contract.Label{"box-1", "box-9"}
	changed, cursor, err := waiter.(store.ReceiptWaiter).WaitForReceipts(t.Context(), boxes, "")
	if err != nil || !slices.Equal(changed, boxes) {
		t.Fatalf("at first: %v, %v", changed, err)
	}
	for _, text := range []string{"baking", "passed"} {
		_, _ = read(waiter) // so the door has the one before
		var waiting sync.WaitGroup
		waiting.Go(func() {
			changed, cursor, err = waiter.(store.ReceiptWaiter).WaitForReceipts(t.Context(), boxes, cursor)
		})
		if err := write(witness, text); err != nil {
			t.Fatal(err)
		}
		waiting.Wait()
		if got, readErr := read(waiter); err != nil || !slices.Equal(changed, boxes[:1]) || got != text {
			t.Errorf("it hears of %v (%v), and reads %q (%v)", changed, err, got, readErr)
		}
	}
	many := slices.Repeat([]contract.Label{"box-1"}, contract.MaxGroup+1)
	if _, _, err := waiter.(store.ReceiptWaiter).WaitForReceipts(t.Context(), many, ""); !errors.Is(err, store.ErrDenied) {
		t.Errorf("too many boxes: %v", err)
	}
}

// countedReads is a store that has every object.
type countedReads struct {
	store.Store
	reads int
}

func (c *countedReads) Get(context.Context, string, int64, string) (store.Object, error) {
	c.reads++
	return store.Object{}, nil
}

// However many boxes ask, the store is asked once for each time that a receipt may be old. Nothing stays behind.
func TestReceiptsAreCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache, counted := newReceipts(), &countedReads{}
		for range 300 {
			if _, err := cache.get(t.Context(), t.Context(), counted, caller{label: "box-1"}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(contract.ReceiptCacheTime / 100)
		}
		short, cancel := context.WithTimeout(t.Context(), 2*contract.ReceiptCacheTime)
		defer cancel()
		changed, _ := cache.wait(short, t.Context(), "", []contract.Label{"box-1"}, 1)
		if counted.reads != 3 || len(changed)+len(cache.reads)+len(cache.waiters) > 0 {
			t.Errorf("%d reads, news of %v, and it keeps %+v", counted.reads, changed, cache)
		}
	})
}
