package house

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// headlines says, for each row of the README's table in order, which rows of docs/benchmarks.md it repeats. A row there
// is named by its part of the bench and the beginning of its first cell.
var headlines = []struct{ name, part, sluice, peer string }{
	{"delta", "deltas", "sluice delta", "bsdiff"},
	{"image", "images", "Sluice", "changed layers"},
	{"flushes", "rolls", "1,000 files", "1,000 files"},
	{"slow disk", "rolls", "1,000 files", "1,000 files"},
	{"lost requests", "restarts", "a roll", "systemctl"},
	{"door", "door", "the door", "nginx"},
}

// figurePattern matches a number, and its unit if that is a thousand of the benchmarks' bytes or milliseconds.
var figurePattern = regexp.MustCompile(`(\d[\d,]*(?:\.\d+)?)( KB\b| s\b)?`)

// Each figure in the README's table is one of docs/benchmarks.md, rounded.
func TestReadmeRepeatsBenchmarks(t *testing.T) {
	readme := readPage(t, "README.md")
	benchmarks := readPage(t, "docs/benchmarks.md")
	_, belowLink, _ := strings.Cut(readme, "(docs/benchmarks.md)")
	rows := firstTable(belowLink)
	if len(rows) != len(headlines) {
		t.Fatalf("the README's table has %d rows, want %d", len(rows), len(headlines))
	}
	for i, headline := range headlines {
		t.Run(headline.name, func(t *testing.T) {
			_, section, _ := strings.Cut(benchmarks, "<!-- "+headline.part+" -->")
			measured := firstTable(section)
			checkFigures(t, rows[i][1], measured, headline.sluice)
			checkFigures(t, rows[i][2], measured, headline.peer)
		})
	}
}

// checkFigures checks that each figure of a cell stands in the first row of a table that has this name.
func checkFigures(t *testing.T, cell string, table [][]string, name string) {
	t.Helper()
	index := slices.IndexFunc(table, func(row []string) bool { return strings.HasPrefix(row[0], name) })
	if index < 0 {
		t.Fatalf("docs/benchmarks.md has no row %q", name)
	}
	figures := figurePattern.FindAllStringSubmatch(cell, -1)
	if len(figures) == 0 {
		t.Fatalf("the README has no figure in %q", cell)
	}
	for _, figure := range figures {
		number := strings.ReplaceAll(figure[1], ",", "")
		_, decimals, _ := strings.Cut(number, ".")
		scale := 1.0
		if figure[2] != "" {
			scale = 1000
		}
		roundsToFigure := func(measured string) bool {
			value, err := strconv.ParseFloat(strings.ReplaceAll(measured, ",", ""), 64)
			return err == nil && strconv.FormatFloat(value/scale, 'f', len(decimals), 64) == number
		}
		if !slices.ContainsFunc(table[index][1:], roundsToFigure) {
			t.Errorf("the README says %q, but docs/benchmarks.md has %q", figure[0], table[index])
		}
	}
}

// firstTable returns the cells of the first table in some Markdown, without its head.
func firstTable(text string) [][]string {
	_, body, _ := strings.Cut(text, "\n| -")
	body, _, _ = strings.Cut(body, "\n\n")
	var rows [][]string
	for _, line := range strings.Split(strings.TrimSpace(body), "\n")[1:] {
		cells := strings.Split(strings.Trim(line, "|"), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		rows = append(rows, cells)
	}
	return rows
}

func readPage(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(top, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
