package console

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/creack/pty"
	"golang.org/x/sys/unix"

	"sluice/internal/consoleapi"
	"sluice/internal/server/serve"
)

const (
	maxOrder   = 64 << 10         // bytes of an order
	maxJobs    = 8                // of one person at the same time
	keepJob    = 10 * time.Minute // after its end, for whoever has lost his connection
	alone      = 2 * time.Minute  // that a question waits for somebody who has gone
	guardEvery = 2 * time.Second  // for a look whether the token still counts with which a job was ordered
)

// A job is one run of the command.
type job struct {
	id     string
	who    visitor
	args   []string // with the names of files that were uploaded
	dir    string   // its working directory, which goes when it has ended
	out    *output
	in     io.WriteCloser
	typing sync.Mutex              // held while something is written to in
	typed  int64                   // bytes that were
	cancel context.CancelCauseFunc // with why, unless he who runs it knows: it is told to him
	over   chan struct{}
	left   chan struct{} // closed once its place is free

	// Under the console's lock.
	seen     time.Time // when he last asked for it
	answered int64     // where the output was that he has answered: a second click is no second answer
	declined bool      // he has said no
}

// line returns the command line of a job, for people.
func (j *job) line() string { return strings.Join(j.args, " ") }

// leftOver is how long a job's output is read after it has ended: what it has started may hold it open.
const leftOver = 2 * time.Second

// A source is where output comes from, and the stream that it belongs to.
type source struct {
	*os.File
	as byte
}

// copyTo copies until nobody has the other end open any more, or until the deadline. Then it still takes what was
// written before: the deadline may have passed while the console had no processor.
func (s source) copyTo(w io.Writer) {
	if _, err := io.Copy(w, s); !errors.Is(err, os.ErrDeadlineExceeded) {
		return
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return
	}
	waiting := 0
	_ = raw.Control(func(fd uintptr) { waiting, _ = unix.IoctlGetInt(int(fd), unix.TIOCINQ) })
	_ = s.SetReadDeadline(time.Now().Add(leftOver))
	_, _ = io.CopyN(w, s, int64(waiting))
}

// command returns the operator's command, to run for somebody.
func (c *Console) command(ctx context.Context, who visitor, o consoleapi.Order, dir string, asks bool) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.Command, o.Args...)
	cmd.Dir = dir
	// Told to stop it ends by itself, and leaves nothing half written.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTime
	// The settings of this server are not for it, nor is the service manager (sd_notify(3)).
	cmd.Env = slices.DeleteFunc(os.Environ(), func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return strings.HasPrefix(name, "SLUICE_") || slices.Contains(hidden, name)
	})
	cmd.Env = append(cmd.Env, consoleapi.Env(who.Token, o.URL, asks)...)
	// What it unpacks is where uploads are, and counts with them.
	cmd.Env = append(cmd.Env, "SLUICE_DEPLOYMENT="+who.fleet, "TERM=xterm-256color", "TMPDIR="+dir)
	if o.Plain {
		cmd.Env = append(cmd.Env, "NO_COLOR=1")
	}
	return cmd
}

var hidden = []string{"INVOCATION_ID", "NOTIFY_SOCKET", "JOURNAL_STREAM", "WATCHDOG_USEC", "WATCHDOG_PID", "TERM",
	"NO_COLOR", "TMPDIR"}

// stopTime is how long a command that was told to stop may take.
const stopTime = 30 * time.Second

// A reason is why a command was stopped by others than the one who runs it. He hears it.
type reason string

func (r reason) Error() string { return string(r) }

const (
	errClosing   reason = "the console was stopped, and this command with it"
	errTakenBack reason = "your token was taken back, and this command was stopped: ask an owner"
	errGaveWay   reason = "this question made way for another command of yours: run it again if you still need it"
	errLeft      reason = "this question was given up, because nobody looked at it any more: run it again"
)

