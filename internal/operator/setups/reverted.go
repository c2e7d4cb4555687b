package setups

import (
	"fmt"
	"maps"
	"slices"

	"sluice/internal/contract"
)

// Reverted returns the secrets that were changed or removed after an older setup, and that a rollback to it brings
// back. They may have been changed because they had leaked. A secret keeps its id when it is only encrypted again.
func Reverted(channel contract.Channel, current, older contract.Setup) []SecretLine {
	labels := slices.AppendSeq(slices.Collect(maps.Keys(current)), maps.Keys(older))
	slices.Sort(labels)
	var lines []SecretLine
	for _, label := range slices.Compact(labels) {
		has := current.For(label)
		gets := older.For(label)
		for _, name := range slices.Sorted(maps.Keys(gets)) {
			ownLine := current[label][name] != "" || older[label][name] != "" // otherwise the line of all boxes says it
			if ownLine && contract.SecretOf(gets[name]) != "" && gets[name] != has[name] {
				lines = append(lines, SecretLine{Channel: channel, Box: label, Name: name})
			}
		}
	}
	return lines
}

// RevertedWarnings names the secrets that a rollback brings back.
func RevertedWarnings(lines []SecretLine) []string {
	var warnings []string
	for _, line := range lines {
		name := line.Name
		if line.Box != "" {
			name += " of box " + string(line.Box)
		}
		warnings = append(warnings, fmt.Sprintf("the secret %s was changed or removed after that setup, and the rollback "+
			"restores its old value. If that value has leaked, undo the other changes with 'sluice set' instead, or set "+
			"it again afterwards: %s", name, line.Command()))
	}
	return warnings
}
