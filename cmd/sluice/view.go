package main

import (
	"slices"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/fleet"
	"sluice/internal/ui/screen"
)

const (
	few  = 20  // rows that are shown although nobody has to do anything about them
	most = 500 // rows that a browser gets, which would otherwise take long to draw them
)

// show shows what needs a person, what moves, and the rest: by box if they are few, else by channel. Whoever sits at a
// terminal sees its end, and whoever has a browser the top of the page.
func (s *looking) show(p *screen.Page, now seen) {
	all, rows, n := s.all || len(s.words) > 0, fleet.ByHealth(now.rows), 0
	for n < len(rows) && rows[n].Verdict().Health == fleet.NeedsPerson {
		n++
	}
	need, rest := rows[:n], rows[n:]
	if !all { // the version of component box says nothing to anybody
		rest = slices.DeleteFunc(rest, func(r fleet.Row) bool { return r.Component == layout.Box })
	}
	troubles := fleet.Troubles(fleet.ByBox(need))
	if all {
		troubles = apart(need)
	}
	if p.Markup {
		s.browser(p, now, troubles, rest, all)
	} else {
		s.terminal(p, now, troubles, rest, all)
	}
}

func (s *looking) terminal(p *screen.Page, now seen, troubles [][]fleet.Row, rest []fleet.Row, all bool) {
	boxes := troubles
	if all || len(rest) <= few {
		boxes = append(boxes, apart(rest)...)
	}
	s.section(p, "", boxTable(boxes, now.rows, s.now()))
	if !all {
		s.section(p, "", rollTable(now.streams))
	}
	if !all && len(rest) > few {
		s.section(p, "", streamTable(now.streams, s.now(), now.past, false))
	}
	if c := fleet.Count(now.rows); c.Boxes > 0 {
		p.Line(screen.Strong, "%s", c)
	}
	if len(troubles) > 0 {
		p.Line(screen.Plain, "What to do: sluice why %s", troubles[0][0].Label)
	}
	now.remarks(p)
}

func (s *looking) browser(p *screen.Page, now seen, troubles [][]fleet.Row, rest []fleet.Row, all bool) {
	if c := fleet.Count(now.rows); c.Boxes > 0 {
		p.Headline(tones[c.Worst()], c.String())
	}
	if all {
		troubles = append(troubles, apart(rest)...)
	}
	s.section(p, "", boxTable(troubles[:min(len(troubles), most)], now.rows, s.now()))
	if more := len(troubles) - most; more > 0 {
		p.Line(screen.Plain, "And %d more. Add a word to see fewer.", more)
	}
	if !all {
		s.section(p, "Rolling", rollTable(now.streams))
		s.section(p, "Releases", streamTable(now.streams, s.now(), now.past, true))
		if len(rest) <= few {
			s.section(p, "Boxes", boxTable(apart(rest), now.rows, s.now()))
		} else {
			p.Lead("status?all=true", "All boxes")
		}
	}
	now.remarks(p)
	if slices.ContainsFunc(now.rows, func(r fleet.Row) bool { return r.New }) {
		p.Do(offers(contract.Target{}, screen.Do{Text: "Accept new boxes", Args: []string{"trust", "accept"}})...)
	}
}

// section adds a table, if something stands in it.
func (s *looking) section(p *screen.Page, title string, t screen.Table) {
	if len(t.Rows) == 0 {
		return
	}
	if title != "" {
		p.Heading(title)
	}
	p.Table(t)
	p.Line(screen.Plain, "")
}

func (now seen) remarks(p *screen.Page) {
	for _, line := range slices.Concat(now.advice, now.expiries) {
		p.Line(screen.Plain, "%s", line)
	}
}
