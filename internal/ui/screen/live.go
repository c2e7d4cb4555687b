package screen

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// A Live is a view that is drawn again and again, in the same place. Nothing else may print there until
// the last one is drawn. Where the cursor can't go back, only the lines are printed that are new.
type Live struct {
	Out    io.Writer
	Window func() Window // which may change meanwhile

	drawn Window
	lines int
	last  []string
}

// NewLive returns a view on a terminal or a file.
func NewLive(f *os.File) *Live { return &Live{Out: f, Window: func() Window { return Of(f) }} }

// Draw draws what show adds to a page.
func (l *Live) Draw(show func(p *Page)) error {
	p := &Page{Window: l.Window()}
	show(p)
	var out strings.Builder
	if !p.Moves {
		_ = p.Print(&out) // a Builder returns no errors
		last := l.last
		l.last = slices.Collect(strings.Lines(out.String()))
		for _, line := range l.last {
			if slices.Contains(last, line) {
				continue
			}
			if _, err := io.WriteString(l.Out, line); err != nil {
				return err
			}
		}
		return nil
	}
	p.crop()
	if l.lines > 0 && l.drawn == p.Window { // otherwise the terminal may have broken the lines anew
		fmt.Fprintf(&out, "\033[%dA", l.lines)
	}
	for _, line := range p.lines {
		out.WriteString("\033[K") // first: after a full line, it would take the last character away
		p.render(&out, line)
		out.WriteString("\n")
	}
	out.WriteString("\033[J") // what is left below
	l.drawn, l.lines = p.Window, len(p.lines)
	_, err := io.WriteString(l.Out, out.String()) // at once, so that nothing flickers
	return err
}

// crop makes the page fit the window: what left it at the top could not be drawn again. It takes lines out
// of the end of the table.
func (p *Page) crop() {
	for _, line := range p.lines {
		if len(line) == 1 { // it may be a word that Line has left whole
			line[0].text = shorten(line[0].text, p.Width)
		}
	}
	over := len(p.lines) - (p.Height - 1) // the cursor stands below
	if p.Height == 0 || over <= 0 {
		return
	}
	from := max(0, p.table-over-1)
	more := []span{{Faint, fmt.Sprintf("%s%s %d more lines", indent, ellipsis, p.table-from)}}
	p.lines = append(append(p.lines[:from:from], more), p.lines[p.table:]...)
	p.lines = p.lines[:min(len(p.lines), p.Height-1)]
}
