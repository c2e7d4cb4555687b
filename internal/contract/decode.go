package contract

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"sluice/internal/outcome"
)

// How deep a document may nest. Ours nest at most eight deep. The limit for probe is
// higher, because a newer build may have written that document.
const (
	maxDepth      = 32
	maxProbeDepth = 256
)

// decoders are used again, with the stacks that they have grown: an operator reads thousands of small documents.
var decoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// strictDecode fills v from data: one object without trailing bytes, and without
// unknown, duplicate, wrong-case, missing or null members. A member may only be missing
// if its tag has omitzero. strictDecode returns the newest member that the document
// uses. Its errors are Mistakes.
func strictDecode(data []byte, v any) (newest, error) {
	if bytes.HasPrefix(data, []byte("\xef\xbb\xbf")) {
		return newest{}, errors.New("it begins with a byte-order mark")
	}
	if deeper(data, maxDepth) {
		return newest{}, fmt.Errorf("it nests deeper than %d", maxDepth)
	}
	// whole comes first, because it needs no memory. An attacker could send thousands of
	// empty objects, and each would be large once it is decoded. To find duplicate members takes memory, so it leaves them
	// to Unmarshal.
	n := newest{step: One}
	d := decoders.Get().(*jsontext.Decoder)
	defer decoders.Put(d)
	d.Reset(bytes.NewBuffer(data), jsontext.AllowDuplicateNames(true))
	err := n.whole(d, reflect.TypeOf(v).Elem())
	if err == nil {
		err = json.Unmarshal(data, v, json.RejectUnknownMembers(true))
	}
	if err != nil {
		return n, mistake(data, err)
	}
	return n, nil
}

// sinceTag marks a member that a later minor of its ladder added: `since:"1.2"`.
const sinceTag = "since"

// A newest is the newest member that a document uses, and the minor that added it.
type newest struct {
	step   Step
	member string
}

// came notes that what d has just read was added in this step.
func (n *newest) came(with Step, d *jsontext.Decoder) {
	if n.step.before(with) {
		*n = newest{with, place(d.StackPointer())}
	}
}

// lowest returns the lowest step that has all the members which v uses. The writer
// gives the document this version, so that every build that can read it accepts it.
func lowest(v any) newest {
	n := newest{step: One}
	if err := n.whole(jsontext.NewDecoder(bytes.NewBuffer(encode(v))), reflect.TypeOf(v)); err != nil {
		panic(fmt.Sprintf("contract: a document of ours is not whole: %v", err))
	}
	return n
}

// deeper reports whether a document nests deeper than a limit. To count its brackets is faster, and mostly enough.
func deeper(data []byte, limit int) bool {
	return bytes.Count(data, []byte("{"))+bytes.Count(data, []byte("[")) > limit && nesting(data) > limit
}

// nesting returns how deep a document nests, even if it is not valid JSON. It uses no
// memory. The library's memory grows with the depth, which an attacker chooses.
func nesting(data []byte) int {
	depth, deepest := 0, 0
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			i = closing(data, i)
		case '{', '[':
			depth++
			deepest = max(deepest, depth)
		case '}', ']':
			depth--
		}
	}
	return deepest
}

