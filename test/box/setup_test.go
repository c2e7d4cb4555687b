package box

import (
	"errors"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
)

// What boxes run is promoted: a component comes to a box that nobody visits.
func TestAComponentIsAdded(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	set := func(args ...string) string {
		t.Helper()
		return must[string](t)(f.Sluice(ctx, append([]string{"set", "-store", f.Store, "-key", Operator + "/key.key", "-yes"},
			args...)...))
	}
	must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "web", web("1")))))
	set("web=stable", "SLUICE_LOG_LINES=7")
	f.shows(t, "web", "current", "")
	must[string](t)(f.Exec(ctx, "systemctl", "is-active", "web.service"))
	must[string](t)(f.Exec(ctx, "systemctl", "is-enabled", "sluice-apply@web.path"))
	if out := must[string](t)(f.Sluice(ctx, "set", "-store", f.Store, "-box", "box-1")); out !=
		"SLUICE_LOG_LINES=7\nedge=stable\nweb=stable\n" {
		t.Errorf("it says %q", out)
	}
	// Its next release comes like any other.
	p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "web2", web("2")))))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
	// A box that does without it.
	out, err := f.Sluice(ctx, "set", "-store", f.Store, "-key", Operator+"/key.key", "-yes", "SLUICE_STORE=file:///x")
	if lacks(err, []string{"exit status 2", "box.conf"}) != nil {
		t.Error(errors.Join(err, errors.New(out)))
	}
}
