package pages

import (
	"fmt"
	"net/url"
	"reflect"
	"slices"

	"sluice/internal/ui/change"
)

// A Form is one that has come back, because something is wrong with it.
type Form struct {
	Typed   url.Values // without any secret
	Problem *change.Problem
}

// FormField is the hidden field that says which form of a page was sent.
const FormField = "form"

// An input is a field of a form.
type input struct {
	ID, Name, Label string
	Type            string
	Value           string
	Hint, Example   string
	Options         []option
	Required        bool
	Compact         bool // its label is only for those who can't see the row that it stands in
	Problem         string

	typed bool // Value is what somebody has typed
}

type option struct{ Value, Text string }

// Input returns the field of a form that has the name of a member of change.Request.
func (d *drawing) Input(form, name, label string) input {
	field := input{ID: form + "-" + name, Name: name, Label: label, Type: "text"}
	if !d.Sent(form) {
		return field
	}
	field.Value = d.Form.Typed.Get(name)
	field.typed = true
	if d.Form.Problem.Field == name {
		field.Problem = d.Form.Problem.Message
		d.problemShown = true
	}
	return field
}

// Sent reports whether a form has come back.
func (d *drawing) Sent(form string) bool {
	return d.Form.Problem != nil && d.Form.Typed.Get(FormField) == form
}

// A button is a form whose fields are all hidden.
type button struct {
	Text, Style string
	Fields      map[string]string
	Allowed     bool
}

// Button returns a button that asks for a change. fields are names and values, in turn.
func (d *drawing) Button(text, action string, fields ...any) button {
	b := button{Text: text, Fields: map[string]string{"action": action}, Allowed: d.May(action, fields...)}
	for i := 0; i+1 < len(fields); i += 2 {
		b.Fields[fmt.Sprint(fields[i])] = fmt.Sprint(fields[i+1])
	}
	return b
}

// May reports whether the user may ask for a change, and it could work. fields are those of Button.
func (d *drawing) May(action string, fields ...any) bool {
	form := url.Values{"action": {action}}
	for i := 0; i+1 < len(fields); i += 2 {
		form.Set(fmt.Sprint(fields[i]), fmt.Sprint(fields[i+1]))
	}
	request, err := change.FromForm(form)
	return err == nil && (d.Stale == "" || d.Template == People{}.placing().Template) && // who are not in the store
		change.Allowed(d.User, request)
}

// These change a field or a button, in a pipeline of a template.

func withHint(text string, field input) input {
	field.Hint = text
	return field
}

func withExample(text any, field input) input {
	field.Example = fmt.Sprint(text)
	return field
}

func withType(kind string, field input) input {
	field.Type = kind
	return field
}

func withPreset(value any, field input) input {
	if !field.typed {
		field.Value = fmt.Sprint(value)
	}
	return field
}

func withOption(value any, text string, field input) input {
	field.Options = append(slices.Clip(field.Options), option{fmt.Sprint(value), text})
	return field
}

// withOptions takes a slice of any kind of names.
func withOptions(names any, field input) input {
	for _, name := range reflect.ValueOf(names).Seq2() {
		field = withOption(name.String(), name.String(), field)
	}
	return field
}

func required(field input) input {
	field.Required = true
	return field
}

func compact(field input) input {
	field.Compact = true
	return field
}

func withStyle(style string, b button) button {
	b.Style = style
	return b
}
