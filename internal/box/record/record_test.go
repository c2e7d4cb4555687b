package record

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

func newState(t *testing.T) State {
	t.Helper()
	s := State{Root: layout.Root(t.TempDir()), Disk: &durable.Disk{}, Name: "edge"}
	if err := os.MkdirAll(s.Path(layout.OptOf), 0o755); err != nil {
		t.Fatal(err)
	}
	return s
}

// A box that can't list whom it trusts does not trust nobody: enrolled again on those
// grounds, it would take an older trust document.
func TestTrustThatCannotBeListed(t *testing.T) {
	s := newState(t)
	if err := os.WriteFile(s.Path(layout.Trust), nil, 0o644); err != nil { // no folder: listing it fails
		t.Fatal(err)
	}
	n, err := s.TrustNumber()
	if !errors.Is(err, unix.ENOTDIR) {
		t.Errorf("number %d, %v", n, err)
	}
	var config *outcome.ConfigError
	if _, err := s.Trust(); !errors.Is(err, unix.ENOTDIR) || errors.As(err, &config) {
		t.Errorf("trust: %v", err)
	}
}

// A record that can't be read now is whole, and is not moved aside as if it were
// damaged.
func TestTooManyOpenFilesAreNoDamage(t *testing.T) {
	s := newState(t)
	if err := s.Save(layout.Seen, contract.Seen{Schema: contract.One,
		Channels: map[contract.Channel]contract.Water{}}); err != nil {
		t.Fatal(err)
	}
	var was unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Max: was.Max}); err != nil {
		t.Fatal(err)
	}
	_, had, err := LoadOrQuarantine[contract.Seen](s, layout.Seen, func(err error) { t.Errorf("reported: %v", err) })
	readable := Readable(s.Root, contract.Spoken)
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &was); err != nil {
		t.Fatal(err)
	}
	if had || !errors.Is(err, unix.EMFILE) || !errors.Is(readable, unix.EMFILE) {
		t.Errorf("%t, %v; readable: %v", had, err, readable)
	}
	if _, had, err := Load[contract.Seen](s, layout.Seen); !had || err != nil {
		t.Errorf("afterwards: %t, %v", had, err)
	}
}

// What holds no record is moved aside, and the next one is written.
func TestDamage(t *testing.T) {
	for name, spoil := range map[string]func(path string) error{
		"no JSON":  func(path string) error { return os.WriteFile(path, []byte("{"), 0o644) },
		"too long": func(path string) error { return os.WriteFile(path, make([]byte, contract.MaxRecord+1), 0o644) },
		"a folder": func(path string) error { return os.Mkdir(path, 0o755) },
		"a FIFO":   func(path string) error { return unix.Mkfifo(path, 0o644) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newState(t)
			if err := spoil(s.Path(layout.Seen)); err != nil {
				t.Fatal(err)
			}
			var said []error
			_, had, err := LoadOrQuarantine[contract.Seen](s, layout.Seen, func(err error) { said = append(said, err) })
			var damaged *DamagedError
			if had || err != nil || len(said) != 1 || !errors.As(said[0], &damaged) {
				t.Errorf("%t, %v, said %q", had, err, said)
			}
			if kept, _ := filepath.Glob(s.Path(layout.Seen) + ".damaged-*"); len(kept) != 1 {
				t.Errorf("kept %q", kept)
			}
		})
	}
}
