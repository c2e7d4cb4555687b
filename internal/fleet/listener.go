package fleet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// How long somebody may take to hear an event, and how often it is tried.
const (
	hookTime    = 10 * time.Second
	commandTime = time.Minute
	hearTries   = 4
	firstPause  = time.Second // the next ones are four times as long
)

// maxTold is how many bytes the record of what was told may have: all boxes may be silent, and each takes less here
// than in their list.
const maxTold = contract.MaxBoxes

// A Listener hears events.
type Listener func(ctx context.Context, event []byte) error

// Hook is a listener that gets events by POST. Errors don't name the whole URL: whoever knows it may
// post there.
func Hook(address string) (Listener, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" {
		return nil, outcome.Usage("-notify must be a URL, such as https://hooks.example.com/sluice")
	}
	client := &http.Client{Timeout: hookTime, CheckRedirect: func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse // it could lead away from TLS, and becomes a GET
	}}
	return func(ctx context.Context, event []byte) error {
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(event))
		if err != nil {
			return fmt.Errorf("%s: no request can be made for this URL", u.Host)
		}
		r.Header.Set("Content-Type", "application/json")
		answer, err := client.Do(r)
		var named *url.Error
		if errors.As(err, &named) {
			err = named.Err
		}
		if err != nil {
			return fmt.Errorf("%s: %w", u.Host, err)
		}
		answer.Body.Close()
		if answer.StatusCode/100 != 2 {
			return fmt.Errorf("%s answers %q", u.Host, answer.Status)
		}
		return nil
	}, nil
}

// Command is a listener that reads events from its standard input. The shell sees only what the
// operator has written: nothing of an event is in its arguments or its environment.
func Command(line string) Listener {
	return func(ctx context.Context, event []byte) error {
		ctx, cancel := context.WithTimeout(ctx, commandTime)
		defer cancel()
		c := exec.CommandContext(ctx, "/bin/sh", "-c", line)
		c.Stdin, c.Stdout, c.Stderr, c.WaitDelay = bytes.NewReader(event), os.Stderr, os.Stderr, time.Second
		if err := c.Run(); err != nil {
			return fmt.Errorf("the command of -exec: %w", errors.Join(err, ctx.Err()))
		}
		return nil
	}
}

// Notify looks at all boxes, and lets the listeners hear what is new. It remembers what it has told,
// for the next time, in the folder for caches: if that is lost, it is told again. So it is after an
// error, and then a listener may hear an event twice.
func (o *Operator) Notify(ctx context.Context, listeners []Listener) ([]Event, error) {
	rows, err := o.Status(ctx)
	if err != nil {
		return nil, err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, outcome.Config("no folder to remember what was told: set HOME or XDG_CACHE_HOME: %w", err)
	}
	file := filepath.Join(cache, "sluice", "told", string(o.Trust.Document.Deployment))
	before, err := readTold(file)
	if err != nil {
		return nil, err
	}
	now := o.Now()
	events, after := News(before, rows, Expiring(rows, o.Trust, now), now)
	for i := range events {
		events[i].Store = o.Store.String()
		for _, hears := range listeners {
			if err := persist(ctx, hears, contract.EncodeJSON(events[i])); err != nil {
				return events[:i], &ListenerError{err}
			}
		}
	}
	if maps.Equal(before, after) {
		return events, nil
	}
	return events, errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), unlocked.WriteFile(file, after.encode(),
		0o600))
}

// A ListenerError says that somebody could not be told.
type ListenerError struct{ err error }

func (e *ListenerError) Error() string { return "somebody could not be told: " + e.err.Error() }
func (e *ListenerError) Unwrap() error { return e.err }

// persist lets a listener hear an event, and tries again if it does not.
func persist(ctx context.Context, hears Listener, event []byte) error {
	pause := firstPause
	for try := 1; ; try++ {
		err := hears(ctx, event)
		if err == nil || try == hearTries {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(pause):
			pause *= 4
		}
	}
}

// encode writes a line for each thing: since when, and what.
func (t Told) encode() []byte {
	var out []byte
	for _, what := range slices.Sorted(maps.Keys(t)) {
		out = fmt.Appendf(out, "%s %s\n", t[what], what)
	}
	return out
}

func readTold(file string) (Told, error) {
	data, err := durable.ReadFile(file, maxTold)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	told := Told{}
	for line := range strings.Lines(string(data)) {
		since, what, _ := strings.Cut(strings.TrimSpace(line), " ")
		if at, err := contract.Parse[contract.Time](since); err == nil {
			told[what] = at
		}
	}
	return told, err
}
