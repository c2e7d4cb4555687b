package merge

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// maxDepth is how deep objects and lists are merged. Below that, a value is taken as a whole.
const maxDepth = 8

// Rules say how a kind of document is merged. A path is the names down to a value, with dots between them.
type Rules struct {
	// IsSet reports whether the list at a path is merged element by element. Any other is one value.
	IsSet func(path string) bool
	// Key is the member by which an object in such a list is known.
	Key string
	// Theirs are the paths at which their value counts, whatever the user has done.
	Theirs []string
}

// JSON merges objects member by member. The user's order and spacing stay. conflicts are the paths at which a change of
// theirs is left out.
func (r Rules) JSON(base, ours, theirs string) (merged string, conflicts []string, _ error) {
	for _, text := range []string{base, ours, theirs} {
		if value := jsontext.Value(text); !value.IsValid() || value.Kind() != '{' {
			return "", nil, errors.New("it is no JSON object")
		}
	}
	m := &merger{Rules: r}
	trimmed := strings.TrimSpace(ours)
	merged = m.value(nil, strings.TrimSpace(base), trimmed, strings.TrimSpace(theirs))
	return strings.Replace(ours, trimmed, merged, 1), m.conflicts, nil
}

type merger struct {
	Rules
	conflicts []string
}

// value merges the texts of one value. "" is one that is absent.
func (m *merger) value(names []string, base, ours, theirs string) string {
	path := strings.Join(names, ".")
	brackets := bracketsOf(base, ours, theirs)
	switch {
	case Equal(ours, theirs):
		return ours
	case slices.Contains(m.Theirs, path):
		return theirs
	case len(names) == 0: // even if only one side has changed: for the user's spacing, and for Theirs
		return m.items(names, brackets, base, ours, theirs)
	case Equal(base, theirs):
		return ours
	case Equal(base, ours):
		return theirs
	case len(names) < maxDepth && (brackets == "{}" && ours != "" && theirs != "" || brackets == "[]" && m.IsSet(path)):
		return m.items(names, brackets, base, ours, theirs)
	}
	m.conflicts = append(m.conflicts, path)
	return ours
}

// items merges the members of objects, or the elements of lists.
func (m *merger) items(names []string, brackets, base, ours, theirs string) string {
	old, mine, others := m.parse(base), m.parse(ours), m.parse(theirs)
	var merged []item
	for _, it := range mine.items {
		if it.value = m.value(append(names, it.key), old.values[it.key], it.value, others.values[it.key]); it.value != "" {
			merged = append(merged, it)
		}
	}
	for _, it := range others.items {
		if mine.values[it.key] != "" {
			continue
		}
		if it.value = m.value(append(names, it.key), old.values[it.key], "", it.value); it.value != "" {
			merged = append(merged, it)
		}
	}
	if len(merged) == 0 && (ours == "" || theirs == "") {
		return ""
	}
	style := mine
	if len(mine.items) == 0 {
		style = others
	}
	return brackets[:1] + style.join(merged) + brackets[1:]
}

// bracketsOf returns "{}" or "[]" if all values that are there are objects, or all are lists.
func bracketsOf(values ...string) string {
	for _, brackets := range []string{"{}", "[]"} {
		if !slices.ContainsFunc(values, func(v string) bool { return v != "" && v[0] != brackets[0] }) {
			return brackets
		}
	}
	return ""
}

// Equal reports whether two texts are the same JSON value.
func Equal(a, b string) bool { return a == b || canonical(a) == canonical(b) }

func canonical(text string) string {
	value := jsontext.Value(text)
	if value.Canonicalize() != nil {
		return text
	}
	return string(value)
}

// A container is an object or a list, with the spacing that it was written with.
type container struct {
	items  []item
	values map[string]string // by key
	end    string            // the space before the closing bracket
}

// An item is a member or an element.
type item struct {
	key   string
	space string // before it
	label string // of a member: its name, up to the value
	value string
}

// parse takes a valid object or list apart. "" is an empty one.
func (m *merger) parse(text string) container {
	c := container{values: map[string]string{}}
	decoder := jsontext.NewDecoder(bytes.NewBufferString(text))
	opening, err := decoder.ReadToken()
	if err != nil {
		return c
	}
	isObject := opening.Kind() == '{'
	for {
		start := int(decoder.InputOffset())
		var it item
		if isObject && decoder.PeekKind() == '"' {
			name, _ := decoder.ReadToken()
			it.key = name.String()
		}
		value, err := decoder.ReadValue()
		if err != nil { // at the closing bracket
			c.end = text[start : len(text)-1]
			return c
		}
		it.value = string(value)
		before := text[start : int(decoder.InputOffset())-len(value)]
		it.label = strings.TrimLeft(before, ", \t\r\n")
		it.space = strings.Replace(strings.TrimSuffix(before, it.label), ",", "", 1)
		if !isObject {
			it.key = m.keyOf(value)
		}
		c.items = append(c.items, it)
		c.values[it.key] = it.value
	}
}

// keyOf returns what an element of a list is known by.
func (m *merger) keyOf(element jsontext.Value) string {
	var members map[string]jsontext.Value
	if json.Unmarshal(element, &members) == nil && members[m.Key] != nil {
		element = members[m.Key]
	}
	return strings.Trim(canonical(string(element)), `"`)
}

// join writes items with the spacing of a container. Its own keep theirs, and new ones get that of its last.
func (c container) join(items []item) string {
	first, usual := "", " "
	spaces := map[string]string{}
	for i, it := range c.items {
		if i == 0 {
			first = it.space
		} else {
			spaces[it.key] = it.space
		}
		if it.space != "" {
			usual = it.space
		}
	}
	var parts []string
	for i, it := range items {
		space, own := spaces[it.key]
		if i == 0 {
			space = first
		} else if !own {
			space = usual
		}
		parts = append(parts, space+it.label+it.value)
	}
	return strings.Join(parts, ",") + c.end
}
