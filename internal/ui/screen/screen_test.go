package screen

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rivo/uniseg"
)

func boxes(p *Page) {
	p.Table(Table{Columns: []Column{{Title: "BOX", Gives: true}, {Title: "FLEET"}, {Title: "STATE", Toned: true},
		{Title: "SEEN"}},
		Rows: []Row{
			{Tone: Bad, Cells: []string{"shop-berlin-0017", "", "rolled-back", "2m ago"},
				Notes: []string{"gate: hello.service ended with exit status 3"}},
			{Tone: Good, Cells: []string{"日本-1", "", "current", "now"}},
		}})
	p.Line(Plain, "%d of %d current. See https://example.com/a-word-that-is-to-be-copied", 1, 2)
}

func TestPage(t *testing.T) {
	for _, c := range []struct {
		name string
		w    Window
		want string
	}{
		{"no terminal", Window{}, `
BOX               STATE        SEEN
shop-berlin-0017  rolled-back  2m ago
  gate: hello.service ended with exit status 3
日本-1            current      now
1 of 2 current. See https://example.com/a-word-that-is-to-be-copied
`},
		{"narrow", Window{Width: 30}, `
BOX        STATE        SEEN
shop…0017  rolled-back  2m ago
  gate: hello.service ended
  with exit status 3
日本-1     current      now
1 of 2 current. See
https://example.com/a-word-that-is-to-be-copied
`},
		{"colour", Window{Colour: true}, `
<2>BOX<>               <2>STATE<>        <2>SEEN<>
shop-berlin-0017  <31>rolled-back<>  2m ago
  gate: hello.service ended with exit status 3
日本-1            <32>current<>      now
1 of 2 current. See https://example.com/a-word-that-is-to-be-copied
`},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, out := &Page{Window: c.w}, &strings.Builder{}
			boxes(p)
			if err := p.Print(out); err != nil {
				t.Fatal(err)
			}
			want := strings.NewReplacer("<", "\033[", ">", "m").Replace(c.want[1:])
			if out.String() != want {
				t.Errorf("%s\n%q", out, out)
			}
		})
	}
}

// Whatever stands in a table, no line is wider than the window, and none moves the cursor.
func TestFits(t *testing.T) {
	hostile := []string{"", "\x1b[2J\u009b\u202e\n\tx", strings.Repeat("日本", 40), strings.Repeat("e\u0301", 90),
		strings.Repeat("one two ", 70), "👩‍👩‍👧‍👦🇩🇪x", "a\xffb"}
	for _, width := range []int{1, 2, 3, 5, 8, 13, 21, 34, 55, 80, 160} {
		for _, a := range hostile {
			for _, b := range hostile {
				p, out := &Page{Window: Window{Width: width}}, &strings.Builder{}
				p.Table(Table{Columns: []Column{{Title: "A", Gives: true}, {Title: "B"}, {Title: "C", Gives: true}},
					Rows: []Row{{Cells: []string{a, b, a + b}, Notes: []string{b + a}}}, Most: 3})
				_ = p.Print(out)
				for line := range strings.SplitSeq(strings.TrimSuffix(out.String(), "\n"), "\n") {
					if w := uniseg.StringWidth(line); w > max(width, len(indent)+1) ||
						strings.ContainsAny(line, "\x1b\u009b\u202e\t") {
						t.Fatalf("%d cells in a window of %d: %q", w, width, line)
					}
				}
			}
		}
	}
}

// screenful is what a terminal shows that understands what Live sends.
func screenful(t *testing.T, sent string) string {
	t.Helper()
	lines, at := []string{""}, 0
	for sent != "" {
		var up int
		switch n, _ := fmt.Sscanf(sent, "\033[%dA", &up); {
		case n == 1:
			at -= up
			if at < 0 {
				t.Fatalf("above the top: %q", sent)
			}
			sent = sent[strings.Index(sent, "A")+1:]
		case strings.HasPrefix(sent, "\033[K"):
			sent = sent[3:]
		case strings.HasPrefix(sent, "\033[J"):
			lines, sent = append(lines[:at], ""), sent[3:]
		case sent[0] == '\n':
			if at++; at == len(lines) {
				lines = append(lines, "")
			}
			sent = sent[1:]
		default:
			end := strings.IndexAny(sent, "\033\n")
			lines[at], sent = sent[:end], sent[end:]
		}
	}
	return strings.Join(lines, "\n")
}

func TestLive(t *testing.T) {
	w, out := Window{Width: 40, Height: 10, Moves: true}, &strings.Builder{}
	l := &Live{Out: out, Window: func() Window { return w }}
	draw := func(rows int) string {
		if err := l.Draw(func(p *Page) {
			table := Table{Columns: []Column{{Title: "BOX"}}}
			for i := range rows {
				table.Rows = append(table.Rows, Row{Cells: []string{fmt.Sprint("box-", i)}})
			}
			p.Table(table)
			p.Line(Plain, "%d boxes", rows)
		}); err != nil {
			t.Fatal(err)
		}
		return screenful(t, out.String())
	}
	if got := draw(2); got != "BOX\nbox-0\nbox-1\n2 boxes\n" {
		t.Errorf("first: %q", got)
	}
	if got := draw(1); got != "BOX\nbox-0\n1 boxes\n" {
		t.Errorf("in its place: %q", got)
	}
	if got := draw(50); strings.Count(got, "\n") != w.Height-1 ||
		!strings.HasSuffix(got, "box-5\n  … 44 more lines\n50 boxes\n") {
		t.Errorf("more than the window has: %q", got)
	}
	w.Width = 30
	if got := draw(1); !strings.HasSuffix(got, "50 boxes\nBOX\nbox-0\n1 boxes\n") {
		t.Errorf("in a window of another size: %q", got)
	}
	w.Moves = false
	out.Reset()
	draw(1)
	if got := draw(1); got != "BOX\nbox-0\n1 boxes\n" {
		t.Errorf("twice the same, in a file: %q", got)
	}
}
