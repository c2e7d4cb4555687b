package fetch

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/internal/waves"
)

// fetch asks root only when wave, group and window are all open: apply installs what is staged, and would miss a pause.

// A turn is the wait of a component for one promote that has a rollout, a group or a spread that a window would undo.
type turn struct {
	*waves.Turn
	situation waves.Situation
	wait      reason.Reason // what it waits for; the zero value: nothing
	heldUp    time.Time     // when it last did, for something else than the spread
	noted     time.Time     // when its record was written
	notedText []byte
}

// never is the offset of a download that has to wait for its wave.
const never = time.Duration(math.MaxInt64)

// awaitTurn finds out whether the box may begin with a promote, and returns how long after its first sight of the
// promote it downloads. offset is its part of the spread.
func (c *component) awaitTurn(ctx context.Context, p contract.Pointer, offset time.Duration,
	now time.Time) (time.Duration,
	error) {
	situation, err := c.situation(p, now)
	if err != nil {
		return never, misconfigured(err)
	}
	if c.turn == nil || !c.turn.Record.Equal(p.Tuple()) {
		c.turn = c.newTurn(p, now)
	}
	// The store may show the signature from before a pause.
	ordered := p.Payload.Rollout != nil || c.turn.Record.Pause != nil || situation.Group.Name != ""
	if !ordered && (offset == 0 || situation.Window == 0) {
		c.turn = nil
		return offset, nil
	}
	t := c.turn
	t.situation = situation
	t.Changed(c.receiptNews.take())
	t.waitFor(t.Wait(situation, c.receipts(ctx), now), now)
	c.noteTurn(now)
	switch t.wait.Code {
	case "":
		return 0, nil
	case reason.Window, reason.Held: // the download may take longer than the window is open
		return offset, nil
	}
	return never, nil
}

// newTurn begins to wait for a promote, or goes on from what an earlier run has recorded.
func (c *component) newTurn(p contract.Pointer, now time.Time) *turn {
	recorded := record.Optional[contract.Turn](c.state, layout.Turn)
	if recorded != nil && recorded.Pause != nil && recorded.Pause.At.After(now.Add(status.MaxSkew)) {
		recorded.Pause = nil // whoever was this user for a moment may have written a pause that nobody could end
	}
	return &turn{Turn: waves.NewTurn(p.Tuple(), recorded)}
}

func (t *turn) waitFor(wait reason.Reason, now time.Time) {
	t.wait = wait
	if wait.Code != "" && (wait.Code != reason.Spread || !t.heldUp.IsZero()) {
		t.heldUp = now
	}
}

// pending returns what the heartbeat says of the turn, given what else the component waits for. Once a box has been
// held up, the time of the promote does not tell whether it is late. So it says that for a while.
func (t *turn) pending(downloads bool, otherwise reason.Code) reason.Text {
	if t.wait.Code != "" && !downloads && otherwise != reason.Asked {
		if t.wait.Code != reason.Spread {
			return t.wait.Text()
		}
		otherwise = reason.Spread
	}
	if time.Since(t.heldUp) < status.LateAfter && otherwise != "" {
		return reason.List{{Code: otherwise}, {Code: reason.Turn}}.Text()
	}
	return reason.Text(otherwise)
}

func (c *component) situation(p contract.Pointer, now time.Time) (waves.Situation, error) {
	label := contract.Label(c.Box.Label)
	s := waves.Situation{Pointer: p, Label: label, Poll: c.Box.Poll, Hurry: c.ownerWaits(),
		FirstInstall: c.hasNoBuild()}
	if c.witness.unknown.Load() {
		s.Deaf = errors.New("its door is too old for receipts")
	}
	changes := affected(p, label)
	if len(changes) == 0 { // a setup that restarts nothing must be able to correct a wrong window or group
		s.Closed = closed(config.MayRoll(c.Root, c.state.Name, true, now))
		return s, nil
	}
	settings, err := config.LoadBox(c.Root)
	if err != nil {
		return s, err
	}
	if !p.Payload.Urgent {
		s.Window = settings.Window.Length()
	}
	err = config.MayRoll(c.Root, c.state.Name, true, now)
	if err == nil && !p.Payload.Urgent {
		err = config.InWindow(c.Root, now)
	}
	s.Closed = closed(err)
	if s.Group, err = config.Group(c.Root, label); s.Group.Name != "" {
		rows := c.ownRows(now)
		s.Down = status.DownComponents(rows)
		s.Broken = slices.ContainsFunc(rows, func(r status.Row) bool {
			return r.Broken() && slices.Contains(changes, contract.Component(r.Component))
		})
	}
	return s, err
}

