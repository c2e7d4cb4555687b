package contract

import (
	"cmp"
	"encoding"
	"fmt"
	"math"
	"reflect"
	"strings"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

var (
	textType = reflect.TypeFor[encoding.TextUnmarshaler]()
	jsonType = reflect.TypeFor[json.UnmarshalerFrom]()
)

// A form is how a type is written, and how large it may be. To find that out takes longer than to read a document, and
// an operator reads thousands.
type form struct {
	of    reflect.Type
	opens jsontext.Kind // [ or {; 0 for a leaf, whatever its kind in Go is
	limit int           // items of a list or a map; bytes of a leaf
	// opaque is a leaf that may be written as a list or an object, as one that decodes itself.
	opaque bool

	// Of a list or a map.
	item     *form
	itemSize int // bytes of memory

	// Of a struct.
	fields map[string]*member
	names  []string // of the fields, in their order
	needed []string // names of the fields that must be there
}

// A member is a field of a struct, as an object has it.
type member struct {
	*form
	since Step // the minor that added it, or the zero value
	index int  // 1 + its index in form.needed; 0: it may be missing
}

// unknownForm is that of a member that is ignored. It takes no memory, so only its document limits it.
var unknownForm = &form{limit: math.MaxInt, opaque: true}

var forms sync.Map // of each reflect.Type of a document that was read

// formOf returns the form of a document. It panics if any part of the type has no limit, used or not.
func formOf(t reflect.Type) *form {
	if known, ok := forms.Load(t); ok {
		return known.(*form)
	}
	f := structForms{}.formOf(t, "")
	forms.Store(t, f)
	return f
}

// structForms has the structs of one document: some contain themselves.
type structForms map[reflect.Type]*form

// formOf returns the form of a member with a maxTag.
func (known structForms) formOf(t reflect.Type, tag string) *form {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	limit, inner := firstLimit(tag)
	f := &form{of: t, limit: limit}
	methods := reflect.PointerTo(t)
	switch kind := t.Kind(); {
	case methods.Implements(textType), kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		f.limit = cmp.Or(limit, maxText)
	case methods.Implements(jsonType) && t != oneOfType, kind == reflect.Interface:
		f.opaque = true
	case kind == reflect.Array:
		f.opens = '['
		f.limit = t.Len()
		f.item = known.formOf(t.Elem(), tag)
	case kind == reflect.Slice:
		f.opens = '['
		f.item = known.formOf(t.Elem(), inner)
		f.itemSize = int(t.Elem().Size())
	case kind == reflect.Map:
		f.opens = '{'
		f.item = known.formOf(t.Elem(), inner)
		f.itemSize = int(t.Key().Size() + t.Elem().Size())
	case kind == reflect.Struct:
		if known[t] == nil {
			known[t] = f
			f.opens = '{'
			f.fields = map[string]*member{}
			known.addFields(f, t)
		}
		return known[t]
	default:
		f.limit = cmp.Or(limit, maxText)
	}
	if f.limit == 0 {
		panic(unlimited(t))
	}
	return f
}

// addFields adds the fields of a struct, and of those that are embedded in it: in JSON all are one object.
func (known structForms) addFields(f *form, t reflect.Type) {
	for field := range t.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous && name == "" {
			known.addFields(f, field.Type)
			continue
		}
		if !field.IsExported() || name == "-" {
			continue
		}
		name = cmp.Or(name, field.Name)
		m := &member{form: known.formOf(field.Type, field.Tag.Get(maxTag))}
		if tag, ok := field.Tag.Lookup(sinceTag); ok {
			if err := m.since.UnmarshalText([]byte(tag)); err != nil {
				panic(fmt.Sprintf("contract: %s: %v", field.Name, err)) // a mistake in a type of this package
			}
		}
		if !strings.Contains(options, "omitzero") {
			f.needed = append(f.needed, name)
			m.index = len(f.needed)
		}
		f.fields[name] = m
		f.names = append(f.names, name)
	}
}

// folded returns the form of a field as encoding/json finds it, in any case of letters.
func (f *form) folded(name string) *form {
	for _, known := range f.names {
		if strings.EqualFold(known, name) {
			return f.fields[known].form
		}
	}
	return unknownForm
}
