// Tally reads `go test -json` and prints what a person wants: a line a test
// that failed or was skipped, with its output, a line a package, the slowest
// packages and tests, and a plain count last. With CI=true a skipped test is a
// failure: nothing is left out unsaid. A test that hangs is named, and ended.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"
)

type event struct {
	Time                          time.Time
	Action, Package, Test, Output string
	Elapsed                       float64
}

func main() {
	t := tally{verbose: len(os.Args) > 1 && os.Args[1] == "-v", output: map[test]*strings.Builder{},
		dead: map[string]bool{}, running: running{}, stopwatch: stopwatch{began: map[test]time.Time{}}}
	lines := make(chan []byte)
	go func() {
		in := bufio.NewScanner(os.Stdin)
		in.Buffer(nil, 16<<20)
		for in.Scan() {
			lines <- append([]byte(nil), in.Bytes()...)
		}
		close(lines)
	}()
	look := time.NewTicker(time.Second)
	for lines != nil {
		select {
		case line, more := <-lines:
			if !more {
				lines = nil
			} else if e := (event{}); json.Unmarshal(line, &e) == nil {
				t.note(e)
			} else {
				fmt.Println(string(line)) // not of the test runner
			}
		case now := <-look.C:
			for _, hung := range t.running.hung(now) {
				fmt.Printf("HANG %s %s: it has said nothing for %s\n", hung.pkg, hung.name, longest)
				t.running.note(event{Action: "pause", Package: hung.pkg, Test: hung.name}, now) // once is enough
				end(hung.pkg)
			}
		}
	}
	fmt.Print(t.stopwatch.report())
	fmt.Print(t.reasons.String())
	fmt.Printf("%d passed, %d failed, %d skipped\n", t.passed, t.failed, t.skipped)
	if t.failed > 0 || t.passed == 0 || t.skipped > 0 && os.Getenv("CI") == "true" {
		os.Exit(1)
	}
}

type tally struct {
	verbose                 bool
	passed, failed, skipped int
	output                  map[test]*strings.Builder
	dead                    map[string]bool // packages whose program was ended
	running                 running
	stopwatch               stopwatch
	reasons                 strings.Builder // of the tests that failed: a long log is read from its end
}

// How much of a failed test's output is said once more at the end.
const (
	reasonLines = 6
	reasonWidth = 600 // bytes of a line
)

// reason returns how the output of a failed test begins. What it failed for comes before the logs of its programs.
func reason(output string) string {
	out := ""
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, "=== ") {
			continue
		}
		if strings.Count(out, "\n") == reasonLines {
			return out + "    …\n"
		}
		if len(line) > reasonWidth {
			line = line[:reasonWidth] + "…\n"
		}
		out += line
	}
	return out
}

func (t *tally) note(e event) {
	t.running.note(e, time.Now())
	t.stopwatch.note(e)
	id := test{e.Package, e.Test}
	// What a program says when it is ended belongs to no test, whichever spoke last.
	if t.dead[e.Package] = t.dead[e.Package] || strings.HasPrefix(e.Output, "SIGQUIT: "); t.dead[e.Package] {
		id.name = ""
	}
	if t.output[id] == nil {
		t.output[id] = &strings.Builder{}
	}
	switch e.Action {
	case "output", "build-output":
		t.output[id].WriteString(e.Output)
		// What a test has to show, beside whether it passed.
		if _, show, ok := strings.Cut(e.Output, "SHOW "); ok {
			fmt.Print("     " + show)
		}
	case "pass", "fail", "skip":
		t.ended(test{e.Package, e.Test}, e)
		delete(t.output, test{e.Package, e.Test})
	case "build-fail":
		t.failed++
		for _, out := range t.output {
			fmt.Print(out)
		}
	}
}

func (t *tally) ended(id test, e event) {
	switch {
	case e.Test == "" && e.Action == "fail":
		for cut := range t.running { // with their program
			if cut.pkg == id.pkg {
				t.failed++
				fmt.Printf("FAIL %s %s: it did not end\n%s", cut.pkg, cut.name, t.output[cut])
				delete(t.running, cut)
			}
		}
		fmt.Printf("FAIL %s\n%s", e.Package, t.output[id])
		t.failed++
	case e.Test == "" && e.Action == "pass":
		fmt.Printf("ok   %s (%.1fs)\n", e.Package, e.Elapsed)
	case e.Test == "":
	case e.Action == "pass":
		t.passed++
		if t.verbose {
			fmt.Printf("pass %s (%.1fs)\n", e.Test, e.Elapsed)
		}
	case e.Action == "fail":
		t.failed++
		fmt.Printf("FAIL %s %s (%.1fs)\n%s", e.Package, e.Test, e.Elapsed, t.output[id])
		fmt.Fprintf(&t.reasons, "why %s %s failed:\n%s", e.Package, e.Test, reason(t.output[id].String()))
	case e.Action == "skip":
		t.skipped++
		fmt.Printf("skip %s %s\n%s", e.Package, e.Test, t.output[id])
	}
}
