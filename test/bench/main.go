// Bench measures Sluice beside its peers, on one machine and in the same run, and prints Markdown. With -o it also
// writes a page of all that, with plots. Each part has a file of its own, which says how it measures.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"sluice/test/box"
)

// A bench is what all parts need.
type bench struct {
	bin    string // the folder with the programs and the pipeline's bundle
	rounds int    // how often each thing is done
	idle   time.Duration
	out    string // the folder for the page, if any
}

// A table is what one part has found. Its first column says what was measured.
type table struct {
	title  string
	method string
	head   []string
	rows   [][]string
	plots  []bars
}

func (t *table) add(cells ...any) {
	row := []string{}
	for _, c := range cells {
		row = append(row, fmt.Sprint(c))
	}
	t.rows = append(t.rows, row)
}

func (t *table) print(w io.Writer) {
	widths := make([]int, len(t.head))
	for _, row := range append([][]string{t.head}, t.rows...) {
		for i, cell := range row {
			widths[i] = max(widths[i], len([]rune(cell)))
		}
	}
	line := func(row []string) {
		for i, cell := range row {
			form := "| %*s " // figures to the right
			if i == 0 {
				form = "| %-*s "
			}
			fmt.Fprintf(w, form, widths[i], cell)
		}
		fmt.Fprintln(w, "|")
	}
	fmt.Fprintf(w, "\n## %s\n%s\n\n", t.title, t.method)
	line(t.head)
	rule := []string{strings.Repeat("-", widths[0])}
	for _, width := range widths[1:] {
		rule = append(rule, strings.Repeat("-", width-1)+":")
	}
	line(rule)
	for _, row := range t.rows {
		line(row)
	}
}

// A part measures one thing, and adds what it finds to its table.
type part struct {
	name   string
	method string // how its figures are got, for the reader of the page; it begins with a line break
	run    func(context.Context, bench, *table) error
}

var parts = []part{
	{"rolls", rollsMethod, rolls},
	{"disks", disksMethod, disks},
	{"memory", memoryMethod, memory},
	{"restarts", restartsMethod, restarts},
	{"deltas", deltasMethod, deltas},
	{"images", imagesMethod, images},
	{"noticed", noticedMethod, noticed},
	{"waves", wavesMethod, rollouts},
	{"door", doorMethod, door},
	{"looks", looksMethod, looks},
	{"console", consoleMethod, console},
	{"idle", idleMethod, idle},
	{"probes", probesMethod, probes},
	{"boots", bootsMethod, boots},
	{"data", dataMethod, keepData},
}

func main() {
	var b bench
	flag.StringVar(&b.bin, "bin", "bin", "`folder` with the programs and the pipeline's bundle")
	flag.IntVar(&b.rounds, "n", 5, "how often each is done")
	flag.DurationVar(&b.idle, "idle", idleFor, "how long an idle box is watched")
	flag.StringVar(&b.out, "o", "", "`folder` for benchmarks.md and its plots; the parts that are not measured stay")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), "usage: bench [flags] [PART]...\n\nThe parts, by default all:")
		for _, p := range parts {
			fmt.Fprintf(flag.CommandLine.Output(), " %s", p.name)
		}
		fmt.Fprintln(flag.CommandLine.Output())
		flag.PrintDefaults()
	}
	flag.Parse()
	for _, name := range flag.Args() {
		if !slices.ContainsFunc(parts, func(p part) bool { return p.name == name }) {
			flag.Usage()
			os.Exit(2)
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	err := measure(ctx, b, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// measure runs the parts with these names, or all. One that fails does not hold up the others.
func measure(ctx context.Context, b bench, names []string) (failed error) {
	all, err := open(b.out, b.rounds)
	if err != nil {
		return err
	}
	for _, p := range parts {
		if len(names) > 0 && !slices.Contains(names, p.name) || ctx.Err() != nil {
			continue
		}
		t := table{method: p.method}
		if err := p.run(ctx, b, &t); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", p.name, err))
			if len(t.rows) > 0 { // they show by how much it has missed a target, and don't go on the page
				t.print(os.Stderr)
			}
			continue
		}
		var text bytes.Buffer
		t.print(io.MultiWriter(os.Stdout, &text))
		if b.out != "" {
			failed = errors.Join(failed, t.draw(&text, b.out, p.name), all.write(p.name, text.String()))
		}
	}
	return errors.Join(failed, ctx.Err())
}

// aBox gives do a fleet with one box, which follows these components.
func (b bench) aBox(ctx context.Context, components string, do func(f *box.Fleet) error) (err error) {
	at, err := b.bareBox(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, at.Remove()) }()
	f, err := b.enrolled(ctx, at, components)
	if err != nil {
		return err
	}
	return do(f)
}

// bareBox boots a box without Sluice.
func (b bench) bareBox(ctx context.Context) (*box.Box, error) {
	return box.New(ctx, fmt.Sprintf("/var/tmp/sluice-bench-%d", os.Getpid()), "")
}

// enrolled makes a fleet of a box.
func (b bench) enrolled(ctx context.Context, at *box.Box, components string) (*box.Fleet, error) {
	f, err := box.NewFleet(ctx, at, b.bin, box.Bucket, components)
	if err != nil {
		return nil, err
	}
	return f, f.Enroll(ctx, "-label", "bench")
}

// rest waits, unless the bench is to end.
func rest(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// spread returns the median of some times, and their range, in ms.
func spread(all []time.Duration) string {
	return fmt.Sprintf("%d [%d–%d]", median(all).Milliseconds(), slices.Min(all).Milliseconds(),
		slices.Max(all).Milliseconds())
}

// ratio compares two medians.
func ratio(own, peer []time.Duration) string {
	return fmt.Sprintf("%.2f", float64(median(own))/float64(median(peer)))
}

func median[T int | int64 | float64 | time.Duration](v []T) T {
	v = slices.Sorted(slices.Values(v))
	return v[len(v)/2]
}
