package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/screen"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// Times after which a box needs attention.
const (
	SilentAfter = 15 * time.Minute // without a heartbeat; one is due every five minutes
	LateAfter   = 10 * time.Minute // still on the old version after a promote

	SlowAfter = time.Duration(contract.MaxGate) + 5*time.Minute // still installing a release
)

// storeTick is how exactly a store tells when a heartbeat was written: HTTP dates are whole seconds.
const storeTick = time.Second

// A State is the one state that a component of a box is in.
type State string

// The states.
const (
	Current        State = "current"
	Waiting        State = "waiting"
	Rolling        State = "rolling"
	Held           State = "held"
	Behind         State = "behind"
	Ahead          State = "ahead"
	Refused        State = "refused"
	RolledBack     State = "rolled-back"
	RollbackFailed State = "rollback-failed"
	Silent         State = "silent"
	Unreadable     State = "unreadable"
	Cloned         State = "cloned" // another machine reports under its name

	// Something of the good build is not as it was made.
	Down    State = State(contract.NodeDown)
	Looping State = State(contract.NodeLooping)
	Drifted State = State(contract.NodeDrifted)
	Changed State = State(contract.NodeChanged)
)

// A Row is one component of one box.
type Row struct {
	Label      string            `json:"label"`
	Fleet      string            `json:"fleet"`
	Platform   string            `json:"platform"`
	Component  string            `json:"component"`
	Channel    string            `json:"channel"`
	Running    string            `json:"running"`
	Target     string            `json:"target"`
	State      State             `json:"state"`
	Reason     string            `json:"reason"`
	Outcome    string            `json:"outcome"`
	At         string            `json:"at"`
	AgeS       int64             `json:"age_s"`
	Downloaded int64             `json:"downloaded"`
	Speaks     contract.Speaks   `json:"speaks"`
	ExpiresAt  string            `json:"expires_at,omitzero"` // of the pointer
	Late       bool              `json:"late,omitzero"`       // it waits longer than it should
	New        bool              `json:"new,omitzero"`        // no operator has accepted the box yet
	WaitsFor   []string          `json:"waits_for,omitzero"`  // the services that its roll stops or starts
	pointer    *contract.Pointer // of its channel; nil if that can't be read
	promoted   contract.Time     // the target
	accepted   contract.Time
	kind       contract.Channel // of the box, as it was accepted
	follows    contract.Channel // of component box
	held       bool             // its owner has stopped updates
	heard      contract.Time    // when the box said this, by its own clock
	endings    []contract.Ended // of its last promotes
	again      bool             // its last promote has failed, and it tries that again by itself
	blameless  bool             // that was not the fault of the release
	unfit      *contract.Result // how it ended that it was to get new values, if it keeps its old ones
	untried    bool             // it has not tried yet the values that are promoted for it
}

// of reports whether a row is that of a component on a channel.
func (r *Row) of(t contract.Target) bool {
	return r.Component == string(t.Component) && r.Channel == string(t.Channel)
}

// roomFor returns an empty slice that can take the rows of a target. Rows are large: a slice of them that grows by
// itself takes five times the memory.
func roomFor(rows []Row, t contract.Target) []Row {
	n := 0
	for i := range rows {
		if rows[i].of(t) {
			n++
		}
	}
	return make([]Row, 0, n)
}

// otherKind reports whether an accepted box follows another channel of component box than it did then.
func (r Row) otherKind() bool {
	return r.Component == layout.Box && !r.New && string(r.kind) != r.Channel
}

// Status reads pointers and heartbeats, and returns the state of every box. A heartbeat
// that can't be read is a row of its own. If this build is too old for a pointer, it
// uses only the routing core.
func (o *Operator) Status(ctx context.Context) ([]Row, error) {
	beats, err := o.heartbeats(ctx)
	if err != nil {
		return nil, err
	}
	return o.rows(ctx, beats), nil
}

// StatusOf is Status of one box, by its label or as FLEET/LABEL. It reads only what that needs.
func (o *Operator) StatusOf(ctx context.Context, name string) ([]Row, error) {
	label, err := contract.Parse[contract.Label](name[strings.LastIndex(name, "/")+1:])
	var rows []Row
	if err == nil {
		b, err := o.heartbeat(ctx, label)
		if err != nil {
			return nil, err
		}
		if !store.IsNotExist(b.err) {
			rows = o.rows(ctx, []beat{b})
		}
	}
	if len(rows) > 0 && (rows[0].Label == name || rows[0].Fleet+"/"+rows[0].Label == name) {
		return rows, nil
	}
	all, err := o.Status(ctx)
	if err != nil {
		return nil, err
	}
	return nil, fmt.Errorf("%w. If it is enrolled, it has never published a heartbeat: run 'sluice box' there",
		UnknownBox(name, all))
}

