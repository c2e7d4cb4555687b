package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// How often fetch looks at the box itself. If nothing changes there, each look only wakes a processor.
const (
	lookMost = time.Minute      // however seldom the store is polled: the watchdog of the service hears of each
	restful  = 30 * time.Second // the longest at a box where nothing changes
	resting  = 10               // of how long that has been so, fetch waits this part
)

// pace returns how long to wait until the box is looked at again, after it has been quiet for some time.
func pace(poll, quiet time.Duration) time.Duration {
	return min(lookMost, max(poll, min(restful, quiet/resting)))
}

// noteInterval is how often fetch writes down how long it has waited of a spread.
const noteInterval = time.Minute

// A component is what fetch knows of one component between two looks. One goroutine
// owns it. Others only ring its bell, and see whether it has moved.
type component struct {
	*Fetcher
	state  record.State
	errand decide.Errand
	news   news
	haul   *haul // the download that is under way; nil: none

	turn        *turn // nil if only the errand's spread keeps it from beginning
	receiptNews receiptNews

	broken bool // the last step failed on the box's own disk, and not at the store
	called bool // root was called for help, perhaps by an earlier life

	faults     reason.Text // of the pipeline
	unanswered time.Time   // when root was asked again, after it had not answered; zero: no answer is overdue
	returned   int64       // Fetcher.returns at the last look

	downloaded  int64       // bytes, for the last promote
	noted       time.Time   // when the errand was last written down
	trouble     reason.Text // why the last look did not succeed; each is logged once
	seen        string      // what the box looked like at the last look
	bell        chan struct{}
	reinspected chan struct{} // there is a new inspection, or a new receipt
	moved       atomic.Bool   // since the watchdog was last told
}

// newComponent returns a component as an earlier run has left it. How long that run
// waited counts; the time between the runs does not.
func (f *Fetcher) newComponent(name contract.Component) *component {
	c := &component{Fetcher: f, state: record.State{Root: f.Root, Disk: f.Disk, Name: name}, bell: make(chan struct{}, 1),
		reinspected: make(chan struct{}, 1), called: true}
	if p := record.Optional[contract.Pending](c.state, layout.Pending); p != nil {
		// Whoever was this user for a moment may have written it: it can't make the wait longer.
		waited := max(0, time.Duration(p.WaitedMS)*time.Millisecond)
		c.errand = decide.Errand{Tuple: p.Tuple, Waits: reason.Spread, Verdicts: p.Attempts,
			Since: time.Now().Add(-waited)}
		if c.downloaded = p.Downloaded; p.Asked {
			c.errand.Waits = reason.Asked
		}
	}
	return c
}

// ring makes the component read its pointer.
func (c *component) ring() { wake(c.bell) }

// once looks until root is asked, or there is nothing to do, or something fails.
func (c *component) once(ctx context.Context) error {
	c.news.expect()
	err := c.attend(ctx)
	// A new process takes the last refusal for news, and only discards the download. Its second look tries again at once,
	// because it knows no Errand.World yet.
	if err == nil && c.errand.Waits == reason.Retrying {
		err = c.attend(ctx)
	}
	for c.haul != nil {
		if err := c.landed(ctx, <-c.haul.done); err != nil {
			return err
		}
		err = c.attend(ctx)
	}
	return err
}

// watch looks whenever something may be due, until ctx ends.
func (c *component) watch(ctx context.Context) {
	defer c.drop()
	defer c.receiptNews.listen(ctx, c.Store, nil, nil)
	changed := time.Now()
	for ctx.Err() == nil {
		c.moved.Store(true)
		// A component at rest costs a look no more than a few calls of stat(2).
		here := c.surroundings()
		busy := here != c.seen || c.errand.Waits != "" || c.trouble != "" || c.faults != "" ||
			!c.unanswered.IsZero()
		if busy {
			changed = time.Now()
		}
		if busy || c.news.due(time.Now()) {
			c.seen = here
			_ = c.attend(ctx)
		}
		var watched []contract.Label
		if c.turn != nil {
			watched = c.turn.Watched()
		}
		c.receiptNews.listen(ctx, c.Store, watched, c.reinspected)
		var done chan landing
		if c.haul != nil {
			done = c.haul.done
		}
		select {
		case <-ctx.Done():
		case <-c.at(time.Now().Add(pace(c.Box.Poll, time.Since(changed)))):
		case <-c.bell:
			changed = time.Now()
			c.news.expect()
		case <-c.reinspected:
			_ = c.attend(ctx)
		case l := <-done:
			_ = c.landed(ctx, l)
		}
	}
}

