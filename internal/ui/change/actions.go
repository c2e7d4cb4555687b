package change

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"sluice/internal/contract"
)

// A shape says how an action is spelled on a command line.
type shape struct {
	verb     string
	always   string   // a switch that the action implies
	members  []string // that it reads
	operand  string   // the member that is no flag
	required []string
}

var shapes = map[Action]shape{
	Promote: {verb: "update", operand: "component",
		members: []string{"uploads", "component", "from", "channel", "waves", "bake", "now"}},
	RollBack: {verb: "rollback", operand: "component",
		members: []string{"component", "channel", "to", "with_data", "now"}},
	Pause:    {verb: "pause", operand: "component", members: []string{"component", "channel"}},
	Continue: {verb: "continue", operand: "component", members: []string{"component", "channel", "now"}},
	Set: {verb: "set", operand: "name", required: []string{"name"},
		members: []string{"name", "value", "channel", "box", "now"}},
	Secret: {verb: "set", always: "secret", operand: "name", required: []string{"name", "value"},
		members: []string{"name", "value", "channel", "box", "now"}},
	Encrypt: {verb: "set", always: "again", members: []string{"channel"}},
	Invite: {verb: "invite", operand: "name", required: []string{"name"},
		members: []string{"name", "channel", "uses", "expires"}},
	Accept: {verb: "trust accept", operand: "name", members: []string{"name"}},
	Forget: {verb: "forget", operand: "name", required: []string{"name"}, members: []string{"name"}},
	Token: {verb: "token", operand: "name", required: []string{"name", "role"},
		members: []string{"name", "role", "only", "expires"}},
}

// members are those of a Request beside its action, in the order in which they are checked.
var members = []string{"uploads", "component", "name", "from", "channel", "box", "value", "to", "with_data", "waves",
	"bake", "now", "uses", "role", "only", "expires"}

func (r *Request) texts() map[string]*string {
	return map[string]*string{"component": &r.Component, "channel": &r.Channel, "from": &r.From, "waves": &r.Waves,
		"bake": &r.Bake, "to": &r.To, "box": &r.Box, "name": &r.Name, "value": &r.Value, "expires": &r.Expires,
		"role": &r.Role, "only": &r.Only}
}

func (r *Request) switches() map[string]*bool {
	return map[string]*bool{"with_data": &r.WithData, "now": &r.Now}
}

// given returns the values of a member, as its flag takes them; none if it is empty.
func (r Request) given(member string) (values []string) {
	text, on := r.texts()[member], r.switches()[member]
	switch {
	case member == "uploads":
		for _, upload := range r.Uploads {
			values = append(values, upload.argument())
		}
	case member == "only":
		values = strings.Fields(strings.ReplaceAll(r.Only, ",", " "))
	case member == "uses" && r.Uses != 0:
		values = []string{strconv.Itoa(r.Uses)}
	case on != nil && *on:
		values = []string{"true"}
	case text != nil && *text != "":
		values = []string{*text}
	}
	return values
}

// FromForm returns the request of a form, without its uploads. It reads only the fields of the form's action. With an
// error, which is a *Problem, the request has all other fields.
func FromForm(form url.Values) (r Request, err error) {
	r.Action = Action(strings.TrimSpace(form.Get("action")))
	shape, known := shapes[r.Action]
	if !known {
		return r, errNoAction
	}
	for _, member := range shape.members {
		typed := strings.TrimSpace(form.Get(member))
		switch text, on := r.texts()[member], r.switches()[member]; {
		case member == "value" && r.Action == Secret: // a browser sends each line break of a textarea as CRLF
			r.Value = strings.ReplaceAll(form.Get(member), "\r\n", "\n")
		case text != nil:
			*text = typed
		case on != nil:
			*on = slices.ContainsFunc(form[member], isChecked)
		case member == "uses" && typed != "":
			uses, wrong := strconv.Atoi(typed)
			if wrong != nil {
				err = errUses
				continue
			}
			r.Uses = uses
		}
	}
	return r, err
}

func isChecked(value string) bool {
	return !slices.Contains([]string{"", "0", "false", "no", "off"}, strings.ToLower(value))
}

var (
	errNoAction = invalid("action", "There is no such action")
	errUses     = invalid("uses", "Give a number of boxes, from 1 to %d", contract.MaxUses)
)

// WithoutSecret returns the request as it may be shown or kept.
func (r Request) WithoutSecret() Request {
	if r.Action == Secret {
		r.Value = ""
	}
	return r
}
