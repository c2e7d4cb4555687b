package main

import (
	"slices"
	"time"

	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/status"
	"sluice/internal/ui/screen"
)

const (
	few  = 20  // rows that are shown although nobody has to do anything about them
	most = 500 // rows that a browser gets, which would otherwise take long to draw them
)

// A statusView is a result of `sluice status`, as people see it.
type statusView struct {
	verb.StatusResult
	all bool // each box gets a row of its own
	now time.Time
}

// show shows what needs a person, what moves, and the rest: by box if they are few, else by channel. Whoever sits at a
// terminal sees its end, and whoever has a browser the top of the page.
func (v statusView) show(p *screen.Page) {
	var need, rest []status.Row
	for i := range v.Rows {
		switch r := &v.Rows[i]; {
		case r.NeedsPerson():
			need = append(need, *r)
		// The version of component box says nothing to anybody. One more than a few shows that they are too many.
		case v.all || r.Component != layout.Box && len(rest) <= few:
			rest = append(rest, *r)
		}
	}
	rest = status.ByHealth(rest)
	troubles := status.Troubles(status.ByBox(need))
	if v.all {
		troubles = apart(need)
	}
	if p.Browser {
		v.browser(p, troubles, rest)
	} else {
		v.terminal(p, troubles, rest)
	}
}

func (v statusView) terminal(p *screen.Page, troubles [][]status.Row, rest []status.Row) {
	boxes := troubles
	if v.all || len(rest) <= few {
		boxes = append(boxes, apart(rest)...)
	}
	section(p, "", boxTable(boxes, v.Rows, v.now))
	if !v.all {
		section(p, "", rollTable(v.Streams))
	}
	if !v.all && len(rest) > few {
		section(p, "", streamTable(v.Streams, v.now, v.PastDays, false))
	}
	showRollouts(p, v.Rollouts, v.now)
	if c := status.Count(v.Rows); c.Boxes > 0 {
		p.Line(screen.Strong, "%s", c)
	}
	if len(troubles) > 0 {
		p.Line(screen.Plain, "What to do: sluice why %s", troubles[0][0].Label)
	}
	v.remarks(p)
}

func (v statusView) browser(p *screen.Page, troubles [][]status.Row, rest []status.Row) {
	if c := status.Count(v.Rows); c.Boxes > 0 {
		p.Summary(tones[c.Worst()], c.String())
	}
	showRollouts(p, v.Rollouts, v.now)
	if v.all {
		troubles = append(troubles, apart(rest)...)
	}
	section(p, "", boxTable(troubles[:min(len(troubles), most)], v.Rows, v.now))
	if more := len(troubles) - most; more > 0 {
		p.Line(screen.Plain, "And %d more. Add a word to see fewer.", more)
	}
	if !v.all {
		section(p, "Rolling", rollTable(v.Streams))
		section(p, "Releases", streamTable(v.Streams, v.now, v.PastDays, true))
		if len(rest) <= few {
			section(p, "Boxes", boxTable(apart(rest), v.Rows, v.now))
		}
	}
	v.remarks(p)
}

// section adds a table, if something stands in it.
func section(p *screen.Page, title string, t screen.Table) {
	if len(t.Rows) == 0 {
		return
	}
	if title != "" {
		p.Heading(title)
	}
	p.Table(t)
	p.Line(screen.Plain, "")
}

func (v statusView) remarks(p *screen.Page) {
	if v.Unjudged != nil {
		p.Line(screen.Bad, "%s", v.Unjudged)
	}
	for _, line := range slices.Concat(v.Advice, v.Expiries, v.Tries) {
		p.Line(screen.Plain, "%s", line)
	}
}
