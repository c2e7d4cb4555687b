// Package consoleapi runs the operator's command on a console, for people and build servers who hold neither the
// signing key nor the store's credentials. It has what both sides must agree on, and the client.
//
// What a command prints and reads goes through as it is, a terminal included. So it asks, draws and ends as if
// it ran on the machine of whoever called it.
package consoleapi

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"time"
)

// An Order is a command line to run.
type Order struct {
	Args     []string `json:"args" max:"maxFleet"` // one with UploadPrefix stands for a file that was uploaded
	Terminal [3]bool  `json:"terminal"`            // which of standard input, output and error are one
	Columns  uint16   `json:"columns"`
	Rows     uint16   `json:"rows"`
	Plain    bool     `json:"plain"` // without colour
	URL      string   `json:"url"`   // of the deployment, as the caller reaches it
	Asks     bool     `json:"asks"`  // only check that the user may: an upload has no id yet
}

// Again says what to do about a command with these arguments, of which nobody knows how far it came.
func Again(args []string) string {
	if slices.Contains(args, "rollback") {
		return "First see 'sluice history': if it has gone back already, another rollback goes further back"
	}
	return "Run it again: that is safe"
}

// UploadPrefix begins an argument that stands for an uploaded file. After it come the id, a / and the file's name.
const UploadPrefix = "upload:"

// An Answer to an order or an upload: the id of the job or the file, or why there is none.
type Answer struct {
	ID     string `json:"id,omitzero"`
	Status int    `json:"status,omitzero"` // exit status that the command would have had
	Text   string `json:"text,omitzero"`   // what it would have said
}

// PollTime is how long one answer with output lasts: a proxy may cut a longer one.
const PollTime = 50 * time.Second

// Streams of a job's output. A frame has its stream in one byte, its length in four, and then its bytes.
const (
	Ended  = 0 // the last frame: the exit status in decimal
	Stdout = 1
	Stderr = 2

	frameHead = 5
	MaxFrame  = 64 << 10 // bytes of a frame, without its head
)

// Frame returns the frame for a part of a stream.
func Frame(stream byte, data []byte) []byte {
	out := append(make([]byte, 0, frameHead+len(data)), stream)
	return append(binary.BigEndian.AppendUint32(out, uint32(len(data))), data...)
}

var errFrame = errors.New("this is not what a console answers")

// ReadFrame reads a frame.
func ReadFrame(r io.Reader) (stream byte, data []byte, err error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > MaxFrame || head[0] > Stderr {
		return 0, nil, errFrame
	}
	data = make([]byte, size)
	_, err = io.ReadFull(r, data)
	return head[0], data, err
}

// Denied is the exit status of a command that a user may not run (EX_NOPERM, sysexits.h).
const Denied = 77
