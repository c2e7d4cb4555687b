package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"sluice/internal/outcome"
	"sluice/test/box"
)

const restartsMethod = `
One client asks without a pause, one request at a time. In the roll, a socket unit holds the port, and the soak lasts
one millisecond. In the restart, the same program listens by itself. So this compares a service with a socket unit to
one without. Lost requests are the median for one move, and not the most.`

// restarts measures what a client that never pauses loses while a service is moved to another version. The peer is a
// plain `systemctl restart` of the same program that listens by itself, as a package's maintainer script does it.
func restarts(ctx context.Context, b bench, t *table) error {
	t.title, t.head = "Requests lost while a service is moved to another version", []string{"", "lost", "ms"}
	return b.aBox(ctx, "edge=stable", func(f *box.Fleet) error {
		bundles := map[string]string{}
		for _, version := range []string{"1", "2"} {
			files, err := box.Edge(version, "", `"pass_within": "1m", "soak": "1ms"`)
			if err != nil {
				return err
			}
			if bundles[version], err = f.Bundle(ctx, "edge-"+version, files); err != nil {
				return err
			}
		}
		roll := func(version string) (time.Duration, error) {
			p, err := f.Promote(ctx, bundles[version])
			if err != nil {
				return 0, err
			}
			r, err := f.Ended(ctx, p, outcome.Applied)
			return time.Duration(r.TookMS) * time.Millisecond, err
		}
		if _, err := roll("1"); err != nil {
			return err
		}
		if err := hammer(ctx, f, b.rounds, t, "a roll, socket left alone", func(i int) (time.Duration, error) {
			return roll([]string{"2", "1"}[i%2])
		}); err != nil {
			return err
		}
		unit := "[Service]\nType=notify\nExecStart=" + box.Operator + "/trees/edge-1/bin/edge\n"
		if err := f.Write("/etc/systemd/system/plain.service", unit, 0o644); err != nil {
			return err
		}
		for _, argv := range [][]string{{"systemctl", "stop", "edge.socket", "edge.service"}, {"systemctl", "daemon-reload"},
			{"systemctl", "start", "plain.service"}} {
			if _, err := f.Exec(ctx, argv...); err != nil {
				return err
			}
		}
		return hammer(ctx, f, b.rounds, t, "systemctl daemon-reload, restart", func(int) (time.Duration, error) {
			began := time.Now()
			_, err := f.Exec(ctx, "sh", "-c", "systemctl daemon-reload && systemctl restart plain.service")
			return time.Since(began), err
		})
	})
}

// hammer asks the service without a pause while move moves it, and adds a row with what was lost.
func hammer(ctx context.Context, f *box.Fleet, rounds int, t *table, name string,
	move func(i int) (time.Duration, error)) error {
	var lost []int
	var took []int64
	for i := range rounds {
		client := f.Command(ctx, box.Operator+"/trees/edge-1/bin/edge", "hammer")
		var counts strings.Builder
		client.Stdout = &counts
		if err := client.Start(); err != nil {
			return err
		}
		one, err := move(i)
		_, stopErr := f.Exec(ctx, "pkill", "-TERM", "-f", "edge hammer")
		if err := errors.Join(err, stopErr, client.Wait()); err != nil {
			return err
		}
		fields := strings.Fields(counts.String())
		if len(fields) < 2 {
			return fmt.Errorf("the client said %q", counts.String())
		}
		var n int
		if _, err := fmt.Sscan(fields[len(fields)-2], &n); err != nil {
			return err
		}
		lost, took = append(lost, n), append(took, one.Milliseconds())
	}
	t.add(name, median(lost), median(took))
	return nil
}
