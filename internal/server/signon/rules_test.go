package signon

import (
	"slices"
	"testing"

	"sluice/internal/contract"
	"sluice/test/golden"
)

var ruleTexts = map[string]struct {
	text string
	want []string
	bad  bool
}{
	"none":              {},
	"both kinds":        {text: " Ann@Example.com,group: Site Ops ,", want: []string{"ann@example.com", "group:Site Ops"}},
	"a group with an @": {text: "group:ops@example.com", want: []string{"group:ops@example.com"}},
	"the Kelvin sign":   {text: "\u212aim@example.com", want: []string{"\u212aim@example.com"}},
	"a bare name":       {text: "ops", bad: true},
	"an empty group":    {text: "group:", bad: true},
	"no comma":          {text: "ann@example.com bob@example.com", bad: true},
	"a domain":          {text: "@example.com", bad: true},
	"a pattern":         {text: "*@example.com", bad: true},
	"another prefix":    {text: "user:ann@example.com", bad: true},
}

func TestParseRules(t *testing.T) {
	for name, c := range ruleTexts {
		t.Run(name, func(t *testing.T) {
			rules, err := ParseRules(map[string]string{"owners": c.text})
			if !slices.Equal(rules[contract.RoleOwner], c.want) || len(rules) > 1 {
				t.Errorf("%q", rules)
			}
			golden.Refusal(t, err, c.bad)
		})
	}
}

func FuzzRulesGiveNoRoleToAStranger(f *testing.F) {
	for _, c := range ruleTexts {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p := &Provider{}
		rules, _ := ParseRules(map[string]string{"owners": text})
		if role := p.Role(rules, Marks{p.mark(""), p.mark(groupPrefix)}); role != "" {
			t.Errorf("%q gives %s to somebody without address or group", text, role)
		}
	})
}
