package draft

import (
	"path/filepath"
	"runtime/debug"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/test/golden"
)

// Only a command that the user has written runs with the user's rights.
func TestOnlyWhatIsAskedForRunsUnconfined(t *testing.T) {
	needsConfinement(t)
	for _, host := range []contract.Platform{contract.Here(), "darwin-arm64"} {
		dir := t.TempDir()
		shell(t, dir, `chmod 777 . ..; printf '#!/bin/sh\n(: >%s/ran) 2>/dev/null\necho 2.5\n' "$PWD" >job-2.5`)
		request := Request{Source: filepath.Join(dir, "job-2.5"), Folder: filepath.Join(dir, "job")}
		if _, err := fromOn(t.Context(), host, &durable.Disk{}, request); err != nil {
			t.Fatal(err)
		}
		shell(t, dir, `grep -q '"version": "2.5"' job/manifest.json`)
		if refused := refusal(t, request.Folder); refused != "" || exists(filepath.Join(dir, "ran")) {
			t.Fatalf("%s: it has run, or: %s", host, refused)
		}
		shell(t, dir, `sed -i 's/"2.5"/"2.6"/; s/"version_text": "job"/"version_text": "x"/' job/manifest.json`)
		if refusal(t, request.Folder) == "" || exists(filepath.Join(dir, "ran")) {
			t.Fatalf("%s: it has run, or a wrong version is taken", host)
		}
		shell(t, dir, `sed -i 's|"version_command.*|"version_command": ["bin/job"],|' job/manifest.json`)
		if _, err := checked(t, request.Folder); err == nil || !exists(filepath.Join(dir, "ran")) {
			t.Errorf("%s: the user's own command has not run: %v", host, err)
		}
	}
}

// A guessed command may lack something in there. That is no reason to refuse the bundle.
func TestAGuessThatFailsConfined(t *testing.T) {
	needsConfinement(t)
	dir := t.TempDir()
	shell(t, dir, `printf '#!/bin/sh\necho 2.5\n' >job`)
	folder := filepath.Join(dir, "job-bundle")
	if _, err := From(t.Context(), Request{Source: filepath.Join(dir, "job"), Folder: folder}); err != nil {
		t.Fatal(err)
	}
	shell(t, dir, `echo 'exit 1' >>job-bundle/bin/job; rm -r job-bundle/units; sed -i '/"units"/,/  }/d; s/"],/"]/' \
		job-bundle/manifest.json`)
	notes, err := checked(t, folder)
	if err != nil {
		t.Fatal(err)
	}
	golden.Verbatim(t, notes)
}

func TestNameAndVersionOfAFile(t *testing.T) {
	for file, want := range map[string]string{
		"node_exporter-1.8.2.linux-amd64.tar.gz": "node-exporter 1.8.2",
		"caddy_2.8.4_linux_arm64.tar.zst":        "caddy 2.8.4",
		"app-v2.0.0-rc.1-x86_64.zip":             "app v2.0.0-rc.1",
		"app.tar.xz":                             "app ",
		"app-linux-amd64.gz":                     "app ",
		"k3s-1.30.tgz":                           "k3s 1.30",
	} {
		if got := NameOf(file) + " " + versionInName(file); got != want {
			t.Errorf("%s: %q", file, got)
		}
	}
}

func TestVersionInBuild(t *testing.T) {
	for text, want := range map[string]string{
		"mod\texample.com/a\tv1.2.3\t\n":  "v1.2.3",
		"mod\texample.com/a\t(devel)\t\n": "",
		"mod\texample.com/a\tv0.0.1\t\nbuild\t-ldflags=\"-s -X example.com/a/about.Version=3.1.4 -w\"\n": "3.1.4",
	} {
		if info, err := debug.ParseBuildInfo(text); err != nil || versionInBuild(info) != want {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func init() { askTime = 2 * time.Minute } // a busy machine must not change what is guessed
