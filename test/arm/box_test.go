//go:build vm

package arm

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// built returns the path of what `make packages` has built.
func built(t *testing.T, name string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(os.Getenv("BIN"), name))
	if err != nil || len(files) != 1 {
		t.Fatalf("%d files %s in $BIN, want one: run `make packages`: %v", len(files), name, err)
	}
	return files[0]
}

// A box is a tree on which the programs for 32-bit ARM run by hand. Its operator has this machine's platform.
type box struct {
	t   *testing.T
	dir string
}

func (b box) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b box) path(name string) string { return filepath.Join(b.dir, name) }

func (b box) write(name, text string) {
	b.t.Helper()
	b.must(os.MkdirAll(filepath.Dir(b.path(name)), 0o755))
	b.must(os.WriteFile(b.path(name), []byte(text), 0o755))
}

func (b box) command(program string, args ...string) *exec.Cmd {
	command := exec.CommandContext(b.t.Context(), program, args...)
	command.Dir = b.dir
	command.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + b.dir, "TMPDIR=" + b.dir}
	return command
}

func (b box) run(program string, args ...string) string {
	b.t.Helper()
	command := b.command(program, args...)
	out, err := command.CombinedOutput()
	if err != nil {
		b.t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	b.t.Logf("%s %q took %s of processor time\n%s", filepath.Base(program), args,
		command.ProcessState.UserTime()+command.ProcessState.SystemTime(), out)
	return string(out)
}

func (b box) operator(args ...string) string {
	b.t.Helper()
	return b.run(built(b.t, "sluice"), args...)
}

// onARM runs a program under qemu, and returns what it prints and the trace of its system calls.
func (b box) onARM(program string, args ...string) (out, trace string) {
	b.t.Helper()
	path := built(b.t, "arm/"+program)
	if program == "stage" { // it starts the fetch that is beside it, which this kernel can't run by itself
		b.write("bin/fetch", fmt.Sprintf("#!/bin/sh\nexec qemu-arm '%s' \"$@\"\n", built(b.t, "arm/fetch")))
		b.run("cp", path, "bin/")
		path = b.path("bin/stage")
	}
	out = b.run("qemu-arm", append([]string{"-strace", "-D", b.path("trace"), path}, args...)...)
	calls, err := os.ReadFile(b.path("trace"))
	b.must(err)
	return out, string(calls)
}

func newBox(t *testing.T) box {
	b := box{t, t.TempDir()}
	b.must(os.Mkdir(b.path("store"), 0o755))
	b.operator("init", "-store", "file://"+b.path("store"), "-components", "hello=stable", "-o", "deployment.json")
	// A pipeline without programs: the test runs them.
	b.write("sluice/sysusers.d/sluice.conf", "u sluice-fetch -\nu sluice-verify -\nu sluice-pointer -\n")
	units, err := filepath.Glob("../../units/sluice-*")
	b.must(err)
	for i, unit := range units {
		text, err := os.ReadFile(unit)
		b.must(err)
		units[i] = filepath.Base(unit)
		b.write("sluice/units/"+units[i], strings.ReplaceAll(string(text), "/current/", "/good/"))
		b.must(os.Chmod(b.path("sluice/units/"+units[i]), 0o644))
	}
	b.write("sluice/manifest.json", fmt.Sprintf(`{"component": "sluice", "version": "0", "platform": "linux-arm",
		"gate": {"soak": "1ms"}, "units": {"inert": ["%s"]}}`, strings.Join(units, `", "`)))
	b.operator("bundle", "sluice", "-o", "sluice.tar.zst")
	b.promote("sluice.tar.zst")
	b.onARM("sluice", "enroll", "deployment.json", "-root", b.path("box"), "-label", "pi")
	return b
}

func (b box) promote(bundle string) string {
	b.t.Helper()
	return b.operator("update", "-file", bundle, "-yes", "-spread", "0s")
}

// pack makes a bundle of the folder hello on ARM, with the platform that it takes by itself. It returns the bundle's
// name, and the trace.
func (b box) pack(version string) (bundle, trace string) {
	b.t.Helper()
	b.write("hello/manifest.json", fmt.Sprintf(`{"component": "hello", "version": %q, "gate": {"soak": "1ms"}}`, version))
	_, trace = b.onARM("sluice", "bundle", "hello")
	return "hello_" + version + "_linux-arm.tar.zst", trace
}

// roll runs the programs of a roll, and returns their traces by their names.
func (b box) roll(version string) map[string]string {
	b.t.Helper()
	traces := map[string]string{}
	_, traces["fetch"] = b.onARM("fetch", "once", "-root", b.path("box"))
	for _, program := range []string{"verify", "stage", "apply"} {
		_, traces[program] = b.onARM(program, "-root", b.path("box"), "-component", "hello")
	}
	b.onARM("fetch", "once", "-root", b.path("box")) // which reports
	b.wantStatus(`pi \(new\) +hello +` + regexp.QuoteMeta(version) + ` +current`)
	return traces
}

func (b box) wantStatus(pattern string) {
	b.t.Helper()
	if out := b.operator("status", "linux-arm"); !regexp.MustCompile(pattern).MatchString(out) {
		b.t.Fatalf("the status does not match %s:\n%s", pattern, out)
	}
}

// wantInstalled compares a file of the folder hello with that on the box.
func (b box) wantInstalled(name string) {
	b.t.Helper()
	b.run("cmp", "hello/"+name, "box/opt/sluice/hello/current/"+name)
}
