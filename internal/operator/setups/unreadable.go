package setups

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/seal"
	"sluice/internal/secret"
)

// A SecretLine is a line of a setup whose value is a secret.
type SecretLine struct {
	Channel contract.Channel // of component box
	Box     contract.Label   // "": all boxes of the channel
	Name    string           // COMPONENT.NAME
}

// Command returns the command that gives the secret again.
func (l SecretLine) Command() string {
	command := fmt.Sprintf("sluice set %s -secret -channel %s", l.Name, l.Channel)
	if l.Box != "" {
		command += " -box " + string(l.Box)
	}
	return command
}

// Unreadable returns the lines of a setup whose promoted secrets the operator's keys can't read. A secret is encrypted
// to the keys that were trusted when it was last written, so after a change of keys these are all of them.
func Unreadable(s *repo.Snapshot, ch contract.Channel, setup contract.Setup,
	promoted repo.Secrets) ([]SecretLine, error) {
	own, err := seal.Keys(s.Keys...)
	if err != nil {
		return nil, err
	}
	var lines []SecretLine
	for _, label := range slices.Sorted(maps.Keys(setup)) {
		for _, name := range slices.Sorted(maps.Keys(setup[label])) {
			sealed, there := promoted[contract.SecretOf(setup[label][name])]
			if !there {
				continue
			}
			if _, err := secret.Open(sealed, own...); err != nil {
				lines = append(lines, SecretLine{Channel: ch, Box: label, Name: name})
			}
		}
	}
	return lines, nil
}

// UnreadableWarnings says which secrets are still to be given again.
func UnreadableWarnings(lines []SecretLine) []string {
	var warnings []string
	for _, line := range lines {
		warnings = append(warnings, fmt.Sprintf("your key can't read %s, so it stays encrypted for the same boxes and "+
			"keys as before. To give it again: %s", line.Name, line.Command()))
	}
	return warnings
}

// An UnreadableError says that secrets can't be encrypted again.
type UnreadableError struct{ Secrets []SecretLine }

func (e *UnreadableError) Error() string {
	var text strings.Builder
	text.WriteString("your key can't read these secrets, so it can't re-encrypt them. Boxes keep them. Ask an " +
		"operator with an older key to run this, or give each again, with a new value if a key was stolen:")
	for _, line := range e.Secrets {
		text.WriteString("\n    " + line.Command())
	}
	return text.String()
}
