package fetch

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// When a pointer is read. A replica of the store may show the old one for a while
// after the bell, so it is read again, each time after twice as long.
const (
	firstRead = time.Second // after the bell
	lastRead  = time.Hour   // the longest, without a bell
	retryRead = time.Minute // the longest, while it can't be read
)

// news is what the store shows on the channel of a component.
type news struct {
	known   bool // something was read, though there may be no pointer
	channel contract.Channel
	raw     []byte // the envelope as it came
	pointer *trust.Pointer
	set     trust.Set      // that vouched for it: root's, or one that was walked to from there
	steps   map[int][]byte // the documents of that walk

	next  time.Time // when it is read again
	pause time.Duration
	err   error // why it could not be read last
}

// expect has the pointer read at once, and then again and again.
func (n *news) expect() { n.next, n.pause = time.Time{}, firstRead }

func (n *news) due(now time.Time) bool { return !now.Before(n.next) }

// listenTo reads the pointer of a channel if that is due. What can't be read, or
// does not count, changes nothing, and is told until there is better news.
func (c *component) listenTo(ctx context.Context, ch contract.Channel) error {
	n := &c.news
	if n.channel != ch {
		*n = news{channel: ch}
		n.expect()
	}
	if !n.due(time.Now()) {
		return n.err
	}
	n.err = c.read(ctx, n)
	most := lastRead
	if n.err != nil {
		most = retryRead
	}
	n.pause = min(n.pause, most)
	n.next = time.Now().Add(n.pause)
	n.pause *= 2
	return n.err
}

// read reads the pointer, and the trust documents from root's newest to the one
// that vouches for it.
func (c *component) read(ctx context.Context, n *news) error {
	var o store.Object
	err := c.request(ctx, func(ctx context.Context) (err error) {
		o, err = store.Pointer(ctx, c.Store, contract.Spoken, c.state.Name, n.channel)
		return err
	})
	if store.IsNotExist(err) {
		n.known, n.raw, n.pointer = true, nil, nil
		return nil
	}
	if err != nil {
		return err
	}
	own, err := c.state.Trust()
	if err != nil {
		return err
	}
	steps := map[int][]byte{}
	document := func(n int) ([]byte, error) { return c.document(ctx, n) }
	set, err := own.Walk(document, func(next trust.Set, data []byte) error {
		steps[next.Number] = data
		return nil
	})
	if err != nil {
		return err
	}
	p, err := set.Pointer(o.Data, c.state.Name, n.channel)
	if err != nil {
		return c.missing(ctx, set.Number, err)
	}
	n.set, n.steps = set, steps
	if n.pointer != nil && p.PromotedAt.Before(n.pointer.PromotedAt.Time) {
		// A replica that lags. The newest counts, unless its keys do no more.
		if newest, err := set.Pointer(n.raw, c.state.Name, n.channel); err == nil {
			n.pointer = &newest
			return nil
		}
	}
	n.known, n.raw, n.pointer = true, o.Data, &p
	return nil
}

// request makes one small request.
func (c *component) request(ctx context.Context, do func(context.Context) error) error {
	c.moved.Store(true)
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	return do(ctx)
}

// document reads trust document n.
func (c *component) document(ctx context.Context, n int) (data []byte, err error) {
	err = c.request(ctx, func(ctx context.Context) error {
		data, err = store.TrustDocument(ctx, c.Store, n)
		return err
	})
	return data, err
}

// gapProbe is how far after a chain's end a document is looked for that it should
// have led to. A box may not list the store.
const gapProbe = 16

// missing says, of a pointer that the end of the chain does not vouch for, whether
// it is the chain that lacks a link.
func (c *component) missing(ctx context.Context, end int, bad error) error {
	var e *outcome.Error
	if !errors.As(bad, &e) || e.Code != reason.BadSignature {
		return bad
	}
	for n := end + 2; n <= end+gapProbe; n++ {
		if _, err := c.document(ctx, n); err == nil {
			return fmt.Errorf("%w; the store has trust document %d and not %d, which leads to it: "+
				"its operator has to restore it", bad, n, end+1)
		} else if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return bad
}
