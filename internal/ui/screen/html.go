package screen

import (
	"cmp"
	"embed"
	"fmt"
	"html"
	"io"
	"net/url"
	"slices"
	"strings"

	"sluice/internal/phrase"
)

// MarkupEnv is the variable that makes a page print itself as a part of an HTML document: a console shows it to
// people with a browser. So each view is laid out once, for all who look.
//
// Its value is a secret that stands before and after the page. Whatever else a verb prints may have been written by a
// hostile box, and is no part of a document.
const MarkupEnv = "CONSOLE_MARKUP"

// Assets has what pages need beside them: style.css, icon.svg, and live.js, which shows what is new.
//
//go:embed assets
var Assets embed.FS

// A block is a part of a page, before it is broken into lines.
type block struct {
	Tone  Tone
	Name  string // of an item, or text
	Text  string
	Table *Table
	Link  string
	Do    []Do
}

// Names of blocks that are no items.
const (
	asItIs  = " text" // it keeps its lines
	heading = " heading"
)

// classes are the tones' names in the style sheet.
var classes = map[Tone]string{Faint: "faint", Good: "good", Busy: "busy", Bad: "bad"}

// A Do is a command that a browser offers as a button.
type Do struct {
	Text string
	Args []string // of the command
	Edit bool     // somebody types the rest of the last argument
	Now  string   // what stands there now
}

// A Chart shows how many of some things there were, one upon the other, over time.
type Chart struct{ Layers []Layer }

// A Layer is one kind of them. All have the same moments.
type Layer struct {
	Text, Link string
	Past       []int
}

// Ask returns the link to what a verb shows.
func Ask(verb string, operands ...string) string {
	if len(operands) == 0 {
		return verb
	}
	return verb + "?of=" + url.QueryEscape(strings.Join(operands, " "))
}

// Heading adds a title for what follows. A terminal has none: what stands there is short.
func (p *Page) Heading(text string) { p.Headline(Plain, text) }

// Headline is a heading that says by its tone how things are.
func (p *Page) Headline(tone Tone, text string) {
	p.blocks = append(p.blocks, block{Tone: tone, Name: heading, Text: text})
}

// Lead adds a text that leads somewhere. A terminal has no use for it.
func (p *Page) Lead(to, text string) { p.blocks = append(p.blocks, block{Link: to, Text: text}) }

// Do offers commands, where there are buttons.
func (p *Page) Do(all ...Do) {
	if len(all) > 0 {
		p.blocks = append(p.blocks, block{Do: all})
	}
}

// link returns a text that leads somewhere, if there is a console.
func (p *Page) link(to, text string) string {
	if to == "" || p.Alone {
		return safe(text)
	}
	return fmt.Sprintf("<a href=\"%s\">%s</a>", safe(to), safe(text))
}

func safe(s string) string { return html.EscapeString(phrase.Plain(s)) }

