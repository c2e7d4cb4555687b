package console

import (
	"bytes"
	"strconv"
	"strings"
	"sync"
	"time"

	"sluice/internal/consoleapi"
)

const (
	// keepOutput is how much of a job's output is kept, in bytes: a caller whose connection was lost goes on where it
	// was.
	keepOutput = 1 << 20
	// nextTime is how long a command waits for the next request of whoever reads its output.
	nextTime = 10 * time.Second
)

// An output is what a job has written, as frames.
type output struct {
	mu      sync.Mutex
	start   int64 // of data in all that was written
	data    []byte
	room    int       // bytes
	read    int64     // up to here a caller has it
	until   time.Time // until then a caller that is behind is waited for
	ended   bool
	status  int           // with which it has ended
	changed chan struct{} // closed at the next change
}

func newOutput() *output {
	return &output{room: keepOutput, until: time.Now().Add(nextTime), changed: make(chan struct{})}
}

// write adds a frame. It waits for a caller who is behind. If there is none, the oldest bytes go when there are too
// many.
func (o *output) write(stream byte, data []byte) {
	frame := consoleapi.Frame(stream, data)
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.start+int64(len(o.data)+len(frame)-o.room) > o.read && time.Now().Before(o.until) {
		changed, late := o.changed, time.After(time.Until(o.until))
		o.mu.Unlock()
		select {
		case <-changed:
		case <-late:
		}
		o.mu.Lock()
	}
	o.data = append(o.data, frame...)
	if more := len(o.data) - o.room; more > 0 {
		more = max(more, int(o.read-o.start)) // nobody asks for that again
		o.start += int64(more)
		o.data = append(o.data[:0:0], o.data[more:]...)
	}
	if stream == consoleapi.Ended {
		o.ended = true
		o.status, _ = strconv.Atoi(string(data))
	}
	o.change()
}

// change wakes all who wait. The lock is held.
func (o *output) change() {
	close(o.changed)
	o.changed = make(chan struct{})
}

// follow notes that a caller has all before a place, and reads on. It can't have more than was written, whatever it
// says: write drops what it has.
func (o *output) follow(at int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	at = min(at, o.start+int64(len(o.data)))
	o.read, o.until = max(o.read, at), time.Now().Add(consoleapi.PollTime+nextTime)
	o.change()
}

// finish makes room for what is still on its way from a command that has ended: nothing of it waits any more.
func (o *output) finish() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.room = 2 * keepOutput
	o.change()
}

// from returns what was written from a place on. lost says that some of that is gone.
func (o *output) from(at int64) (data []byte, over, lost bool, changed <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if at < o.start || at > o.start+int64(len(o.data)) {
		return nil, o.ended, true, o.changed
	}
	return append([]byte(nil), o.data[at-o.start:]...), o.ended, false, o.changed
}

// A stream writes to one stream of an output.
type stream struct {
	to *output
	as byte
}

func (s stream) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), consoleapi.MaxFrame)
		s.to.write(s.as, rest[:n])
		rest = rest[n:]
	}
	return len(p), nil
}

// text returns what a person reads of the output, and how it ended.
func (o *output) text() (text string, status int, over bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.start > 0 {
		return "This has printed too much to show it here.", o.status, o.ended
	}
	var all strings.Builder
	for data := bytes.NewReader(o.data); ; {
		stream, part, err := consoleapi.ReadFrame(data)
		if err != nil || stream == consoleapi.Ended {
			return strings.ReplaceAll(all.String(), "\r\n", "\n"), o.status, o.ended
		}
		all.Write(part)
	}
}