// hasNoBuild reports whether nothing of the component runs. A record that is damaged does not say so.
func (c *component) hasNoBuild() bool {
	_, err := os.Lstat(c.state.Path(layout.Good))
	return errors.Is(err, fs.ErrNotExist) && record.Optional[contract.Applied](c.state, layout.Applied) == nil
}

func closed(err error) reason.Reason {
	if err == nil {
		return reason.Reason{}
	}
	return outcome.ReasonOf(err, reason.Configuration)
}

func (c *component) ownRows(now time.Time) []status.Row {
	names, _ := config.Components(c.Root) // each component tells of that
	beat := contract.Heartbeat{Components: map[contract.Component]contract.ComponentStatus{}}
	for _, name := range names {
		beat.Components[name] = ComponentStatus(record.State{Root: c.Root, Name: name})
	}
	return status.OwnRows(beat, nil, now)
}

// ownerWaits reports whether `sluice sync` waits for the component. One that was killed leaves its file behind.
func (c *component) ownerWaits() bool {
	path := c.Root.Path(layout.Syncing, "")
	st, err := os.Stat(path)
	if err != nil || time.Since(st.ModTime()).Abs() > SyncTime {
		return false
	}
	name, _ := durable.ReadFile(path, contract.MaxHint)
	return string(name) == string(c.state.Name)
}

// noteTurn writes the record of the turn: a pause at once, and how long it has waited now and then.
func (c *component) noteTurn(now time.Time) {
	t := c.turn
	pause := contract.EncodeRecord(contract.Turn{Tuple: t.Record.Tuple, Pause: t.Record.Pause})
	if bytes.Equal(pause, t.notedText) && (t.wait.Code != reason.Spread || now.Sub(t.noted) < noteInterval) {
		return
	}
	disk := c.Disk
	if t.Record.Pause != nil {
		disk = c.flushing()
	}
	if err := disk.WriteFile(c.state.Path(layout.Turn), contract.EncodeRecord(t.Record), 0o640); err != nil {
		c.Log.Debug(err.Error()) // the download tells of a disk that can't be written
		return
	}
	t.noted = now
	t.notedText = pause
}

// askInTurn asks root, unless the box has yet to wait.
func (c *component) askInTurn(ctx context.Context, now time.Time) error {
	if t := c.turn; t != nil {
		if t.wait.Code == "" {
			t.situation.Asked = c.errand.InVain
			t.waitFor(t.Begin(t.situation, c.receipts(ctx), now), now)
		}
		if t.wait.Code != "" {
			return nil
		}
	}
	return c.ask(time.Now())
}

// boxReceipts are the receipts of others, as one component reads them.
type boxReceipts struct {
	*component
	ctx context.Context
}

func (c *component) receipts(ctx context.Context) waves.Receipts { return boxReceipts{c, ctx} }

func (r boxReceipts) Read(label contract.Label, key []byte) (contract.Receipt, error) {
	var object store.Object
	err := r.request(r.ctx, func(ctx context.Context) (err error) {
		object, err = r.Store.Get(ctx, contract.ReceiptKey(label), contract.MaxReport, "")
		return err
	})
	if store.IsNotExist(err) || errors.Is(err, store.ErrTooLarge) {
		return contract.Receipt{}, nil
	}
	if err != nil {
		return contract.Receipt{}, err
	}
	receipt, err := trust.Receipt(object.Data, r.turn.situation.Pointer.Deployment, label, key)
	if err != nil {
		r.Log.Debug("ignoring a receipt: "+err.Error(), "component", r.state.Name)
	}
	return receipt, nil
}

// claimTime is how long it takes until no door shows the receipt before a claim any more.
const claimTime = contract.ReceiptCacheTime + contract.ReceiptCacheTime/10

func (r boxReceipts) Claim() error {
	r.moved.Store(true)
	if err := r.claim(r.ctx, r.state.Name, r.turn.situation.Group.Name); err != nil {
		return err
	}
	select {
	case <-time.After(claimTime):
		return nil
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

func (r boxReceipts) Release() { r.release(r.state.Name) }
