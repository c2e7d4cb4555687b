package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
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
	return &ffcli.Command{Name: "history", ShortHelp: "show who promoted what, and what came of it",
		ShortUsage: "sluice history [COMPONENT] [-channel NAME] [-box LABEL] [-json]", FlagSet: a.set,
		LongHelp: "The newest stands last. What was rolled back stays in the list. Each channel keeps its last 50 " +
			"changes, and a box tells how its last ten promotes of each component ended. DOWNLOAD is what a box " +
			"has downloaded for it: of several, the median.",
		Exec: func(ctx context.Context, args []string) error {
			c, err := component(args)
			if err != nil {
				return err
			}
			snapshot, err := a.read(ctx)
			if err != nil {
				return err
			}
			page := resultPage()
			now := time.Now()
			var found any
			n := 0
			if box == "" {
				changes, herr := verb.History(ctx, snapshot, c, channel)
				page.Heading("What was promoted")
				timeline(page, changesTable(changes, setups.Changes(ctx, snapshot, changes), now))
				found, n, err = changes, len(changes), herr
			} else {
				endings, berr := verb.BoxHistory(ctx, snapshot, box)
				endings = slices.DeleteFunc(endings, func(e status.BoxChange) bool {
					return c != "" && e.Component != c || channel != "" && e.Channel != channel
				})
				page.Heading("How promotes ended on " + string(box))
				timeline(page, endingsTable(endings, now))
				found, n, err = endings, len(endings), berr
			}
			switch {
			case n == 0 && err != nil:
				return err
			case *asJSON:
				return errors.Join(err, program.PrintJSON(contract.EncodeJSON(map[string]any{"schema": contract.One,
					"history": found})))
			case n == 0:
				tell("Nothing was promoted there yet.")
				return nil
			}
			return errors.Join(err, showResult(page))
		}}
}

// timeline shows a table whose last row is the newest. A browser shows the top first, and a terminal the end.
func timeline(page *screen.Page, t screen.Table) {
	if page.Browser {
		slices.Reverse(t.Rows)
	}
	page.Table(t)
}

// changesTable shows changes. setups has what those of component box have changed.
func changesTable(changes []status.Change, setups map[int][]string, now time.Time) screen.Table {
	t := screen.Table{Most: noteLines, Columns: []screen.Column{{Title: "WHEN"}, {Title: "COMPONENT"}, {Title: "CHANNEL"},
		{Title: "RELEASE"}, {Title: "BY", Gives: true}, {Title: "BOXES", Toned: true}, download}}
	for i, c := range changes {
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
	return t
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
