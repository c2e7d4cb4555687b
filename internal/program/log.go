package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"log/syslog"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"sluice/internal/phrase"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/term"
)

// Log is the program's log: plain words on a terminal, structured fields in the
// system's log.
var Log = slog.New(newHandler(os.Stderr))

// Warnings is the log for steps of something larger: it leaves out what goes well.
var Warnings = slog.New(&handler{out: os.Stderr, form: Log.Handler().(*handler).form, least: slog.LevelWarn})

// Report prints or logs the error that ended a program.
func Report(name string, err error) {
	if err.Error() == "" { // all is said already
		return
	}
	if !isJournal(os.Stderr) {
		for line := range strings.SplitSeq(name+": "+err.Error(), "\n") { // there may be several errors
			Eprintf("%s\n", line)
		}
		return
	}
	Log.Error(err.Error())
}

// shown is whether a terminal shows a status, in whose place the next line comes.
var shown atomic.Bool

// clearStatus takes the status off the terminal.
func clearStatus() {
	if shown.Swap(false) {
		_, _ = io.WriteString(os.Stderr, "\r\033[K")
	}
}

// Status tells the service manager, or the person at the terminal, what the program is
// doing. Without either it does nothing.
func Status(format string, args ...any) {
	// A line break would begin another notification (sd_notify(3)).
	text := phrase.Plain(secrets().Hide(fmt.Sprintf(format, args...)))
	// An inherited NOTIFY_SOCKET is that of another service, whose status this would replace.
	if Started() {
		_, _ = daemon.SdNotify(false, "STATUS="+strings.ToValidUTF8(text[:min(len(text), maxStatus)], ""))
	}
	if term.IsTerminal(int(os.Stderr.Fd())) {
		line := []rune(text)
		// What takes more than a line could not be cleared.
		if width, _, err := term.GetSize(int(os.Stderr.Fd())); err == nil && width > 0 {
			line = line[:min(len(line), width-1)]
		}
		Eprintf("%s\r", string(line))
		shown.Store(true)
	}
}

// Ready tells the service manager that a long-running program is up.
func Ready() { _, _ = daemon.SdNotify(false, daemon.SdNotifyReady) }

// Beat tells the service manager's watchdog that all is well.
func Beat() { _, _ = daemon.SdNotify(false, daemon.SdNotifyWatchdog) }

// handler writes records in one of three forms.
type handler struct {
	out    io.Writer
	form   string // terminal, prefix, native
	least  slog.Level
	fields []slog.Attr
}

func newHandler(f *os.File) *handler {
	h := &handler{out: f, form: "terminal"}
	switch {
	case !isJournal(f):
	case systemJournal.reachable():
		h.form = "native"
	default:
		h.form = "prefix" // sd-daemon(3); a program without AF_UNIX can't speak the native protocol
	}
	return h
}

func (h *handler) Enabled(_ context.Context, l slog.Level) bool {
	return l >= h.least || os.Getenv("SLUICE_DEBUG") != ""
}
func (h *handler) WithGroup(string) slog.Handler { return h }
func (h *handler) WithAttrs(a []slog.Attr) slog.Handler {
	c := *h
	c.fields = append(c.fields[:len(c.fields):len(c.fields)], a...)
	return &c
}

// priority returns the level of syslog(3).
func priority(l slog.Level) int {
	switch {
	case l >= slog.LevelError:
		return int(syslog.LOG_ERR)
	case l >= slog.LevelWarn:
		return int(syslog.LOG_WARNING)
	case l >= slog.LevelInfo:
		return int(syslog.LOG_INFO)
	}
	return int(syslog.LOG_DEBUG)
}

func (h *handler) Handle(_ context.Context, r slog.Record) error {
	var line strings.Builder
	line.WriteString(secrets().Hide(r.Message))
	var fields []field
	add := func(a slog.Attr) bool {
		v := secrets().Hide(a.Value.String())
		fields = append(fields, field{"SLUICE_" + strings.ToUpper(a.Key), v})
		if q := strconv.Quote(v); v == "" || strings.ContainsAny(v, " =") || len(q) > len(v)+2 { // it has escapes
			v = q
		}
		fmt.Fprintf(&line, " %s=%s", a.Key, v)
		return true
	}
	for _, a := range h.fields {
		add(a)
	}
	r.Attrs(add)
	switch h.form {
	case "native":
		err := systemJournal.send(append(fields, field{"PRIORITY", strconv.Itoa(priority(r.Level))},
			field{"MESSAGE", line.String()}))
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		fallthrough // as for an entry that is too long for a datagram: standard error leads to the journal, too
	case "prefix":
		_, err := fmt.Fprintf(h.out, "<%d>%s\n", priority(r.Level), strings.ReplaceAll(line.String(), "\n", " "))
		return err
	}
	clearStatus()
	_, err := fmt.Fprintln(h.out, phrase.Plain(line.String()))
	return err
}

// maxStatus is how many bytes of a status are sent. systemd ignores a notification of 4 KiB or more.
const maxStatus = 2000
