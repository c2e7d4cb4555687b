package hand

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/outcome"
)

// At a terminal, `sluice init` asks what it needs. It promotes the programs of a box that were installed with the
// command, and a box reads the deployment file from standard input.
func TestStartAtATerminal(t *testing.T) {
	t.Parallel()
	w := newWorld(t) // which has a bundle with the programs of a box
	data, err := os.ReadFile(filepath.Join(bin, "sluice"))
	w.must(err)
	w.write("usr/bin/sluice", string(data), 0o755)
	data, err = os.ReadFile(filepath.Join(w.dir, "sluice.tar.zst"))
	w.must(err)
	w.write("usr/share/sluice/sluice_"+version(t)+"_linux-amd64.tar.zst", string(data), 0o644)
	home, sluice := t.TempDir(), filepath.Join(w.dir, "usr/bin/sluice")
	p := terminal(t, home, sluice, "init")
	p.reads("[/srv/sluice]:")
	p.types(w.dir + "/new/bucket\n")
	p.reads("]:")
	p.types("edge=stable\n")
	status, out := p.ends()
	line := regexp.MustCompile(`(?m)^ +sluice enroll (\S+)\r$`).FindStringSubmatch(out)
	if status != 0 || line == nil {
		t.Fatalf("exit status %d: %s", status, out)
	}
	tells(t, out)
	file, err := os.Open(line[1])
	w.must(err)
	defer file.Close()
	enroll := command(t, home, sluice, "enroll", "-", "-root", filepath.Join(w.dir, "new/box"))
	enroll.Stdin = file
	if said, err := enroll.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, said)
	}
	if status, out := runAt(t, home, sluice, "box", "-root", w.dir+"/new/box"); status == outcome.ExitConfig {
		t.Errorf("the box is not enrolled: %s", out)
	}
	if status, out := runAt(t, home, sluice, "update", "sluice", "-yes", "-json"); status != 0 ||
		!strings.Contains(out, `"version": "0"`) {
		t.Errorf("exit status %d: %s", status, out)
	}
}

// version returns the version of the programs.
func version(t *testing.T) string {
	_, out := run(t, "sluice", "version")
	return strings.Trim(strings.Fields(out)[1], ",")
}

// The command replaces itself only by what the deployment's operator has signed, and only when the person
// at the terminal wants that.
func TestTheCommandReplacesItself(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	release := func(version string) string {
		w.write("next/bin/sluice", "#!/bin/sh\necho I am "+version+": $*\n", 0o755)
		w.write("next/manifest.json", `{"component": "sluice", "version": "`+version+`", "version_command": ["bin/sluice"],
			"gate": {"soak": "1ms"}}`, 0o644)
		file := filepath.Join(w.dir, "next-"+version+".tar.zst")
		w.ok("sluice", "bundle", filepath.Join(w.dir, "next"), "-o", file)
		w.promote(file)
		return filepath.Join(w.bucket, "bootstrap/sluice", version)
	}
	command, err := os.ReadFile(filepath.Join(bin, "sluice"))
	w.must(err)
	asks := func(answer string) (string, bool) {
		t.Helper()
		w.write("command", string(command), 0o755)
		p := terminal(t, homes(t), filepath.Join(w.dir, "command"), "refresh", "edge", "-key", w.own()+".key")
		if p.reads("[y/N]") {
			p.types(answer + "\n")
		}
		_, out := p.ends()
		now, err := os.ReadFile(filepath.Join(w.dir, "command"))
		w.must(err)
		return out, string(now) != string(command)
	}
	release(version(t))
	if out, replaced := asks("y"); replaced || strings.Contains(out, "[y/N]") {
		t.Errorf("there is nothing newer: %s", out)
	}
	next := release("next")
	out, replaced := asks("n")
	if replaced {
		t.Errorf("replaced unasked: %s", out)
	}
	tells(t, out) // it goes on with its verb
	if out, replaced := asks("y"); !replaced || !strings.Contains(out, "I am next: refresh edge -key") {
		t.Errorf("not replaced: %s", out)
	}
	files, err := filepath.Glob(next + "/*")
	if err != nil || len(files) != 1 {
		t.Fatalf("%q, %v", files, err)
	}
	data, err := os.ReadFile(files[0])
	w.must(err)
	w.must(os.WriteFile(files[0], append(data, 0), 0o644))
	out, replaced = asks("y")
	if replaced {
		t.Errorf("replaced by what nobody has signed: %s", out)
	}
	tells(t, out)
}
