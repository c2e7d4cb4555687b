package notify

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"sluice/internal/status"
)

// A notifier that can't write down what it has told says so, and still does not repeat it.
func TestNotifierThatCannotSave(t *testing.T) {
	cache := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	w, heard := newPaperFleet(t, 1), 0
	n := Notifier{Listeners: []Listener{func(context.Context, []byte) error { heard++; return nil }}}
	if _, err := n.Notify(t.Context(), w.survey()); err != nil {
		t.Fatal(err)
	}
	folder := filepath.Join(cache, "sluice")
	if err := errors.Join(os.RemoveAll(folder), os.WriteFile(folder, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	w.set("b1", "db", status.Looping, "looping: x")
	for range 2 {
		if _, err := n.Notify(t.Context(), w.survey()); err == nil || heard != 1 {
			t.Errorf("%d events, %v", heard, err)
		}
	}
}