// closing returns where the string ends that begins at a quotation mark.
func closing(data []byte, begin int) int {
	for i := begin + 1; ; i++ {
		n := bytes.IndexByte(data[i:], '"')
		if n < 0 {
			return len(data)
		}
		// After an even number of backslashes, the quotation mark is not escaped.
		if text := data[i : i+n]; (len(text)-len(bytes.TrimRight(text, `\`)))%2 == 0 {
			return i + n
		}
		i += n
	}
}

var (
	textType = reflect.TypeFor[interface{ UnmarshalText([]byte) error }]()
	jsonType = reflect.TypeFor[json.UnmarshalerFrom]()
)

// A form is how a type is written. To find that out takes longer than to read a document, and an operator reads
// thousands.
type form struct {
	leaf   bool // not an object or a list, whatever its kind is
	fields map[string]*member
	needed []string // names of the fields that must be there
}

// A member is a field of a struct, as an object has it.
type member struct {
	of     reflect.Type
	since  Step // the minor that added it, or the zero value
	needed int  // 1 + its index in form.needed; 0: it may be missing
}

var forms sync.Map // of each reflect.Type that was read

func formOf(t reflect.Type) *form {
	if known, ok := forms.Load(t); ok {
		return known.(*form)
	}
	p := reflect.PointerTo(t)
	f := &form{leaf: p.Implements(textType) || p.Implements(jsonType) || t.Kind() == reflect.Slice &&
		t.Elem().Kind() == reflect.Uint8, fields: map[string]*member{}}
	if t.Kind() == reflect.Struct {
		f.add(t)
	}
	forms.Store(t, f)
	return f
}

// add adds the fields of a struct, and of those that are embedded in it: in JSON all are one object.
func (f *form) add(t reflect.Type) {
	for i := range t.NumField() {
		field := t.Field(i)
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous {
			f.add(field.Type)
		} else if name != "" {
			m := &member{of: field.Type}
			if tag, ok := field.Tag.Lookup(sinceTag); ok {
				if err := m.since.UnmarshalText([]byte(tag)); err != nil {
					panic("contract: " + field.Name + ": " + err.Error()) // a mistake in a type of this package
				}
			}
			if !strings.Contains(options, "omitzero") {
				f.needed = append(f.needed, name)
				m.needed = len(f.needed)
			}
			f.fields[name] = m
		}
	}
}

// whole finds null and missing members, which the library accepts, and unknown ones. It
// reads the document once and keeps nothing of it.
func (n *newest) whole(d *jsontext.Decoder, t reflect.Type) error {
	kind := d.PeekKind()
	if kind == 'n' {
		at := next(d)
		if _, err := d.ReadToken(); err != nil {
			return err
		}
		return misplaced{at, fmt.Errorf("%s is null: leave it out", place(d.StackPointer()))}
	}
	if kind != '[' && kind != '{' {
		return d.SkipValue()
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	leaf := formOf(t).leaf
	switch {
	case kind == '[' && (t == oneOfType || !leaf && t.Kind() == reflect.Slice):
		return n.items(d, t)
	case !leaf && kind == '{' && (t.Kind() == reflect.Map || t.Kind() == reflect.Struct):
		return n.members(d, t)
	}
	return d.SkipValue() // a leaf, or a wrong type: the library has the better error for that
}

func (n *newest) items(d *jsontext.Decoder, t reflect.Type) error {
	if _, err := d.ReadToken(); err != nil {
		return err
	}
	if t == oneOfType {
		n.came(listed, d)
	}
	for d.PeekKind() != ']' {
		if err := n.whole(d, t.Elem()); err != nil {
			return err
		}
	}
	_, err := d.ReadToken()
	return err
}

func (n *newest) members(d *jsontext.Decoder, t reflect.Type) error {
	begin := next(d)
	if _, err := d.ReadToken(); err != nil {
		return err
	}
	form := formOf(t)
	there := make([]bool, len(form.needed))
	for d.PeekKind() != '}' {
		name, err := d.ReadToken()
		if err != nil {
			return err
		}
		elem := t
		if t.Kind() == reflect.Map {
			elem = t.Elem()
		} else {
			field, known := form.fields[name.String()]
			if !known {
				return misplaced{d.InputOffset(), unknown(place(d.StackPointer().Parent()), clip(name.String()), names(t))}
			}
			if elem = field.of; field.needed > 0 {
				there[field.needed-1] = true
			}
			n.came(field.since, d)
		}
		if err := n.whole(d, elem); err != nil {
			return err
		}
	}
	if _, err := d.ReadToken(); err != nil {
		return err
	}
	if missing := slices.Index(there, false); missing >= 0 {
		return misplaced{begin, fmt.Errorf("%s needs a member %q", place(d.StackPointer()), form.needed[missing])}
	}
	return nil
}

// unknown is the error for a member that an object can't have.
func unknown(where, name string, known []string) error {
	if near := outcome.Nearest(name, known); near != "" {
		return fmt.Errorf("%s has no member %q: did you mean %q?", where, name, near)
	}
	return fmt.Errorf("%s has no member %q, only %s", where, name, strings.Join(known, ", "))
}

// next is where the next value begins.
func next(d *jsontext.Decoder) int64 {
	left := d.UnreadBuffer()
	return d.InputOffset() + int64(len(left)-len(bytes.TrimLeft(left, " \t\r\n,:")))
}

// names returns the JSON names of a struct's fields, in their order.
func names(t reflect.Type) []string {
	var out []string
	for i := range t.NumField() {
		field := t.Field(i)
		if field.Anonymous {
			out = append(out, names(field.Type)...)
		} else if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			out = append(out, name)
		}
	}
	return out
}

// find returns one member of an object. names leads to it. find keeps nothing of the others, and reads no further.
func find(data []byte, names ...string) (jsontext.Value, bool) {
	d := decoders.Get().(*jsontext.Decoder)
	defer decoders.Put(d)
	d.Reset(bytes.NewBuffer(data))
	for _, name := range names {
		if t, err := d.ReadToken(); err != nil || t.Kind() != '{' {
			return nil, false
		}
		for {
			t, err := d.ReadToken()
			if err != nil || t.Kind() != '"' {
				return nil, false
			}
			if t.String() == name {
				break
			}
			if d.SkipValue() != nil {
				return nil, false
			}
		}
	}
	v, err := d.ReadValue()
	return v.Clone(), err == nil
}

// encode writes a document. The same document always becomes the same bytes.
func encode(v any) []byte { return marshal(v, jsontext.WithIndent("  ")) }

// dense is encode without white space, for what grows with the fleet. People see it only as base64.
func dense(v any) []byte { return marshal(v, jsontext.Multiline(false)) }

func marshal(v any, spacing json.Options) []byte {
	data, err := json.Marshal(v, json.Deterministic(true), spacing, jsontext.AllowInvalidUTF8(true))
	if err != nil {
		panic(fmt.Sprintf("contract: a document of ours can't be written: %v", err)) // a mistake in a type of this package
	}
	return append(data, '\n')
}
