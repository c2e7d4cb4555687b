package systemd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// CheckVersion runs the version command of a build whose files are in dir. The command must print the
// version as a whole word.
func CheckVersion(ctx context.Context, manager Manager, m contract.Manifest, dir string) error {
	if len(m.VersionCommand) == 0 {
		return nil
	}
	want := cmp.Or(m.VersionText, string(m.Version))
	argv := append([]string{filepath.Join(dir, filepath.FromSlash(m.VersionCommand[0]))}, m.VersionCommand[1:]...)
	out, err := manager.Run(ctx, Command{Argv: argv, Profile: Isolated, Timeout: versionTime, Output: VersionOutput})
	if err != nil {
		return outcome.Defer(reason.IO, "%w", err)
	}
	if out.Err() != nil || !HasWord(out.Text, want) {
		return outcome.Refuse(reason.VersionLie, "%w", &VersionError{strings.Join(m.VersionCommand, " "), want, out})
	}
	return nil
}

// A VersionError says that a version command has failed, or has printed another version.
type VersionError struct {
	Command string
	Want    string
	Output  Output
}

func (e *VersionError) Error() string {
	if err := e.Output.Err(); err != nil {
		return fmt.Sprintf("%q: %s", e.Command, err)
	}
	return fmt.Sprintf("%q does not print %q: %q", e.Command, e.Want, contract.Clip(e.Output.Text))
}

const (
	versionTime = 30 * time.Second
	// VersionOutput is how many bytes of both streams are looked at.
	VersionOutput = 4 << 10
)

// HasWord reports whether text has a word that is not part of a longer
// version: 1.2 is not in 1.2.3.
func HasWord(text, word string) bool {
	for at := 0; ; {
		i := strings.Index(text[at:], word)
		if i < 0 {
			return false
		}
		start, end := at+i, at+i+len(word)
		if (start == 0 || !inWord(text[start-1])) && (end == len(text) || !inWord(text[end]) || text[end] == '.' &&
			(end+1 == len(text) || !inWord(text[end+1]))) {
			return true
		}
		at = start + 1
	}
}

func inWord(c byte) bool {
	return c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || strings.IndexByte("._-+~", c) >= 0
}
