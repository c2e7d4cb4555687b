package screen

import (
	"strings"

	"sluice/internal/phrase"
)

// A Table has columns that are as wide as what stands in them. If the window is too narrow for them all,
// the widest of those that give way is shortened first. A column in which nothing stands is left out.
type Table struct {
	Columns []Column
	Rows    []Row
	Most    int    // lines that a note takes; 0: as many as it needs
	Past    string // title of the charts, for a browser
}

// A Column has a title.
type Column struct {
	Title string
	Gives bool // its text may be shortened
	Toned bool // it has the tone of the row
}

// A Row has a cell for each column.
type Row struct {
	Tone  Tone
	Cells []string
	Notes []string // stand below the row, and say more

	// For a browser.
	Done, Of int // how far something has come, before the text of the toned cell
	Chart    *Chart
}

const (
	gap       = 2 // cells between columns
	narrowest = 8 // cells that a shortened column keeps
	indent    = "  "
)

// Table adds a table.
func (p *Page) Table(t Table) {
	p.add(Block{Kind: tableBlock, Table: &t})
	head := Row{Tone: Faint}
	rows := []Row{head}
	for _, c := range t.Columns {
		rows[0].Cells = append(rows[0].Cells, c.Title)
	}
	widths := make([]int, len(t.Columns))
	for _, r := range t.Rows {
		cells := make([]string, len(t.Columns))
		for i := range t.Columns {
			cells[i] = phrase.Plain(r.Cells[i])
			if cells[i] != "" {
				widths[i] = max(widths[i], wide(cells[i]), wide(t.Columns[i].Title))
			}
		}
		rows = append(rows, Row{Tone: r.Tone, Cells: cells, Notes: r.Notes})
	}
	p.narrow(t.Columns, widths)
	for n, r := range rows {
		p.row(t.Columns, widths, r, n == 0)
		for _, note := range r.Notes {
			p.fold(Plain, indent, phrase.Plain(note), t.Most)
		}
	}
	p.table = len(p.lines)
}

// narrow makes columns narrower until they fit.
func (p *Page) narrow(columns []Column, widths []int) {
	total := -gap
	for _, w := range widths {
		if w > 0 {
			total += w + gap
		}
	}
	for ; p.Width > 0 && total > p.Width; total-- {
		widest := -1
		for i, c := range columns {
			if c.Gives && widths[i] > narrowest && (widest < 0 || widths[i] > widths[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			return
		}
		widths[widest]--
	}
}

func (p *Page) row(columns []Column, widths []int, r Row, head bool) {
	var line []span
	left, blank := p.Width, 0
	for i, cell := range r.Cells {
		if widths[i] == 0 {
			continue
		}
		cell = shorten(cell, widths[i])
		if p.Width > 0 { // a window of a few cells
			cell = shorten(cell, max(0, left-blank))
		}
		tone := Plain
		if head || columns[i].Toned {
			tone = r.Tone
		}
		if cell != "" {
			line = append(line, span{Plain, strings.Repeat(" ", blank)}, span{tone, cell})
			left, blank = left-blank-wide(cell), 0
		}
		blank += widths[i] - wide(cell) + gap
	}
	p.lines = append(p.lines, line)
}