// HTML writes the page as a part of an HTML document. It uses no template: package html/template makes each program
// that links it larger by more than a megabyte, and this one goes to all boxes.
func (p *Page) HTML(w io.Writer) error {
	var out strings.Builder
	level := 2 // of headings: the first is that of the page
	for _, b := range p.blocks {
		switch {
		case b.Table != nil:
			b.Table.html(&out, p.link)
		case b.Do != nil:
			out.WriteString("<div class=\"do\">") // a paragraph would end before a form
			buttons(&out, b.Do)
			out.WriteString("</div>\n")
		case b.Link != "":
			fmt.Fprintf(&out, "<p>%s</p>\n", p.link(b.Link, b.Text))
		case b.Name == asItIs:
			fmt.Fprintf(&out, "<pre>%s</pre>\n", html.EscapeString(b.Text))
		case b.Name == heading:
			fmt.Fprintf(&out, "<h%d class=\"%s\">%s</h%[1]d>\n", level, classes[b.Tone], safe(b.Text))
			level = 3
		case b.Name != "":
			fmt.Fprintf(&out, "<p class=\"item\"><b>%s</b> %s</p>\n", safe(b.Name), safe(b.Text))
		case b.Tone == Strong:
			fmt.Fprintf(&out, "<h%d>%s</h%[1]d>\n", level, safe(b.Text))
			level = 3
		case b.Text != "":
			fmt.Fprintf(&out, "<p class=\"%s\">%s</p>\n", classes[b.Tone], safe(b.Text))
		}
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// html writes a table. Each row is a body of its own, with its notes.
func (t *Table) html(out *strings.Builder, link func(to, text string) string) {
	used, charts, does := make([]bool, len(t.Columns)), false, false
	for _, r := range t.Rows {
		for i, cell := range r.Cells {
			used[i] = used[i] || cell != ""
		}
		charts, does = charts || r.Chart != nil, does || len(r.Do) > 0
	}
	if len(t.Rows) == 0 {
		return
	}
	out.WriteString("<table>\n<thead><tr>")
	width := 0
	head := func(title string) {
		width++
		fmt.Fprintf(out, "<th scope=\"col\">%s</th>", safe(title))
	}
	for i, c := range t.Columns {
		if used[i] {
			head(c.Title)
		}
	}
	if charts {
		head(t.Past)
	}
	if does {
		width++
		out.WriteString("<td></td>")
	}
	out.WriteString("</tr></thead>\n")
	for _, r := range t.Rows {
		fmt.Fprintf(out, "<tbody class=\"%s\"><tr>", classes[r.Tone])
		for i, c := range t.Columns {
			cell, class := safe(r.Cells[i]), ""
			if i == 0 {
				cell = link(r.Link, r.Cells[i])
			}
			if c.Toned {
				class = " class=\"tone\""
				if r.Of > 0 {
					cell += fmt.Sprintf("<progress value=\"%d\" max=\"%d\" aria-hidden=\"true\"></progress>", r.Done, r.Of)
				}
			}
			if used[i] {
				fmt.Fprintf(out, "<td%s>%s</td>", class, cell)
			}
		}
		if charts {
			out.WriteString("<td class=\"chart\">")
			r.Chart.html(out, link)
			out.WriteString("</td>")
		}
		if does {
			out.WriteString("<td class=\"do\">")
			buttons(out, r.Do)
			out.WriteString("</td>")
		}
		out.WriteString("</tr>\n")
		for _, note := range r.Notes {
			fmt.Fprintf(out, "<tr class=\"note\"><td colspan=\"%d\">%s</td></tr>\n", width, safe(note))
		}
		out.WriteString("</tbody>\n")
	}
	out.WriteString("</table>\n")
}

// buttons writes a form for each command.
func buttons(out *strings.Builder, all []Do) {
	for _, d := range all {
		out.WriteString("<form method=\"post\" action=\"run\">")
		for _, arg := range d.Args {
			fmt.Fprintf(out, "<input type=\"hidden\" name=\"arg\" value=\"%s\">", html.EscapeString(arg))
		}
		if d.Edit {
			fmt.Fprintf(out, "<input name=\"rest\" value=\"%s\" aria-label=\"%s\" autocomplete=\"off\" spellcheck=\"false\">",
				html.EscapeString(d.Now), safe(cmp.Or(d.Args[len(d.Args)-1], "NAME=VALUE")))
		}
		fmt.Fprintf(out, "<button>%s</button></form>", safe(d.Text))
	}
}

// maxLayers is how many layers have a colour of their own.
const maxLayers = 4

// html says what the layers are now, and draws them, the first at the bottom.
func (c *Chart) html(out *strings.Builder, link func(to, text string) string) {
	if c == nil || len(c.Layers) == 0 {
		return
	}
	moments, most := len(c.Layers[0].Past), 1
	under := make([]int, moments)
	for _, l := range c.Layers {
		for i, n := range l.Past {
			under[i] += n
			most = max(most, under[i])
		}
	}
	clear(under)
	out.WriteString("<ul>")
	for n, l := range c.Layers {
		if l.Text != "" { // otherwise it is of the past
			fmt.Fprintf(out, "<li class=\"layer%d\">%s</li>", min(n, maxLayers-1), link(l.Link, l.Text))
		}
	}
	out.WriteString("</ul>")
	fmt.Fprintf(out, "<svg viewBox=\"0 0 %d %d\" preserveAspectRatio=\"none\" aria-hidden=\"true\">", moments, most)
	for n, l := range c.Layers {
		lower := slices.Clone(under)
		for i, boxes := range l.Past {
			under[i] += boxes
		}
		// Along the upper edge, and back along the lower one.
		fmt.Fprintf(out, "<path class=\"layer%d\" d=\"M0,%d", min(n, maxLayers-1), most)
		for i, edge := range under {
			if i == 0 || edge != under[i-1] {
				fmt.Fprintf(out, "H%dV%d", i, most-edge)
			}
		}
		fmt.Fprintf(out, "H%d", moments)
		for i, edge := range slices.Backward(lower) {
			if i == moments-1 || edge != lower[i+1] {
				fmt.Fprintf(out, "H%dV%d", i+1, most-edge)
			}
		}
		out.WriteString("H0Z\"/>")
	}
	out.WriteString("</svg>")
}
