package console

import (
	"context"
	"errors"
	"sync"
	"time"

	"sluice/internal/ui/change"
	"sluice/internal/ui/consolejob"
)

// keepSecret is how long the maker of a token or an invitation can read it.
const keepSecret = 5 * time.Minute

// A progress follows one change through its phases.
type progress struct {
	request change.Request // without its secret
	began   time.Time
	wrote   func() // is called if it has changed the deployment

	mu    sync.Mutex
	state change.State  // what its members point to is never changed
	moved chan struct{} // closed at the next phase
}

func newProgress(r change.Request, wrote func()) *progress {
	return &progress{request: r.WithoutSecret(), began: time.Now(), wrote: wrote, moved: make(chan struct{}),
		state: change.State{Action: r.Action, Phase: change.Planning}}
}

func (p *progress) current() (_ change.State, moved <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state, p.moved
}

// move edits the state if it is in one of some phases, and reports whether it was.
func (p *progress) move(edit func(*change.State), from ...change.Phase) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, phase := range from {
		if p.state.Phase == phase {
			edit(&p.state)
			close(p.moved)
			p.moved = make(chan struct{})
			return true
		}
	}
	return false
}

func to(phase change.Phase) func(*change.State) { return func(s *change.State) { s.Phase = phase } }

// await returns the state once it waits for an answer or has ended, or else when ctx ends.
func (p *progress) await(ctx context.Context) change.State {
	for {
		state, moved := p.current()
		if state.Phase != change.Planning && state.Phase != change.Committing {
			return state
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return state
		}
	}
}

func (p *progress) planned(card *change.Card) {
	p.move(func(s *change.State) {
		s.Phase = change.Planned
		s.Plan = card
	}, change.Planning)
}

// ended takes the last event of the command.
func (p *progress) ended(event consolejob.Event) {
	if state, _ := p.current(); state.Phase == change.Committing { // also one that has failed may have written a part
		p.wrote()
	}
	p.move(func(s *change.State) {
		s.Phase = change.Done
		s.Result = event.Result
		if s.Problem = event.Problem; s.Problem != nil {
			s.Phase = change.Failed
		}
	}, change.Planning, change.Planned, change.Committing)
	if event.Result != nil && event.Result.Secret != "" {
		time.AfterFunc(keepSecret, func() { p.move(dropSecret, change.Done, change.Failed) })
	}
}

func dropSecret(s *change.State) {
	if s.Result != nil {
		result := *s.Result
		result.Secret = ""
		s.Result = &result
	}
}

// exited notes that the command is gone. why is the cause of its context. It does nothing if the change has ended.
func (p *progress) exited(why error) {
	problem := &change.Problem{Code: change.Internal, Message: "The command has ended without a result."}
	switch {
	case errors.Is(why, errLeft):
		problem = &change.Problem{Code: change.Conflict, Message: "This plan has waited too long for an answer."}
	case errors.Is(why, errGaveWay):
		problem = &change.Problem{Code: change.Conflict, Message: "This plan has made way for newer ones of yours."}
	case errors.Is(why, errTakenBack):
		problem = &change.Problem{Code: change.Forbidden, Message: "Your access was taken back."}
	case errors.Is(why, errClosing):
		problem = &change.Problem{Code: change.Unavailable, Message: "The console was stopped."}
	}
	if state, _ := p.current(); state.Phase == change.Committing {
		problem.Message += " The history shows whether something was changed."
	} else {
		problem.Message += " Nothing was changed."
	}
	p.ended(consolejob.Event{Problem: problem})
}
