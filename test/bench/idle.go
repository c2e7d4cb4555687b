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

// costHead is the head of a table that watch fills.
var costHead = []string{"", "% of a core", "wake-ups a second", "MiB", "bytes written"}

// idle measures what it costs to keep a box that has nothing to do: the service that watches one with three components
// of twenty nodes each, and the one that waits for promotes.
func idle(ctx context.Context, b bench, t *table) error {
	t.title = fmt.Sprintf("An idle box, for %s", b.idle)
	t.head = costHead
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
			if err := rest(ctx, settled); err != nil {
				return err
			}
			_, err := b.watch(ctx, t, at)
			return err
		})
	})
}

// watch adds what processes cost, by their names and their folders in /proc, and returns that.
func (b bench) watch(ctx context.Context, t *table, at map[string]string) (map[string]process, error) {
	before := map[string]process{}
	for name, folder := range at {
		var err error
		if before[name], err = usage(folder); err != nil {
			return nil, err
		}
	}
	if err := rest(ctx, b.idle); err != nil {
		return nil, err
	}
	costs := map[string]process{}
	for _, name := range slices.Sorted(maps.Keys(at)) {
		after, err := usage(at[name])
		if err != nil {
			return nil, err
		}
		cost := process{worked: after.worked - before[name].worked, woken: after.woken - before[name].woken,
			resident: after.resident, written: after.written - before[name].written}
		costs[name] = cost
		t.add(name, fmt.Sprintf("%.3f", b.percentOfCore(cost)), fmt.Sprintf("%.1f", float64(cost.woken)/b.idle.Seconds()),
			fmt.Sprintf("%.1f", float64(cost.resident)/(1<<20)), cost.written)
	}
	return costs, nil
}

func (b bench) percentOfCore(cost process) float64 {
	return float64(cost.worked) / float64(b.idle) * 100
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
		if err := installFiles(ctx, f, name, files); err != nil {
			return err
		}
	}
	return nil
}

// installFiles promotes a bundle of files, and waits until the box runs it.
func installFiles(ctx context.Context, f *box.Fleet, name string, files map[string]string) error {
	bundle, err := f.Bundle(ctx, name, files)
	if err != nil {
		return err
	}
	p, err := f.Promote(ctx, bundle)
	if err != nil {
		return err
	}
	_, err = f.Ended(ctx, p, outcome.Applied)
	return err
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
	if err := awaitHeal(ctx, f); err != nil {
		return "", "", err
	}
	proc, err = mainProcess(ctx, f, "sluice-upkeep.service")
	return "upkeep, " + strings.TrimSpace(nodes) + " nodes", proc, err
}

// awaitHeal waits until heal has had root look at everything, as it does soon after boot, and then once an hour.
func awaitHeal(ctx context.Context, f *box.Fleet) error {
	return box.Until(ctx, "heal to have run", box.RollTime, func() (bool, error) {
		ended, err := f.Exec(ctx, "systemctl", "show", "-P", "ExecMainExitTimestampMonotonic", "sluice-heal.service")
		return strings.TrimSpace(ended) != "0", err
	})
}

// mainProcess returns the folder in /proc of a service of a box.
func mainProcess(ctx context.Context, f *box.Fleet, service string) (string, error) {
	pid, err := f.Exec(ctx, "systemctl", "show", "-P", "MainPID", service)
	return f.Proc(strings.TrimSpace(pid)), err
}
