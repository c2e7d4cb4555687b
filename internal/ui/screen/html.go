package screen

import (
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

func safe(s string) string { return html.EscapeString(phrase.Plain(s)) }

// HTML returns the document as a part of a page. It uses no template: package html/template makes each program that
// links it larger by more than a megabyte, and the command goes to all boxes.
func (d Document) HTML() string {
	var out strings.Builder
	level := 2 // of headings: the first is that of the page
	for _, b := range d {
		switch {
		case b.Kind == tableBlock && b.Table != nil:
			b.Table.html(&out)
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
func (t *Table) html(out *strings.Builder) {
	used, charts := make([]bool, len(t.Columns)), false
	for _, r := range t.Rows {
		for i, cell := range r.Cells {
			used[i] = used[i] || cell != ""
		}
		charts = charts || r.Chart != nil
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
	out.WriteString("</tr></thead>\n")
	for _, r := range t.Rows {
		fmt.Fprintf(out, "<tbody class=\"%s\"><tr>", classes[r.Tone])
		for i, c := range t.Columns {
			cell, class := safe(r.Cells[i]), ""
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
			r.Chart.html(out)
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

// maxLayers is how many layers have a colour of their own.
const maxLayers = 4

// html says what the layers are now, and draws them, the first at the bottom.
func (c *Chart) html(out *strings.Builder) {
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
			fmt.Fprintf(out, "<li class=\"layer%d\">%s</li>", min(n, maxLayers-1), safe(l.Text))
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
