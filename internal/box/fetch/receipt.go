package fetch

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/internal/waves"
)

// This file is the box as a witness and as a member of a group: what it tells other boxes. turn.go is what it hears.

// How often a promote is looked at while it bakes. A probe that has yet to pass may do so at any moment.
const (
	leastBakeLook = 500 * time.Millisecond
	mostBakeLook  = 10 * time.Second
)

// How soon a receipt is written again, if the bell does not ring before.
const (
	retryWrite    = 5 * time.Second // after the store did not answer: others may wait for it
	retryReceipts = time.Hour       // after it has refused it
)

// A witness keeps the box's receipt.
type witness struct {
	rung atomic.Bool // the bell has, since the last write: the store may have been restored, or may allow it now

	unknown atomic.Bool // the store has no place for receipts, as an old door. So it shows none of a failure, either

	mu           sync.Mutex // held while the receipt is written
	ledger       *waves.Ledger
	saved        time.Time // when the ledger was
	unsaved      bool      // the last try has failed
	savedEntries map[contract.Target]contract.ReceiptEntry
	group        contract.GroupName
	alive        contract.Time
	down         []contract.Component
	rolling      bool      // as root's records tell
	written      []byte    // the receipt that the store has; nil: not known
	able         bool      // the box has written and read one
	refused      bool      // the store has refused one, which is logged once
	retry        time.Time // when a write that has failed is tried again; zero: none has
	next         time.Time // when a bake is looked at again; zero: nothing bakes

	claimsMu sync.Mutex
	claims   map[contract.Component]bool // those that are about to roll, or have asked root to
}

func (w *witness) claimed() bool {
	w.claimsMu.Lock()
	defer w.claimsMu.Unlock()
	return len(w.claims) > 0
}

func (w *witness) setClaim(name contract.Component, claims bool) (changed bool) {
	w.claimsMu.Lock()
	defer w.claimsMu.Unlock()
	changed = w.claims[name] != claims
	if w.claims == nil {
		w.claims = map[contract.Component]bool{}
	}
	if w.claims[name] = true; !claims {
		delete(w.claims, name)
	}
	return changed
}

// signOfLife returns the time that the receipt of a member has. It changes in time for each regular heartbeat.
func (w *witness) signOfLife(now time.Time) contract.Time {
	if w.group == "" {
		return contract.Time{}
	}
	if now.Round(0).Sub(w.alive.Time).Abs() >= heartInterval/2 {
		w.alive = contract.At(now.Round(0))
	}
	return w.alive
}

// due returns when the receipt needs attention at the latest, given another time.
func (w *witness) due(at time.Time) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, t := range []time.Time{w.next, w.retry} {
		if !t.IsZero() && t.Before(at) {
			// It stays in the past for as long as no heartbeat can be made.
			at = slices.MaxFunc([]time.Time{t, time.Now().Add(leastBakeLook)}, time.Time.Compare)
		}
	}
	return at
}

// A testimony is what a receipt is made from.
type testimony struct {
	beat     contract.Heartbeat
	key      ed25519.PrivateKey
	pointers map[contract.Component]*contract.Pointer
	claimed  bool // before the heartbeat was read. A claim that has ended since may hide a roll that it does not show
}

// testify brings the receipt up to date, and returns what the heartbeat may say that the box speaks. A box for which
// nobody waits writes one receipt when it starts, to find out whether it can.
func (f *Fetcher) testify(ctx context.Context, t testimony, now time.Time) contract.Speaks {
	w := &f.witness
	w.mu.Lock()
	defer w.mu.Unlock()
	awaited := f.observe(t, now)
	watches := !f.began.IsZero()                 // `fetch once` ends before any bake does
	refusedIdly := w.retry.Sub(now) > heartRetry // when nobody waited for it
	if w.rung.Swap(false) && (awaited || !w.able) || awaited && refusedIdly {
		w.written = nil
		w.retry = time.Time{}
	}
	if (awaited || watches) && !now.Before(w.retry) {
		err := f.writeReceipt(ctx, t.beat.Deployment, t.key)
		if err == nil && watches && !w.able {
			err = f.readOwnReceipt(ctx)
			w.able = err == nil
		}
		f.noteReceipt(err, awaited, now)
	}
	if w.able {
		return contract.Spoken
	}
	speaks := maps.Clone(contract.Spoken)
	delete(speaks, contract.ReceiptLadder)
	return speaks
}

