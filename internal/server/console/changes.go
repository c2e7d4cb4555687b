package console

import (
	"context"
	"slices"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/ui/change"
	"sluice/internal/ui/consolejob"
	"sluice/internal/ui/fleet"
)

// This file plans and commits what pages and the API ask for. Each change is a job, whose command holds the plan.

const (
	answerTime = 5 * time.Second  // that a request waits for a plan or a commit, before it says how far that is
	keepPlan   = 15 * time.Minute // that a plan waits for its answer, from when its maker last asked for it
)

var (
	errNoChange = &change.Problem{Code: change.NotFound, Message: "This change is not known any more: it has ended long " +
		"ago, or the console was restarted. The history shows whether it was made."}
	errNoUpload = &change.Problem{Code: change.Invalid, Field: "uploads", Message: "An upload is not there any more: " +
		"each serves one plan, within an hour. Send it again."}
	errSecretInClear = &change.Problem{Code: change.Invalid, Field: "value",
		Message: "It is a secret: set it as one."}
	errSharedName = &change.Problem{Code: change.Invalid, Field: "name",
		Message: "A box and a person would have this name, and to remove one would remove both: choose another."}
	errNoPlanYet = &change.Problem{Code: change.Conflict, Message: "This change has no plan yet that you could agree to."}
	errDiscarded = &change.Problem{Code: change.Conflict, Message: "This change was discarded: ask for it again."}
	errCommitted = &change.Problem{Code: change.Conflict, Message: "It is too late to discard this change."}
)

// propose begins a change, and returns once it has its plan or has ended, or after answerTime. url is that of the
// deployment, as the user reaches it. A request that is wrong or forbidden is a *change.Problem, also if only its plan
// shows that.
func (c *Console) propose(ctx context.Context, who visitor, url string, r change.Request) (change.State, error) {
	if err := r.Permitted(who.Token); err != nil {
		return change.State{}, err
	}
	args, err := r.Args()
	if err != nil {
		return change.State{}, err
	}
	if err := c.checkNoSecretInClear(ctx, who, r); err != nil {
		return change.State{}, err
	}
	if c.sharesName(ctx, who, r) {
		return change.State{}, errSharedName
	}
	if !c.hasUploads(who, r.Uploads) {
		return change.State{}, errNoUpload
	}
	p := newProgress(r, func() { c.changed(who.fleet) })
	id, err := c.begin(ctx, who, order{Order: consoleapi.Order{Args: args, URL: url, Plain: true}, change: p})
	if err != nil {
		return change.State{}, err
	}
	j, err := c.changeJob(who, id)
	if err != nil {
		return change.State{}, err
	}
	if r.Action == change.Secret {
		// The command reads it when it needs it. If it ends before, it says why.
		go func() { _ = consolejob.Reply{Secret: []byte(r.Value)}.Send(j.in) }()
	}
	state := j.awaitChange(ctx)
	if wrong := state.Problem; wrong != nil && (wrong.Code == change.Invalid || wrong.Code == change.Forbidden) {
		return state, wrong
	}
	return state, nil
}

// checkNoSecretInClear refuses a request that may put a secret among the arguments of a process. The command refuses
// that too, but by then all users of this machine could have read it.
func (c *Console) checkNoSecretInClear(ctx context.Context, who visitor, r change.Request) error {
	if r.Action != change.Set || r.Value == "" {
		return nil
	}
	reading, err := c.reading(ctx, who)
	if err == nil && reading.IsSecret(r.Name) {
		return errSecretInClear
	}
	return err
}

// sharesName reports whether a request would give a new person the name of a box.
func (c *Console) sharesName(ctx context.Context, who visitor, r change.Request) bool {
	if r.Action != change.Token {
		return false
	}
	name := contract.Label(r.Name)
	tokens, _ := c.tokens(ctx, who.fleet) // the command says what is wrong with them
	isPerson := slices.ContainsFunc(fleet.People(tokens), func(p fleet.Person) bool { return p.Name == name })
	reading, err := c.observer(who.fleet).Latest() // people are let in without the store
	return !isPerson && err == nil && reading.HasBox(name)
}

func (c *Console) hasUploads(who visitor, uploads []change.Upload) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !slices.ContainsFunc(uploads, func(u change.Upload) bool { return !c.uploads[u.ID].isFor(who) })
}

// changeJob returns the job of a change to its maker, as long as they may make it.
func (c *Console) changeJob(who visitor, id string) (*job, error) {
	j := c.ownJob(who, id)
	if j == nil || j.change == nil {
		return nil, errNoChange
	}
	return j, j.change.request.Permitted(who.Token)
}

// changeOf returns a change of somebody, and its request without a secret.
func (c *Console) changeOf(who visitor, id string) (change.State, change.Request, error) {
	j, err := c.changeJob(who, id)
	if err != nil {
		return change.State{}, change.Request{}, err
	}
	return j.changeState(), j.change.request, nil
}

// decide commits or discards a change, and returns once it has ended, or after answerTime. The same answer may be given
// again. A commit that fails is no error: the state has its problem.
func (c *Console) decide(ctx context.Context, who visitor, id string, yes bool) (change.State, error) {
	j, err := c.changeJob(who, id)
	if err != nil {
		return change.State{}, err
	}
	switch {
	case yes && j.change.move(to(change.Committing), change.Planned):
		j.questions.close()
		c.Log.Info("commits", "who", string(who.Label), "job", id)
		_ = consolejob.Reply{Yes: true}.Send(j.in) // a command that has gone fails its change
	case !yes && j.change.move(to(change.Discarded), change.Planning, change.Planned):
		j.cancel(nil)
	}
	switch state := j.changeState(); {
	case yes && state.Phase == change.Planning, yes && state.Phase == change.Planned:
		return state, errNoPlanYet
	case yes && state.Phase == change.Discarded:
		return state, errDiscarded
	case !yes && state.Plan != nil && (state.Phase == change.Committing || state.Phase == change.Done):
		return state, errCommitted
	}
	return j.awaitChange(ctx), nil
}

func (j *job) takeChangeEvent(event consolejob.Event) {
	switch event.Kind {
	case consolejob.Planned:
		j.questions.ask(consolejob.YesOrNo) // so it is given up as other questions are
		j.change.planned(event.Card)
	case consolejob.Ended:
		j.change.ended(event)
	}
}

func (j *job) changeState() change.State {
	state, _ := j.change.current()
	state.ID = j.id
	return state
}

// awaitChange returns the state of a change once it waits for an answer or has ended, or after answerTime.
func (j *job) awaitChange(ctx context.Context) change.State {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	if j.change.await(ctx).Phase.Ended() {
		select {
		case <-j.left: // so the next change of a script finds the place free, and the uploads gone
		case <-ctx.Done():
		}
	}
	return j.changeState()
}
