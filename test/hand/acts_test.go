package hand

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/status"
)

// acts returns kind and names of what `sluice history` shows, and who has done the last of it.
func (w *world) acts(args ...string) (acts []string, lastBy string) {
	w.t.Helper()
	out, err := command(w.t, homes(w.t), "sluice", append([]string{"history", "-json"}, args...)...).Output()
	w.must(err)
	var shown struct{ Acts []status.Act }
	w.must(json.Unmarshal(out, &shown))
	for _, act := range shown.Acts {
		acts = append(acts, fmt.Sprint(act.Kind, act.Names))
		lastBy = act.By
	}
	return acts, lastBy
}

func TestActsThroughAConsole(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	ann := openDesk(w).joins("ann", "-role", "owner")
	// Without a key, a token is made all the same.
	if token := w.token("bob", "-role", "viewer", "-key", filepath.Join(w.dir, "none.key")); token == "" {
		t.Error("bob has no token")
	}
	for _, line := range []string{"token eve -role owner", "token nobody -role owner -plan", "forget eve -yes",
		"invite shop-7", "forget shop-7 -yes"} {
		if exit, out := runAt(t, ann, "sluice", strings.Fields(line)...); exit != 0 {
			t.Fatalf("sluice %s: %s", line, out)
		}
	}
	want := []string{"user-let-in[ann]", "user-let-in[eve]", "user-revoked[eve]", "invited[shop-7]",
		"invitation-withdrawn[shop-7]"}
	if acts, by := w.acts(); !slices.Equal(acts, want) || by != "ann" {
		t.Errorf("%q, the last by %s", acts, by)
	}
	if acts, _ := w.acts("edge"); len(acts) > 0 {
		t.Errorf("about edge: %q", acts)
	}
}
