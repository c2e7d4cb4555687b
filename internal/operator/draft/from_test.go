package draft

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/test/golden"
)

// What people have becomes a folder that a box would take, and nothing is left if it can't.
func TestFrom(t *testing.T) {
	needsConfinement(t)
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("it needs dpkg-deb")
	}
	for _, row := range golden.Transcript(t, "testdata/from.txt", 45) {
		t.Run(row.Name, func(t *testing.T) {
			dir := t.TempDir()
			got := strings.ReplaceAll(answer(t, dir, row.Command), dir+"/", "")
			row.Answered(t, strings.ReplaceAll(got, string(contract.Here()), "linux-HERE"))
		})
	}
}

// adapted matches the lines of a unit that depend on the source.
var adapted = regexp.MustCompile(`(?m)^(ExecStart=|Environment=PYTHONPATH|EnvironmentFile=.*/current/|Nice=).*`)

// answer runs the command of a row in a folder, and returns what From has said and made.
func answer(t *testing.T, dir, command string) string {
	made, source, _ := strings.Cut(command, "; sluice bundle -from ")
	shell(t, dir, made)
	words := strings.Fields(source)
	to := filepath.Join(dir, NameOf(words[0])+FolderSuffix)
	if len(words) > 1 {
		to = filepath.Join(dir, words[1])
	}
	before, _ := os.ReadDir(dir)
	result, err := From(t.Context(), Request{Source: filepath.Join(dir, words[0]), Folder: to})
	if err != nil {
		if after, _ := os.ReadDir(dir); len(after) != len(before) {
			t.Errorf("something is left: %v", after)
		}
		return err.Error() + "\n"
	}
	out := "- " + strings.Join(slices.Concat(result.Guesses, result.Warnings), "\n- ") + "\n"
	err = filepath.WalkDir(to, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || path == filepath.Join(to, recordFile) {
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
		case "units":
			text, _ := readText(path)
			for _, line := range adapted.FindAllString(text, -1) {
				out += "  " + line + "\n"
			}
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
	return out + string(manifest) + refusal(t, to)
}

// A package can't have a file of this machine changed, by naming it as if it were in the bundle.
func TestFromChangesNothingElse(t *testing.T) {
	dir := t.TempDir()
	shell(t, dir, `mkdir -p p/usr/bin p/lib/systemd/system; printf '#!/bin/sh\n' | tee p/usr/bin/hello >own
		chmod +x p/usr/bin/hello; echo /usr/bin/hello >>own; at=/opt/sluice/hello/current
		printf "[Service]\nEnvironmentFile=$at/../../own\nExecStart=/usr/bin/hello $at/etc/../../../own\n" \
			>p/lib/systemd/system/hello.service`)
	if _, err := From(t.Context(), within(dir, "p", "hello")); err != nil {
		t.Error(err)
	}
	if own, err := os.ReadFile(filepath.Join(dir, "own")); err != nil || string(own) != "#!/bin/sh\n/usr/bin/hello\n" {
		t.Errorf("%q, %v", own, err)
	}
}

// Nor can it have one made, by a link that is placed through another link.
func TestFromWritesNothingElse(t *testing.T) {
	dir := t.TempDir()
	shell(t, dir, `mkdir -p own p/usr/bin p/own p/a p/lib/b p/usr/lib/b/c p/usr/local/lib/b/c/d; touch p/a/a p/own/a
		printf '#!/bin/sh\n' >p/usr/bin/hello; chmod +x p/usr/bin/hello
		ln -s /a p/lib/b/c; ln -s /own p/usr/lib/b/c/d; touch p/usr/local/lib/b/c/d/planted`)
	if _, err := From(t.Context(), within(dir, "p", "hello")); err != nil {
		t.Error(err)
	}
	shell(t, dir, `[ -z "$(ls own)" ]`)
}

// The guide shows the unit that From writes.
func TestGuideHasTheUnit(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/services.md")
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
	if _, err := From(t.Context(), within(dir, "p", "hello")); err != nil {
		t.Fatal(err)
	}
	shell(t, dir, `cd hello/units; grep -qx StateDirectory=a a.service; grep -qx StateDirectory=b b.service`)
}

// Whoever is stopped leaves no folder, which would have a wrong version.
func TestFromStopped(t *testing.T) {
	needsConfinement(t)
	dir := t.TempDir()
	shell(t, dir, `printf '#!/bin/sh\necho hello 2.7\n' >hello; chmod +x hello`)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	_, err := From(stopped, within(dir, "hello", "x"))
	if !errors.Is(err, outcome.Stopped) {
		t.Errorf("stopped: %v", err)
	}
	shell(t, dir, `[ "$(ls -A)" = hello ]`)
	if _, err := From(t.Context(), within(dir, "hello", "x")); err != nil {
		t.Error(err)
	}
	shell(t, dir, `grep -q '"version": "2.7"' x/manifest.json`)
}

// The folder names the platform of its program, also if that comes with a unit of its own.
func TestFromForAnotherPlatform(t *testing.T) {
	const mac contract.Platform = "darwin-arm64"
	dir := t.TempDir()
	shell(t, dir, `mkdir -p p/usr/bin p/lib/systemd/system
		printf '\177ELF\1\1\1\0\0\0\0\0\0\0\0\0\2\0\50\0\1\0\0\0%028d' 0 | tr 0 '\0' >p/usr/bin/hello
		printf '[Service]\nExecStart=/usr/bin/hello\n[Install]\nWantedBy=a.target\n' >p/lib/systemd/system/hello.service
		chmod +x p/usr/bin/hello; cp -r p mac; printf '\0\5\26\7' >mac/lib/systemd/system/._hello.service
		printf '\317\372\355\376\14\0\0\1\0\0\0\0\2\0\0\0%016d' 0 | tr 0 '\0' >native`)
	for host, tree := range map[contract.Platform]string{"linux-amd64": "p", mac: "mac"} {
		for _, source := range []string{tree, tree + "/usr/bin/hello"} {
			request := Request{Source: filepath.Join(dir, source), Folder: filepath.Join(t.TempDir(), "hello_armhf")}
			if _, err := fromOn(t.Context(), host, &durable.Disk{}, request); err != nil {
				t.Fatal(err)
			}
			if m, err := bundle.Read(request.Folder); err != nil || m.Platform != "linux-arm" || m.Component != "hello" {
				t.Errorf("%s makes of %s: %s for %s, %v", host, source, m.Component, m.Platform, err)
			}
		}
	}
	_, err := fromOn(t.Context(), mac, &durable.Disk{},
		Request{Source: filepath.Join(dir, "native"), Folder: filepath.Join(dir, "x")})
	golden.Refusal(t, err, true)
}
