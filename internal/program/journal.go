package program

import (
	"encoding/binary"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"
)

// A journal sends entries to journald, in its native protocol (https://systemd.io/JOURNAL_NATIVE_PROTOCOL/).
//
// go-systemd's journal.Send uses a socket that is not connected. The kernel calls such a socket writable while
// journald's queue is full, so Go's runtime would try again at once, for as long as that lasts.
type journal struct {
	socket    string
	congested atomic.Bool // the last entry was dropped
}

// systemJournal is the journal of this machine.
var systemJournal = &journal{socket: "/run/systemd/journal/socket"}

// How long an entry waits for room in journald's queue before it is dropped. A journald that hangs must not hold up a
// recovery, so only the first entry waits long.
const (
	journalWait   = 5 * time.Second
	congestedWait = 50 * time.Millisecond
)

// A field is one name and value of an entry.
type field struct{ name, value string }

func (j *journal) dial() (net.Conn, error) { return net.Dial("unixgram", j.socket) }

// reachable reports whether this process can send entries.
func (j *journal) reachable() bool {
	conn, err := j.dial()
	return err == nil && conn.Close() == nil
}

// send sends one entry. If it is dropped, the error is os.ErrDeadlineExceeded.
func (j *journal) send(fields []field) error {
	var entry []byte
	for _, f := range fields { // in the form that allows line breaks
		entry = append(entry, f.name+"\n"...)
		entry = binary.LittleEndian.AppendUint64(entry, uint64(len(f.value)))
		entry = append(entry, f.value+"\n"...)
	}
	conn, err := j.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	wait := journalWait
	if j.congested.Load() {
		wait = congestedWait
	}
	if err := conn.SetWriteDeadline(time.Now().Add(wait)); err != nil {
		return err
	}
	_, err = conn.Write(entry)
	j.congested.Store(errors.Is(err, os.ErrDeadlineExceeded))
	return err
}
