package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/ui/screen"
)

func history() *ffcli.Command {
	a := newAccess("history")
	var channel contract.Channel
	var box contract.Label
	a.set.Var(name{&channel}, "channel", "show only this `channel`")
	a.set.Var(name{&box}, "box", "show how the last promotes ended on the box with this `name`")
	asJSON := a.set.Bool("json", false, "print JSON")
	return &ffcli.Command{Name: "history", ShortHelp: "show who did what, and what came of it",
		ShortUsage: "sluice history [COMPONENT] [-channel NAME] [-box LABEL] [-json]", FlagSet: a.set,
		LongHelp: "The newest stands last. What was rolled back stays in the list. Each channel keeps its last 50 " +
			"changes, and a box tells how its last ten promotes of each component ended. DOWNLOAD is what a box " +
			"has downloaded for it: of several, the median.\n\n" +
			"Among the promotes stand the other acts: who let whom in, accepted or forgot a box, paused a rollout. With " +
			"COMPONENT or -channel, only those about that.",
		Exec: func(ctx context.Context, args []string) error {
			c, err := component(args)
			if err != nil {
				return err
			}
			snapshot, err := a.read(ctx)
			if err != nil {
				return err
			}
			page := screen.On(os.Stdout)
			now := time.Now()
			var found any
			acts := []status.Act{}
			n := 0
			if box == "" {
				changes, herr := verb.History(ctx, snapshot, c, channel)
				if len(changes) == 0 && herr != nil {
					return herr
				}
				acts = actsAbout(ctx, snapshot, c, channel)
				page.Table(changesTable(changes, setups.Changes(ctx, snapshot, changes), acts, now))
				found, n, err = changes, len(changes)+len(acts), herr
			} else {
				endings, berr := verb.BoxHistory(ctx, snapshot, box)
				endings = slices.DeleteFunc(endings, func(e status.BoxChange) bool {
					return c != "" && e.Component != c || channel != "" && e.Channel != channel
				})
				page.Table(endingsTable(endings, now))
				found, n, err = endings, len(endings), berr
			}
			switch {
			case n == 0 && err != nil:
				return err
			case *asJSON:
				return errors.Join(err, program.PrintJSON(contract.EncodeJSON(map[string]any{"schema": contract.One,
					"history": found, "acts": acts})))
			case n == 0:
				tell("Nothing was promoted there yet.")
				return nil
			}
			return errors.Join(err, page.Print(os.Stdout))
		}}
}

// actsAbout returns the acts that concern a component and a channel. The promotes are worth showing without them.
func actsAbout(ctx context.Context, s *repo.Snapshot, c contract.Component, ch contract.Channel) []status.Act {
	acts, err := verb.Acts(ctx, s)
	if err != nil {
		s.Notice(fmt.Sprintf("warning: only promotes are shown, because the other acts can't be read: %s", err))
	}
	return slices.DeleteFunc(acts, func(act status.Act) bool { return !act.About(c, ch) })
}

// changesTable shows changes, and acts among them. setups has what those of component box have changed.
func changesTable(changes []status.Change, setups map[int][]string, acts []status.Act, now time.Time) screen.Table {
	t := screen.Table{Most: noteLines, Columns: []screen.Column{{Title: "WHEN"}, {Title: "COMPONENT"}, {Title: "CHANNEL"},
		{Title: "RELEASE"}, {Title: "BY", Gives: true}, {Title: "BOXES", Toned: true}, download}}
	for i, c := range changes {
		for ; len(acts) > 0 && acts[0].At.Before(c.At.Time); acts = acts[1:] {
			t.Rows = append(t.Rows, actRow(acts[0], now))
		}
		release := versions(cmp.Or(c.From, c.To), c.To)
		if len(setups[i]) > 0 { // its version says nothing to anybody
			release = "setup"
		} else if c.Action == contract.ActionRollback {
			release = "back to " + c.To
		}
		row := screen.Row{Cells: []string{phrase.When(c.At.Time, now), string(c.Component), string(c.Channel),
			release, c.By}}
		var boxes []string
		if c.Took > 0 {
			row.Tone, boxes = screen.Good, append(boxes, fmt.Sprintf("%d took it", c.Took))
		}
		if c.Failed > 0 {
			row.Tone, boxes = screen.Bad, append(boxes, fmt.Sprintf("%d failed", c.Failed))
		}
		row.Cells = append(row.Cells, strings.Join(boxes, ", "), downloaded(c.Downloaded))
		row.Notes = slices.Clone(setups[i])
		if c.Why != "" {
			row.Notes = append(row.Notes, c.Why)
		}
		t.Rows = append(t.Rows, row)
	}
	for _, act := range acts {
		t.Rows = append(t.Rows, actRow(act, now))
	}
	return t
}

// actRow has the sentence as a note: in a column, it would make all rows as wide.
func actRow(act status.Act, now time.Time) screen.Row {
	return screen.Row{Cells: []string{phrase.When(act.At.Time, now), string(act.Component), string(act.Channel),
		string(act.Version), act.By, "", ""}, Notes: []string{act.Describe()}}
}

// endingTones are the colours of how a promote ended.
var endingTones = map[outcome.Outcome]screen.Tone{outcome.Applied: screen.Good, outcome.Deferred: screen.Busy,
	outcome.Refused: screen.Bad, outcome.RolledBack: screen.Bad, outcome.RollbackFailed: screen.Bad}

func endingsTable(endings []status.BoxChange, now time.Time) screen.Table {
	t := screen.Table{Most: noteLines, Columns: []screen.Column{{Title: "WHEN"}, {Title: "COMPONENT"}, {Title: "CHANNEL"},
		{Title: "VERSION", Gives: true}, {Title: "ENDED", Toned: true}, download}}
	for _, e := range endings {
		row := screen.Row{Tone: endingTones[e.Outcome], Cells: []string{phrase.When(e.At.Time, now), string(e.Component),
			string(e.Channel), string(e.Version), string(e.Outcome), downloaded(e.Downloaded)}}
		if e.Reason.List().Has(reason.LateFailures...) {
			row.Tone = screen.Bad
		}
		if e.Reason != "" {
			row.Notes = []string{string(e.Reason)}
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}
