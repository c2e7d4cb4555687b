package bucket

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// The users whose policies docs/store.md has, each below a heading of that name.
const (
	AnOperator = "an-operator"
	ABox       = "a-box"
	ADoor      = "a-door"
)

var policyInGuide = regexp.MustCompile(`(?s)\n#### ([^\n]+)\n.*?\n    (\{.*?\}\]\})\n`)

// GuidePolicies returns the policy of each user for the store bucket/prefix, and for a box with this label. The test
// runs two folders below the top.
func GuidePolicies(t testing.TB, label string) map[string]string {
	t.Helper()
	guide, err := os.ReadFile("../../docs/store.md")
	must(t, err)
	policies := map[string]string{}
	for _, section := range policyInGuide.FindAllStringSubmatch(string(guide), -1) {
		user := strings.ReplaceAll(strings.ToLower(section[1]), " ", "-")
		policies[user] = strings.ReplaceAll(section[2], "LABEL", label)
	}
	if len(policies) != 3 {
		t.Fatalf("the guide has these policies: %v", policies)
	}
	return policies
}