// hasNoFoldersYet reports whether the component is new on this box. fetch follows it as soon as the setup is installed.
func (c *component) hasNoFoldersYet() bool {
	_, err := os.Lstat(c.state.Path(layout.Incoming))
	return errors.Is(err, fs.ErrNotExist) && record.Optional[contract.Applied](c.state, layout.Applied) == nil
}

// attend looks at the component once, and tells the heartbeat what it has found. What
// goes wrong is told until it is over.
func (c *component) attend(ctx context.Context) error {
	began, mistake := time.Now(), misconfigured(c.inspected().mistake)
	err := c.proceed(ctx, mistake == nil)
	if errors.Is(err, fs.ErrNotExist) && c.hasNoFoldersYet() {
		err = outcome.Defer(reason.Waiting, "root has yet to make the folders of this component")
	}
	var trouble reason.Text
	for _, err := range []error{mistake, err} {
		if err != nil && ctx.Err() == nil {
			trouble = join(trouble, reasonOf(err))
		}
	}
	if trouble != "" && trouble != c.trouble {
		c.Log.Warn(string(trouble), "component", c.state.Name)
	}
	c.trouble = trouble
	c.notePipeline(began)
	c.callForHelp(c.broken || c.errand.InVain || !c.unanswered.IsZero() || c.faults != "")
	c.tell()
	return err
}

// proceed reads what there is to know, decides, and takes the next step. Unless the box's settings are right it only
// reads: apply would do nothing, and the mistake may be a misspelt limit.
func (c *component) proceed(ctx context.Context, settingsRight bool) error {
	conf, err := config.LoadComponent(c.Root, c.state.Name)
	if err != nil {
		c.suspend()
		return misconfigured(err)
	}
	err = c.listenTo(ctx, conf.Channel)
	if !settingsRight {
		c.suspend()
		return err
	}
	if !c.news.known {
		return err
	}
	var p *contract.Pointer
	if c.news.pointer != nil {
		p = &c.news.pointer.Pointer
	}
	in := c.state.Decision(p, c.news.set, conf.Digest)
	action, why := decide.Pointer(in)
	facts := decide.Facts{Action: action, Result: in.Result, World: c.world(),
		Verdict: record.Optional[contract.Verdict](c.state, layout.Verdict)}
	var release contract.Release
	if p != nil {
		release = in.Release(action)
		facts.Promote = contract.Tuple{Channel: p.Channel, Version: release.Version, PromotedAt: p.PromotedAt}
		facts.Offset = contract.SpreadOffset(time.Duration(p.Payload.Spread), contract.Label(c.Box.Label), c.state.Name,
			p.PromotedAt)
	}
	now := time.Now()
	rootHasIt := func() bool { return c.errand.Waits == reason.Asked || c.errand.InVain || action == decide.Wait }
	switch {
	case action != decide.Update && action != decide.Wait:
		c.turn = nil
	case action == decide.Update: // also while root is asked: its answer may be that it is to be asked again
		var unknown error
		if facts.Offset, unknown = c.awaitTurn(ctx, *p, facts.Offset, now); unknown != nil {
			c.suspend()
			return unknown
		}
	}
	defer func() {
		if !rootHasIt() {
			c.release(c.state.Name)
		}
	}()
	next, step := c.errand.Next(facts, now)
	if next.Waits != reason.Downloading || !next.Tuple.Equal(c.errand.Tuple) {
		c.drop() // a newer promote has overtaken it
	}
	if !next.Tuple.Equal(c.errand.Tuple) {
		c.downloaded, c.noted = 0, time.Time{}
	}
	c.errand = next
	c.Log.Debug(why, "component", c.state.Name, "step", step)
	did := c.take(ctx, step, release, action == decide.Mend, now)
	if step != decide.Stay || did != nil {
		c.broken = local(did)
	}
	return cmp.Or(did, err)
}

