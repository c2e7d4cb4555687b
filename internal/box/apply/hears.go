package apply

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// hearsEvery is how long the box waits before it asks a store again that did not answer.
const hearsEvery = time.Second

// hears waits until the box has a pointer from its store that counts, as stage gets it. A build
// that cuts the box off, such as a rule of a firewall, could never be replaced from afar: so it
// must not become the good one. Whether the pointer has expired says nothing about the way to it.
func (j *judge) hears(ctx context.Context, window time.Duration) error {
	if window == 0 || !j.Manager.Live() {
		return nil
	}
	unit := "sluice-pointer@" + string(j.State.Name) + ".service"
	within, cancel := context.WithTimeout(ctx, window)
	defer cancel()
	for {
		jobs, err := j.Manager.Restart(within, []string{unit}) // it removes its last answer first
		err = systemd.Done("starting", unit, jobs[unit], err)
		if err == nil {
			err = j.answered()
		}
		if err == nil {
			return nil
		}
		j.Status("%s %s: asking the store: %s", j.State.Name, j.build.Manifest.Version, err)
		if pause(within, hearsEvery, nil) == nil {
			continue
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = errors.New("there was no answer")
		}
		return outcome.Rollback(codeOf(err, reason.Store),
			"the store was unreachable for %s with the new build: %w", window, err)
	}
}

// hearsAgain is how long the box listens for its store once the old build is back.
var hearsAgain = 30 * time.Second

// acquit finds out whose fault it was that a build did not hear the store. If the good build
// hears it, the other one is not tried again: it would cut the box off each time.
func (r *roll) acquit(ctx context.Context) {
	why := r.journal.Reason.First()
	if why.Code != reason.Store || r.boot || r.good.None() {
		return
	}
	if err := r.newJudge(r.good).hears(ctx, hearsAgain); err == nil {
		r.journal.Reason = contract.Clip(reason.Of(reason.Gate, "%s. It is reachable after the rollback", why.Detail).Text())
	}
}

// answered returns why sluice-pointer@ has brought no pointer that counts.
func (j *judge) answered() error {
	in, err := j.State.Answers(filepath.Dir(j.State.Path(layout.PointerRun)))
	if err == nil {
		defer in.Close()
		_, _, err = j.State.Answer(in, j.conf.Channel, nil)
	}
	var e *outcome.Error
	if errors.As(err, &e) {
		return e.Err // the code is that of the roll
	}
	return err
}
