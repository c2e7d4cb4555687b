package verb_test

import (
	"slices"
	"testing"

	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
)

func TestRollbackOfASetupNamesTheSecretsThatComeBack(t *testing.T) {
	commonA := setups.SecretLine{Channel: "stable", Name: "hello.A"}
	shopA := setups.SecretLine{Channel: "stable", Box: "shop", Name: "hello.A"}
	shopB := setups.SecretLine{Channel: "stable", Box: "shop", Name: "hello.B"}
	for name, row := range map[string]struct {
		change func(site *mishapSite)
		want   []setups.SecretLine
	}{
		"changed after a key was stolen": {func(site *mishapSite) {
			site.replaceKey(site.key)
			site.setSecret("", "hello.A", "new")
		}, []setups.SecretLine{commonA}},
		"changed for one box": {
			func(site *mishapSite) { site.setSecret("shop", "hello.B", "new") }, []setups.SecretLine{shopB}},
		"overridden for one box": {
			func(site *mishapSite) { site.setSecret("shop", "hello.A", "new") }, []setups.SecretLine{shopA}},
		"removed": {
			func(site *mishapSite) { site.set(verb.Set{Lines: []string{"hello.A="}}) }, []setups.SecretLine{commonA}},
		"added":           {func(site *mishapSite) { site.setSecret("", "hello.B", "new") }, nil},
		"encrypted again": {func(site *mishapSite) { site.set(verb.Set{Again: true}) }, nil},
		"another line":    {func(site *mishapSite) { site.set(verb.Set{Lines: []string{"SLUICE_RATE=200000"}}) }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			site := newMishapSite(t)
			site.set(verb.Set{Lines: []string{"SLUICE_RATE=100000"}})
			site.setSecret("", "hello.A", "old a")
			site.setSecret("shop", "hello.B", "old b")
			row.change(site)

			plan, err := verb.Rollback{Component: "box", Channel: "stable", Brief: true}.Plan(t.Context(), site.snapshot())
			site.check(err)
			step := plan.Steps[0]
			if !slices.Equal(step.RevertedSecrets, row.want) {
				t.Errorf("got %v, want %v", step.RevertedSecrets, row.want)
			}
			if !slices.Equal(step.Warnings, setups.RevertedWarnings(row.want)) || len(step.Warnings) != len(row.want) {
				t.Errorf("warnings: %q", step.Warnings)
			}
		})
	}
}
