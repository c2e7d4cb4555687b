package notify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"time"

	"sluice/internal/outcome"
	"sluice/internal/proxy"
)

// How long a listener may take to accept an event, and how often it is tried.
const (
	hookTime    = 10 * time.Second
	commandTime = time.Minute
	hearTries   = 4
	firstPause  = time.Second // the next ones are four times as long
)

// A Listener hears events.
type Listener func(ctx context.Context, event []byte) error

// Hook is a listener that gets events by POST. Errors don't name the whole URL: it is the credential for posting there.
func Hook(address string) (Listener, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" {
		return nil, outcome.Usage("-notify must be a URL, such as https://hooks.example.com/sluice")
	}
	client := &http.Client{
		Transport: proxy.FromEnvironment().Transport(http.DefaultTransport.(*http.Transport).Clone()),
		Timeout:   hookTime,
		CheckRedirect: func(*http.Request, []*http.Request) error {
			return http.ErrUseLastResponse // it could lead away from TLS, and becomes a GET
		},
	}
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
		c.Stdin = bytes.NewReader(event)
		c.Stdout = os.Stderr
		c.Stderr = os.Stderr
		c.WaitDelay = time.Second
		if err := c.Run(); err != nil {
			return fmt.Errorf("the command of -exec: %w", errors.Join(err, ctx.Err()))
		}
		return nil
	}
}

// A ListenerError says that an event could not be delivered.
type ListenerError struct{ err error }

func (e *ListenerError) Error() string { return "notification failed: " + e.err.Error() }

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
