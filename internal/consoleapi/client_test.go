package consoleapi

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// silent is a console that begins a job, and then says nothing any more.
type silent struct{}

func (silent) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/jobs" {
		return &http.Response{StatusCode: http.StatusCreated, Body: io.NopCloser(strings.NewReader(`{"id":"x"}`))}, nil
	}
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// If a console is silent, whoever runs a command there hears that, and does not wait for ever.
func TestSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c := &Client{HTTP: http.Client{Transport: silent{}}}
		if _, err := c.Run(ctx, Order{}, strings.NewReader("typed"), io.Discard, io.Discard); err == nil {
			t.Error("the command has ended")
		}
		time.Sleep(smallTime) // for the requests that are on their way
	})
}

// slowInput is a console whose job ends while it is still being told that there is no input.
type slowInput struct {
	input chan *http.Request
	told  *http.Request
}

func (s *slowInput) RoundTrip(r *http.Request) (*http.Response, error) {
	body := &bytes.Buffer{}
	switch r.URL.Path {
	case "/jobs":
		body.WriteString(`{"id":"x"}`)
	case "/jobs/x/input":
		s.input <- r
		time.Sleep(time.Second)
	default:
		s.told = <-s.input
		body.Write(Frame(Ended, []byte("0")))
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}, nil
}

// A cancelled request can take the next one on its connection with it: see insist.
func TestTheEndOfAJobCancelsNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console := &slowInput{input: make(chan *http.Request)}
		c := &Client{HTTP: http.Client{Transport: console}}
		if _, err := c.Run(t.Context(), Order{}, nil, io.Discard, io.Discard); err != nil {
			t.Fatal(err)
		}
		if err := console.told.Context().Err(); err != nil {
			t.Error(err)
		}
		time.Sleep(smallTime)
	})
}
