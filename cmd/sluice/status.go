package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/ui/screen"
)

// read opens the deployment for a verb that changes nothing. It can go on with what this
// build is able to read.
func (a *access) read(ctx context.Context) (*fleet.Operator, error) {
	op, err := a.open(ctx)
	if contract.IsUpgrade(err) && op != nil {
		program.Eprintf("%s\n", "needs a newer sluice: "+err.Error())
		err = nil
	}
	return op, err
}

func status() *ffcli.Command {
	s := &looking{access: newAccess("status"), now: time.Now}
	s.set.BoolVar(&s.json, "json", false, "print JSON")
	s.set.BoolVar(&s.all, "all", false, "show all boxes, also if there are many, and nothing is wrong with them")
	s.set.BoolVar(&s.check, "check", false, "exit 1 if a box needs attention, or a document expires soon")
	s.set.BoolVar(&s.watch, "watch", false, "look again every two seconds, until you stop it")
	s.set.StringVar(&s.html, "html", "", "write a page for browsers into this `folder` or store")
	s.monitor = newMonitor(s.set)
	formerChannelFlag(s.set, &s.channel)
	return &ffcli.Command{Name: "status", ShortHelp: "show which boxes need you, and what the others run",
		ShortUsage: "sluice status [WORD...] [-all] [-watch | -check | -json]\n" +
			"  sluice status [-watch] -html FOLDER\n" +
			"  sluice status [-watch] -notify URL | -exec COMMAND\n" +
			"  sluice status [-watch] -fleet-metrics FILE", FlagSet: s.set,
		LongHelp: "Words show only some boxes: those of a component, a channel, a version, a state, a reason, a platform,\n" +
			"or with a part of their name. 'sluice status hello 1.5.0' shows who runs that.",
		Exec: s.run}
}

// looking is one run of `sluice status`.
type looking struct {
	*access
	words                   []string
	json, all, check, watch bool
	html, channel           string
	now                     func() time.Time
	monitor                 *monitor
}

// seen is what there is to see.
type seen struct {
	rows             []fleet.Row
	streams          []fleet.Stream
	past             int // days, of the streams
	advice, expiries []string
}

func (s *looking) look(ctx context.Context, op *fleet.Operator) (seen, error) {
	all, err := op.Status(ctx)
	if err != nil {
		return seen{}, err
	}
	shown, err := fleet.Find(all, s.words)
	if err != nil {
		return seen{}, err
	}
	if s.channel != "" {
		shown = slices.DeleteFunc(slices.Clone(shown), func(r fleet.Row) bool { return r.Channel != s.channel })
	}
	now := seen{rows: shown, advice: op.Advice(all), expiries: fleet.Expiries(shown, op.Trust, s.now())}
	now.streams, now.past = fleet.Streams(shown, s.now())
	if len(s.words) == 0 && s.channel == "" {
		now.streams = append(now.streams, op.Unfollowed(ctx, now.streams)...)
	}
	return now, nil
}

func (s *looking) run(ctx context.Context, words []string) error {
	s.words = words
	if m := s.monitor; m.notifies() || m.metrics != "" {
		switch {
		case len(words) == 0 && s.channel == "" && s.html == "" && !s.json && !s.check:
			return m.run(ctx, s.surveyor(), s.watch)
		case m.notifies():
			return outcome.Usage("-notify and -exec tell of all boxes, and print no table: leave out words, -html, -json and " +
				"-check")
		}
		return outcome.Usage("-fleet-metrics counts all boxes, and prints no table: leave out words, -html, -json and -check")
	}
	if s.watch && s.check {
		return outcome.Usage("-watch never ends, so it has no exit status to check: leave out -watch or -check")
	}
	if s.html != "" && (s.json || s.check) {
		return outcome.Usage("-html writes a page and prints nothing: leave out -json and -check")
	}
	op, err := s.read(ctx)
	if err != nil {
		return err
	}
	s.nameOtherFleets()
	switch {
	case s.html != "":
		return s.publish(ctx, op)
	case s.watch && s.json:
		return again(ctx, watchEvery, func() error { return s.printOnce(ctx, op) })
	case s.watch:
		return s.follow(ctx, op)
	}
	return s.printOnce(ctx, op)
}

// printOnce looks at the boxes and prints what it sees. With -check it fails if they need attention.
func (s *looking) printOnce(ctx context.Context, op *fleet.Operator) error {
	now, err := s.look(ctx, op)
	if err != nil {
		return err
	}
	if s.json {
		err = program.PrintJSON(contract.EncodeJSON(map[string]any{"schema": contract.One, "boxes": now.rows}))
		for _, line := range now.expiries {
			program.Eprintf("%s\n", line)
		}
	} else {
		p := screen.On(os.Stdout)
		s.show(p, now)
		err = p.Print(os.Stdout)
	}
	need := 0
	for _, r := range now.rows {
		if r.NeedsPerson() {
			need++
		}
	}
	if err == nil && s.check && need+len(now.expiries) > 0 {
		return fmt.Errorf("%d of %d rows need attention; %d documents have expired or expire soon", need, len(now.rows),
			len(now.expiries))
	}
	return err
}

// watchEvery is how often -watch reads the store.
const watchEvery = 2 * time.Second

// again takes a step, and another one after each pause, until the command is stopped. That is no error, also if it
// comes in the middle of a step.
func again(ctx context.Context, pause time.Duration, step func() error) error {
	for {
		if err := step(); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

// follow shows the boxes until it is stopped. A store that is away may answer the next time.
func (s *looking) follow(ctx context.Context, op *fleet.Operator) error {
	view := screen.NewLive(os.Stdout)
	return again(ctx, watchEvery, func() error {
		var told []string // nothing else may print there
		op.Tell = func(text string) { told = append(told, text) }
		now, err := s.look(ctx, op)
		if ctx.Err() != nil {
			return err
		}
		if err != nil {
			told = append(told, err.Error())
		}
		return view.Draw(func(p *screen.Page) {
			if err == nil {
				s.show(p, now)
			}
			for _, text := range told {
				p.Line(screen.Plain, "%s", text)
			}
		})
	})
}