// start runs an order. The job's folder is its own from then on.
func (c *Console) start(who visitor, o consoleapi.Order, dir string) (*job, error) {
	ctx, cancel := context.WithCancelCause(c.closing)
	j := &job{who: who, args: o.Args, dir: dir, out: newOutput(), cancel: cancel, seen: time.Now(),
		left: make(chan struct{}), over: make(chan struct{})}
	cmd := c.command(ctx, who, o, dir, false)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	var from []source
	var slave *os.File
	var err error
	if at := slices.Index(o.Terminal[:], true); at >= 0 {
		var master *os.File
		if master, slave, err = pty.Open(); err == nil {
			size := &pty.Winsize{Rows: cmp.Or(o.Rows, 24), Cols: cmp.Or(o.Columns, 80)}
			shows := o.Terminal[consoleapi.Stdout] || o.Terminal[consoleapi.Stderr]
			err = errors.Join(quiet(slave, shows), pty.Setsize(master, size))
			// Package pty leaves the master blocking, and then a read heeds no deadline.
			err = errors.Join(err, unix.SetNonblock(int(master.Fd()), true))
			from = append(from, source{master, consoleapi.Stderr})
		}
		if o.Terminal[0] {
			cmd.Stdin, j.in = slave, master
		}
		if o.Terminal[consoleapi.Stdout] && err == nil {
			from[0].as = consoleapi.Stdout
		}
		cmd.SysProcAttr.Setctty, cmd.SysProcAttr.Ctty = true, at
	}
	theirs := []*os.File{slave} // of which the command has its own copies once it runs
	for as, to := range map[byte]*io.Writer{consoleapi.Stdout: &cmd.Stdout, consoleapi.Stderr: &cmd.Stderr} {
		if o.Terminal[as] {
			*to = slave
		} else if err == nil {
			var ours, end *os.File
			if ours, end, err = os.Pipe(); err == nil {
				*to, from, theirs = end, append(from, source{ours, as}), append(theirs, end)
			}
		}
	}
	if err == nil && !o.Terminal[0] {
		j.in, err = cmd.StdinPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	for _, end := range theirs {
		_ = end.Close() // there may be none
	}
	if err != nil {
		cancel(nil)
		for _, s := range from {
			_ = s.Close()
		}
		return nil, fmt.Errorf("running the command: %w", err)
	}
	go j.follow(ctx, cmd, from, o.Terminal)
	return j, nil
}

// quiet makes a terminal not send the signals that nobody is there to undo: ^Z stops a command for ever, and ^\ ends it
// without a word (termios(3)). Where nothing is shown on it, an echo would come at any place among what is.
func quiet(terminal *os.File, shows bool) error {
	t, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	if err != nil {
		return err
	}
	t.Cc[unix.VSUSP], t.Cc[unix.VQUIT] = 0, 0 // _POSIX_VDISABLE
	if !shows {
		t.Lflag &^= unix.ECHO
	}
	return unix.IoctlSetTermios(int(terminal.Fd()), unix.TCSETS, t)
}

// follow waits for the command, and says how it ended: last, after all that it has written.
func (j *job) follow(ctx context.Context, cmd *exec.Cmd, from []source, terminal [3]bool) {
	defer close(j.over)
	defer j.cancel(nil)
	var reading sync.WaitGroup
	for _, s := range from {
		reading.Go(func() { s.copyTo(stream{j.out, s.as}) })
	}
	err := cmd.Wait()
	j.out.finish()
	for _, s := range from {
		_ = s.SetReadDeadline(time.Now().Add(leftOver))
	}
	reading.Wait()
	for _, s := range from {
		_ = s.Close()
	}
	status, why := cmd.ProcessState.ExitCode(), context.Cause(ctx)
	// By a signal, or its output could not be read. Who stops what only watches has what he wants.
	if status < 0 || status == 0 && err != nil && !errors.Is(why, context.Canceled) {
		status = 1
	}
	_ = os.RemoveAll(j.dir)
	if told := reason(""); status != 0 && errors.As(why, &told) {
		end := "\n"
		if terminal[consoleapi.Stderr] { // which is raw
			end = "\r\n"
		}
		text := told.Error()
		if told == errClosing {
			text += ". " + consoleapi.Again(j.args)
		}
		j.out.write(consoleapi.Stderr, []byte("sluice: "+text+end))
	}
	j.out.write(consoleapi.Ended, []byte(strconv.Itoa(status)))
}

// order runs a command, if the command says that he may.
func (c *Console) order(w http.ResponseWriter, r *http.Request, who visitor) error {
	var o consoleapi.Order
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxOrder)).Decode(&o); err != nil {
		return refuse(http.StatusBadRequest, "this is no command")
	}
	id, err := c.run(r.Context(), who, o)
	if err != nil {
		return err
	}
	answer(w, http.StatusCreated, consoleapi.Answer{ID: id})
	return nil
}

