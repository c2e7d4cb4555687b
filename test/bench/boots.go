package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/test/box"
)

// bootsPerRound is high, since a boot is short and varies much.
const bootsPerRound = 5

const bootsMethod = `
The box is a container whose disk is in memory. It has three components of six services each, which only sleep. The
times are systemd's, from its own start: they have no firmware and no kernel in them. Boots with and without Sluice's
units take turns, five of each in a round.

Most of the services' delay is systemd loading the path units of each component, with the services that those would
start. The rest of the boot is the sandboxes of the prober, fetch and upkeep, one after the other.`

// bootTimes has what each boot took.
type bootTimes struct{ services, whole []time.Duration }

// boots measures by how much Sluice delays a boot.
func boots(ctx context.Context, b bench, t *table) error {
	t.title = "Booting, ms"
	t.head = []string{"", "with Sluice", "without", "ratio"}
	return b.aBox(ctx, "one=stable,two=stable,three=stable", func(f *box.Fleet) error {
		if err := fillBox(ctx, f); err != nil {
			return err
		}
		var with, without bootTimes
		for range b.rounds * bootsPerRound {
			const units = "/etc/systemd/system"
			if err := errors.Join(without.add(ctx, f.Box, "cp -aT ."+units+" enabled; rm ."+units+"/*.wants/sluice-*"),
				with.add(ctx, f.Box, "cp -aT enabled ."+units)); err != nil {
				return err
			}
		}
		t.add("until all services are active", spread(with.services), spread(without.services),
			ratio(with.services, without.services))
		t.add("until nothing is left to start", spread(with.whole), spread(without.whole), ratio(with.whole, without.whole))
		return nil
	})
}

// add halts a box, runs a script in the folder of its files, and boots it.
func (times *bootTimes) add(ctx context.Context, at *box.Box, script string) error {
	if err := errors.Join(at.Halt(), run("sh", "-ec", `cd "$0"; `+script, at.Root), at.Boot(ctx)); err != nil {
		return err
	}
	var failed error
	latest := func(property string, count int, units ...string) time.Duration {
		out, err := at.Exec(ctx, append([]string{"systemctl", "show", "-P", property + "TimestampMonotonic"}, units...)...)
		var all []int
		for field := range strings.FieldsSeq(out) {
			microseconds, _ := strconv.Atoi(field)
			all = append(all, microseconds)
		}
		if err != nil || len(all) != count || slices.Contains(all, 0) {
			failed = errors.Join(failed, err, fmt.Errorf("%s is %q", property, out))
			return 0
		}
		return time.Duration(slices.Max(all)) * time.Microsecond
	}
	began := latest("Userspace", 1)
	times.services = append(times.services, latest("ActiveEnter", 3*6, "one-*", "two-*", "three-*")-began)
	times.whole = append(times.whole, latest("Finish", 1)-began)
	return failed
}
