package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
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
	"sluice/internal/ui/consolejob"
)

// This file runs the command as a child process. That bounds its memory, and keeps the keys out of the process that
// listens.

const (
	stopTime = 30 * time.Second // that a command may take once it was told to stop
	leftOver = 2 * time.Second  // for which output is read after its end: what it has started may hold that open
)

// hidden are variables of this server that are not for the command: the service manager's (sd_notify(3)), and those
// that each order sets.
var hidden = []string{"INVOCATION_ID", "NOTIFY_SOCKET", "JOURNAL_STREAM", "WATCHDOG_USEC", "WATCHDOG_PID", "TERM",
	"NO_COLOR", "TMPDIR"}

// command returns the operator's command, to run for a user. The caller adds the pipe for events.
func (c *Console) command(ctx context.Context, who visitor, o consoleapi.Order, dir string,
	purpose consolejob.Purpose) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.Command, o.Args...)
	cmd.Dir = dir
	// Told to stop it ends by itself, and leaves nothing half written.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTime
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return strings.HasPrefix(name, "SLUICE_") || slices.Contains(hidden, name)
	})
	cmd.Env = append(cmd.Env, consolejob.Job{User: who.Token, URL: o.URL, Purpose: purpose}.Environment()...)
	// What it unpacks is where uploads are, and counts with them.
	cmd.Env = append(cmd.Env, "SLUICE_DEPLOYMENT="+who.fleet, "TERM=xterm-256color", "TMPDIR="+dir)
	if o.Plain {
		cmd.Env = append(cmd.Env, "NO_COLOR=1")
	}
	return cmd
}

// A process is the command of a job, with the console's ends of its pipes and its terminal.
type process struct {
	*exec.Cmd
	input   io.WriteCloser
	sources []*source
	events  *os.File
	theirs  []*os.File // the other ends, of which it has its own copies once it runs
}

// start runs an order. The job's folder is its own from then on.
func (c *Console) start(who visitor, o order, dir string) (*job, error) {
	ctx, cancel := context.WithCancelCause(c.closing)
	j := &job{who: who, args: o.Args, dir: dir, out: newOutput(), cancel: cancel, seen: time.Now(), change: o.change,
		accepted: make(chan struct{}), left: make(chan struct{}), over: make(chan struct{})}
	purpose := consolejob.Run
	if o.Asks {
		purpose = consolejob.Check
	} else if o.change != nil {
		purpose = consolejob.Change
	}
	p := &process{Cmd: c.command(ctx, who, o.Order, dir, purpose)}
	p.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	err := p.connect(o.Order, j.out)
	if err == nil {
		err = p.Start()
	}
	for _, end := range p.theirs {
		_ = end.Close()
	}
	if err != nil {
		cancel(nil)
		p.close()
		return nil, fmt.Errorf("running the command: %w", err)
	}
	j.in = p.input
	go j.follow(ctx, p, o.Terminal[consoleapi.Stderr])
	return j, nil
}

// connect gives the command a terminal where its user has one, and pipes elsewhere.
func (p *process) connect(o consoleapi.Order, out *output) (err error) {
	if slices.Contains(o.Terminal[:], true) {
		if err := p.connectTerminal(o, out); err != nil {
			return err
		}
	}
	for name, to := range map[byte]*io.Writer{consoleapi.Stdout: &p.Stdout, consoleapi.Stderr: &p.Stderr} {
		if o.Terminal[name] {
			continue
		}
		ours, theirs, err := p.pipe()
		if err != nil {
			return err
		}
		*to = theirs
		p.sources = append(p.sources, &source{file: ours, to: stream{out, name}})
	}
	ours, theirs, err := p.pipe()
	if err != nil {
		return err
	}
	p.events = ours
	p.ExtraFiles = []*os.File{theirs}
	if !o.Terminal[0] {
		p.input, err = p.StdinPipe()
	}
	return err
}

func (p *process) pipe() (ours, theirs *os.File, err error) {
	if ours, theirs, err = os.Pipe(); err == nil {
		p.theirs = append(p.theirs, theirs)
	}
	return ours, theirs, err
}

func (p *process) connectTerminal(o consoleapi.Order, out *output) error {
	master, terminal, err := pty.Open()
	if err != nil {
		return err
	}
	shown := stream{out, consoleapi.Stderr}
	if o.Terminal[0] {
		p.Stdin = terminal
		p.input = master
	}
	if o.Terminal[consoleapi.Stdout] {
		p.Stdout = terminal
		shown.as = consoleapi.Stdout
	}
	if o.Terminal[consoleapi.Stderr] {
		p.Stderr = terminal
	}
	p.theirs = append(p.theirs, terminal)
	p.sources = append(p.sources, &source{file: master, to: shown})
	p.SysProcAttr.Setctty = true
	p.SysProcAttr.Ctty = slices.Index(o.Terminal[:], true)
	return errors.Join(
		quiet(terminal, o.Terminal[consoleapi.Stdout] || o.Terminal[consoleapi.Stderr]),
		pty.Setsize(master, &pty.Winsize{Rows: cmp.Or(o.Rows, 24), Cols: cmp.Or(o.Columns, 80)}),
		// Package pty leaves the master blocking, and then a read heeds no deadline.
		unix.SetNonblock(int(master.Fd()), true))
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

func (p *process) close() {
	for _, s := range p.sources {
		_ = s.file.Close()
	}
	_ = p.events.Close() // it may not have been made
}

// follow waits for the command, and says how it ended: last, after all that it has written. raw says that standard
// error is a terminal.
func (j *job) follow(ctx context.Context, p *process, raw bool) {
	defer close(j.over)
	defer j.cancel(nil)
	var reading sync.WaitGroup
	for _, s := range p.sources {
		reading.Go(s.copy)
	}
	events := j.readEvents(p)
	err := p.Wait()
	j.out.finish()
	for _, s := range p.sources {
		_ = s.file.SetReadDeadline(time.Now().Add(leftOver))
	}
	reading.Wait()
	events.finish()
	p.close()
	j.questions.close()
	status, why := p.ProcessState.ExitCode(), context.Cause(ctx)
	// It was killed, or its output could not be read. Cancelling a -watch command is a success.
	if status < 0 || status == 0 && err != nil && !errors.Is(why, context.Canceled) {
		status = 1
	}
	_ = os.RemoveAll(j.dir)
	if j.change != nil {
		j.change.exited(why)
	}
	if told := reason(""); status != 0 && errors.As(why, &told) {
		text := told.Error()
		if told == errClosing {
			text += ". " + consoleapi.Again(j.args)
		}
		if raw {
			text += "\r"
		}
		j.out.write(consoleapi.Stderr, []byte("sluice: "+text+"\n"))
	}
	j.out.write(consoleapi.Ended, []byte(strconv.Itoa(status)))
}

// readEvents begins to follow what the command reports. One whose events can't be read is stopped.
func (j *job) readEvents(p *process) *eventReader {
	accept := sync.OnceFunc(func() { close(j.accepted) })
	return newEventReader(p.events, func(event consolejob.Event) {
		switch event.Kind {
		case consolejob.Accepted:
			accept()
		case consolejob.Asking:
			for _, s := range p.sources { // nobody may be offered a yes before what it is about
				s.drain()
			}
			j.questions.ask(event.Answer)
		case consolejob.Answered:
			j.questions.close()
		}
		if j.change != nil {
			j.takeChangeEvent(event)
		}
	}, func(err error) { j.cancel(reason(err.Error())) })
}
