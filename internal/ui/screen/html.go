package screen

import (
	"cmp"
	"embed"
	"fmt"
	"html"
	"slices"
	"strings"

	"sluice/internal/phrase"
)

// Assets has what pages need beside them: style.css, icon.svg, and live.js, which shows what is new.
//
//go:embed assets
var Assets embed.FS

// classes are the tones' names in the style sheet.
var classes = map[Tone]string{Faint: "faint", Good: "good", Busy: "busy", Bad: "bad"}

// A linker returns the HTML of a text that may lead somewhere.
type linker func(to, text string) string

func safe(s string) string { return html.EscapeString(phrase.Plain(s)) }

// HTML returns the document as a part of a console's page.
func (d Document) HTML() string {
	return d.html(func(to, text string) string {
		if to == "" {
			return safe(text)
		}
		return fmt.Sprintf("<a href=\"%s\">%s</a>", safe(to), safe(text))
	})
}

// StaticHTML is HTML without links, for a page that no console answers.
func (d Document) StaticHTML() string {
	return d.html(func(_, text string) string { return safe(text) })
}

// html uses no template: package html/template makes each program that links it larger by more than a megabyte, and
// the command goes to all boxes.
func (d Document) html(link linker) string {
	var out strings.Builder
	level := 2 // of headings: the first is that of the page
	for _, b := range d {
		switch {
		case b.Kind == tableBlock && b.Table != nil:
			b.Table.html(&out, link)
		case b.Kind == buttonsBlock:
			out.WriteString("<div class=\"do\">") // a paragraph would end before a form
			buttons(&out, b.Do)
			out.WriteString("</div>\n")
		case b.Kind == linkBlock:
			fmt.Fprintf(&out, "<p>%s</p>\n", link(b.Link, b.Text))
		case b.Kind == verbatimBlock:
			fmt.Fprintf(&out, "<pre>%s</pre>\n", html.EscapeString(b.Text))
		case b.Kind == headingBlock, b.Kind == summaryBlock:
			fmt.Fprintf(&out, "<h%d class=\"%s\">%s</h%[1]d>\n", level, classes[b.Tone], safe(b.Text))
			level = 3
		case b.Kind == itemBlock:
			fmt.Fprintf(&out, "<p class=\"item\"><b>%s</b> %s</p>\n", safe(b.Name), safe(b.Text))
		case b.Tone == Strong:
			fmt.Fprintf(&out, "<h%d>%s</h%[1]d>\n", level, safe(b.Text))
			level = 3
		case b.Text != "":
			fmt.Fprintf(&out, "<p class=\"%s\">%s</p>\n", classes[b.Tone], safe(b.Text))
		}
	}
	return out.String()
}

// html writes a table. Each row is a body of its own, with its notes.
func (t *Table) html(out *strings.Builder, link linker) {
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
func (c *Chart) html(out *strings.Builder, link linker) {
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
