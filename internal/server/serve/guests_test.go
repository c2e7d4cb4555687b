package serve

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
)

// A peer is a connection from an address.
type peer struct {
	net.Conn
	from net.Addr
	gone bool
}

func (p *peer) RemoteAddr() net.Addr { return p.from }
func (p *peer) Close() error         { p.gone = true; return nil }

// Connections call, prove who they are, or hang up. Which ones does the door dismiss?
func TestGuests(t *testing.T) {
	type visit struct {
		from  string
		n     int
		known string // caller that all of them prove to be, at once
		gone  int    // in the end, of these
	}
	for name, visits := range map[string][]visit{
		"boxes behind one address, all at once": {{from: "192.0.2.1", n: maxStrangers}},
		"an attacker can't keep out the boxes of another address": {{from: "192.0.2.66", n: maxStrangers, gone: 400},
			{from: "192.0.2.1", n: 400}},
		"nor those behind his own": {{from: "192.0.2.1", n: maxStrangers, gone: 400}, {from: "192.0.2.1", n: 400}},
		"a network of IPv6 is one address": {{from: "2001:db8::1", n: maxStrangers / 2, gone: 400},
			{from: "2001:db8::2", n: maxStrangers / 2}, {from: "2001:db8:1::1", n: 400}},
		"who is known does not count as a stranger": {{from: "192.0.2.1", n: maxOfCaller, known: "box-1"},
			{from: "192.0.2.1", n: maxStrangers}},
		"a caller has so many, wherever it calls from": {{from: "192.0.2.1", n: maxOfCaller, known: "box-1", gone: 2},
			{from: "192.0.2.2", n: 2, known: "box-1"}, {from: "192.0.2.1", n: maxOfCaller, known: "box-2"}},
		"a box may be called like an address": {{from: "192.0.2.1", n: maxOfCaller, known: "192.0.2.1"},
			{from: "192.0.2.1", n: maxOfCaller}},
	} {
		t.Run(name, func(t *testing.T) {
			g := &Guests{}
			all := make([][]*peer, len(visits))
			for i, v := range visits {
				for range v.n {
					p := &peer{from: &net.TCPAddr{IP: net.ParseIP(v.from), Port: 1}}
					g.enter(context.Background(), p)
					if v.known != "" {
						g.know(p, v.known)
					}
					all[i] = append(all[i], p)
				}
			}
			for i, v := range visits {
				gone := 0
				for at, p := range all[i] {
					if p.gone {
						gone++
						if at >= v.gone {
							t.Errorf("number %d from %s was dismissed before an older one", at, v.from)
						}
					}
					g.state(p, http.StateClosed)
				}
				if gone != v.gone {
					t.Errorf("%d of %d from %s are gone, not %d", gone, v.n, v.from, v.gone)
				}
			}
			if left := fmt.Sprint(len(g.seats), len(g.strangers), len(g.callers)); left != "0 0 0" {
				t.Errorf("when all have hung up, the door still counts %s", left)
			}
		})
	}
}

// A stranger who sends more than a handshake and a request is not listened to.
func TestEndlessHello(t *testing.T) {
	l, err := Listen(t.Context(), "127.0.0.1:0", Small)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	const size = 2 * maxHello
	for name, known := range map[string]bool{"a stranger": false, "a box": true} {
		t.Run(name, func(t *testing.T) {
			sender, err := net.Dial("tcp", l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			go func() { _, _ = sender.Write(make([]byte, size)); sender.Close() }()
			conn, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			g := &Guests{}
			g.enter(t.Context(), conn)
			if known {
				g.know(conn, "box-1")
			}
			n, err := io.Copy(io.Discard, conn)
			if whole := n == size && err == nil; whole != known || !known && n > maxHello {
				t.Errorf("%d bytes were read, %v", n, err)
			}
		})
	}
}
