package console

import (
	"strings"
	"testing"
)

// The console logs each command, also one that is then refused because its value should have been a secret.
func TestLineHasNoSecret(t *testing.T) {
	j := job{args: []string{"set", "shop=canary", "shop.DSN=zebra", "SLUICE_PROXY=http://ann:zebra@example.com"}}
	if line := j.line(); strings.Contains(line, "zebra") || !strings.Contains(line, "shop=canary shop.DSN=") {
		t.Error(line)
	}
}
