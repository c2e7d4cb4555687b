package main

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"
)

// A page has the tables of all parts. Each was measured in one run, and says when and on what.
type page struct {
	file  string
	stamp string // of this run
	parts map[string]string
}

const head = `# Benchmarks

Sluice beside its peers. Each figure is from one run with its peers, on the day and machine below it. Unless it says
otherwise, a figure is a median, and so no upper bound. In square brackets are the least and the most of the rounds.
The [glossary](glossary.md) has the words.

` + "`sudo make bench`" + ` measures all of it again, and writes this page.
`

// begins is what stands before the text of a part, where no reader sees it.
const begins = "\n<!-- %s -->\n"

// open reads the page in a folder.
func open(folder string, rounds int) (*page, error) {
	stamp, err := about(rounds)
	if err != nil {
		return nil, err
	}
	p := &page{filepath.Join(folder, "benchmarks.md"), stamp, map[string]string{}}
	there, _ := os.ReadFile(p.file) // it may be the first run
	rest := string(there)
	for _, part := range slices.Backward(parts) {
		rest, p.parts[part.name], _ = strings.Cut(rest, fmt.Sprintf(begins, part.name))
	}
	return p, nil
}

// write puts the text of a part on the page.
func (p *page) write(name, text string) error {
	p.parts[name] = text + p.stamp
	all := head
	for _, part := range parts {
		if text := p.parts[part.name]; text != "" {
			all += fmt.Sprintf(begins, part.name) + text
		}
	}
	return os.WriteFile(p.file, []byte(all), 0o644)
}

// about returns the line below a table: what it was measured on.
func about(rounds int) (string, error) {
	cpu, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return "", err
	}
	_, model, _ := strings.Cut(string(cpu), "model name\t: ") // arm64 has none
	model, _, _ = strings.Cut(model, "\n")
	system, err := os.ReadFile("/etc/os-release")
	if err != nil {
		return "", err
	}
	_, name, _ := strings.Cut(string(system), "PRETTY_NAME=\"")
	name, _, _ = strings.Cut(name, "\"")
	var kernel unix.Utsname
	var memory unix.Sysinfo_t
	if err := unix.Uname(&kernel); err != nil {
		return "", err
	}
	if err := unix.Sysinfo(&memory); err != nil {
		return "", err
	}
	return fmt.Sprintf("\n%d rounds, on %s: %s, %s, %d cores, %d GiB.\n%s, Linux %s, %s.\n", rounds,
		time.Now().Format("2 January 2006"), strings.TrimSpace(model), runtime.GOARCH, runtime.NumCPU(),
		(memory.Totalram*uint64(memory.Unit)+1<<29)>>30, name, unix.ByteSliceToString(kernel.Release[:]),
		runtime.Version()), nil
}

// bars are a plot: a bar for each value. The first is that of Sluice.
type bars struct {
	title  string
	names  []string
	values []float64
}

func (b *bars) add(name string, value float64) {
	b.names, b.values = append(b.names, name), append(b.values, value)
}

// svg draws the bars. Its colours can be read on white and on black: an image does not know what it stands on.
func (b *bars) svg() []byte {
	const width, left, right, line = 720, 150, 100, 26
	most := 0.0
	for _, v := range b.values {
		most = max(most, v)
	}
	out := &bytes.Buffer{}
	text := func(x float64, y int, more, s string) {
		fmt.Fprintf(out, `<text x="%.0f" y="%d"%s>`, x, y, more)
		_ = xml.EscapeText(out, []byte(s)) // a buffer takes everything
		fmt.Fprintln(out, "</text>")
	}
	fmt.Fprintf(out, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" width="%[1]d" font-family="sans-serif" `+
		"font-size=\"14\" fill=\"#767676\">\n", width, line*(len(b.values)+1)+8)
	text(0, 16, ` font-weight="bold"`, b.title)
	for i, v := range b.values {
		y, length, colour := line*(i+1), max(v/most*(width-left-right), 1), "#9a9a9a"
		if i == 0 {
			colour = "#2f81d6"
		}
		text(left-10, y+17, ` text-anchor="end"`, b.names[i])
		fmt.Fprintf(out, `<rect x="%d" y="%d" width="%.1f" height="%d" fill="%s"/>`+"\n", left, y+3, length, line-6, colour)
		text(left+length+8, y+17, "", short(v))
	}
	fmt.Fprintln(out, "</svg>")
	return out.Bytes()
}

// short returns a figure with as many digits as one reads at a glance.
func short(v float64) string {
	if v < 10 {
		return fmt.Sprintf("%.1f", v)
	}
	return humanize.Comma(int64(v + 0.5))
}

// draw writes the plots of a part beside the page, and shows them on it.
func (t *table) draw(page *bytes.Buffer, folder, part string) error {
	for i, p := range t.plots {
		name := fmt.Sprintf("benchmarks/%s-%d.svg", part, i+1)
		if err := os.MkdirAll(filepath.Join(folder, "benchmarks"), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(folder, name), p.svg(), 0o644); err != nil {
			return err
		}
		fmt.Fprintf(page, "\n![%s](%s)\n", p.title, name)
	}
	return nil
}
