package systemd

import (
	"context"
	"fmt"
	"strings"
	"time"

	sd "github.com/coreos/go-systemd/v22/dbus"
	"golang.org/x/sys/unix"
)

// A Barrier is a unit that keeps services from starting, and leaves alone those that run. It is ordered before them and
// is itself starting, so their jobs wait for it, whoever asks: Restart=, a socket, a timer or a person. It outlives
// the program that has raised it, but not a boot. Stopping it lifts it.
type Barrier struct {
	Name     string
	Services []string // no templates: the manager orders only single units
	Limit    time.Duration
}

// Raise raises a barrier, unless one of its name stands already.
func (l *Live) Raise(ctx context.Context, b Barrier) error {
	sleep, err := find("sleep")
	if err != nil {
		return err
	}
	type statuses struct{ Codes, Signals []int32 }
	props := []sd.Property{
		sd.PropDescription("Sluice: no start of " + strings.Join(b.Services, ", ") + " while data is moved"),
		sd.PropType("oneshot"),
		sd.PropExecStart([]string{sleep, fmt.Sprint(int64(b.Limit.Seconds()))}, false),
		prop("Before", b.Services),
		prop("DefaultDependencies", false),
		prop("SuccessExitStatus", statuses{Signals: []int32{int32(unix.SIGTERM)}}), // being lifted is no failure
		prop("CollectMode", "inactive-or-failed"),
	}
	err = l.talk(ctx, func(c *sd.Conn) error {
		_, err := c.StartTransientUnitContext(ctx, b.Name, "fail", props, nil)
		return err
	})
	if err == nil {
		return nil
	}
	if u, unknown := l.Unit(ctx, b.Name); unknown == nil && u.Wanted() {
		return nil
	}
	return fmt.Errorf("starting %q: %w", b.Name, err)
}

// Raise does nothing: no service starts here.
func (o *Offline) Raise(context.Context, Barrier) error { return nil }
