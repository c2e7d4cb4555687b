package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/test/golden"
)

// TestWhoMayWhat holds each route to the role that it names. Which role that is must not change unnoticed.
func TestRolesOfRoutes(t *testing.T) {
	var lines []string
	for _, r := range routes {
		lines = append(lines, fmt.Sprintf("%-8s%s\n", cmp.Or(string(r.least), "anybody"), r.pattern))
	}
	slices.Sort(lines)
	golden.File(t, "testdata/roles.txt", strings.Join(lines, ""))
}
