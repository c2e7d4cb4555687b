package verb

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/internal/contract"
)

// A Policy says who may run a verb through a console, and with which flags.
type Policy struct {
	Role  contract.Role            // that it takes at least
	Flags map[string]contract.Role // the same for each flag. One that is not here is the console's own
	// Reads are the flags with which the verb only reads, if it has no operands. Then a viewer may run it.
	Reads []string
	// Guards is the flag with which the verb only takes up the guard of a promote. Then whoever may promote may run it.
	Guards string
	// Upload is the flag whose files are sent along. No other may name a file, a URL or a command.
	Upload string
}

const (
	viewer = contract.RoleViewer
	build  = contract.RoleBuild
	owner  = contract.RoleOwner
)

// Policies has the verbs that a console runs for its users. What decides about keys is done where the keys are: those
// verbs, and any that nobody has thought of, are denied.
var Policies = map[string]Policy{
	"status":     {Role: viewer, Flags: flagsFor(viewer, "all", "channel", "check", "json", "watch")},
	"why":        {Role: viewer, Flags: flagsFor(viewer, "json")},
	"history":    {Role: viewer, Flags: flagsFor(viewer, "box", "channel", "json")},
	"trust show": {Role: viewer, Flags: flagsFor(viewer, "json")},
	"update": {Role: build, Upload: "file", Flags: merged(
		flagsFor(build, "at", "channel", "from", "halt-after", "if-new", "json", "min-age", "now", "plan", "platform",
			"spread", "timeout", "version", "wait", "wait-json", "yes"),
		// These last longer than a promote, or undo what guards it.
		flagsFor(owner, "bake", "expires", "replace", "strand", "waves"))},
	"rollback": {Role: owner, Guards: "halt-after", Flags: merged(
		flagsFor(build, "channel", "halt-after", "json", "now", "timeout", "wait", "wait-json", "yes"),
		flagsFor(owner, "plan", "strand", "to", "with-data"))},
	"pause": {Role: build, Flags: merged(flagsFor(build, "channel", "json", "plan", "yes"),
		flagsFor(owner, "strand"))},
	"continue": {Role: build, Flags: merged(flagsFor(build, "channel", "json", "plan", "yes"),
		flagsFor(owner, "now", "strand"))},
	"set": {Role: owner, Reads: []string{"box", "channel", "json"}, Flags: merged(
		flagsFor(viewer, "box", "channel", "json"),
		flagsFor(owner, "again", "at", "bake", "expires", "halt-after", "new", "now", "plan", "replace", "secret", "spread",
			"strand", "timeout", "wait", "wait-json", "waves", "yes"))},
	"refresh":      {Role: owner, Flags: flagsFor(owner, "channel", "expires", "json", "plan", "strand")},
	"trust accept": {Role: owner, Flags: flagsFor(owner, "fingerprint", "json", "plan")},
	"invite":       {Role: owner, Flags: flagsFor(owner, "channel", "expires", "json", "plan", "timeout", "uses", "wait")},
	"forget":       {Role: owner, Flags: flagsFor(owner, "json", "plan", "yes")},
	"token": {Role: owner,
		Flags: flagsFor(owner, "allow", "deny", "expires", "fleet", "json", "only", "plan", "role")},
}

// A Call is a verb as a user of a console has given it.
type Call struct {
	Verb     string
	Flags    map[string][]string // each value that a flag was given
	Operands []string
	ForPage  bool // a browser has followed a link, so nothing may change
}

// Permitted returns why a user may not make the call. uploaded reports whether a file was sent along.
func (c Call) Permitted(user contract.Token, uploaded func(file string) bool) error {
	policy := Policies[c.Verb]
	least := policy.Role
	if c.onlyReads(policy) {
		least = viewer
	}
	if _, guards := c.Flags[policy.Guards]; guards {
		least = build
	}
	switch _, watches := c.Flags["watch"]; {
	case c.ForPage && least != viewer:
		return fmt.Errorf("'sluice %s' is no page to look at", c.Verb)
	case least == "" || !user.Role.Includes(least):
		return fmt.Errorf("%s is %s here, and may not run 'sluice %s'", user.Label, user.Role, c.Verb)
	case c.ForPage && watches:
		return errors.New("a page looks again by itself")
	case c.Verb == "trust show" && len(c.Operands) > 0:
		return errors.New("files are those of the console: 'sluice trust show' shows what is trusted there")
	}
	for _, name := range slices.Sorted(maps.Keys(c.Flags)) {
		role, listed := policy.Flags[name]
		switch {
		case name == policy.Upload:
			if slices.ContainsFunc(c.Flags[name], func(file string) bool { return !uploaded(file) }) { // typed in a browser
				return fmt.Errorf("-%s is a file of the console here. To send one, choose it under 'Promote a release'", name)
			}
		case !listed:
			return fmt.Errorf("-%s is decided on the console", name)
		case !user.Role.Includes(role):
			return fmt.Errorf("-%s is for %ss", name, role)
		}
	}
	if user.Role == build && least == build && len(user.Only) > 0 && !c.within(user.Only, policy) {
		return fmt.Errorf("%s may promote %s, and nothing else: name it, as in 'sluice update %s -channel %s'", user.Label,
			strings.Trim(fmt.Sprint(user.Only), "[]"), user.Only[0].Component, user.Only[0].Channel)
	}
	return nil
}

func (c Call) onlyReads(policy Policy) bool {
	for name := range c.Flags {
		if !slices.Contains(policy.Reads, name) {
			return false
		}
	}
	return len(policy.Reads) > 0 && len(c.Operands) == 0
}

// within reports whether a call is about one of some targets. This spares an upload that would be refused: what is
// signed is limited by repo.Scope.
func (c Call) within(targets []contract.Target, policy Policy) bool {
	channel := DefaultChannel
	if given := c.Flags["channel"]; len(given) > 0 {
		channel = contract.Channel(given[len(given)-1])
	}
	if len(c.Operands) == 0 && len(c.Flags[policy.Upload]) > 0 { // the bundle names its component
		return slices.ContainsFunc(targets, func(t contract.Target) bool { return t.Channel == channel })
	}
	return len(c.Operands) == 1 &&
		slices.Contains(targets, contract.Target{Component: contract.Component(c.Operands[0]), Channel: channel})
}

func flagsFor(role contract.Role, names ...string) map[string]contract.Role {
	flags := map[string]contract.Role{}
	for _, name := range names {
		flags[name] = role
	}
	return flags
}

func merged(flags, more map[string]contract.Role) map[string]contract.Role {
	maps.Copy(flags, more)
	return flags
}
