package bundle

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/systemd"
)

const (
	maxWarning = 20 // warnings that are returned
	lintTime   = 2 * time.Minute
)

// decisiveAnalyzer is the first systemd-analyze whose warnings fail a bundle. An older one lacks --recursive-errors,
// and takes directives that most boxes know, such as ExecPaths=, for misspelt.
const decisiveAnalyzer systemd.Release = 250

// aboutThisMachine matches what systemd-analyze says of the machine, and not of the unit: here nothing runs.
var aboutThisMachine = regexp.MustCompile(`is not executable: |Unit \S+ not found|Failed to (create|load) |` +
	`is not found\.|Failed to connect to bus|SYSTEMD_|Proceeding anyway`)

// markedComment matches what it says of a comment behind a byte-order mark, which does no harm. Read has refused
// all else that stands before the first section.
var markedComment = regexp.MustCompile(`:1: Assignment outside of section`)

// checkUnits gets systemd's opinion of the units. It returns lines with what could not be checked.
func checkUnits(ctx context.Context, tree string, m contract.Manifest) (unchecked []string, _ error) {
	if len(m.UnitFiles()) == 0 {
		return nil, nil
	}
	const what = "Not checked: whether all names in the units are spelt right. "
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		return []string{what + "This machine has no systemd-analyze"}, nil
	}
	release, warnings, err := Lint(ctx, tree, m)
	if err != nil {
		return []string{what + err.Error()}, ctx.Err()
	}
	warnings = slices.DeleteFunc(warnings, aboutThisMachine.MatchString)
	warnings = slices.DeleteFunc(warnings, markedComment.MatchString)
	if !release.Before(decisiveAnalyzer) {
		if len(warnings) > 0 {
			return nil, fmt.Errorf("systemd-analyze verify says: %s", warnings[0])
		}
		return nil, nil
	}
	unchecked = []string{fmt.Sprintf("%sThis machine has systemd %d, which may not know all that a box does", what,
		release)}
	for _, warning := range warnings {
		unchecked = append(unchecked, "systemd-analyze verify says: "+warning)
	}
	return unchecked, nil
}

// Lint checks the units with systemd-analyze, and returns its release. Every line that it prints is a warning: its exit
// status is 0 even for a misspelt directive.
func Lint(ctx context.Context, tree string, m contract.Manifest) (_ systemd.Release, warnings []string, _ error) {
	version, err := analyze(ctx, "--version")
	if err != nil {
		return 0, nil, err
	}
	release := systemd.ParseRelease(version)
	if whole, err := filepath.Abs(tree); err == nil { // as systemd-analyze names the files
		tree = whole
	}
	args := []string{"verify", "--man=no"}
	recursive := release.Before(decisiveAnalyzer) // then it also judges the units of this machine that ours pull in
	if !recursive {
		args = append(args, "--recursive-errors=no")
	}
	for _, u := range m.UnitFiles() {
		args = append(args, filepath.Join(tree, contract.UnitsFolder, u))
	}
	said, err := analyze(ctx, args...)
	if err != nil {
		return release, nil, err
	}
	for line := range strings.Lines(said) {
		s := strings.TrimSpace(line)
		// It warns that the build's programs are missing. They are not installed yet.
		if s == "" || strings.Contains(s, "/opt/sluice/"+string(m.Component)+"/") || len(warnings) == maxWarning {
			continue
		}
		if subject, _, _ := strings.Cut(s, ":"); !recursive || m.Ships(filepath.Base(subject)) {
			warnings = append(warnings, strings.ReplaceAll(s, tree+"/", ""))
		}
	}
	return release, warnings, nil
}

// analyze returns what systemd-analyze prints, with whichever status it exits.
func analyze(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, lintTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, "systemd-analyze", args...)
	// Without NOTIFY_SOCKET, or it could speak for this program. Release 247 would colour its lines even in a pipe.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "SYSTEMD_LOG_COLOR=0"}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil || !cmd.ProcessState.Exited() {
		return "", fmt.Errorf("systemd-analyze did not finish: %w", cmp.Or(ctx.Err(), err))
	}
	return string(out), nil
}
