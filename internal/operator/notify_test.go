package operator

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/notify"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
)

// An event is heard once, whatever restarts. What stands in it does nothing to a shell, and errors
// don't give the address away.
func TestNotify(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	ctx, dir := t.Context(), t.TempDir()
	o := open(t, nil)
	life := time.Hour // it expires soon
	if _, err := promote(o, "edge", "stable", repo.Promotion{Release: release("1"), Life: &life}); err != nil {
		t.Fatal(err)
	}
	beats(t, o, "box-1", "stable", contract.Spoken)
	busy := true
	var posted []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/secret" {
			http.Redirect(w, r, "/secret", http.StatusFound)
			return
		}
		posted = append(posted, r.Method+" "+r.Header.Get("Content-Type"))
		if busy {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		busy = false
	}))
	defer server.Close()
	hook, err := notify.Hook(server.URL + "/secret")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "heard")
	listeners := []notify.Listener{hook, notify.Command("cat >>" + file)}
	for i, want := range []int{1, 0} {
		if events, err := (&notify.Notifier{Listeners: listeners}).Notify(ctx, verb.Survey(ctx, later(o))); err != nil ||
			len(events) != want {
			t.Errorf("look %d: %+v, %v", i, events, err)
		}
	}
	heard, _ := os.ReadFile(file)
	if !slices.Equal(posted, []string{"POST application/json", "POST application/json"}) ||
		strings.Count(string(heard), `"event": "expires"`) != 1 {
		t.Errorf("%q, %s", posted, heard)
	}

	for _, address := range []string{server.URL + "/other-secret", "http://127.0.0.1:1/other-secret"} {
		hook, err := notify.Hook(address)
		if err != nil {
			t.Fatal(err)
		}
		if err := hook(ctx, nil); err == nil || strings.Contains(err.Error(), "secret") {
			t.Error(err)
		}
	}
	for _, address := range []string{"hooks.example.com/secret", "ftp://example.com/secret", "https:///secret",
		"https://[secret"} {
		if _, err := notify.Hook(address); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", address, err)
		}
	}
	hostile := `{"text": "$(touch ` + dir + `/x) ` + "`touch " + dir + "/x`" + ` '; touch ` + dir + `/x; '"}`
	if err := notify.Command(`read -r event; test "$event"`)(context.Background(), []byte(hostile+"\n")); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(filepath.Join(dir, "x")); err == nil {
		t.Error("a shell has run what stands in an event")
	}
	if err := notify.Command("exit 3")(ctx, nil); err == nil {
		t.Error("a command that fails has heard it")
	}
}
