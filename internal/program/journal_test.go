package program

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// listen stands in for journald's socket.
func listen(t *testing.T) net.PacketConn {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "socket")
	conn, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	real := systemJournal
	systemJournal = &journal{socket: socket}
	t.Cleanup(func() {
		systemJournal = real
		conn.Close()
	})
	return conn
}

func TestJournalEntry(t *testing.T) {
	journald := listen(t)
	var stderr strings.Builder
	log := slog.New(&handler{out: &stderr, form: "native"})
	log.Warn("a\nb", "unit", "x")
	entry := make([]byte, 200)
	n, _, err := journald.ReadFrom(entry)
	const want = "SLUICE_UNIT\n\x01\x00\x00\x00\x00\x00\x00\x00x\nPRIORITY\n\x01\x00\x00\x00\x00\x00\x00\x004\n" +
		"MESSAGE\n\x0a\x00\x00\x00\x00\x00\x00\x00a\nb unit=x\n"
	if err != nil || string(entry[:n]) != want || stderr.Len() > 0 {
		t.Errorf("%q, %v; on standard error %q", entry[:n], err, stderr.String())
	}
	long := strings.Repeat("x", 16<<20)
	if log.Error(long); stderr.String() != "<3>"+long+"\n" {
		t.Errorf("of an entry that no datagram holds, standard error has %d bytes", stderr.Len())
	}
}

func processorTime(t *testing.T) time.Duration {
	t.Helper()
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// fill fills the queue of a socket.
func fill(t *testing.T, socket string) {
	t.Helper()
	for {
		// A socket for each datagram: its own buffer could be full before the queue.
		fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM, 0)
		if err == nil {
			err = unix.Sendto(fd, []byte("x"), unix.MSG_DONTWAIT, &unix.SockaddrUnix{Name: socket})
			unix.Close(fd)
		}
		if errors.Is(err, unix.EAGAIN) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// While journald reads nothing, a program sleeps and then goes on. Its log comes back with journald.
func TestFullJournal(t *testing.T) {
	journald := listen(t)
	entry := []field{{"MESSAGE", "hello"}}
	fill(t, systemJournal.socket)
	systemJournal.congested.Store(true) // which shortens the wait
	debug.FreeOSMemory()                // now, and not while the processor time counts
	const entries = 10
	before := processorTime(t)
	for range entries {
		if err := systemJournal.send(entry); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("into a full queue: %v", err)
		}
	}
	if used := processorTime(t) - before; used > entries*congestedWait/4 { // a loop would take all that it gets
		t.Errorf("waiting took %s of the processor", used)
	}
	systemJournal.congested.Store(false)
	sent := make(chan error)
	go func() { sent <- systemJournal.send(entry) }()
	if _, _, err := journald.ReadFrom(make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	if err := <-sent; err != nil {
		t.Errorf("once there is room: %v", err)
	}
}