// rows returns the state of the boxes with these heartbeats.
func (o *Operator) rows(ctx context.Context, beats []beat) []Row {
	size := 0
	for _, b := range beats {
		size += max(1, len(b.Components))
	}
	rows, now := make([]Row, 0, size), o.Now()
	pointers := o.followers(ctx, beats)
	for _, b := range beats {
		if b.err != nil {
			state := Unreadable
			if errors.Is(b.err, errSilent) {
				state = Silent
			}
			rows = append(rows, Row{Label: string(b.label), State: state, New: b.accepted.At.IsZero(), Reason: unreadable(b.err),
				Speaks: contract.Speaks{}})
			continue
		}
		at := b.At.String()
		for _, name := range slices.Sorted(maps.Keys(b.Components)) { // rows are large, and take long to sort afterwards
			c := b.Components[name]
			p := pointers[contract.Target{Component: name, Channel: contract.Channel(c.Channel)}]
			r := row(b, name, c, p.pointer, now)
			r.At = at
			if p.err != nil {
				r.State, r.Reason = Unreadable, unreadable(p.err)
			}
			rows = append(rows, r)
		}
	}
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.Label, b.Label), cmp.Compare(a.Component, b.Component))
	})
	return rows
}

// unreadable returns the reason for a document that can't be read. If it is only too
// new, nobody has made a mistake, and the reason says what to update.
func unreadable(err error) string {
	if contract.IsUpgrade(err) {
		return fmt.Sprintf("%s: needs a newer sluice: %s", outcome.UpgradeNeeded,
			strings.TrimPrefix(err.Error(), string(outcome.UpgradeNeeded)+": "))
	}
	var word *outcome.Error
	if errors.As(err, &word) {
		return err.Error()
	}
	if errors.Is(err, errSilent) {
		return CodeSilent + ": " + err.Error()
	}
	if errors.Is(err, store.ErrTransient) || errors.Is(err, store.ErrDenied) {
		return string(outcome.Store) + ": " + err.Error()
	}
	return CodeBadBeat + ": " + err.Error()
}

// shown is what the store has for a channel: a pointer, nothing, or a pointer that
// can't be read or does not count.
type shown struct {
	pointer *contract.Pointer
	err     error
}

// pointers are those of what boxes follow.
type pointers map[contract.Target]shown

// show reads the pointers of all that boxes follow, except those that are known.
func (o *Operator) show(ctx context.Context, known pointers, beats []beat) {
	var targets []contract.Target
	for _, b := range beats {
		for name, c := range b.Components {
			t := contract.Target{Component: name, Channel: contract.Channel(c.Channel)}
			if _, there := known[t]; !there && b.err == nil && t.Channel.Valid() {
				known[t], targets = shown{}, append(targets, t)
			}
		}
	}
	objects, errs := o.read(ctx, targets)
	for i, t := range targets {
		p, err := o.counting(ctx, t, objects[i], errs[i])
		var upgrade *contract.UpgradeError
		if core, cerr := contract.DecodeCore(objects[i].Data); cerr == nil && errors.As(err, &upgrade) {
			err = fmt.Errorf("%w (%s on %s, promoted at %s)", upgrade, core.Component, core.Channel, core.PromotedAt)
		}
		if err != nil || p.PromotedAt.IsZero() {
			known[t] = shown{err: err}
		} else {
			known[t] = shown{pointer: &p.Pointer}
		}
	}
}

