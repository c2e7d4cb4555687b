package box

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// A box that is held, or outside its window, has everything ready. Anybody there sees what would
// change. It rolls as soon as it may, without a new promote.
func TestReadyAndWaiting(t *testing.T) {
	f := enrolled(t, "web=stable")
	ctx := t.Context()
	promote := func(version string, end outcome.Outcome, args ...string) contract.Pointer {
		t.Helper()
		p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "web"+version, web(version))), args...))
		must[contract.Result](t)(f.Ended(ctx, p, end))
		return p
	}
	promote("1", outcome.Applied)

	must[string](t)(f.Exec(ctx, "sluice", "hold", "-for", "7d"))
	two := promote("2", outcome.Deferred, "-now")
	f.shows(t, "web", "held", "held: ", " 2 ", "postponed: ")
	if out := must[string](t)(f.Exec(ctx, "runuser", "-u", "nobody", "--", "sluice", "box")); !strings.Contains(out,
		"\nweb 2 ") || !strings.Contains(out, "  + service:web.service\n") {
		t.Errorf("it does not say what would change:\n%s", out)
	}
	if f.running("web") != "1" {
		t.Error("a held box has rolled")
	}
	must[string](t)(f.Exec(ctx, "sluice", "hold", "-for", "3s")) // and nobody resumes it
	must[contract.Result](t)(f.Ended(ctx, two, outcome.Applied))

	conf := filepath.Join(f.Root, string(layout.BoxConf))
	always := string(must[[]byte](t)(os.ReadFile(conf)))
	window := time.Now().UTC().Add(12 * time.Hour).Format("SLUICE_WINDOW=15:04 1h\n")
	must[struct{}](t)(struct{}{}, os.WriteFile(conf, []byte(always+window), 0o644))
	promote("3", outcome.Deferred)
	f.shows(t, "web", "waiting", "window: ")
	promote("4", outcome.Applied, "-now")
	five := promote("5", outcome.Deferred)
	must[struct{}](t)(struct{}{}, os.WriteFile(conf, []byte(always+"SLUICE_WINDOW=00:00 24h\n"), 0o644))
	must[contract.Result](t)(f.Ended(ctx, five, outcome.Applied))
}
