package hand

import (
	"net/http"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/seal"
	"sluice/internal/secret"
	"sluice/internal/trust"
	changes "sluice/internal/ui/change"
	"sluice/test/signed"
)

func TestWhoReadsLogsAtAConsole(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	p, err := contract.Spoken.DecodePointer(mustPayload(w, w.raw(pointerKey)))
	w.must(err)
	w.report(contract.Heartbeat{Label: "a", Components: map[contract.Component]contract.ComponentStatus{"edge": {
		Channel: "stable", Result: &contract.Result{Schema: contract.One, Tuple: p.Tuple(), Config: contract.Sum(nil),
			Outcome: outcome.RolledBack, At: p.PromotedAt, Reason: "gate: FINDING; last lines of edge.service: LINE"}}}})
	readers, err := seal.For(w.op.Trust, contract.Target{})
	w.must(err)
	sealed, err := secret.Encrypt([]byte("WHOLE"), readers...)
	w.must(err)
	w.put(contract.LogsKey("a"), trust.Sign(contract.LogsLadder, sealed, signed.Key("a")).Encode())
	d := openDesk(w)
	for _, user := range []struct {
		name, role   string
		lines, whole bool
	}{
		{"ann", "owner", true, true},
		{"bob", "viewer", false, false},
		{"ci-stable", "build -only edge@stable", true, false},
		{"ci-canary", "build -only edge@canary", false, false},
	} {
		api := d.apiUser(user.name, strings.Fields("-role "+user.role)...)
		if !user.whole && api.call("GET", "/boxes/a/logs", nil, new(changes.State)) != http.StatusForbidden {
			t.Errorf("%s gets %s", user.name, api.heard)
		}
		home := d.joins(user.name, strings.Fields("-role "+user.role)...)
		for _, line := range []string{"status -json", "why a", "why a -json", "history -json", "history -box a -json"} {
			_, out := runAt(t, home, "sluice", strings.Fields(line)...)
			if !strings.Contains(out, "FINDING") || strings.Contains(out, "LINE") != user.lines ||
				strings.Contains(out, "WHOLE") != (user.whole && strings.HasPrefix(line, "why")) {
				t.Errorf("%s runs sluice %s: %s", user.name, line, out)
			}
		}
	}
}