// run begins a job, and returns its id.
func (c *Console) run(ctx context.Context, who visitor, o consoleapi.Order) (string, error) {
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
		release()
		close(j.left)
		time.AfterFunc(keepJob, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.jobs, id)
		})
	}()
	c.Log.Info("runs", "who", string(who.Label), "command", strings.Join(o.Args, " "), "job", id)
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
		left := time.Since(j.seen) > alone
		c.mu.Unlock()
		if _, _, asks := j.out.prompt(); asks && left {
			j.cancel(errLeft)
			<-j.over
			return
		}
		known, err := c.tokens(c.closing, j.who.fleet)
		if _, there := known[j.who.hash]; err == nil && !there {
			c.Log.Warn("stopped: the token was taken back", "who", string(j.who.Label), "command", j.line())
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

// makesWay stops the question of somebody that he has not looked at for the longest time.
func (c *Console) makesWay(who visitor) bool {
	var oldest *job
	for _, j := range c.his(who) {
		_, _, asks := j.out.prompt()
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

// his returns the commands that run for somebody.
func (c *Console) his(who visitor) []*job {
	return slices.DeleteFunc(c.open(), func(j *job) bool { return j.who.Label != who.Label || j.who.fleet != who.fleet })
}

// accept starts a command if the command itself says that he may run it, and he does not only ask.
func (c *Console) accept(ctx context.Context, who visitor, o consoleapi.Order, dir string) (*job, error) {
	if err := c.place(who, &o, dir); err != nil {
		return nil, err
	}
	asked, cancel := context.WithTimeout(ctx, serve.StallTime)
	defer cancel()
	cmd := c.command(asked, who, o, dir, true)
	var said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &said, &said
	if err := cmd.Run(); err != nil {
		status := http.StatusBadRequest
		if cmd.ProcessState == nil || cmd.ProcessState.ExitCode() < 0 {
			return nil, fmt.Errorf("asking the command: %w", err)
		}
		if cmd.ProcessState.ExitCode() == consoleapi.Denied {
			status = http.StatusForbidden
		}
		return nil, &refusal{status, consoleapi.Answer{Status: cmd.ProcessState.ExitCode(), Text: said.String()}}
	}
	if o.Asks {
		return nil, nil
	}
	return c.start(who, o, dir)
}

// job returns somebody's job.
func (c *Console) job(r *http.Request, who visitor) (*job, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	j := c.jobs[cmp.Or(r.PathValue("id"), r.URL.Query().Get("id"))]
	if j == nil || j.who.Label != who.Label || j.who.fleet != who.fleet {
		return nil, refuse(http.StatusNotFound, "this command is not known any more: it has ended long ago, or the console "+
			"was restarted. 'History' shows whether it has promoted something")
	}
	j.seen = time.Now()
	return j, nil
}

// output sends what a job has written from a place on, for as long as a proxy may like it (consoleapi.PollTime).
func (c *Console) output(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	at, err := strconv.ParseInt(cmp.Or(r.FormValue("from"), "0"), 10, 64)
	if err != nil {
		return refuse(http.StatusBadRequest, "from must be a number")
	}
	j.out.follow(at)
	ctx, cancel := context.WithTimeout(r.Context(), consoleapi.PollTime)
	defer cancel()
	control := http.NewResponseController(w)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("X-Accel-Buffering", "no") // a proxy must not wait for more
	// With his next request, the caller says how far he has come. So he is asked for it before there is no more room.
	for end := at + keepOutput/2; at < end && ctx.Err() == nil; {
		data, over, lost, changed := j.out.from(at)
		if lost {
			return refuse(http.StatusGone, "some of the output is lost: this caller was away for too long")
		}
		if err := control.SetWriteDeadline(time.Now().Add(consoleapi.PollTime)); err != nil {
			return err
		}
		if _, err := w.Write(data); err != nil || control.Flush() != nil {
			return nil // he has gone, and may come back
		}
		at += int64(len(data))
		if len(data) > 0 {
			continue
		}
		if over {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// input hands a job what somebody types or pipes, from a place on in all of that. With end=1 there is no more.
func (c *Console) input(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	at, err := strconv.ParseInt(r.FormValue("at"), 10, 64)
	if err != nil {
		return refuse(http.StatusBadRequest, "at must be a number")
	}
	data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, consoleapi.MaxInput))
	if err != nil {
		return refuse(http.StatusBadRequest, "this is too much at once")
	}
	j.typing.Lock()
	defer j.typing.Unlock()
	again := j.typed - at // bytes of a request whose answer was lost
	if again < 0 {
		return refuse(http.StatusBadRequest, "what was typed before is missing")
	}
	n, err := j.in.Write(data[min(again, int64(len(data))):])
	j.typed += int64(n)
	if err == nil && r.FormValue("end") != "" {
		_ = j.in.Close()
	} // otherwise it has ended, or wants no more
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// stop asks a job to end.
func (c *Console) stop(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	j.cancel(nil)
	w.WriteHeader(http.StatusNoContent)
	return nil
}
