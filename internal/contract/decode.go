package contract

import (
	"bytes"
	lenient "encoding/json"
	"errors"
	"fmt"
	"reflect"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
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
// if its tag has omitzero, and nothing may be over its limit (maxTag). strictDecode returns
// the newest member that the document uses. Its errors are Mistakes.
func strictDecode(data []byte, v any) (newest, error) {
	return strictDecodeAs(formOf(reflect.TypeOf(v)), data, v)
}

func strictDecodeAs(f *form, data []byte, v any) (newest, error) {
	if bytes.HasPrefix(data, []byte("\xef\xbb\xbf")) {
		return newest{}, errors.New("it begins with a byte-order mark")
	}
	if deeper(data, maxDepth) {
		return newest{}, errTooDeep
	}
	s := scan{strict: true, limited: true}
	err := s.run(data, f)
	if err == nil {
		err = json.Unmarshal(data, v, json.RejectUnknownMembers(true))
	}
	if err != nil {
		return s.newest, mistake(data, err)
	}
	return s.newest, nil
}

var errTooDeep = fmt.Errorf("it nests deeper than %d", maxDepth)

// DecodeLenient fills v from a document without a version, which a build of any age may have written, or another
// program. It reads as encoding/json does, so it ignores unknown members, but within the limits of v's type.
func DecodeLenient(data []byte, v any) error {
	if err := checkLimits(data, v); err != nil {
		return err
	}
	return lenient.Unmarshal(data, v)
}

// DecodeKnown fills v from a document without a version, within the limits of v's type. Members may be missing, but
// none may be unknown.
func DecodeKnown(data []byte, v any) error {
	if err := checkLimits(data, v); err != nil {
		return err
	}
	return json.Unmarshal(data, v, json.RejectUnknownMembers(true))
}

// checkLimits returns an error if a document is no JSON, or has more than v's type allows.
func checkLimits(data []byte, v any) error {
	if deeper(data, maxDepth) {
		return errTooDeep
	}
	s := scan{limited: true}
	if err := s.run(data, formOf(reflect.TypeOf(v))); err != nil {
		return mistake(data, err)
	}
	return nil
}

// sinceTag marks a member that a later minor of its ladder added: `since:"1.2"`.
const sinceTag = "since"

// A newest is the newest member that a document uses, and the minor that added it.
type newest struct {
	step   Step
	member string
}

// lowest returns the lowest step that has all the members which v uses. The writer
// gives the document this version, so that every build that can read it accepts it.
func lowest(v any) newest {
	s := scan{strict: true} // a writer checks its limits itself, and has better words for them
	if err := s.run(encode(v), formOf(reflect.TypeOf(v))); err != nil {
		panic(fmt.Sprintf("contract: a document of ours is not whole: %v", err))
	}
	return s.newest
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

// find returns one member of an object, as a part of data. names leads to it. find keeps nothing of the others, not
// even their names, and reads no further.
func find(data []byte, names ...string) (jsontext.Value, bool) {
	d := decoders.Get().(*jsontext.Decoder)
	defer decoders.Put(d)
	d.Reset(bytes.NewBuffer(data), jsontext.AllowDuplicateNames(true))
	for _, name := range names {
		if t, err := d.ReadToken(); err != nil || t.Kind() != '{' {
			return nil, false
		}
		for {
			begin := d.InputOffset()
			t, err := d.ReadToken()
			if err != nil || t.Kind() != '"' || d.InputOffset()-begin > maxText {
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
	end := int(d.InputOffset())
	return data[end-len(v) : end], err == nil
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
