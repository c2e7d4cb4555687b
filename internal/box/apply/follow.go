package apply

import (
	"context"
	"errors"

	"sluice/internal/config"
	"sluice/internal/reason"
	"sluice/internal/systemd"
)

// healService makes what a component needs: it has the rights that apply lacks.
const healService = "sluice-heal-urgent.service"

// follow has heal do what the box's new setup asks for, while the journal is open: a crash repeats
// it. What can't be done now, heal does in its own time. It returns the reason, if there is one.
func (r *roll) follow(ctx context.Context) reason.Reason {
	before := r.Box
	box, err := config.LoadBox(r.State.Root)
	if err == nil && box != before && !r.boot { // which it reads when it starts
		err = Restart(ctx, r.Manager, FetchService)
	}
	u, uerr := r.Manager.Unit(ctx, healService)
	switch {
	case !r.Manager.Live(): // on a tree, somebody runs heal by hand
	case uerr != nil || u.LoadState == "not-found": // this is the first roll of all: enroll does it
	case r.boot:
		err = errors.Join(err, r.Manager.Queue(ctx, healService))
	default:
		jobs, rerr := r.Manager.Restart(ctx, []string{healService})
		err = errors.Join(err, systemd.Done("starting", healService, jobs[healService], rerr))
	}
	if err != nil {
		return reason.Of(reason.Arm, "%s", err)
	}
	return reason.Reason{}
}
