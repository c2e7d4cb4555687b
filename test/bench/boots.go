package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"sluice/test/box"
)

const bootsMethod = `
The box is a container whose disk is in memory. The time is systemd's, from its start until it has nothing left to
start: it has no firmware and no kernel in it. The services only sleep.`

// boots measures how long a box takes to boot: until its service manager has nothing left to start.
func boots(ctx context.Context, b bench, t *table) (err error) {
	t.title, t.head = "Booting, ms", []string{"", "median"}
	at, err := b.bareBox(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, at.Remove()) }()
	if err := b.boot(ctx, at, t, "nothing else"); err != nil {
		return err
	}
	f, err := b.enrolled(ctx, at, "one=stable,two=stable,three=stable")
	if err != nil {
		return err
	}
	if err := b.boot(ctx, at, t, "Sluice"); err != nil {
		return err
	}
	if err := fillBox(ctx, f); err != nil {
		return err
	}
	if err := b.boot(ctx, at, t, "Sluice with three components, of six services each"); err != nil {
		return err
	}
	if _, err := at.Exec(ctx, "find", "/etc/systemd/system", "-path", "*.wants/sluice-*", "-delete"); err != nil {
		return err
	}
	return b.boot(ctx, at, t, "the same services without Sluice")
}

// boot adds how long a box boots.
func (b bench) boot(ctx context.Context, at *box.Box, t *table, name string) error {
	var took []time.Duration
	for range b.rounds {
		if err := errors.Join(at.Halt(), at.Boot(ctx)); err != nil {
			return err
		}
		out, err := at.Exec(ctx, "systemctl", "show", "--value", "-p", "UserspaceTimestampMonotonic", "-p",
			"FinishTimestampMonotonic")
		var from, to int64 // in microseconds; systemctl has an order of its own
		if _, serr := fmt.Sscan(out, &from, &to); err != nil || serr != nil {
			return errors.Join(err, serr)
		}
		took = append(took, time.Duration(max(from, to)-min(from, to))*time.Microsecond)
	}
	t.add(name, median(took).Milliseconds())
	return nil
}
