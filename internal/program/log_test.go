package program

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"testing"
)

// What a service has logged stands in errors and in the log. Its escapes don't reach a terminal.
func TestNoEscapes(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer func(f *os.File) { os.Stderr = f }(os.Stderr)
	os.Stderr = w
	const hostile = "its last lines: \x1b[2J\x07\u009b"
	Report("apply", errors.Join(errors.New(hostile), errors.New("ééé")))
	slog.New(newHandler(w)).Info(hostile, "reason", "\x1b[2J")
	w.Close()
	const want = "apply: its last lines: ?[2J??\nééé\nits last lines: ?[2J?? reason=\"\\x1b[2J\"\n"
	if got, err := io.ReadAll(r); err != nil || string(got) != want {
		t.Errorf("%q, %v, want %q", got, err, want)
	}
}
