package console

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/leak"
	"sluice/internal/outcome"
	"sluice/internal/server/serve"
)

const (
	maxOrder   = 64 << 10         // bytes of an order
	maxJobs    = 8                // of one person at the same time
	keepJob    = 10 * time.Minute // after its end, for a caller whose connection was lost
	alone      = 2 * time.Minute  // that a question waits for somebody who has gone
	guardEvery = 2 * time.Second  // for a look whether the token still counts with which a job was ordered
)

// A job is one run of the command.
type job struct {
	id       string
	who      visitor
	args     []string // with the names of files that were uploaded
	dir      string   // its working directory, which goes when it has ended
	out      *output
	in       io.WriteCloser
	typing   sync.Mutex              // held while something is written to in
	typed    int64                   // bytes that were
	cancel   context.CancelCauseFunc // with a reason for the user, unless they have stopped it themselves
	accepted chan struct{}           // closed once the command has found that the user may run it
	over     chan struct{}
	left     chan struct{} // closed once its place is free
	seen     time.Time     // when the user last asked for it; under the console's lock

	questions questions
	change    *progress // nil unless it is one
}

// An order is what a job is to run.
type order struct {
	consoleapi.Order
	change *progress // follows it, if it is a change
}

// patience returns how long a question of the job waits for somebody who does not ask for it.
func (j *job) patience() time.Duration {
	if j.change != nil {
		return keepPlan
	}
	return alone
}

// line returns the command line of a job, for people and the log. It has no value of a component: one that should have
// been a secret is refused only later.
func (j *job) line() string {
	args := slices.Clone(j.args)
	for i, arg := range args {
		if name, value, _ := strings.Cut(arg, "="); value != "" && strings.Contains(name, ".") {
			args[i] = name + "=…"
		}
	}
	return leak.Find(args, nil).Hide(strings.Join(args, " "))
}

// A reason is why a command was stopped by others than its user, who is told.
type reason string

func (r reason) Error() string { return string(r) }

const (
	errClosing   reason = "the console was stopped, and this command with it"
	errTakenBack reason = "your access was taken back, and this command was stopped: ask an owner"
	errGaveWay   reason = "this question made way for another command of yours: run it again if you still need it"
	errLeft      reason = "this question was given up, because nobody looked at it any more: run it again"
)

// run begins the job of a command line, and returns its id.
func (c *Console) run(ctx context.Context, who visitor, o consoleapi.Order) (string, error) {
	return c.begin(ctx, who, order{Order: o})
}

// begin begins a job, and returns its id.
func (c *Console) begin(ctx context.Context, who visitor, o order) (string, error) {
	if len(o.Args) == 0 {
		return "", refuse(http.StatusBadRequest, "This is no command.")
	}
	release, free := c.takes(who, "command", maxJobs)
	if !free && c.makesWay(who) { // whoever wants to halt something must not have to look for old questions first
		release, free = c.takes(who, "command", maxJobs)
	}
	if !free {
		return "", refuse(http.StatusTooManyRequests, "%d commands of yours are running already: stop one", maxJobs)
	}
	dir, err := os.MkdirTemp(c.Folder, "job-*")
	if err != nil {
		release()
		return "", err
	}
	began := time.Now()
	j, err := c.accept(ctx, who, o, dir)
	if err != nil || o.Asks {
		release()
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	id := rand.Text()
	c.mu.Lock()
	j.id, c.jobs[id] = id, j
	c.mu.Unlock()
	go func() {
		c.guard(j)
		c.followRenewal(who, j.args, began)
		release()
		close(j.left)
		time.AfterFunc(keepJob, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.jobs, id)
		})
	}()
	c.Log.Info("runs", "who", string(who.Label), "command", j.line(), "job", id)
	return id, nil
}

// guard waits for a job. If the token is taken back with which somebody has ordered it, as that of a stolen laptop, it
// is told to stop. One that only expires leaves it alone: it may be what halts a bad release.
func (c *Console) guard(j *job) {
	look := time.NewTicker(guardEvery)
	defer look.Stop()
	for {
		select {
		case <-j.over:
			return
		case <-look.C:
		}
		c.mu.Lock()
		left := time.Since(j.seen) > j.patience()
		c.mu.Unlock()
		if j.questions.current().open() && left {
			j.cancel(errLeft)
			<-j.over
			return
		}
		if c.takenBack(j.who) {
			c.Log.Warn("stopped: the access was taken back", "who", string(j.who.Label), "command", j.line())
			j.cancel(errTakenBack)
			<-j.over
			return
		}
	}
}

// open returns the jobs that run.
func (c *Console) open() []*job {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Values(c.jobs)), func(j *job) bool {
		select {
		case <-j.over:
			return true
		default:
			return false
		}
	})
}

// takes takes one of the places that somebody has for something, if one is free: one person must not take those of all
// others.
func (c *Console) takes(who visitor, what string, most int) (release func(), free bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := strings.Join([]string{who.fleet, string(who.Label), what}, "/")
	if c.taken[key] >= most {
		return nil, false
	}
	c.taken[key]++
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.taken[key]--; c.taken[key] == 0 {
			delete(c.taken, key)
		}
	}, true
}

// makesWay stops the question that a user has not looked at for the longest time.
func (c *Console) makesWay(who visitor) bool {
	var oldest *job
	for _, j := range c.jobsOf(who) {
		asks := j.questions.current().open()
		c.mu.Lock()
		if asks && (oldest == nil || j.seen.Before(oldest.seen)) {
			oldest = j
		}
		c.mu.Unlock()
	}
	if oldest == nil {
		return false
	}
	oldest.cancel(errGaveWay)
	<-oldest.over
	<-oldest.left
	return true
}

// ownJob returns a job to whoever has ordered it, and notes that they are still there; nil if there is no such. Its
// output may have tokens and logs, so whoever has lost the role has lost the job.
func (c *Console) ownJob(who visitor, id string) *job {
	c.mu.Lock()
	defer c.mu.Unlock()
	j := c.jobs[id]
	if j == nil || j.who.Label != who.Label || j.who.fleet != who.fleet || !who.Role.Includes(j.who.Role) {
		return nil
	}
	j.seen = time.Now()
	return j
}

// jobsOf returns the commands that run for somebody.
func (c *Console) jobsOf(who visitor) []*job {
	return slices.DeleteFunc(c.open(), func(j *job) bool { return j.who.Label != who.Label || j.who.fleet != who.fleet })
}

// accept starts a command, and waits until it has found that the user may run it. If the order only asks that, the
// command has ended by then.
func (c *Console) accept(ctx context.Context, who visitor, o order, dir string) (*job, error) {
	if err := c.place(who, &o.Order, dir); err != nil {
		return nil, err
	}
	j, err := c.start(who, o, dir)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, serve.StallTime)
	defer cancel()
	select {
	case <-j.accepted:
		return j, nil
	case <-j.over:
		return j, j.refusal()
	case <-ctx.Done():
		j.cancel(nil)
		<-j.over
		return nil, fmt.Errorf("waiting for %s to accept its command line: %w", c.Command, ctx.Err())
	}
}

// refusal returns why a command that has ended did not accept its order. One that only printed its help has no reason.
func (j *job) refusal() error {
	select {
	case <-j.accepted:
		return nil
	default:
	}
	text, exit, _ := j.out.text()
	switch exit {
	case outcome.ExitDone:
		return nil
	case consoleapi.Denied:
		return &refusal{http.StatusForbidden, consoleapi.Answer{Status: exit, Text: text}}
	}
	return &refusal{http.StatusBadRequest, consoleapi.Answer{Status: exit, Text: text}}
}
