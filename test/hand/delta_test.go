package hand

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dustin/go-humanize"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A box downloads what has changed, and no more. If that is no use, the whole bundle comes instead.
func TestDelta(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	program, err := os.ReadFile(filepath.Join(bin, "verify"))
	w.must(err)
	big := func(version string) contract.Artifact {
		t.Helper()
		half := len(program) / 2
		w.write("edge-"+version+"/share/data", string(program[:half])+version+string(program[half:]), 0o644)
		p := w.promote(w.bundle(version, script(version)))
		a, _ := p.Payload.Current.For(contract.Here())
		return a
	}
	brought := func() int64 {
		t.Helper()
		p := record.Optional[contract.Pending](w.state(), layout.Pending)
		if p == nil {
			t.Fatal("nothing was brought")
		}
		return p.Downloaded
	}
	if a := big("1"); a.Deltas != nil {
		t.Errorf("nobody runs anything: %v", a.Deltas)
	}
	w.roll()
	w.step("fetch once", 0, "")

	a := big("2")
	if len(a.Deltas) != 1 || a.Deltas[0].Size > 10<<10 {
		t.Fatalf("%+v", a)
	}
	w.step("fetch once", 0, "")
	if n := brought(); n != a.Deltas[0].Size {
		t.Errorf("%d bytes were downloaded, the delta has %d", n, a.Deltas[0].Size)
	}
	if _, err := os.Stat("/usr/bin/time"); err == nil {
		if peak := w.peak("verify", ""); peak > 64 {
			t.Errorf("verify takes %d MiB", peak)
		}
	}
	for _, program := range []string{"verify", "stage", "apply", "fetch once"} {
		w.step(program, 0, "")
	}
	if w.running() != "2" {
		t.Fatalf("it runs %s", w.running())
	}

	// The store has lost it.
	short := a.Deltas[0].Size
	a = big("3")
	w.must(os.Remove(filepath.Join(strings.TrimPrefix(w.store.String(), "file://"), a.Deltas[0].Key)))
	w.step("fetch once", 0, "")
	if n := brought(); n != a.Size {
		t.Errorf("%d bytes were downloaded, the bundle has %d", n, a.Size)
	}
	for _, program := range []string{"verify", "stage", "apply", "fetch once"} {
		w.step(program, 0, "")
	}
	if w.running() != "3" {
		t.Fatalf("it runs %s", w.running())
	}

	// Each run of fetch was a new process, and the operator still sees what each roll has downloaded.
	w.step("fetch once", 0, "")
	second, third := humanize.IBytes(uint64(short)), humanize.IBytes(uint64(a.Size))
	for command, want := range map[string]string{"status edge": ` 3 .* ` + third,
		"history edge": `1 → 2 .* ` + second + `\n.*2 → 3 .* ` + third,
		"why box-1":    ` 2 +applied +` + second + `\n.* 3 +applied +` + third} {
		if got := w.ok("sluice", strings.Fields(command)...); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("sluice %s does not show %s:\n%s", command, want, got)
		}
	}

	// The disk has changed what it is from.
	a = big("4")
	w.must(os.WriteFile(filepath.Join(w.state().Set("3"), "share/data"), []byte("damaged"), 0o644))
	w.step("fetch once", 0, "")
	tells(t, w.step("verify", outcome.ExitDeferred, string(reason.DigestMismatch)))
	w.step("fetch once", 0, "")
	if n := brought(); n != a.Deltas[0].Size+a.Size {
		t.Errorf("%d bytes were downloaded, and not the delta and then the bundle", n)
	}
	w.step("verify", 0, "")
	if _, err := os.Stat(filepath.Join(w.root.Tree("edge", "4"), "share/data")); err != nil {
		t.Errorf("the bundle is not verified: %v", err)
	}

	// A release has nothing in common with what the box runs.
	noise := make([]byte, 1<<20)
	_, _ = rand.Read(noise)
	w.write("edge-5/share/noise", string(noise), 0o644)
	tells(t, w.ok("sluice", "update", "-yes", "-file", w.bundle("5", script("5"))))
}

func TestDeltaByHand(t *testing.T) {
	t.Parallel()
	w, dir := newWorld(t), t.TempDir()
	old, new, delta, out := "/bin/true", "/bin/false", filepath.Join(dir, "delta"), filepath.Join(dir, "out")
	w.ok("sluice", "delta", "make", old, new, "-o", delta)
	w.ok("sluice", "delta", "apply", old, delta, "-o", out)
	want, err := os.ReadFile(new)
	w.must(err)
	if got, err := os.ReadFile(out); string(got) != string(want) {
		t.Errorf("it makes another file: %v", err)
	}
	// The sizes depend on the programs of this machine.
	tells(t, regexp.MustCompile(`(?m)^[\d,]+`).ReplaceAllString(w.ok("sluice", "delta", "info", delta), "N"))
}
