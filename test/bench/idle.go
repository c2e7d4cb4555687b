package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/internal/outcome"
	"sluice/test/box"
)

const (
	idleFor = 10 * time.Minute
	settled = time.Minute // before that: what has just happened keeps a box busy for a while
)

const idleMethod = `
One run, which begins a minute after the last change. So fetch still asks a folder or S3 every 2 s. It runs without the
rest of a box, and S3 is a stand-in on loopback. MiB are the resident memory at the end.`

// idle measures what it costs to keep a box that has nothing to do: the service that watches one with three components
// of twenty nodes each, and the one that waits for promotes.
func idle(ctx context.Context, b bench, t *table) error {
	t.title = fmt.Sprintf("An idle box, for %s", b.idle)
	t.head = []string{"", "% of a core", "wake-ups a second", "MiB", "bytes written"}
	return b.aBox(ctx, "one=stable,two=stable,three=stable", func(f *box.Fleet) error {
		name, upkeep, err := busyUpkeep(ctx, f)
		if err != nil {
			return err
		}
		return b.ways(ctx, func(all []way) error {
			at := map[string]string{name: upkeep}
			for _, w := range all {
				at["fetch, "+w.name] = fmt.Sprintf("/proc/%d", w.box.Process.Pid)
			}
			return b.watch(ctx, t, at)
		})
	})
}

// watch adds what processes cost, by their names and their folders in /proc.
func (b bench) watch(ctx context.Context, t *table, at map[string]string) error {
	if err := rest(ctx, settled); err != nil {
		return err
	}
	before := map[string]process{}
	for name, folder := range at {
		var err error
		if before[name], err = usage(folder); err != nil {
			return err
		}
	}
	if err := rest(ctx, b.idle); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(at)) {
		after, err := usage(at[name])
		if err != nil {
			return err
		}
		t.add(name, fmt.Sprintf("%.3f", float64(after.worked-before[name].worked)/float64(b.idle)*100),
			fmt.Sprintf("%.1f", float64(after.woken-before[name].woken)/b.idle.Seconds()),
			fmt.Sprintf("%.1f", float64(after.resident)/(1<<20)), after.written-before[name].written)
	}
	return nil
}

// fillBox gives a box three components of twenty nodes each.
func fillBox(ctx context.Context, f *box.Fleet) error {
	for _, name := range []string{"one", "two", "three"} {
		files, enable, restart := map[string]string{}, []string{}, []string{}
		for i := range 6 {
			unit := fmt.Sprintf("%s-%d.service", name, i)
			files["units/"+unit] = "[Service]\nType=exec\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy=multi-user.target\n"
			enable, restart = append(enable, fmt.Sprintf("%q", unit)), append(restart, fmt.Sprintf(`{"unit": %q}`, unit))
		}
		files["manifest.json"] = fmt.Sprintf(`{"component": %q, "version": "1", "units": {"enable": [%s], "restart": [%s]},
			"gate": {"pass_within": "1m", "soak": "1ms"}}`, name, strings.Join(enable, ","), strings.Join(restart, ","))
		bundle, err := f.Bundle(ctx, name, files)
		if err != nil {
			return err
		}
		p, err := f.Promote(ctx, bundle)
		if err != nil {
			return err
		}
		if _, err := f.Ended(ctx, p, outcome.Applied); err != nil {
			return err
		}
	}
	return nil
}

// busyUpkeep returns the upkeep of a box that has much to watch, and its folder in /proc.
func busyUpkeep(ctx context.Context, f *box.Fleet) (name, proc string, _ error) {
	if err := fillBox(ctx, f); err != nil {
		return "", "", err
	}
	nodes, err := f.Exec(ctx, "sh", "-c", "sluice box -nodes | grep -cE '^(one|two|three) '")
	if err != nil {
		return "", "", err
	}
	// Soon after boot, and then once an hour, heal has root look at everything.
	if err := box.Until(ctx, "heal to have run", box.RollTime, func() (bool, error) {
		ended, err := f.Exec(ctx, "systemctl", "show", "-P", "ExecMainExitTimestampMonotonic", "sluice-heal.service")
		return strings.TrimSpace(ended) != "0", err
	}); err != nil {
		return "", "", err
	}
	pid, err := f.Exec(ctx, "systemctl", "show", "-P", "MainPID", "sluice-upkeep.service")
	return "upkeep, " + strings.TrimSpace(nodes) + " nodes", f.Proc(strings.TrimSpace(pid)), err
}