// noteReceipt notes how a write has ended. An old door does not know receipts, and an old policy denies them.
func (f *Fetcher) noteReceipt(err error, awaited bool, now time.Time) {
	w := &f.witness
	switch {
	case err == nil:
		w.retry = time.Time{}
		w.unknown.Store(false)
	case errors.Is(err, store.ErrDenied) || store.IsNotExist(err):
		w.unknown.Store(store.IsNotExist(err))
		if w.able || !w.refused {
			f.Log.Info(fmt.Sprintf("this box can't take part in waves or groups: %s", err))
		}
		w.able = false
		w.refused = true
		w.retry = now.Add(retryReceipts)
		if awaited { // a credential may have expired for a moment, and others must hear of a failure
			w.retry = now.Add(heartRetry)
		}
	default:
		f.Log.Debug(fmt.Sprintf("the receipt can't be published: %s", err)) // the heartbeat tells of the store
		w.retry = now.Add(heartRetry)
		if awaited {
			w.retry = now.Add(retryWrite)
		}
	}
}

// observe enters in the ledger how the promotes are doing for which other boxes wait, and reports whether there are
// any.
func (f *Fetcher) observe(t testimony, now time.Time) (awaited bool) {
	w := &f.witness
	f.loadLedger()
	group, err := config.Group(f.Root, t.beat.Label)
	if err == nil { // otherwise the components say so
		w.group = group.Name
	}
	var pointers []contract.Pointer
	for name, p := range t.pointers {
		if p == nil || t.beat.Components[name].Channel != string(p.Channel) {
			continue
		}
		if needed := w.group != "" || waves.PlaceOf(*p, t.beat.Label).Witness; needed || w.ledger.Tracks(*p) {
			awaited = awaited || needed
			pointers = append(pointers, *p)
		}
	}
	w.ledger.Keep(func(target contract.Target) bool {
		own := t.beat.Components[target.Component]
		return own.Channel == string(target.Channel) && !own.Gone
	})
	w.next = time.Time{}
	w.down = nil
	w.rolling = false
	if len(pointers) > 0 || w.group != "" {
		f.observeRows(t, pointers, now)
	}
	f.saveLedger(now)
	return awaited || w.group != ""
}

func (f *Fetcher) observeRows(t testimony, pointers []contract.Pointer, now time.Time) {
	w := &f.witness
	rows := status.OwnRows(t.beat, t.pointers, now)
	if w.group != "" {
		w.down = status.DownComponents(rows)
		w.rolling = t.claimed || slices.ContainsFunc(rows, status.Row.Restarts)
		for name := range t.beat.Components {
			_, told := t.pointers[name]
			w.rolling = w.rolling || handedOver(record.State{Root: f.Root, Name: name}, told, now)
		}
	}
	uptime := record.Uptime()
	if f.uptime != nil {
		uptime = f.uptime()
	}
	for _, p := range pointers {
		o := waves.Observation{Standing: status.StandingOf(rows, p), Now: now, Uptime: uptime, Probed: uptime}
		if o.Standing == contract.StandingBaking && !w.ledger.HasPassed(p) {
			for _, name := range affected(p, t.beat.Label) {
				o.Probed = min(o.Probed, record.State{Root: f.Root, Name: name}.ProbedUntil(uptime))
			}
		}
		if left, bakes := w.ledger.Observe(p, o); bakes {
			at := now.Add(min(max(left, leastBakeLook), mostBakeLook))
			if w.next.IsZero() || at.Before(w.next) {
				w.next = at
			}
		}
	}
}

// handOverTime is longer than apply takes to begin with what is staged.
const handOverTime = 2 * time.Minute

// handedOver reports whether root is about to roll a component although no claim says so: fetch has restarted and not
// looked yet, or a newer promote has taken the place of the one that root has.
func handedOver(state record.State, looked bool, now time.Time) bool {
	result := record.Optional[contract.Result](state, layout.Result)
	open := func(promote contract.Tuple) bool { // a later one may have ended since, with nothing to stage
		isIt := func(e contract.Ended) bool { return e.Equal(promote) }
		return result == nil || !slices.ContainsFunc(result.Endings(), isIt)
	}
	if pending := record.Optional[contract.Pending](state, layout.Pending); !looked && pending != nil {
		return pending.Asked && open(pending.Tuple)
	}
	file, err := os.Lstat(state.Path(layout.StagedRecord))
	if err != nil || now.Sub(file.ModTime()).Abs() > handOverTime {
		return false
	}
	staged := record.Optional[contract.Staged](state, layout.StagedRecord)
	return staged != nil && open(staged.Tuple)
}

