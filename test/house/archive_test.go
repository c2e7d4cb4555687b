package house

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/outcome"
)

// A laptop is the machine of an operator who has nothing of Sluice but its archive.
type laptop struct {
	t         *testing.T
	home      string
	variables []string
}

func (l laptop) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l laptop) run(want int, dir, program string, args ...string) string {
	l.t.Helper()
	command := exec.CommandContext(l.t.Context(), program, args...)
	command.Dir, command.Env = dir, l.variables
	out, err := command.CombinedOutput()
	if command.ProcessState.ExitCode() != want {
		l.t.Fatalf("%s %q: %v, want exit status %d\n%s", program, args, err, want, out)
	}
	return string(out)
}

// packArchive packs the archive as `make packages` does, and returns its path. Its command is built of the files that
// macOS gets, but for this machine: the go command ignores the build constraints of files that it is given by name.
func packArchive(t *testing.T, version string, platforms ...string) string {
	out := t.TempDir()
	builder := laptop{t: t, variables: append(os.Environ(), "CGO_ENABLED=0")}
	files := goFor(t, "darwin-arm64", "list", "-f", "{{range .GoFiles}}cmd/sluice/{{.}} {{end}}", "./cmd/sluice")
	command := filepath.Join(out, "sluice")
	builder.run(0, top, "go", append([]string{"build", "-trimpath", "-o", command,
		"-ldflags=-s -w -X sluice/internal/program.Version=" + version}, files...)...)
	var bundles []string
	for _, platform := range platforms {
		builder.must(os.Mkdir(filepath.Join(out, platform), 0o755))
		builder.must(os.WriteFile(filepath.Join(out, platform, "manifest.json"),
			fmt.Appendf(nil, `{"component": "sluice", "version": %q, "platform": %q}`, version, platform), 0o644))
		builder.run(0, out, command, "bundle", platform)
		bundles = append(bundles, filepath.Join(out, "sluice_"+version+"_"+platform+".tar.zst"))
	}
	builder.variables = append(builder.variables, "GO=go", "VERSION="+version, "SOURCE_DATE_EPOCH=0", "MAINTAINER=nobody",
		"OUT="+out, "SLUICE="+command, "BUNDLES="+strings.Join(bundles, " "))
	archive := filepath.Join(out, "sluice.tar.gz")
	builder.run(0, top, "packages/archive", archive)
	return archive
}

func TestArchive(t *testing.T) {
	platforms := []string{"linux-amd64", "linux-arm", "linux-arm64"}
	archive := packArchive(t, "1.2.3", platforms...)
	l := laptop{t: t, home: t.TempDir()}
	l.variables = []string{"HOME=" + l.home, "PATH=" + os.Getenv("PATH")}
	const downloads = "Downloads [old]" // which is no pattern
	for _, dir := range []string{downloads, "store", "private", "dotfiles"} {
		l.must(os.Mkdir(filepath.Join(l.home, dir), 0o755))
	}
	l.run(0, l.home, "tar", "-xzf", archive, "-C", downloads)
	for link, target := range map[string]string{"sluice": downloads + "/sluice/bin/sluice", "tmp": "private",
		".config": "dotfiles"} {
		l.must(os.Symlink(target, filepath.Join(l.home, link)))
	}

	l.run(0, l.home, "./sluice", "init", "-store", "file://"+l.home+"/store", "-recovery", "tmp/recovery.key")
	for _, platform := range platforms {
		if _, err := os.Stat(filepath.Join(l.home, "store/bootstrap/sluice/1.2.3",
			"sluice_1.2.3_"+platform+".tar.zst")); err != nil {
			t.Errorf("init has not promoted the programs for %s: %v", platform, err)
		}
	}
	for _, file := range []string{"dotfiles/sluice/default/deployment.json", "private/recovery.key"} {
		if _, err := os.Stat(filepath.Join(l.home, file)); err != nil {
			t.Error(err)
		}
	}
	for _, line := range []string{"enroll deployment.json -label till", "box -json", "sync", "hold hello", "resume",
		"leave -yes"} {
		words := append(strings.Fields(line), "-root", t.TempDir())
		if out := l.run(outcome.ExitConfig, l.home, "./sluice", words...); !strings.Contains(out,
			"ssh root@BOX sluice "+words[0]) {
			t.Errorf("sluice %s: %s", line, out)
		}
	}
	if out := l.run(0, l.home, "./sluice", "help", "enroll"); !strings.Contains(out, "-s3-credentials") {
		t.Errorf("the operator can't look up the flags of a box's verb: %s", out)
	}
}
