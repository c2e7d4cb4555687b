package main

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/ui/screen"
)

// statusFlags are those of `sluice status`.
type statusFlags struct {
	*access
	json, all, check, watch bool
	html, channel           string
	monitor                 *monitorFlags
}

func statusVerb() *ffcli.Command {
	f := &statusFlags{access: newAccess("status")}
	f.set.BoolVar(&f.json, "json", false, "print JSON")
	f.set.BoolVar(&f.all, "all", false, "show all boxes, also if there are many, and nothing is wrong with them")
	f.set.BoolVar(&f.check, "check", false, "exit 1 if a box needs attention, or a document expires soon")
	f.set.BoolVar(&f.watch, "watch", false, "refresh every two seconds, until you stop it")
	f.set.StringVar(&f.html, "html", "", "write a page for browsers into this `folder` or store")
	f.monitor = newMonitorFlags(f.set)
	formerChannelFlag(f.set, &f.channel)
	return &ffcli.Command{Name: "status", ShortHelp: "show which boxes need you, and what the others run",
		ShortUsage: "sluice status [WORD...] [-all] [-watch | -check | -json]\n" +
			"  sluice status [-watch] -html FOLDER\n" +
			"  sluice status [-watch] -notify URL | -exec COMMAND\n" +
			"  sluice status [-watch] -fleet-metrics FILE", FlagSet: f.set,
		LongHelp: "Words show only some boxes: those of a component, a channel, a version, a state, a reason, a platform,\n" +
			"or with a part of their name. 'sluice status hello 1.5.0' shows who runs that.",
		Exec: f.run}
}

func (f *statusFlags) run(ctx context.Context, words []string) error {
	monitors := f.monitor.notifies() || f.monitor.metrics != ""
	wantsRows := len(words) > 0 || f.channel != "" || f.html != "" || f.json || f.check
	switch {
	case wantsRows && f.monitor.notifies():
		return outcome.Usage("-notify and -exec tell of all boxes, and print no table: leave out words, -html, -json and " +
			"-check")
	case wantsRows && monitors:
		return outcome.Usage("-fleet-metrics counts all boxes, and prints no table: leave out words, -html, -json and -check")
	case monitors:
		warnUnused(f.set, "without a table", "all")
		return f.monitor.forDeployment(ctx, f.deployment).run(ctx, f.surveyor(), f.watch)
	case f.watch && f.check:
		return outcome.Usage("-watch never ends, so it has no exit status to check: leave out -watch or -check")
	case f.html != "" && (f.json || f.check):
		return outcome.Usage("-html writes a page and prints nothing: leave out -json and -check")
	}
	s, err := f.read(ctx)
	if err != nil {
		return err
	}
	f.nameOtherFleets(s.Home)
	_, remote := caller()
	request := verb.Status{Words: words, Channel: f.channel, Remote: remote || f.html != ""}
	request.Suggest = !request.Remote && !f.json && !f.check && !f.watch
	switch {
	case f.html != "":
		return f.publish(ctx, s.Repo, request)
	case f.watch && f.json:
		return again(ctx, watchEvery, func() error { return f.print(f.look(ctx, s.Repo, request)) })
	case f.watch:
		return f.follow(ctx, s.Repo, request)
	}
	result, err := request.Read(ctx, s)
	if err := f.print(f.view(request, result), err); err != nil || !f.check {
		return err
	}
	return result.Problem()
}

func (f *statusFlags) view(request verb.Status, result verb.StatusResult) statusView {
	return statusView{StatusResult: result, all: f.all || len(request.Words) > 0, now: time.Now()}
}

// look reads a new snapshot: while a command runs, other keys may come to sign.
func (f *statusFlags) look(ctx context.Context, r *repo.Repo, request verb.Status) (statusView, error) {
	s, err := readable(r.Snapshot(ctx))
	if err != nil {
		return statusView{}, err
	}
	result, err := request.Read(ctx, s)
	return f.view(request, result), err
}

// print prints a view, unless it could not be had.
func (f *statusFlags) print(view statusView, err error) error {
	if err != nil {
		return err
	}
	if f.json {
		document := map[string]any{"schema": contract.One, "boxes": view.Rows}
		if len(view.Rollouts) > 0 {
			document["rollouts"] = view.Rollouts
		}
		err = program.PrintJSON(contract.EncodeJSON(document))
		if view.Unjudged != nil {
			tell(view.Unjudged.Error())
		}
		for _, line := range slices.Concat(view.Expiries, view.Tries) {
			tell(line)
		}
		return err
	}
	page := screen.On(os.Stdout)
	view.show(page)
	return page.Print(os.Stdout)
}

// follow shows the boxes until it is stopped. A store that is away may answer the next time.
func (f *statusFlags) follow(ctx context.Context, r *repo.Repo, request verb.Status) error {
	live := screen.NewLive(os.Stdout)
	return again(ctx, watchEvery, func() error {
		var notices []string // nothing else may print there
		view, err := f.look(ctx, r.WithNotice(func(text string) { notices = append(notices, text) }), request)
		if ctx.Err() != nil {
			return err
		}
		if err != nil {
			notices = append(notices, err.Error())
		}
		return live.Draw(func(p *screen.Page) {
			if err == nil {
				view.show(p)
			}
			for _, text := range notices {
				p.Line(screen.Plain, "%s", text)
			}
		})
	})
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
