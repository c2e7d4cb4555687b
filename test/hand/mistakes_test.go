package hand

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/layout"
	"sluice/test/golden"
)

// mistakes has what people type wrongly, and what they are answered: read it as they do. To renew the
// answers, run GOLDEN=new go test ./test/hand -run TestMistakes.
const mistakes = "testdata/mistakes.txt"

// leastMistakes is how many mistakes are known at least.
const leastMistakes = 60

var (
	digest = regexp.MustCompile(`[0-9a-f]{64}`)
	// What tells nothing to whoever has not written Sluice.
	inside = regexp.MustCompile(`offset \d|contract\.|\bjson: c|marshal|strconv|parse error|goroutine|%!|<nil>|\(nil\)`)
	// What an answer has that helps: what there is to do, what it must be like, or where to read on.
	helps = regexp.MustCompile(`'sluice |, line \d|\b(add|choose|give|leave|make|must|needs|run|see|set|use|write)\b|\?`)
)

// Each mistake is told in a way that names the thing and what to do next, and changes nothing.
func TestMistakes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.accepts()
	w.promote(w.bundle("1", script("1")))
	w.roll()
	w.step("fetch once", 0, "")
	w.spoil()
	for _, mistake := range golden.Transcript(t, mistakes, leastMistakes) {
		w.row(mistake.Name, func(t *testing.T) {
			before := w.all()
			got := w.answer(t, mistake.Command)
			if after := w.all(); after != before {
				t.Error("it has changed the store")
			}
			deliberate := strings.HasSuffix(mistake.Command, "^C") || strings.HasSuffix(mistake.Command, "| true")
			if inside.MatchString(got) || !deliberate && !helps.MatchString(got) {
				t.Errorf("this helps nobody: %s", got)
			}
			mistake.Answered(t, got)
		})
	}
}

// spoil makes the files that the mistakes are about.
func (w *world) spoil() {
	w.t.Helper()
	w.must(os.Chmod(bin, 0o711)) // nobody runs programs, too
	w.ok("sluice", "keygen", "-o", filepath.Join(w.dir, "stranger"))
	open, err := os.ReadFile(filepath.Join(w.dir, "key.key"))
	w.must(err)
	w.write("open.key", string(open), 0o644)
	good, err := os.ReadFile(filepath.Join(w.dir, "edge-1/manifest.json"))
	w.must(err)
	manifest := strings.ReplaceAll(string(good), ", \"", ",\n \"")
	service, err := os.ReadFile(filepath.Join(w.dir, "edge-1/units/edge.service"))
	w.must(err)
	for name, c := range map[string][2]string{
		"no-list": {`["edge.service"]`, `"edge.service"`}, "misspelt": {`"enable"`, `"enabel"`},
		"no-comma": {`"1",`, `"1"`}, "comma": {`["edge.service"]`, `["edge.service",]`}, "number": {`"1"`, `1.0`},
		"no-unit": {`"1ms"`, `"15"`}, "no-name": {`"component": "edge",`, ``}, "capital": {`"edge"`, `"Edge"`},
		"reserved": {`"edge"`, `"status"`}, "blank": {`"1"`, `"1.0 beta"`}, "other-program": {`"bin/edge"`, `"bin/egde"`},
		"not-executable": {}, "bad-unit": {},
	} {
		spoilt := strings.Replace(manifest, c[0], c[1], 1)
		if spoilt == manifest && c[0] != "" {
			w.t.Fatalf("%s: nothing is spoilt", name)
		}
		mode, unit := os.FileMode(0o755), string(service)
		switch name {
		case "not-executable":
			mode = 0o644
		case "bad-unit":
			unit = strings.Replace(unit, "ExecStart=", "ExecStart ", 1)
		}
		w.write(name+"/manifest.json", spoilt, 0o644)
		w.write(name+"/bin/edge", script("1"), mode)
		w.write(name+"/units/edge.service", unit, 0o644)
	}
	for name, line := range map[string]string{"box-key": "SLUICE_SORE=x", "box-number": "SLUICE_RATE=fast",
		"box-line": "SLUICE_RATE"} {
		w.write(name+string(layout.BoxConf), "# A box.\nSLUICE_LABEL=box-1\n"+line+"\n", 0o644)
	}
}

// all is what is in the store.
func (w *world) all() string {
	w.t.Helper()
	out, err := exec.Command("sh", "-c", `find "$0" -type f -exec sha256sum {} + | sort`, w.bucket).Output()
	w.must(err)
	return string(out)
}

// answer runs a command in a shell, in the folder of the world, and returns what it says and its exit
// status. With ^C at its end, somebody stops it when it asks.
func (w *world) answer(t *testing.T, line string) string {
	t.Helper()
	var status int
	var out string
	if line, stopped := strings.CutSuffix(line, " ^C"); stopped {
		p := terminal(t, homes(t), "sluice", strings.Fields(strings.ReplaceAll(line, "$DIR", w.dir))[1:]...)
		p.reads("[y/N]")
		p.types("\x03")
		status, out = p.ends()
		out = strings.ReplaceAll(out[strings.LastIndex(out, "sluice: "):], "\r", "")
	} else {
		if os.Geteuid() != 0 {
			line = strings.ReplaceAll(line, "runuser -u nobody -- ", "")
		}
		c := command(t, homes(t), "sluice")
		c.Path, c.Args, c.Dir = "/bin/sh", []string{"sh", "-c", line}, w.dir
		c.Env = append(c.Env, "PATH="+bin+":"+os.Getenv("PATH"), "DIR="+w.dir)
		text, err := c.CombinedOutput()
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) {
			t.Fatal(err)
		}
		status, out = c.ProcessState.ExitCode(), string(text)
	}
	own := filepath.Join(homes(t), "sluice", w.name)
	out = strings.NewReplacer(w.dir, "$DIR", own, "~/.config/sluice/default").Replace(out)
	return fmt.Sprintf("%s= %d\n", digest.ReplaceAllString(out, "KEY"), status)
}
