package apply

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/recorder"
)

// slowReloads is a manager whose next reloads take so long.
type slowReloads struct {
	*recorder.Manager
	take []time.Duration
}

func (s *slowReloads) Reload(ctx context.Context) error {
	if len(s.take) > 0 {
		took := s.take[0]
		s.take = s.take[1:]
		if err := pause(ctx, took, nil); err != nil {
			return err
		}
	}
	return s.Manager.Reload(ctx)
}

// A reload that times out is not the release's fault, wherever in a roll it comes.
func TestSlowReload(t *testing.T) {
	for name, c := range map[string]struct {
		take    []time.Duration
		outcome outcome.Outcome // of the first run and its recovery
		code    reason.Code
	}{
		"as slow as generators may be": {[]time.Duration{100 * time.Second}, outcome.Applied, ""},
		"before the gate":              {[]time.Duration{time.Hour}, outcome.RolledBack, reason.Interrupted},
		"and on the way back":          {[]time.Duration{time.Hour, time.Hour}, outcome.RolledBack, reason.Interrupted},
		"after the commit":             {[]time.Duration{0, time.Hour}, outcome.Applied, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBox(t)
				b.stageFull("1")
				b.must(b.apply())
				two := b.stageFull("2")
				a := b.applier()
				a.Manager = &slowReloads{b.manager, c.take}
				_ = a.Run(t.Context(), t.Context())
				b.must(a.Recover(t.Context(), false))
				b.ended(two, c.outcome, c.code)
				b.must(b.apply())
				b.ended(two, outcome.Applied, "")
			})
		})
	}
}
