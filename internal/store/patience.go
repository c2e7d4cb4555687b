package store

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

// A body that is slower than Slowest for SlowPatience is given up.
const (
	Slowest      = 4 << 10 // bytes a second
	SlowPatience = 30 * time.Second
)

// broken is an ErrTransient that is not because the store does not answer.
type broken struct{ error }

func (b broken) Is(target error) bool { return target == ErrTransient }
func (b broken) Unwrap() error        { return b.error }

// errStalls is the error of a body that was given up.
var errStalls error = broken{fmt.Errorf("the body came slower than %d bytes a second", Slowest)}

// patient is a body that ends by itself when it stalls.
type patient struct {
	body  io.ReadCloser
	abort func()
	left  time.Duration // how long the next bytes, SlowPatience at Slowest, may still take
	got   int64         // of these bytes
	err   error         // why the body has ended
}

// newPatient returns a body that ends with ErrTransient when it stalls, so that nobody who reads it hangs. Only time
// spent in Read counts: a reader who keeps to a rate, or whose disk is slow, is not held against the store. abort must
// end a Read of the body that waits. Close calls it, too.
func newPatient(body io.ReadCloser, abort func()) io.ReadCloser {
	return &patient{body: body, abort: abort, left: SlowPatience}
}

func (p *patient) Read(buf []byte) (n int, _ error) {
	if p.err != nil {
		return 0, p.err
	}
	began, timer := time.Now(), time.AfterFunc(p.left, p.abort)
	n, p.err = p.body.Read(buf)
	if !timer.Stop() {
		p.err = errStalls
	} else if p.err != nil && p.err != io.EOF {
		p.err = broken{fmt.Errorf("the body broke off: %w", p.err)}
	}
	p.left -= time.Since(began)
	if p.got += int64(n); p.got >= Slowest*int64(SlowPatience/time.Second) {
		p.got, p.left = 0, SlowPatience
	}
	return n, p.err
}

func (p *patient) Close() error {
	defer p.abort()
	return p.body.Close()
}

// maxPiece is how many bytes of a file are read at once.
const maxPiece = 32 << 10

// patientFile is newPatient for a file of about this size. A goroutine of its own reads it and may be left behind:
// nothing ends a read(2) of a network folder whose server is gone.
func patientFile(f io.ReadCloser, size int64) io.ReadCloser {
	r, w := io.Pipe()
	go func() {
		// An operator reads thousands of small files. Only as a plain Reader does f use the small buffer.
		_, err := io.CopyBuffer(w, struct{ io.Reader }{f}, make([]byte, min(size, maxPiece-1)+1))
		f.Close()
		w.CloseWithError(err)
	}()
	return newPatient(r, func() { r.Close() })
}

// taker is a connection whose other side has SlowPatience to take what is written,
// a buffer at a time.
type taker struct{ net.Conn }

func (t taker) Write(p []byte) (int, error) {
	if err := t.SetWriteDeadline(time.Now().Add(SlowPatience)); err != nil {
		return 0, err
	}
	return t.Conn.Write(p)
}

// dial connects to a store that may stop taking an upload at any time.
func dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return taker{c}, nil
}

// Patient is a transport whose answers end by themselves when their bodies stall.
type Patient struct{ http.RoundTripper }

// RoundTrip makes one request.
func (t Patient) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, abort := context.WithCancel(r.Context())
	a, err := t.RoundTripper.RoundTrip(r.WithContext(ctx))
	if err != nil {
		abort()
		return nil, err
	}
	a.Body = newPatient(a.Body, abort)
	return a, nil
}
