package fetch

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"sluice/internal/box/record"
)

// The answer is kept for as long as root may use it, or until root has read it, or until systemd stops the program.
func TestKeep(t *testing.T) {
	for name, c := range map[string]struct{ read, stopped, want time.Duration }{
		"nobody reads it": {time.Hour, time.Hour, record.Fresh},
		"read":            {time.Second, time.Hour, time.Second},
		"stopped":         {time.Hour, time.Second, time.Second},
		"none":            {0, time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				folder := t.TempDir()
				answer := filepath.Join(folder, record.AnswerName)
				if c.read > 0 {
					if err := os.WriteFile(answer, nil, 0o600); err != nil {
						t.Fatal(err)
					}
				}
				reader := time.AfterFunc(c.read, func() { _ = os.Remove(answer) })
				defer reader.Stop()
				ctx, cancel := context.WithTimeout(t.Context(), c.stopped)
				defer cancel()
				begun := time.Now()
				Keep(ctx, folder)
				// It looks every now and then.
				if took := time.Since(begun); took < c.want || took > c.want+record.Fresh/50 {
					t.Errorf("it took %s, not %s", took, c.want)
				}
			})
		})
	}
}
