// Package screen lays out what a person reads at a terminal: tables that fit the window, lines that break
// between words, times that nobody has to compute, and views that are drawn anew in place.
//
// It decides nothing by itself: a Window says how wide it is, and whether there is colour, so that a test
// needs no terminal. Where nobody sits, nothing is shortened, broken or coloured. All text that it is
// given may come from anybody, and is made harmless as package program does.
package screen

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/rivo/uniseg"
	"golang.org/x/term"

	"sluice/internal/phrase"
	"sluice/internal/program"
)

// A Window is where a person reads.
type Window struct {
	Width, Height int  // in cells; 0: no limit
	Colour        bool // never the only sign: what has a colour says the same in words
	Moves         bool // the cursor can go back, to draw a view again in its place
	Browser       bool // it shows the Document of a page, and not its lines
}

// usual is the width of a terminal that does not know its own, such as a serial line.
const usual = 80

// Of returns the window of a file: without any limit, unless it is a terminal.
func Of(f *os.File) Window {
	if !term.IsTerminal(int(f.Fd())) {
		return Window{}
	}
	able := os.Getenv("TERM") != "dumb"
	w := Window{Width: usual, Colour: able && os.Getenv("NO_COLOR") == "", Moves: able} // https://no-color.org
	if width, height, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
		w.Width, w.Height = width, height
	}
	return w
}

// A Tone gives text a colour, if there are colours.
type Tone string

// The tones. Their values are those of SGR (console_codes(4)): the terminal's own colours, so that they
// suit its background.
const (
	Plain  Tone = ""
	Strong Tone = "1"
	Faint  Tone = "2"
	Good   Tone = "32"
	Busy   Tone = "36"
	Bad    Tone = "31"
)

// A span is text of one tone.
type span struct {
	tone Tone
	text string
}

// A Page is what a window shows.
type Page struct {
	Window
	Document Document
	lines    [][]span
	table    int // the line after the last table
}

// On returns an empty page for a file.
func On(f *os.File) *Page { return &Page{Window: Of(f)} }

// Line adds text, which breaks between words. The next lines begin below its first word. Like that of
// program.Printf, the format is the program's own, and what stands in for its verbs may come from anybody.
func (p *Page) Line(tone Tone, format string, args ...any) {
	var text strings.Builder
	program.Fprintf(&text, format, args...)
	p.add(Block{Kind: lineBlock, Tone: tone, Text: text.String()})
	for line := range strings.SplitSeq(text.String(), "\n") {
		words := strings.TrimLeft(line, " ")
		p.fold(tone, line[:len(line)-len(words)], words, 0)
	}
}

// Item adds a name, and beside it what is to say about that.
func (p *Page) Item(name, format string, args ...any) {
	var text strings.Builder
	program.Fprintf(&text, format, args...)
	p.add(Block{Kind: itemBlock, Name: name, Text: text.String()})
	p.fold(Plain, fmt.Sprintf("%s%-*s", indent, itemWidth, name), text.String(), 0)
}

// Text adds lines that somebody else has written, as they are.
func (p *Page) Text(text string) {
	var lines []string
	for line := range strings.SplitSeq(text, "\n") {
		line = phrase.Plain(line)
		lines, p.lines = append(lines, line), append(p.lines, []span{{Plain, line}})
	}
	p.add(Block{Kind: verbatimBlock, Text: strings.Join(lines, "\n")})
}

// itemWidth is the room for the name of an item.
const itemWidth = 10

// fold adds a text, as up to most lines; 0: as many as it takes. The first begins with head, and the others
// with as much space.
func (p *Page) fold(tone Tone, head, words string, most int) {
	room := p.Width - wide(head)
	add := func(text string) {
		p.lines = append(p.lines, []span{{tone, head + text}})
		head = strings.Repeat(" ", wide(head))
	}
	n := 0
	for ; p.Width > 0 && wide(words) > room; n++ {
		if n+1 == most {
			words, _ = cut(words, room-1)
			words = strings.TrimRight(words, " ") + ellipsis
			break
		}
		line, _ := cut(words, room+1) // a space may stand at the edge
		if i := strings.LastIndex(line, " "); i > 0 {
			line = line[:i]
		} else if line, _, _ = strings.Cut(words, " "); most > 0 { // a word that is to be copied stays whole
			line, _ = cut(words, room)
		}
		add(line)
		words = strings.TrimLeft(words[len(line):], " ")
	}
	if words != "" || n == 0 {
		add(words)
	}
}

const ellipsis = "…"

// wide returns how many cells a text takes. Most texts are plain, and a fleet has tens of thousands of them.
func wide(s string) int {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return uniseg.StringWidth(s)
		}
	}
	return len(s)
}

// cut cuts a text after as many cells as fit.
func cut(s string, cells int) (head, rest string) {
	rest = s
	for state := -1; rest != ""; {
		_, next, width, after := uniseg.FirstGraphemeClusterInString(rest, state)
		if cells -= width; cells < 0 {
			break
		}
		rest, state = next, after
	}
	return s[:len(s)-len(rest)], rest
}

// shorten takes the middle out of a text that needs more cells: the names of boxes often differ only at
// their ends.
func shorten(s string, cells int) string {
	width := wide(s)
	if width <= cells {
		return s
	}
	if cells <= 0 {
		return ""
	}
	tail := (cells - 1) / 2
	head, _ := cut(s, cells-1-tail)
	from := width - tail
	_, rest := cut(s, from)
	for wide(rest) > tail { // a wide character stands at the edge
		from++
		_, rest = cut(s, from)
	}
	return head + ellipsis + rest
}

// Print writes the page.
func (p *Page) Print(w io.Writer) error {
	var out strings.Builder
	for _, line := range p.lines {
		p.render(&out, line)
		out.WriteString("\n")
	}
	_, err := io.WriteString(w, out.String())
	return err
}

func (p *Page) render(out *strings.Builder, line []span) {
	for _, s := range line {
		if p.Colour && s.tone != Plain && s.text != "" {
			fmt.Fprintf(out, "\033[%sm%s\033[m", s.tone, s.text)
		} else {
			out.WriteString(s.text)
		}
	}
}
