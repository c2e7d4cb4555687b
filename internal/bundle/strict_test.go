package bundle

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/test/golden"
)

// withoutSystemd is a PATH like that of a build server.
const withoutSystemd = "/bin/without/systemd-analyze"

// rows compares what a file says of commands, a row each, with what answer returns after such a command has
// run in a folder.
func rows(t *testing.T, file string, least int, answer func(t *testing.T, dir, command string) string) {
	for _, row := range golden.Transcript(t, file, least) {
		t.Run(row.Name, func(t *testing.T) {
			dir := t.TempDir()
			got := strings.ReplaceAll(answer(t, dir, row.Command), dir+"/", "")
			row.Answered(t, strings.ReplaceAll(got, string(contract.Here()), "linux-HERE"))
		})
	}
}

func shell(t *testing.T, dir, script string) {
	c := exec.Command("sh", "-euc", "umask 022; "+script)
	c.Dir = dir
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// told is what `sluice bundle` says of a folder, a line each.
func told(t *testing.T, dir string) string {
	t.Setenv("PATH", withoutSystemd)
	m, err := Read(dir)
	var lines []string
	if err == nil {
		lines, err = Check(t.Context(), dir, m)
	}
	if err != nil {
		return err.Error() + "\n"
	}
	return strings.Join(append(lines, ""), "\n")
}

// Each mistake is told with its file, its line or member, and what to do.
func TestMistakes(t *testing.T) {
	rows(t, "testdata/mistakes.txt", 75, func(t *testing.T, dir, command string) string {
		good, err := filepath.Abs("testdata/hello")
		if err != nil {
			t.Fatal(err)
		}
		shell(t, dir, "cp -r "+good+" .; chmod -R go-w hello; cd hello; "+command)
		return told(t, filepath.Join(dir, "hello"))
	})
}

// What people have becomes a folder that a box would take, and nothing is left if it can't.
func TestFrom(t *testing.T) {
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("it needs dpkg-deb")
	}
	rows(t, "testdata/from.txt", 24, func(t *testing.T, dir, command string) string {
		made, source, _ := strings.Cut(command, "; sluice bundle -from ")
		shell(t, dir, made)
		words := strings.Fields(source)
		to := filepath.Join(dir, NameOf(words[0])+FolderSuffix)
		if len(words) > 1 {
			to = filepath.Join(dir, words[1])
		}
		before, _ := os.ReadDir(dir)
		guessed, err := From(t.Context(), filepath.Join(dir, words[0]), to, "")
		if err != nil {
			if after, _ := os.ReadDir(dir); len(after) != len(before) {
				t.Errorf("something is left: %v", after)
			}
			return err.Error() + "\n"
		}
		out := "- " + strings.Join(guessed, "\n- ") + "\n"
		err = filepath.WalkDir(to, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return err
			}
			info, err := e.Info()
			out += info.Mode().String() + " " + path
			if to, lerr := os.Readlink(path); lerr == nil {
				out += " -> " + to
			}
			out += "\n"
			switch filepath.Base(filepath.Dir(path)) { // what units read, and what boxes make
			case "default", "sysusers.d", "tmpfiles.d":
				text, rerr := os.ReadFile(path)
				out, err = out+"  "+string(text), cmp.Or(err, rerr)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		manifest, err := os.ReadFile(filepath.Join(to, contract.ManifestName))
		if err != nil {
			t.Fatal(err)
		}
		return out + string(manifest) + told(t, to)
	})
}

// A package can't have a file of this machine changed, by naming it as if it were in the bundle.
func TestFromChangesNothingElse(t *testing.T) {
	dir := t.TempDir()
	shell(t, dir, `mkdir -p p/usr/bin p/lib/systemd/system; printf '#!/bin/sh\n' | tee p/usr/bin/hello >own
		chmod +x p/usr/bin/hello; echo /usr/bin/hello >>own; at=/opt/sluice/hello/current
		printf "[Service]\nEnvironmentFile=$at/../../own\nExecStart=/usr/bin/hello $at/etc/../../../own\n" \
			>p/lib/systemd/system/hello.service`)
	if _, err := From(t.Context(), filepath.Join(dir, "p"), filepath.Join(dir, "hello"), ""); err != nil {
		t.Error(err)
	}
	if own, err := os.ReadFile(filepath.Join(dir, "own")); err != nil || string(own) != "#!/bin/sh\n/usr/bin/hello\n" {
		t.Errorf("%q, %v", own, err)
	}
}

// The guide shows the unit that From writes.
func TestGuideHasTheUnit(t *testing.T) {
	guide, err := os.ReadFile("../../docs/services.md")
	if err != nil {
		t.Fatal(err)
	}
	unit := Service("hello", "/opt/sluice/hello/current/bin/hello", "%S/hello")
	if !strings.Contains(string(guide), "```\n"+unit+"```\n") {
		t.Errorf("docs/services.md does not have this:\n%s", unit)
	}
}

// Each service of a package has the folder of its own user.
func TestFromTwoUsers(t *testing.T) {
	dir := t.TempDir()
	shell(t, dir, `mkdir -p p/usr/bin p/lib/systemd/system; printf '#!/bin/sh\n' >p/usr/bin/hello; chmod +x p/usr/bin/hello
		for u in a b; do printf "[Service]\nUser=$u\nExecStart=/usr/bin/hello $u\n" >p/lib/systemd/system/$u.service; done`)
	if _, err := From(t.Context(), filepath.Join(dir, "p"), filepath.Join(dir, "hello"), ""); err != nil {
		t.Fatal(err)
	}
	shell(t, dir, `cd hello/units; grep -qx StateDirectory=a a.service; grep -qx StateDirectory=b b.service`)
}

// Whoever is stopped leaves no folder, which would have a wrong version.
func TestFromStopped(t *testing.T) {
	dir := t.TempDir()
	shell(t, dir, `printf '#!/bin/sh\necho hello 2.7\n' >hello; chmod +x hello`)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	_, err := From(stopped, filepath.Join(dir, "hello"), filepath.Join(dir, "x"), "")
	if !errors.Is(err, outcome.Stopped) {
		t.Errorf("stopped: %v", err)
	}
	shell(t, dir, `[ "$(ls -A)" = hello ]`)
	if _, err := From(t.Context(), filepath.Join(dir, "hello"), filepath.Join(dir, "x"), ""); err != nil {
		t.Error(err)
	}
	shell(t, dir, `grep -q '"version": "2.7"' x/manifest.json`)
}
