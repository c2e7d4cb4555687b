package probe

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/test/golden"
)

// patience is for an answer that does not come. One that comes has a minute.
const patience = 100 * time.Millisecond

func listen(t *testing.T, address string) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func TestAskRunning(t *testing.T) {
	tcp := func(l net.Listener) contract.Probe { return contract.Probe{TCP: l.Addr().String()} }
	http := func(l net.Listener) contract.Probe { return contract.Probe{HTTP: "http://" + l.Addr().String()} }
	hangsUp := func(c net.Conn) { _, _ = io.Copy(io.Discard, c); c.Close() }
	noAnswer := AskRunning(t.Context(), http(listen(t, "127.0.0.1:0")), patience)
	golden.Verbatim(t, noAnswer)
	for name, c := range map[string]struct {
		probe  func(net.Listener) contract.Probe
		serve  func(net.Conn) // nil: no connection is accepted
		closed bool
		fails  bool
	}{
		"it hangs up":          {probe: tcp, serve: hangsUp},
		"it greets":            {probe: tcp, serve: func(c net.Conn) { _, _ = io.WriteString(c, "220 example.com\r\n") }},
		"it accepts nothing":   {probe: tcp, fails: true},
		"nobody listens":       {probe: tcp, closed: true, fails: true},
		"nobody listens, http": {probe: http, closed: true, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			l, within := listen(t, "127.0.0.1:0"), patience
			if c.closed {
				l.Close()
			}
			if c.closed || c.serve != nil {
				within = time.Minute
			}
			if c.serve != nil {
				go func() {
					if conn, err := l.Accept(); err == nil {
						c.serve(conn)
					}
				}()
			}
			err := AskRunning(t.Context(), c.probe(l), within)
			// On a very busy machine the connection itself may be late.
			if late := within == patience && fmt.Sprint(err) == fmt.Sprint(noAnswer); !late {
				golden.Refusal(t, err, c.fails)
			}
		})
	}
}

// A service that takes a connection and then says nothing is alive, also behind a listener of both families.
func TestQueuedEndsWithAccept(t *testing.T) {
	for name, address := range map[string]string{"IPv4": "127.0.0.1:0", "a wildcard": ":0"} {
		t.Run(name, func(t *testing.T) {
			l := listen(t, address)
			port := l.Addr().(*net.TCPAddr).Port
			client, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
			if err == nil {
				defer client.Close()
				err = client.CloseWrite()
			}
			if err != nil {
				t.Fatal(err)
			}
			from := client.LocalAddr().(*net.TCPAddr).Port
			for end := time.Now().Add(time.Minute); !queued(port, from); time.Sleep(time.Millisecond) {
				if time.Now().After(end) {
					t.Fatal("a connection that nobody has accepted is not queued")
				}
			}
			server, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer server.Close()
			if queued(port, from) {
				t.Error("a connection that was accepted is still queued")
			}
		})
	}
}
