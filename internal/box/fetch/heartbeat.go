package fetch

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// How often a heartbeat is published that says nothing new, and how long one
// waits that could not be written.
const (
	heartInterval = 5 * time.Minute
	heartRetry    = 30 * time.Second
)

// heartRest is how long a heartbeat waits to be made anew, if no component has news: each of them looks by itself, and
// a heartbeat reads the records of all.
const heartRest = 500 * time.Millisecond

// A heart says what the components tell it. It has a clock of its own, so that
// nothing holds it up.
type heart struct {
	said   string          // what the last heartbeat said, except its time
	logged contract.Digest // of the logs that were published last
	mute   bool            // they could not be published
	at     contract.Time   // of the last heartbeat; zero: none since this program began
	next   time.Time       // when it is said again
	failed bool            // the last one could not be written
	twin   string          // the boot of another machine that reports under this label
	alone  time.Time       // when twin is forgotten, if the other is silent
	news   chan struct{}   // a component has told something new; of one
	looked chan struct{}   // one has told the same again, though those that are to go may have moved on; of one

	mu       sync.Mutex
	told     map[contract.Component]contract.ComponentStatus
	pointers map[contract.Component]*contract.Pointer // that the components have read; nil for one without
	// denial is why the store has denied the last heartbeat. It may still answer reads, so nothing else would show it.
	denial error
}

// noteWrite notes how the write of a heartbeat has ended, and reports whether that is news.
func (h *heart) noteWrite(err error) (changed bool) {
	if !errors.Is(err, store.ErrDenied) {
		err = nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	changed = (err == nil) != (h.denial == nil)
	h.denial = err
	return changed
}

func (h *heart) denied() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.denial
}

// tell tells the heart how the component is.
func (c *component) tell() {
	s := ComponentStatus(c.state)
	var pointer *contract.Pointer
	if c.news.pointer != nil {
		pointer = &c.news.pointer.Pointer
		s.Target = string(pointer.Payload.Current.Version)
	}
	s.Downloaded = c.downloaded
	s.Pending = c.pending()
	c.heart.mu.Lock()
	if c.heart.told == nil {
		c.heart.told = map[contract.Component]contract.ComponentStatus{}
		c.heart.pointers = map[contract.Component]*contract.Pointer{}
	}
	c.heart.pointers[c.state.Name] = pointer
	changed := !reflect.DeepEqual(c.heart.told[c.state.Name], s)
	c.heart.told[c.state.Name] = s
	c.heart.mu.Unlock()
	if changed {
		wake(c.stirred)
		wake(c.heart.news)
	}
	wake(c.heart.looked)
}

// wake wakes who waits for a channel of one. It never blocks.
func wake(who chan struct{}) {
	select {
	case who <- struct{}{}:
	default:
	}
}

// of returns what a component has told.
func (h *heart) of(name contract.Component) contract.ComponentStatus {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.told[name]
}

// pulse publishes whenever there is something to say, until ctx ends.
func (f *Fetcher) pulse(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.heart.news:
		case <-f.heart.looked:
			select {
			case <-f.heart.news:
			case <-time.After(heartRest):
			}
		case <-time.After(time.Until(f.witness.due(f.heart.next))):
		}
		if err := f.publish(ctx); err != nil {
			f.Log.Debug(err.Error())
		}
	}
}

// publish writes the heartbeat at once when it says something new, and every
// five minutes.
func (f *Fetcher) publish(ctx context.Context) error {
	claimed := f.witness.claimed()
	// First: if it says that a new setup is there, what is read of the others after that knows of it, too.
	box := ComponentStatus(record.State{Root: f.Root, Name: layout.Box})
	h := &f.heart
	h.mu.Lock()
	told := maps.Clone(h.told)
	pointers := maps.Clone(h.pointers)
	h.mu.Unlock()
	names, err := config.Components(f.Root)
	if err != nil { // each component tells why
		names = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(names, maps.Keys(told)))))
	}
	if err != nil && len(told) == 0 {
		h.next = time.Now().Add(heartRetry)
		return err
	}
	key, id, err := f.identity(names)
	if err != nil {
		return f.unheard(err)
	}
	now := time.Now()
	beat := contract.Heartbeat{Schema: contract.One, Deployment: id, Boot: record.Boot(),
		Label: contract.Label(f.Box.Label), Fleet: f.Box.Fleet,
		Platform:   contract.Here(),
		Components: map[contract.Component]contract.ComponentStatus{}}
	// Before the others: if a component is not there any more, what has waited for that says that it is due.
	gone, err := record.Gone(f.Root)
	for _, name := range gone {
		state := record.State{Root: f.Root, Name: name}
		if state.Removed() {
			continue
		}
		s := ComponentStatus(state)
		s.Pending = join(f.inspected().pipelineReasons(name, time.Time{}).Text(), removalWaits(state, now),
			holdEnd(state, now))
		s.Gone = true
		beat.Components[name] = s
	}
	if err != nil {
		f.Log.Debug(err.Error())
	}
	for _, name := range names {
		if beat.Components[name].Gone { // since the names were read
			continue
		}
		state, s := record.State{Root: f.Root, Name: name}, box
		newValues := state.NewValues(now) // first: if apply has looked by now, the status has its result
		if name != layout.Box {
			s = ComponentStatus(state)
		}
		s.Target, s.Downloaded, s.Pending = told[name].Target, told[name].Downloaded, told[name].Pending
		s.Pending = join(s.Pending, newValues, holdEnd(state, now))
		beat.Components[name] = s
	}
	beat.Speaks = f.testify(ctx, testimony{beat: beat, key: key, pointers: pointers, claimed: claimed}, now)
	said := string(fit(beat))
	if now.Before(h.next) && (said == h.said || h.failed) {
		return nil
	}
	if len(beat.Components) > contract.MaxComponents {
		f.Log.Warn(fmt.Sprintf("this box has %d components, but the operator only sees the first %d, worst first",
			len(beat.Components), contract.MaxComponents))
	}
	beat.At = contract.At(now)
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	beat.Twin = f.other(ctx, beat, key.Public().(ed25519.PublicKey))
	signed := trust.Sign(contract.HeartbeatLadder, fit(beat), key).Encode()
	_, err = store.PutBytes(ctx, f.Store, contract.StatusKey(beat.Label), signed, store.Condition{})
	if h.noteWrite(err) {
		wake(f.stirred)
	}
	if err != nil {
		return f.unheard(err)
	}
	h.said, h.at, h.next, h.failed = said, beat.At, now.Add(heartInterval), false
	return f.logs(ctx, beat.Label, key, names)
}

