package bundle

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/systemd"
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
		lines, err = Check(t.Context(), &systemd.Offline{}, dir, m)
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