func row(beat beat, name contract.Component, c contract.ComponentStatus, p *contract.Pointer, now time.Time) Row {
	age, ahead := beat.age(now)
	r := Row{Label: string(beat.Label), Fleet: beat.Fleet,
		Platform: string(beat.Platform), Component: string(name), Channel: string(c.Channel), Running: c.Running,
		AgeS: int64(age / time.Second), Downloaded: c.Downloaded, Speaks: beat.Speaks}
	if p != nil {
		r.Target, r.promoted, r.pointer = string(p.Payload.Current.Version), p.PromotedAt, p
		if !p.Payload.ExpiresAt.IsZero() {
			r.ExpiresAt = p.Payload.ExpiresAt.String()
		}
	}
	if c.Result != nil {
		r.Outcome, r.endings, r.unfit = string(c.Result.Outcome), c.Result.Endings(), c.Result.Unfit
		if p != nil && c.Result.Equal(p.Tuple()) { // which a box still knows after a reboot
			r.Downloaded = cmp.Or(c.Result.Downloaded, r.Downloaded)
		}
	}
	if c.Journal != nil {
		j := *c.Journal // the next look may use the heartbeat again
		r.WaitsFor = j.Services()
		if !j.StartedAt.IsZero() {
			j.StartedAt = contract.At(j.StartedAt.Add(-ahead)) // by our clock
		}
		c.Journal = &j
	}
	r.New, r.accepted, r.kind = beat.accepted.At.IsZero(), beat.accepted.At, beat.accepted.Kind
	r.follows = contract.Channel(beat.Components[layout.Box].Channel)
	r.held, r.heard, r.untried = c.Held, beat.At, newValues(c.Pending)
	r.State, r.Reason = state(c, p, age, now)
	if c.Result != nil {
		r.again = r.State == RolledBack && !outcome.Terminal(c.Result.Outcome, c.Result.Word(), c.Result.Attempt)
		r.blameless = !c.Result.Word().Blames()
	}
	if old := c.Result.OldValues(); old != "" && r.State != Silent {
		said := []string{r.Reason, old}
		if r.State == Current { // then nothing is more urgent
			slices.Reverse(said)
		}
		r.Reason = strings.Trim(strings.Join(said, "; "), "; ")
	}
	if beat.Twin != "" && r.State != Silent { // what one of them says is not true of the other
		r.State, r.Reason = Cloned, CodeTwin+": another machine reports under this name"
	}
	r.Late = p != nil && r.State == Waiting && r.Code() != string(outcome.Window) &&
		now.Sub(p.PromotedAt.Time) > LateAfter+time.Duration(p.Payload.Spread)
	if p != nil && (r.State == Waiting || r.State == Behind) {
		if _, there := p.Payload.Current.For(beat.Platform); !there {
			r.State, r.Reason = Behind, fmt.Sprintf("%s: %s has nothing for platform %s", outcome.NoArtifact,
				p.Payload.Current.Version, beat.Platform)
		}
	}
	if p != nil && r.State != Silent {
		if beat.Speaks.Check(contract.PointerLadder, p.Payload.Schema) != nil {
			r.State, r.Reason = Unreadable, fmt.Sprintf("%s: needs a newer sluice: the box reads pointer %v, but this is %s: "+
				"update component sluice there", outcome.UpgradeNeeded, beat.Speaks[contract.PointerLadder], p.Payload.Schema)
		}
	}
	if ahead.Abs() > maxSkew && r.State != Silent { // first, because it may be the cause of the rest
		r.Reason = strings.TrimSuffix(CodeClock+": its clock is "+apart(ahead)+"; "+r.Reason, "; ")
	}
	return r
}

// ExpiryWarning is how long before the expiry of a pointer or trust document the
// operator is warned.
const ExpiryWarning = 3 * 24 * time.Hour

// An Expiry is a document that has expired or expires soon.
type Expiry struct {
	What string
	At   time.Time
	Do   string
}

// Expiring returns the documents that have expired or expire soon.
func Expiring(rows []Row, set trust.Set, now time.Time) []Expiry {
	var out []Expiry
	soon := func(at contract.Time) bool { return !at.IsZero() && !at.After(now.Add(ExpiryWarning)) }
	if at := set.Document.Payload.ExpiresAt; soon(at) {
		out = append(out, Expiry{fmt.Sprintf("trust document %d", set.Number), at.Time,
			"make the next one with 'sluice trust'"})
	}
	for _, r := range rows {
		if r.pointer == nil || !soon(r.pointer.Payload.ExpiresAt) {
			continue
		}
		e := Expiry{fmt.Sprintf("the pointer of %s on %s", r.Component, r.Channel), r.pointer.Payload.ExpiresAt.Time,
			fmt.Sprintf("sluice refresh %s -channel %s", r.Component, r.Channel)}
		if !slices.Contains(out, e) {
			out = append(out, e)
		}
	}
	return out
}

// Expiries returns a line for each document that has expired or expires soon.
func Expiries(rows []Row, set trust.Set, now time.Time) []string {
	var out []string
	for _, e := range Expiring(rows, set, now) {
		at, left := e.At.Format(time.RFC3339), e.At.Sub(now).Round(time.Minute)
		line := fmt.Sprintf("%s expires in %s, at %s: %s", e.What, left, at, e.Do)
		if left <= 0 {
			line = fmt.Sprintf("%s expired at %s, boxes install nothing from it: %s", e.What, at, e.Do)
		}
		out = append(out, line)
	}
	return out
}