// suspend stops the work on a component, and the wait for root's answer.
func (c *component) suspend() {
	c.drop()
	c.turn = nil
	c.release(c.state.Name)
	c.broken = false
	c.errand.InVain = false
	if c.errand.Waits == reason.Asked {
		c.errand.Until = time.Time{} // root is asked again as soon as the work goes on
	}
}

// local reports whether err is of the box's own disk. Every other error has a word.
func local(err error) bool {
	var known *outcome.Error
	return err != nil && !errors.As(err, &known)
}

// callForHelp makes root's heal repair folders, for as long as fetch can't use its own,
// or gets no answer: then one of verify's may be broken. heal also starts again the units that have a fault.
func (c *component) callForHelp(stuck bool) {
	var err error
	if path := c.Root.Path(layout.Stuck, ""); stuck {
		err = intake.Raise(path)
	} else if c.called {
		err = c.Disk.Remove(path)
	}
	if err != nil && stuck != c.called {
		c.Log.Warn(err.Error())
	}
	c.called = stuck
}

// take takes one step. With mend, root has the release already, but it is damaged.
func (c *component) take(ctx context.Context, step decide.Step, release contract.Release, mend bool,
	now time.Time) error {
	switch step {
	case decide.Ask:
		return c.ask(now)
	case decide.Discard:
		return errors.Join(c.clean(""), c.makeRoom())
	case decide.Settle:
		return c.settle()
	case decide.Bring:
		artifact, _ := release.For(contract.Here())
		short := artifact
		if !mend {
			short = c.shortest(artifact)
		}
		switch {
		case c.haul != nil:
			return nil
		case c.present(release.Version, artifact, mend), c.present(release.Version, short, mend):
			return c.askInTurn(ctx, now)
		default:
			if err := c.clean(release.Version); err != nil {
				return err
			}
			c.fetch(ctx, release.Version, short, artifact)
			return nil
		}
	}
	if c.errand.Waits == reason.Spread && c.turn == nil && now.Sub(c.noted) >= noteInterval {
		return c.note(now)
	}
	return nil
}

// shortest returns what to download for an artifact: a delta from the good build, or else the bundle. What
// verify could not use is not tried again.
func (c *component) shortest(a contract.Artifact) contract.Artifact {
	good := record.Optional[contract.Applied](c.state, layout.Applied)
	last := record.Optional[contract.Verdict](c.state, layout.Verdict)
	for _, d := range a.Deltas {
		if good != nil && d.From == good.Version && d.FromManifestSHA256 == good.ManifestSHA256 && d.Size < a.Size &&
			(last == nil || last.Key != d.Key || last.Verdict != contract.VerdictBad) {
			return a.By(d)
		}
	}
	return a
}

// note writes down how far the errand is. Without it a box that is rebooted every day
// would wait for a long spread again and again.
func (c *component) note(now time.Time) error {
	c.noted = now
	return c.Disk.WriteFile(c.state.Path(layout.Pending), contract.EncodeRecord(contract.Pending{Schema: contract.One,
		Tuple: c.errand.Tuple, WaitedMS: now.Sub(c.errand.Since).Milliseconds(), Asked: c.errand.Waits == reason.Asked,
		Attempts: c.errand.Verdicts, Downloaded: c.downloaded}), 0o640)
}

// ask hands the pointer to verify, and raises the marker last.
func (c *component) ask(now time.Time) error {
	c.noteDownload()
	if err := c.clean(c.errand.Version); err != nil { // a step that is not of this chain would end verify's walk
		return err
	}
	for n, data := range c.news.steps { // verify has no network, and walks the same chain
		if err := c.Disk.WriteFile(filepath.Join(c.state.Path(layout.Incoming), layout.StepName(n)), data,
			0o640); err != nil {
			return err
		}
	}
	if err := c.Disk.WriteFile(c.state.Path(layout.Pointer), c.news.raw, 0o640); err != nil {
		return err
	}
	c.errand.Waits, c.errand.Until = reason.Asked, now.Add(decide.AskAgain)
	if err := c.note(now); err != nil {
		return err
	}
	c.Log.Info("asking for a promote", "component", c.state.Name, "version", c.errand.Version, "promoted_at",
		c.errand.PromotedAt)
	return intake.Raise(c.state.Path(layout.Fetched))
}

