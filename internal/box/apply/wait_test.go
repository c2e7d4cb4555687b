package apply

import (
	"os"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// What is staged waits for the owner of the box and for its window. Once it may, it rolls, also if
// nobody but heal is there to say so.
func TestStagedWaits(t *testing.T) {
	hold := func(b *testbox) { b.must(os.WriteFile(b.state.Path(layout.Hold), nil, 0o644)) }
	closed := func(b *testbox) {
		later := time.Now().UTC().Add(2 * time.Hour).Format("15:04")
		b.must(os.WriteFile(b.root.Path(layout.BoxConf, ""), []byte("SLUICE_WINDOW="+later+" 1h\n"), 0o644))
	}
	change := func(b *testbox, change func(*contract.Staged)) {
		s := record.Optional[contract.Staged](b.state, layout.StagedRecord)
		change(s)
		b.must(b.state.Save(layout.StagedRecord, *s))
	}
	urgent := func(b *testbox) { change(b, func(s *contract.Staged) { s.Urgent = true }) }
	for name, c := range map[string]struct {
		waits  []func(*testbox)
		byHand bool
		word   reason.Code // "" if it rolls
	}{
		"held":                        {[]func(*testbox){hold}, false, reason.Held},
		"held, and urgent":            {[]func(*testbox){hold, urgent}, false, reason.Held},
		"held, and by hand":           {[]func(*testbox){hold}, true, reason.Held},
		"outside the window":          {[]func(*testbox){closed}, false, reason.Window},
		"outside the window, urgent":  {[]func(*testbox){closed, urgent}, false, ""},
		"outside the window, by hand": {[]func(*testbox){closed}, true, ""},
		"the pointer expired meanwhile": {[]func(*testbox){func(b *testbox) {
			change(b, func(s *contract.Staged) { s.ExpiresAt = contract.At(time.Now()) })
		}}, false, reason.Expired},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stage("1", nil, nil)
			b.must(b.apply())
			two := b.stage("2", nil, nil)
			for _, wait := range c.waits {
				wait(b)
			}
			a := b.applier()
			a.Urgent = c.byHand
			err := a.Run(t.Context(), t.Context())
			if c.word == "" {
				b.must(err)
				b.runs("2")
				return
			}
			b.ended(two, outcome.Deferred, c.word)
			b.runs("1")
			if len(b.manager.Calls()) > 0 {
				t.Errorf("calls: %v", b.manager.Calls())
			}
			b.must(b.applier().Heal(t.Context(), false))
			if exists(b.state.Path(layout.Staged)) {
				t.Error("heal has it tried although it still has to wait")
			}
			b.must(b.state.Disk.Remove(b.state.Path(layout.Hold)))
			b.must(b.state.Disk.Remove(b.root.Path(layout.BoxConf, "")))
			change(b, func(s *contract.Staged) { s.ExpiresAt = contract.Time{} })
			b.must(b.applier().Heal(t.Context(), false))
			if !exists(b.state.Path(layout.Staged)) {
				t.Error("heal leaves it waiting")
			}
			b.must(b.apply())
			b.runs("2")
			b.must(b.applier().Heal(t.Context(), false))
			if exists(b.state.Path(layout.Staged)) {
				t.Error("heal has tried what is done")
			}
		})
	}
}

// A hold stops what a person does by hand, too: he would forget that he has lifted it.
func TestSyncKeepsToAHold(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.must(os.WriteFile(b.state.Path(layout.HoldOf), nil, 0o644))
	b.must(os.Remove(b.root.Join("/etc/systemd/system/edge.service")))
	if err := b.applier().Repair(t.Context(), true); outcome.Exit(err) != outcome.ExitDeferred {
		t.Error(err)
	}
	if exists(b.root.Join("/etc/systemd/system/edge.service")) {
		t.Error("something was put back")
	}
}
