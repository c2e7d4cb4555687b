package serve

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"sluice/test/golden"
)

// A server whose certificate has expired says so: its log is where somebody looks when nobody can reach it.
func TestExpired(t *testing.T) {
	for name, life := range map[string]time.Duration{"expired": -time.Hour, "fresh": time.Hour} {
		t.Run(name, func(t *testing.T) {
			cert, key := newPair(t, "door.example.com", -day, life)
			files := writePair(t, cert, key)
			var said bytes.Buffer
			_, err := certified(files.Cert, files.Key, slog.New(slog.NewTextHandler(&said, nil)))
			must(t, err)
			if strings.Contains(said.String(), "level=WARN") != (life < 0) {
				t.Errorf("it says %q", said.String())
			}
			golden.Wording(t, said.String())
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
