package signon

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"sluice/internal/config"
	"sluice/internal/contract"
)

// groupPrefix tells a group from an address.
const groupPrefix = "group:"

// Rules give roles to the people of one deployment. Each role has a list of addresses and groups.
type Rules map[contract.Role][]string

// ParseRules reads the rules among the settings of a deployment.
func ParseRules(settings map[string]string) (Rules, error) {
	rules := Rules{}
	for role, key := range config.RoleKeys {
		for member := range strings.SplitSeq(settings[key], ",") {
			member = strings.TrimSpace(member)
			group, isGroup := strings.CutPrefix(member, groupPrefix)
			group = strings.TrimSpace(group)
			switch address, isAddress := parseAddress(member); {
			case member == "":
			case isGroup && group != "":
				rules[role] = append(rules[role], groupPrefix+group)
			case isAddress && !strings.HasPrefix(address, "*@"): // which would be meant as a pattern, and match nobody
				rules[role] = append(rules[role], address)
			default:
				return nil, fmt.Errorf("%s: %q is neither an address nor a group: write them as in "+
					"ann@example.com, group:ops", config.Key(key), member)
			}
		}
	}
	return rules, nil
}

// maxAddress is the most bytes of an address (RFC 5321, 4.5.3.1.3).
const maxAddress = 254

// parseAddress returns an address in small letters. Only those of ASCII are changed: Unicode would turn the Kelvin
// sign into k, and so one person's address into another's.
func parseAddress(text string) (address string, ok bool) {
	user, domain, _ := strings.Cut(text, "@")
	odd := func(r rune) bool { return r == ' ' || r == ':' || !unicode.IsPrint(r) || r == unicode.ReplacementChar }
	if user == "" || domain == "" || strings.Contains(domain, "@") || len(text) > maxAddress ||
		strings.ContainsFunc(text, odd) {
		return "", false
	}
	return strings.Map(func(r rune) rune {
		if r > unicode.MaxASCII {
			return r
		}
		return unicode.ToLower(r)
	}, text), true
}

// A Person is somebody for whom the provider has vouched.
type Person struct {
	Address string
	Marks   Marks
}

// Marks are the hashes of somebody's address and groups. That is enough to apply rules, also ones that come later.
type Marks []contract.Digest

// mark includes the issuer, so what one provider has said does not count once the console has another.
func (p *Provider) mark(member string) contract.Digest {
	return contract.Sum([]byte(p.Issuer + "\n" + member))
}

// Role returns the highest role that rules give to somebody; "" if they give none.
func (p *Provider) Role(rules Rules, marks Marks) (highest contract.Role) {
	marked := func(member string) bool { return slices.Contains(marks, p.mark(member)) }
	for role, members := range rules {
		if role.Includes(highest) && slices.ContainsFunc(members, marked) {
			highest = role
		}
	}
	return highest
}