// affected returns the components that a promote changes on a box.
func affected(p contract.Pointer, label contract.Label) []contract.Component {
	if p.Component != layout.Box {
		return []contract.Component{p.Component}
	}
	return slices.Collect(maps.Keys(p.Rollout().ChangesOn(label)))
}

// ledgerState is the component in whose folder the ledger is: the only one that a box always follows.
func (f *Fetcher) ledgerState() record.State {
	return record.State{Root: f.Root, Disk: f.Disk, Name: layout.Pipeline}
}

func (f *Fetcher) loadLedger() {
	w := &f.witness
	if w.ledger != nil {
		return
	}
	w.ledger = waves.NewLedger(nil)
	if recorded := record.Optional[contract.Bakes](f.ledgerState(), layout.Bakes); recorded != nil {
		w.ledger = waves.NewLedger(recorded.Bakes)
	}
	w.savedEntries = w.ledger.Entries(true)
}

// saveLedger writes the ledger when a standing has changed, and now and then while something bakes.
func (f *Fetcher) saveLedger(now time.Time) {
	w := &f.witness
	entries := w.ledger.Entries(true)
	if maps.Equal(entries, w.savedEntries) && (w.next.IsZero() || now.Sub(w.saved) < noteInterval) {
		return
	}
	data := contract.EncodeRecord(contract.Bakes{Schema: contract.One, Bakes: w.ledger.Bakes})
	err := f.flushing().WriteFile(f.ledgerState().Path(layout.Bakes), data, 0o640)
	if err != nil && !w.unsaved {
		f.Log.Warn(err.Error())
	}
	if w.unsaved = err != nil; !w.unsaved {
		w.savedEntries = entries
		w.saved = now
	}
}

// flushing returns the disk for what can't be had again after a power cut: a failure, and a pause.
func (f *Fetcher) flushing() *durable.Disk {
	return &durable.Disk{Fault: f.Disk.Fault, Replace: f.Disk.Replace}
}

// writeReceipt writes the receipt, unless the store has it. The witness is locked.
func (f *Fetcher) writeReceipt(ctx context.Context, id contract.DeploymentID, key ed25519.PrivateKey) error {
	w := &f.witness
	label := contract.Label(f.Box.Label)
	receipt := contract.Receipt{Schema: contract.One, Deployment: id, Label: label, Group: w.group, Down: w.down,
		Rolling: w.rolling || w.claimed(), At: w.signOfLife(time.Now()), Promotes: w.ledger.Entries(w.group != "")}.Encode()
	if bytes.Equal(receipt, w.written) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	w.written = nil // a write that fails may have happened
	signed := trust.Sign(contract.ReceiptLadder, receipt, key).Encode()
	if _, err := store.PutBytes(ctx, f.Store, contract.ReceiptKey(label), signed, store.Condition{}); err != nil {
		return err
	}
	w.written = receipt
	return nil
}

func (f *Fetcher) readOwnReceipt(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	_, err := f.Store.Get(ctx, contract.ReceiptKey(contract.Label(f.Box.Label)), contract.MaxReport, "")
	return err
}

// claim tells the box's group that a component is about to roll.
func (f *Fetcher) claim(ctx context.Context, name contract.Component, group contract.GroupName) error {
	key, id, err := f.identity([]contract.Component{name})
	if err != nil {
		return err
	}
	w := &f.witness
	w.setClaim(name, true)
	w.mu.Lock()
	defer w.mu.Unlock()
	f.loadLedger()
	w.group = group
	err = f.writeReceipt(ctx, id, key)
	if err == nil {
		w.retry = time.Time{} // the end of the claim must not wait for it
	}
	return err
}

// release ends a claim. The receipt says so once root's records show that nothing rolls.
func (f *Fetcher) release(name contract.Component) {
	if f.witness.setClaim(name, false) {
		wake(f.heart.news)
	}
}
