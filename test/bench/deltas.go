package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// A differ makes a delta of the files $old and $new, and rebuilds the new one as out. A delta may be a folder.
type differ struct{ name, make, rebuild string }

var differs = []differ{
	{"sluice delta", `"$bin/sluice" delta make "$old" "$new" -o delta`, `"$bin/sluice" delta apply "$old" delta -o out`},
	{"bsdiff", `bsdiff "$old" "$new" delta`, `bspatch "$old" out delta`},
	{"zstd --patch-from", `zstd -q -19 --patch-from="$old" "$new" -o delta`,
		`zstd -q -d --patch-from="$old" delta -o out`},
	// -B: the old file as a whole
	{"xdelta3", `xdelta3 -e -9 -B 268435456 -s "$old" "$new" delta`, `xdelta3 -d -B 268435456 -s "$old" delta out`},
	{"casync", `sh -c 'mkdir delta && casync make --store=delta delta/index.caibx "$new"'`,
		`casync extract --store=delta --seed="$old" delta/index.caibx out`},
}

const deltasMethod = `
Two releases of each. The programs in Go are built alike and stripped; the others are as their packages ship them. These
are deltas of the program alone: that of a bundle also has the manifest. For casync, what counts is the chunks that the
old program does not have, and the index. The files are in memory. In round brackets is how many of the seconds a
processor worked: if others use the machine, only that can be compared. MiB are the median of each run's peak memory.

bsdiff is the strongest peer that was found as a package of Debian, npm or conda-forge. HDiffPatch and Zucchini are not
measured. A jar is listed twice: as it is published, and as sluice bundle repacks it, which would help each peer, too.`

// deltas measures how large deltas between two builds of a program are, and what it takes to make and to use them. It
// works in memory, so that the disk does not count.
func deltas(ctx context.Context, b bench, t *table) error {
	t.title = "Deltas between two builds of a program"
	t.head = []string{"", "bytes", "make, s", "MiB", "rebuild, s", "MiB"}
	pairs, err := fromTestRun(ctx, "pairs")
	if err != nil {
		return err
	}
	bin, err := filepath.Abs(b.bin)
	if err != nil {
		return err
	}
	for i, line := range strings.Split(pairs, "\n") {
		pair := strings.Split(line, "\t")
		if len(pair) != 3 {
			return fmt.Errorf("test/run pairs: %q", line)
		}
		st, err := os.Stat(pair[2])
		if err != nil {
			return err
		}
		name := fmt.Sprintf("%s, %.1f MB", pair[0], float64(st.Size())/1e6)
		t.add("**"+name+"**", "", "", "", "", "")
		bytes, making := bars{title: "Bytes of a delta: " + name}, bars{title: "Seconds of processor time to make it"}
		memory := bars{title: "MiB of memory to rebuild the program from it"}
		for _, d := range differs {
			c, err := d.measure(ctx, b.rounds, "bin="+bin, "old="+pair[1], "new="+pair[2])
			if err != nil {
				return fmt.Errorf("%s, %s: %w", d.name, pair[0], err)
			}
			row := []any{d.name, humanize.Comma(c.bytes), c.make, c.make.most(), c.rebuild, c.rebuild.most()}
			fmt.Fprintln(os.Stderr, append([]any{pair[0]}, row...)...)
			t.add(row...)
			bytes.add(d.name, float64(c.bytes))
			making.add(d.name, median(c.make.spent))
			memory.add(d.name, float64(c.rebuild.most()))
		}
		if i == 0 {
			t.plots = []bars{bytes, making, memory}
		}
	}
	return nil
}

// A deltaCost is what a delta takes.
type deltaCost struct {
	bytes         int64
	make, rebuild runs
}

// runs is what a command took, each time it ran.
type runs struct {
	took      []time.Duration
	spent     []float64 // seconds of processor time
	kilobytes []int
}

func (r runs) String() string {
	return fmt.Sprintf("%.2f [%.2f–%.2f] (%.2f)", median(r.took).Seconds(), slices.Min(r.took).Seconds(),
		slices.Max(r.took).Seconds(), median(r.spent))
}
func (r runs) most() int { return median(r.kilobytes) >> 10 }

func (d differ) measure(ctx context.Context, rounds int, env ...string) (c deltaCost, err error) {
	dir, err := os.MkdirTemp("/dev/shm", "sluice-bench-")
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	run := func(command string) error {
		x := exec.CommandContext(ctx, "sh", "-c", command)
		x.Dir, x.Env = dir, append(os.Environ(), env...)
		if out, err := x.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", command, err, out)
		}
		return nil
	}
	// Linux counts the memory of what started a program, too: time is small.
	timed := func(r *runs, command string) error {
		began := time.Now()
		if err := run(`exec time -o spent -f '%M %U %S' ` + command); err != nil {
			return err
		}
		r.took = append(r.took, time.Since(began))
		spent, err := os.ReadFile(filepath.Join(dir, "spent"))
		if err != nil {
			return err
		}
		var memory int
		var user, system float64
		_, err = fmt.Sscan(string(spent), &memory, &user, &system)
		r.kilobytes, r.spent = append(r.kilobytes, memory), append(r.spent, user+system)
		return err
	}
	if d.name == "casync" { // what a box has
		if err := run(`casync make --store=had had.caibx "$old"`); err != nil {
			return c, err
		}
	}
	for range rounds {
		if err := errors.Join(run("rm -rf delta out"), timed(&c.make, d.make), timed(&c.rebuild, d.rebuild),
			run(`cmp out "$new"`)); err != nil {
			return c, err
		}
	}
	err = filepath.WalkDir(filepath.Join(dir, "delta"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		if name, _ := strings.CutPrefix(path, filepath.Join(dir, "delta")); name != "" {
			if _, err := os.Stat(filepath.Join(dir, "had", name)); err == nil {
				return nil
			}
		}
		st, err := e.Info()
		if err == nil {
			c.bytes += st.Size()
		}
		return err
	})
	return c, err
}
