package change

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
)

// Args returns the command line of a request, or a *Problem that says which member is wrong. A secret is not in it: see
// consolejob.Reply.
func (r Request) Args() ([]string, error) {
	if problem := r.check(); problem != nil {
		return nil, problem
	}
	call := r.call()
	args := strings.Fields(call.Verb)
	for _, name := range slices.Sorted(maps.Keys(call.Flags)) {
		for _, value := range call.Flags[name] {
			args = append(args, "-"+name+"="+value)
		}
	}
	if len(call.Operands) == 0 {
		return args, nil
	}
	return append(append(args, "--"), call.Operands...), nil
}

// call returns the verb of a request, whether or not its members are right.
func (r Request) call() verb.Call {
	shape := shapes[r.Action]
	call := verb.Call{Verb: shape.verb, Flags: map[string][]string{}}
	if shape.always != "" {
		call.Flags[shape.always] = []string{"true"}
	}
	for _, member := range shape.members {
		switch values := r.given(member); {
		case member == shape.operand:
			call.Operands = values
		case member != "value" && len(values) > 0:
			call.Flags[flagOf(member)] = values
		}
	}
	if r.Action == Set {
		call.Operands = []string{r.Name + "=" + r.Value}
	}
	return call
}

func flagOf(member string) string {
	if member == "uploads" {
		return "file"
	}
	return strings.ReplaceAll(member, "_", "-")
}

func (u Upload) argument() string {
	return consoleapi.UploadPrefix + u.ID + "/" + cmp.Or(u.Name, "bundle")
}

// Allowed reports whether a user may make a request. It need not be complete: a page asks before it offers a form. No
// channel means stable, as always.
func Allowed(user contract.Token, r Request) bool { return r.Permitted(user) == nil }

// Permitted returns a *Problem that says why a user may not make a request.
func (r Request) Permitted(user contract.Token) error {
	shape, known := shapes[r.Action]
	if !known {
		return errNoAction
	}
	if r.Action == Promote && len(r.Uploads) == 0 { // they may be yet to come
		r.Uploads = []Upload{{}}
	}
	setup := r.Component == string(layout.Box) && user.Role != contract.RoleOwner // see repo.Scope
	if !setup && r.call().Permitted(user, func(string) bool { return true }) == nil {
		return nil
	}
	policy := verb.Policies[shape.verb]
	forbidden := &Problem{Code: Forbidden, Message: "Your role is " + string(user.Role) + ", which may not do this."}
	if setup || !user.Role.Includes(policy.Role) {
		return forbidden
	}
	for _, member := range shape.members {
		least := policy.Flags[flagOf(member)]
		if len(r.given(member)) > 0 && least != "" && !user.Role.Includes(least) {
			return &Problem{Code: Forbidden, Field: member, Message: "Only an " + string(least) + " may choose this."}
		}
	}
	if len(user.Only) > 0 {
		var targets []string
		for _, target := range user.Only {
			targets = append(targets, string(target.Component)+" on "+string(target.Channel))
		}
		forbidden.Message = "You may change only " + strings.Join(targets, ", ") + "."
	}
	return forbidden
}
