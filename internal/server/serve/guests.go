package serve

import (
	"context"
	"crypto/tls"
	"errors"
	"math"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
)

// StallTime is how long a caller may take to send or to read on, before a server hangs up.
const StallTime = 30 * time.Second

// Limits of connections. The servers speak HTTP/1.1, so each carries one request at a time.
const (
	maxStrangers = 1024 // of all callers who have not proved who they are
	// Of one caller. A box has one for each download, and a few more.
	maxOfCaller = contract.MaxComponents + 4
	maxHello    = 32 << 10 // bytes from a stranger: a handshake with certificates, and the head of a request

	sendBuffer = 208 << 10 // bytes in the kernel, sent or not; Linux doubles it, and allows no more by default
	unsent     = 32 << 10  // of these; nothing else is kept for a caller who does not read
	// Small is for a server that is sent little: bytes in the kernel that it has not read.
	Small = 32 << 10

	silence  = 15 * time.Second // after which the kernel asks whether the caller is still there,
	askAgain = 5 * time.Second  // and again, until StallTime is over
)

// Listen returns a listener whose connections take little memory of the kernel's. They
// inherit its options (tcp(7)). take is how many bytes may wait there to be read; 0: the kernel decides, by how fast
// they are read.
func Listen(ctx context.Context, at string, take int) (net.Listener, error) {
	l := net.ListenConfig{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: silence, Interval: askAgain}}
	l.SetMultipathTCP(false) // has no TCP_USER_TIMEOUT
	l.Control = func(_, _ string, c syscall.RawConn) error {
		var err error
		cerr := c.Control(func(fd uintptr) {
			err = errors.Join(unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF, sendBuffer),
				unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsent),
				// Otherwise the kernel offers an answer for minutes, even after the door has closed the connection.
				unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(StallTime/time.Millisecond)))
			if take > 0 {
				err = errors.Join(err, unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, take))
			}
		})
		return errors.Join(cerr, err)
	}
	inner, err := l.Listen(ctx, "tcp", at)
	return listener{inner}, err
}

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	v := &visitor{Conn: conn}
	v.may.Store(maxHello)
	return v, nil
}

// A visitor is a connection whose caller may send little until it is known. crypto/tls would
// keep up to 256 KiB of an unfinished handshake in memory.
type visitor struct {
	net.Conn
	may atomic.Int64 // bytes
}

func (v *visitor) Read(p []byte) (int, error) {
	n, err := v.Conn.Read(p)
	if v.may.Add(-int64(n)) < 0 {
		return 0, errors.New("a stranger sends too much")
	}
	return n, err
}

// Guests holds the open connections. Those of strangers are counted by address, and those
// of callers by name.
//
// Whoever is over a limit loses the connection that was used least recently. If a server
// refused the newest instead, an attacker could hold all places, and a box whose network
// had failed would be kept out by its own dead connections.
type Guests struct {
	mu                 sync.Mutex
	strangers, callers crowd
	seats              map[net.Conn]seat
}

// A crowd is the connections of each name, the least recently used first.
type crowd map[string][]net.Conn

// A seat says where a connection is counted.
type seat struct {
	among crowd
	name  string
}

// surplus returns the connection that must go if a crowd has more than most, or nil. The name
// with the most connections loses one. So many boxes behind one address can call at once,
// and an attacker with one address can't keep out the boxes of another.
func (c crowd) surplus(most int) net.Conn {
	all, largest := 0, []net.Conn(nil)
	for _, these := range c {
		all += len(these)
		if len(these) > len(largest) {
			largest = these
		}
	}
	if all <= most {
		return nil
	}
	return largest[0]
}

type connectionKey struct{}

// connection returns the connection of a request, nil if the server does not count any.
func connection(r *http.Request) net.Conn {
	conn, _ := r.Context().Value(connectionKey{}).(net.Conn)
	return conn
}

// enter counts a new connection as one of a stranger. It is the server's ConnContext.
func (g *Guests) enter(ctx context.Context, conn net.Conn) context.Context {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.seats == nil {
		g.strangers, g.callers, g.seats = crowd{}, crowd{}, map[net.Conn]seat{}
	}
	g.sit(conn, seat{g.strangers, Address(conn.RemoteAddr().String())})
	g.dismiss(g.strangers.surplus(maxStrangers))
	return context.WithValue(ctx, connectionKey{}, conn)
}

// Count makes a server count its connections here.
func (g *Guests) Count(s *http.Server) { s.ConnContext, s.ConnState = g.enter, g.state }

// Know counts the connection of a request as one of a caller who has proved who he is.
func (g *Guests) Know(r *http.Request, name string) { g.know(connection(r), name) }

// Cut ends the connection of a request at once.
func Cut(r *http.Request) { cut(connection(r)) }

// know is Know of a connection.
func (g *Guests) know(conn net.Conn, name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, here := g.seats[conn]; !here { // it was dismissed meanwhile
		return
	}
	if v, ok := under(conn).(*visitor); ok {
		v.may.Store(math.MaxInt64)
	}
	g.leave(conn)
	g.sit(conn, seat{g.callers, name})
	g.dismiss(crowd{name: g.callers[name]}.surplus(maxOfCaller))
}

// state is the server's ConnState.
func (g *Guests) state(conn net.Conn, now http.ConnState) {
	if now == http.StateClosed {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.leave(conn)
	}
}

func (g *Guests) sit(conn net.Conn, at seat) {
	at.among[at.name] = append(at.among[at.name], conn)
	g.seats[conn] = at
}

func (g *Guests) leave(conn net.Conn) {
	at, here := g.seats[conn]
	if !here {
		return
	}
	delete(g.seats, conn)
	at.among[at.name] = slices.DeleteFunc(at.among[at.name], func(c net.Conn) bool { return c == conn })
	if len(at.among[at.name]) == 0 {
		delete(at.among, at.name)
	}
}

func (g *Guests) dismiss(conn net.Conn) {
	if conn != nil {
		g.leave(conn)
		cut(conn)
	}
}

// cut ends a connection at once. The kernel throws away what it holds for the caller, who
// may not be reading, instead of offering it for a while.
func cut(conn net.Conn) {
	conn = under(conn)
	if v, ok := conn.(*visitor); ok {
		_ = v.Conn.(*net.TCPConn).SetLinger(0)
	}
	_ = conn.Close()
}

// under returns the connection that carries one of TLS.
func under(conn net.Conn) net.Conn {
	if secure, ok := conn.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return conn
}