// Advice returns what the operator should do for the deployment itself, a line each. rows are
// those of all its boxes.
func (o *Operator) Advice(rows []Row) []string {
	var out []string
	fresh := map[string]bool{}
	for _, r := range rows {
		if r.New {
			fresh[r.Label] = true
		}
		if r.otherKind() {
			out = append(out, fmt.Sprintf("%s follows channel %s of component box, and was accepted on %s: it can't read the "+
				"secrets there. If that is right, run 'sluice trust accept %[1]s'", r.Label, r.Channel,
				cmp.Or(r.kind, "none")))
		}
	}
	if len(rows) == 0 {
		file := "the deployment file"
		if own := o.Home.File(); own != "" && !o.Away {
			file = own
		}
		out = append(out, "No box has reported yet. On each box, run 'sluice enroll' with a copy of "+file)
	}
	if len(fresh) > 0 {
		out = append(out, fmt.Sprintf("Boxes that nobody has accepted yet: %d. If you know them, run 'sluice trust accept'",
			len(fresh)))
	}
	if warning := NoSpare(o.Trust.Document); warning != "" {
		out = append(out, warning)
	}
	if _, err := os.Lstat(o.Home.Recovery()); o.Home.Dir != "" && err == nil && !o.Away {
		out = append(out, fmt.Sprintf("The recovery key is still on this machine: print %q, and move it away",
			o.Home.Recovery()))
	}
	return out
}

// state returns the one state that a component is in, and the reason.
func state(c contract.ComponentStatus, p *contract.Pointer, age time.Duration, now time.Time) (State, string) {
	ofTarget := p != nil && c.Result != nil && c.Result.Tuple.Equal(p.Tuple())
	kept, lost := kept(c.Drift)
	switch {
	case age > SilentAfter:
		return Silent, CodeSilent + ": no heartbeat for " + screen.Short(age)
	case c.Journal != nil:
		return Rolling, rolling(*c.Journal, now)
	case c.Gone && c.Held:
		return Held, string(outcome.Held) + ": the box's owner has stopped updates, so it is not removed"
	case c.Gone:
		return Waiting, causeOf(CodeLeaving, c)
	case ofTarget && c.Result.Outcome == outcome.RollbackFailed:
		return RollbackFailed, c.Result.Reason
	case ofTarget && c.Result.Outcome == outcome.RolledBack:
		return RolledBack, strings.TrimSuffix(c.Result.Reason+"; "+lost, "; ")
	case ofTarget && c.Result.Outcome == outcome.Refused:
		return Refused, strings.TrimSuffix(c.Result.Reason+"; "+lost, "; ")
	case kept == Down || kept == Looping:
		return kept, lost
	case p == nil && !contract.Channel(c.Channel).Valid():
		return Behind, causeOf(string(outcome.Configuration), c)
	case p == nil:
		return Waiting, CodeNoPointer + ": nothing is promoted on this channel"
	case c.Running == string(p.Payload.Current.Version) && strings.HasPrefix(c.Pending, string(outcome.NoSpace)+":"):
		return Drifted, c.Pending
	case c.Running == string(p.Payload.Current.Version) && newValues(c.Pending):
		if c.Held {
			return Held, string(outcome.Held) + ": the owner of this box has stopped updates, and new values wait"
		}
		return Waiting, c.Pending
	case c.Running == string(p.Payload.Current.Version) && kept != "":
		return kept, strings.TrimSuffix(lost+"; "+remarks(c), "; ")
	case c.Running == string(p.Payload.Current.Version):
		return Current, remarks(c)
	case c.Held:
		reason := string(outcome.Held) + ": the owner of this box has stopped updates"
		if ofTarget && c.Result.Word() == outcome.Held {
			reason += fmt.Sprintf(", and %s is ready", c.Result.Version)
		}
		return Held, reason
	case ofTarget && c.Result.Outcome == outcome.Deferred:
		return Waiting, c.Result.Reason
	case c.Result != nil && c.Result.PromotedAt.After(p.PromotedAt.Time) && c.Result.Channel == p.Channel:
		return Ahead, CodeAhead + ": it has seen a newer promote than the store shows"
	case now.Add(-age).Before(p.PromotedAt.Add(-storeTick)) && c.Target != string(p.Payload.Current.Version):
		// What it waits for belongs to an earlier promote.
		said := "last seen " + screen.When(now.Add(-age), now) + ", has not heard of it"
		if now.Sub(p.PromotedAt.Time) > LateAfter {
			return Behind, CodeBehind + ": " + said
		}
		return Waiting, CodeUnseen + ": " + said
	case now.Sub(p.PromotedAt.Time) > LateAfter+time.Duration(p.Payload.Spread):
		return Behind, causeOf(CodeBehind, c)
	}
	return Waiting, causeOf(CodeUnseen, c)
}

