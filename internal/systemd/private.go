package systemd

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"strconv"

	sd "github.com/coreos/go-systemd/v22/dbus"
	"github.com/godbus/dbus/v5"
)

// privateSocket is root's way to the manager. It needs no D-Bus daemon, and is there before sysinit.target.
//
// The manager sends every signal to each connection there, whether or not it has subscribed (bus_foreach_bus in its
// src/core/dbus.c): several for each unit at a daemon-reload. Decoding those costs more than the reload itself.
const privateSocket = "/run/systemd/private"

// connectPrivate connects to the private socket. dial returns a connection that has not authenticated yet.
func connectPrivate(ctx context.Context, dial func() (*dbus.Conn, error)) (*sd.Conn, error) {
	conn, err := dial()
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // Auth has no deadline, and the manager may hang
	if err := conn.Auth([]dbus.Auth{dbus.AuthExternal(strconv.Itoa(os.Getuid()))}); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	// go-systemd asks for one connection for calls and one for signals. Each would get all signals.
	return sd.NewConnection(func() (*dbus.Conn, error) { return conn, nil })
}

// dialAll returns a connection that hears every signal, and can pass file descriptors.
func dialAll() (*dbus.Conn, error) { return dbus.Dial("unix:path=" + privateSocket) }

// dialJobs returns a connection that hears no signal but the end of a job. It can't pass file descriptors.
func dialJobs() (*dbus.Conn, error) {
	socket, err := net.Dial("unix", privateSocket)
	if err != nil {
		return nil, err
	}
	return dbus.NewConn(struct {
		io.Reader
		io.WriteCloser
	}{newSignalFilter(socket), socket})
}

// The D-Bus specification has these under "Message Format".
const (
	fixedHeader = 16 // bytes, with the length of the header's fields
	alignment   = 8  // of the body
)

// A signalFilter reads what the manager sends, without the signals other than JobRemoved.
type signalFilter struct {
	from *bufio.Reader
	left int64 // bytes of the message or line that is being passed on
}

func newSignalFilter(from io.Reader) *signalFilter {
	return &signalFilter{from: bufio.NewReaderSize(from, 64<<10)}
}

func (f *signalFilter) Read(p []byte) (int, error) {
	for f.left == 0 {
		size, wanted, err := f.next()
		if err != nil {
			return 0, err
		}
		if wanted {
			f.left = size
		} else if _, err := io.CopyN(io.Discard, f.from, size); err != nil {
			return 0, err
		}
	}
	n, err := f.from.Read(p[:min(int64(len(p)), f.left)])
	f.left -= int64(n)
	return n, err
}

// next looks at the message that comes next, and consumes none of it.
func (f *signalFilter) next() (size int64, wanted bool, _ error) {
	first, err := f.from.Peek(1)
	if err != nil {
		return 0, false, err
	}
	var order binary.ByteOrder
	switch first[0] {
	case 'l':
		order = binary.LittleEndian
	case 'B':
		order = binary.BigEndian
	default: // no line that a server sends while it authenticates begins with one of those
		size, err := f.lineSize()
		return size, true, err
	}
	fixed, err := f.from.Peek(fixedHeader)
	if err != nil {
		return 0, false, err
	}
	header := fixedHeader + int64(order.Uint32(fixed[12:]))
	size = (header+alignment-1)/alignment*alignment + int64(order.Uint32(fixed[4:]))
	if dbus.Type(fixed[1]) != dbus.TypeSignal || header > int64(f.from.Size()) {
		return size, true, nil
	}
	fields, err := f.from.Peek(int(header))
	// If it is another field than the member that ends like this, one signal is decoded in vain.
	return size, bytes.Contains(fields, []byte("JobRemoved\x00")), err
}

func (f *signalFilter) lineSize() (int64, error) {
	for size := 1; ; size++ {
		line, err := f.from.Peek(size)
		if err != nil || line[size-1] == '\n' {
			return int64(size), err
		}
	}
}