// removalWaits says what the removal of a component waits for, except a hold, which its status has.
func removalWaits(state record.State, now time.Time) reason.Text {
	if by, err := state.NeededBy(); err == nil && by != "" {
		return reason.Of(reason.Leaving, "%s needs it", by).Text()
	}
	if err := config.MayRoll(state.Root, state.Name, false, now); outcome.CodeOf(err) == reason.Window {
		return join(reasonOf(err), reason.Text(reason.Leaving))
	}
	return ""
}

// holdEnd says when the hold of a component ends by itself, if it does. Released commands would refuse a heartbeat with
// a member for that. They look at the first reason only, so this one comes last.
func holdEnd(state record.State, now time.Time) reason.Text {
	hold, _ := config.HoldOn(state.Root, state.Name, now)
	if hold.Until.IsZero() {
		return ""
	}
	return reason.Of(reason.Postponed, "%s", hold).Text()
}

// unheard notes that a heartbeat could not be published, and says so once.
func (f *Fetcher) unheard(err error) error {
	if !f.heart.failed {
		f.Log.Warn(fmt.Sprintf("the heartbeat can't be published: %s", err))
	}
	f.heart.next, f.heart.failed = time.Now().Add(heartRetry), true
	return fmt.Errorf("publishing the heartbeat: %w", err)
}

// identity returns the key that signs heartbeats, and the deployment of this box.
func (f *Fetcher) identity(names []contract.Component) (ed25519.PrivateKey, contract.DeploymentID, error) {
	key, err := f.Key()
	if err != nil {
		return nil, "", err
	}
	for _, name := range names { // each has the deployment's trust, and one may be damaged
		var set trust.Set
		if set, err = (record.State{Root: f.Root, Name: name}).Trust(); err == nil {
			return key, set.Document.Deployment, nil
		}
	}
	return nil, "", errors.Join(errors.New("this box does not know its deployment"), err)
}

// other returns the boot of another machine that has reported under this label since this
// one did: both were made from one image. Of what stands there, only what this box's own key
// has signed counts, and only if it is newer than the last heartbeat: whoever writes to the
// store could put back one from before the last boot.
func (f *Fetcher) other(ctx context.Context, own contract.Heartbeat, key ed25519.PublicKey) string {
	h := &f.heart
	if own.At.After(h.alone) {
		h.twin = ""
	}
	if h.at.IsZero() { // after a boot, a box finds its own last words
		return h.twin
	}
	object, err := f.Store.Get(ctx, contract.StatusKey(own.Label), contract.MaxReport, "")
	if err != nil { // it may not be allowed to read
		return h.twin
	}
	last, err := trust.Heartbeat(object.Data, own.Deployment, own.Label, key)
	if err == nil && last.Boot != own.Boot && last.At.After(h.at.Time) {
		h.twin, h.alone = last.Boot, own.At.Add(3*heartInterval)
	}
	return h.twin
}

// reasonOf is an error as a heartbeat tells it.
func reasonOf(err error) reason.Text { return outcome.ReasonOf(err, reason.Store).Text() }

// ComponentStatus is what anybody can read of a component on a box.
func ComponentStatus(state record.State) contract.ComponentStatus {
	s := contract.ComponentStatus{Held: config.Held(state.Root, state.Name, time.Now())}
	if conf, err := config.LoadComponent(state.Root, state.Name); err == nil {
		s.Channel = string(conf.Channel)
	}
	s.Drift = state.DriftWithProbes()
	if a := record.Optional[contract.Applied](state, layout.Applied); a != nil {
		s.Running = string(a.Version)
	}
	if r := record.Optional[contract.Result](state, layout.Result); r != nil {
		told := state.Told(*r)
		addDownloads(state, &told)
		s.Result = &told
	}
	s.Journal = state.Brief()
	s.Trial = record.Optional[contract.Trial](state, layout.Trial)
	s.Front = record.Optional[contract.Verdict](state, layout.Verdict)
	return s
}