// settle tidies up after a promote has ended: what was downloaded goes, and
// verify is told to do the same, if it has a tree that stage did not take.
func (c *component) settle() error {
	c.drop()
	if err := c.clean(""); err != nil {
		return err
	}
	if err := c.Disk.Remove(c.state.Path(layout.Pending)); err != nil {
		return err
	}
	if _, err := os.Lstat(c.state.Path(layout.Turn)); err == nil {
		if err := c.Disk.Remove(c.state.Path(layout.Turn)); err != nil {
			return err
		}
	}
	c.errand = decide.Errand{}
	verified, err := os.ReadDir(c.state.Path(layout.Verified))
	if err == nil && !slices.ContainsFunc(verified, func(e fs.DirEntry) bool {
		return e.IsDir() && e.Name() != filepath.Base(string(layout.RequestMark))
	}) {
		return nil
	}
	return intake.Raise(c.state.Path(layout.Fetched))
}

// clean removes all that is not expected in incoming/: downloads of all versions but one,
// trust documents that are not of the chain, and whatever an attacker has left.
func (c *component) clean(keep contract.Version) error {
	names := []string{filepath.Base(string(layout.FetchedMark)), filepath.Base(string(layout.Pointer)),
		filepath.Base(string(layout.Pending)), filepath.Base(string(layout.Downloads)),
		filepath.Base(string(layout.Turn)), filepath.Base(string(layout.Bakes)), string(keep)}
	own, _ := c.state.Trust()
	for n := range c.news.steps {
		if n > own.Number {
			names = append(names, layout.StepName(n))
		}
	}
	// What is verify's there, verify removes.
	_ = c.Disk.Only(c.state.Path(layout.FetchedMark), filepath.Base(string(layout.Fetched)))
	return c.Disk.Only(c.state.Path(layout.Incoming), names...)
}

// world is a fingerprint of what a promote that was put off may be waiting for:
// the pointer, which may have been refreshed or signed anew, the store, the owner of the box or
// its window, the configuration, and what the other components run.
func (c *component) world() string {
	names, _ := config.Components(c.Root)
	s := fmt.Sprintf("%s %d %d %v\n", contract.Sum(c.news.raw), c.news.set.Number, c.returns.Load(),
		config.MayRoll(c.Root, c.state.Name, false, time.Now()))
	for _, name := range names {
		conf, _ := config.LoadComponent(c.Root, name)
		s += string(name) + " " + string(conf.Digest)
		if a := record.Optional[contract.Applied](record.State{Root: c.Root, Name: name}, layout.Applied); a != nil {
			s += string(a.Version)
		}
		s += "\n"
	}
	return s
}

// surroundings is a fingerprint of what the owner and root say of the component, by the
// times and sizes of the files: every one of them is replaced whole when it changes.
func (c *component) surroundings() string {
	var s string
	for _, p := range []layout.Place{layout.Hold, layout.HoldOf, layout.ComponentConf, layout.Seen, layout.Applied,
		layout.Result,
		layout.Journal, layout.Trial, layout.Drift, layout.Trust, layout.Verdict} {
		if st, err := os.Lstat(c.state.Path(p)); err == nil {
			s += fmt.Sprintf("%s %d %d\n", p, st.Size(), st.ModTime().UnixNano())
		}
	}
	s += string(c.state.Full())
	// No file changes when a hold ends by itself.
	s += fmt.Sprint(config.Held(c.state.Root, c.state.Name, time.Now()))
	for _, fault := range c.state.ProbeFaults() { // the prober's report changes in each round, and not when it dies
		s += fault.Ref + string(fault.State)
	}
	if roll := c.state.Brief(); roll != nil { // no file changes when whoever works on a roll is killed
		s += string(roll.Phase)
	}
	return s
}