// newValues reports whether a component waits for the values that are promoted for it now.
func newValues(pending string) bool {
	word, _, _ := strings.Cut(pending, ":")
	return slices.Contains([]string{CodeValues, string(outcome.Window), string(outcome.Held)}, word)
}

// apart says how far a clock is ahead.
func apart(ahead time.Duration) string {
	if ahead < 0 {
		return screen.Short(-ahead) + " behind"
	}
	return screen.Short(ahead) + " ahead"
}

// phases are those of a roll (package apply), in plain words.
var phases = map[string]string{"opening": "preparing", "converging": "installing", "gating": "proving itself",
	"gated": "finishing", "reverting": "going back", "reverted": "finishing", "removing": "removing it",
	"removed": "finishing"}

func phase(name string) string { return cmp.Or(phases[name], name) }

// rolling says how far an open roll has come, when it began, and what it waits for.
func rolling(j contract.JournalBrief, now time.Time) string {
	code, text, age := CodeRolling, phase(string(j.Phase)), j.Age(now)
	switch {
	case j.Stuck(now):
		code, text = CodeStuck, "interrupted while "+phase(j.Node)
	case j.Phase == contract.Cut:
		code, text = CodeCut, "interrupted while "+phase(j.Node)
	case age > SlowAfter:
		code = CodeSlow
	}
	if age > 0 {
		text += ", begun " + screen.Short(age) + " ago"
	}
	if units := j.Services(); len(units) > 0 {
		text += ", waits for " + strings.Join(units, " ")
	}
	return code + ": " + text
}

// kept returns the state of a component of which something is not as the good build made it,
// and what that is: the worst first. Otherwise the state is "".
func kept(d *contract.Drift) (State, string) {
	if d == nil {
		return "", ""
	}
	for _, worst := range []struct {
		state State
		of    []contract.NodeState
	}{
		{Down, []contract.NodeState{contract.NodeDown}}, {Looping, []contract.NodeState{contract.NodeLooping}},
		{Drifted, []contract.NodeState{contract.NodeDamaged, contract.NodeDrifted}},
		{Changed, []contract.NodeState{contract.NodeChanged}},
	} {
		var said []string
		for _, r := range d.Refs {
			if slices.Contains(worst.of, r.State) {
				_, name, _ := strings.Cut(r.Ref, ":")
				said = append(said, name+": "+r.Text)
			}
		}
		if more := len(said) - maxSaid; more > 0 {
			said = append(said[:maxSaid], fmt.Sprintf("and %d more", more))
		}
		if len(said) > 0 {
			return worst.state, string(worst.state) + ": " + strings.Join(said, "; ")
		}
	}
	return "", ""
}

// maxSaid is how many things that are not as they should be a reason names.
const maxSaid = 3

// remarks says what is not as it should be although the box runs the current release.
func remarks(c contract.ComponentStatus) string {
	var said []string
	if c.Held {
		said = append(said, string(outcome.Held)+": the owner of this box has stopped updates and repairs")
	}
	if r := c.Result; r != nil && r.Outcome == outcome.Applied && r.Reason != "" && string(r.Version) == c.Running {
		said = append(said, r.Reason)
	}
	return strings.Join(said, "; ")
}

// causeOf returns why a box has not begun: its own reason, or the one of its verify.
func causeOf(otherwise string, c contract.ComponentStatus) string {
	if f := c.Front; f != nil && f.Verdict != contract.VerdictGood && c.Pending != "" &&
		(c.Result == nil || f.PromotedAt.After(c.Result.PromotedAt.Time)) {
		if (Row{Reason: f.Reason}).known() {
			return f.Reason
		}
		return CodeVerify + ": " + f.Reason
	}
	// What ended the promote before says nothing of this one.
	if c.Pending == "" || c.Result != nil && strings.HasPrefix(c.Result.Reason, c.Pending) {
		return otherwise
	}
	if (Row{Reason: c.Pending}).known() {
		return c.Pending
	}
	return otherwise + ": " + c.Pending
}

// urgent are the codes that need somebody, whatever the state.
var urgent = []string{CodeStuck, CodeSlow, CodeClock, string(outcome.Arm), string(outcome.Values)}

// StandsOut reports whether a box needs attention. Then `sluice status -check` exits 1.
func (r Row) StandsOut() bool {
	switch r.State {
	case Current, Changed, Held, Rolling, Waiting:
		return r.Late || slices.Contains(urgent, r.Code())
	}
	return true
}
