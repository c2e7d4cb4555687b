package store

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// trickle is a body that gives some bytes at a time, after a pause. A Close does not
// wake it: that is how a read of a network folder is whose server is gone.
type trickle struct {
	each  int
	pause time.Duration
	left  int
}

func (b *trickle) Read(p []byte) (int, error) {
	time.Sleep(b.pause)
	n := min(b.each, b.left, len(p))
	if b.left -= n; n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

func (b *trickle) Close() error { return nil }

// A store that stalls is given up; that its reader is slow is not its fault.
func TestPatience(t *testing.T) {
	const whole, chunk = 1 << 20, 32 << 10
	for name, c := range map[string]struct {
		each         int
		body, reader time.Duration // that each read takes
		comes        bool
	}{
		"at once":                        {chunk, 0, 0, true},
		"stops":                          {chunk, time.Hour, 0, false},
		"a little faster than it must":   {Slowest + Slowest/10, time.Second, 0, true},
		"a little slower than it must":   {Slowest - Slowest/10, time.Second, 0, false},
		"byte by byte":                   {1, time.Second, 0, false},
		"the reader is slow":             {chunk, 0, time.Hour, true},
		"the reader is slower than that": {2 * Slowest, time.Second, time.Minute, true},
	} {
		for kind, open := range map[string]func(*testing.T, *trickle) io.ReadCloser{
			"file":   func(_ *testing.T, b *trickle) io.ReadCloser { return patientFile(b, whole) },
			"server": served,
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r, buf, got, began := open(t, &trickle{c.each, c.body, whole}), make([]byte, chunk), 0, time.Now()
					n, err := 0, error(nil)
					for ; err == nil; got += n {
						n, err = r.Read(buf)
						time.Sleep(c.reader)
					}
					if took := time.Since(began); c.comes && (err != io.EOF || got != whole) ||
						!c.comes && (!errors.Is(err, ErrTransient) || took > SlowPatience) {
						t.Errorf("%d of %d bytes in %s: %v", got, whole, took, err)
					}
					r.Close()
					time.Sleep(time.Hour) // what was left behind ends
				})
			})
		}
	}
}

// served returns a body as an HTTP client gets it.
func served(t *testing.T, b *trickle) io.ReadCloser {
	here, there := net.Pipe()
	go func() {
		defer there.Close()
		_, _ = http.ReadRequest(bufio.NewReader(there))
		fmt.Fprintf(there, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", b.left)
		_, _ = io.Copy(there, b)
	}()
	client := http.Client{Transport: Patient{&http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return here, nil }}}}
	a, err := client.Get("http://store.example.com/")
	if err != nil {
		t.Fatal(err)
	}
	return a.Body
}

// An upload ends by itself when the store takes no more of it.
func TestUploadThatNobodyTakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		began := time.Now()
		if _, err := (taker{here}).Write([]byte("x")); !errors.Is(err, os.ErrDeadlineExceeded) ||
			time.Since(began) != SlowPatience {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}
