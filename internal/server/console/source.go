package console

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/consoleapi"
	"sluice/internal/ui/consolejob"
)

// A source is a pipe or terminal that a command writes to. The file does not block.
type source struct {
	file *os.File
	to   io.Writer

	mu     sync.Mutex // held from a read until its bytes are written
	buffer [consoleapi.MaxFrame]byte
}

// copy copies until nobody has the other end open any more, or until the file's deadline. Then it still takes what was
// written before: the deadline may have passed while the console had no processor.
func (s *source) copy() {
	raw, err := s.file.SyscallConn()
	for open := true; open && err == nil; {
		err = raw.Read(func(descriptor uintptr) (done bool) {
			n, err := s.move(descriptor)
			open = n > 0
			return !errors.Is(err, unix.EAGAIN)
		})
	}
	s.drain()
}

// drain copies what is written already, and waits for nothing.
func (s *source) drain() {
	raw, err := s.file.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(descriptor uintptr) {
		for left := keepOutput; left > 0; { // what the command has started may write for ever
			n, _ := s.move(descriptor)
			if n <= 0 {
				return
			}
			left -= n
		}
	})
}

// move copies what one read returns.
func (s *source) move(descriptor uintptr) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		n, err := unix.Read(int(descriptor), s.buffer[:])
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if n <= 0 {
			return 0, err
		}
		return s.to.Write(s.buffer[:n])
	}
}

// An eventReader hands over the events of a command while it runs.
type eventReader struct {
	pipe *os.File
	done sync.WaitGroup
}

func newEventReader(pipe *os.File, handle func(consolejob.Event), fail func(error)) *eventReader {
	r := &eventReader{pipe: pipe}
	lines, writer := io.Pipe()
	r.done.Go(func() {
		(&source{file: pipe, to: writer}).copy()
		_ = writer.Close()
	})
	r.done.Go(func() {
		if err := consolejob.Read(lines, handle); err != nil {
			fail(err)
		}
		_ = lines.Close()
	})
	return r
}

// finish returns once all events of a command that has ended are handed over.
func (r *eventReader) finish() {
	_ = r.pipe.SetReadDeadline(time.Now())
	r.done.Wait()
}
