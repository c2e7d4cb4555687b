package contract

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"sluice/internal/outcome"
)

// A scan reads a document once, before it is decoded, and keeps nothing of it. So it needs no memory for what an
// attacker sends: millions of empty objects would each be large once they are decoded.
type scan struct {
	*jsontext.Decoder
	strict  bool // null, missing and unknown members are errors. The library accepts the first two
	limited bool // so is all that is over its limit

	newest  newest
	decoded int // bytes of memory that the items so far will take
}

// run scans a document of a form.
func (s *scan) run(data []byte, f *form) error {
	s.Decoder = decoders.Get().(*jsontext.Decoder)
	defer decoders.Put(s.Decoder)
	// To find duplicate members takes memory, so that is left to the decoder.
	s.Reset(bytes.NewBuffer(data), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(!s.strict))
	s.newest = newest{step: One}
	return s.value(f)
}

func (s *scan) value(f *form) error {
	switch kind := s.PeekKind(); {
	case kind == 'n' && s.strict:
		at := next(s.Decoder)
		if _, err := s.ReadToken(); err != nil {
			return err
		}
		return misplaced{at, fmt.Errorf("%s is null: leave it out", place(s.StackPointer()))}
	case kind != f.opens || kind == 0:
		return s.leaf(f)
	case f.fields != nil:
		return s.members(f)
	}
	return s.items(f)
}

// leaf scans a value that has no parts, or should have none.
func (s *scan) leaf(f *form) error {
	text, err := s.ReadValue()
	if err != nil || !s.limited {
		return err
	}
	begin := s.InputOffset() - int64(len(text))
	if !f.opaque && (text[0] == '{' || text[0] == '[') { // the library would read all of it, and remember its names
		want, _ := wanted(f.of)
		return misplaced{begin, fmt.Errorf("%s must be %s", place(s.StackPointer()), want)}
	}
	limit := maxText
	if f.opens == 0 {
		limit = f.limit
	}
	if len(text) > limit {
		return misplaced{begin, &LimitError{place(s.StackPointer()), limit, "bytes"}}
	}
	return nil
}

// name reads the name of a member. It is valid until the next read.
func (s *scan) name() (jsontext.Token, error) {
	begin := s.InputOffset()
	name, err := s.ReadToken()
	if err == nil && s.limited && s.InputOffset()-begin > maxText {
		err = misplaced{begin, &LimitError{"the name of a member", maxText, "bytes"}}
	}
	return name, err
}

// items scans a list or a map.
func (s *scan) items(f *form) error {
	if _, err := s.ReadToken(); err != nil {
		return err
	}
	begin := s.InputOffset()
	if f.of == oneOfType {
		s.came(listed)
	}
	for count := 0; s.PeekKind() != ']' && s.PeekKind() != '}'; count++ {
		if s.limited && count == f.limit && s.PeekKind() != 0 {
			return misplaced{begin, &LimitError{place(s.StackPointer().Parent()), f.limit, "entries"}}
		}
		if s.decoded += f.itemSize; s.limited && s.decoded > maxDecoded {
			return misplaced{begin, &LimitError{"the document", maxDecoded, "bytes of entries once it is read"}}
		}
		if f.opens == '{' {
			if _, err := s.name(); err != nil {
				return err
			}
		}
		if err := s.value(f.item); err != nil {
			return err
		}
	}
	_, err := s.ReadToken()
	return err
}

// members scans a struct.
func (s *scan) members(f *form) error {
	begin := next(s.Decoder)
	if _, err := s.ReadToken(); err != nil {
		return err
	}
	there := make([]bool, len(f.needed))
	for s.PeekKind() != '}' {
		name, err := s.name()
		if err != nil {
			return err
		}
		var inner *form
		switch field, known := f.fields[name.String()]; {
		case known:
			inner = field.form
			if field.index > 0 {
				there[field.index-1] = true
			}
			s.came(field.since)
		case s.strict:
			return misplaced{s.InputOffset(), unknown(place(s.StackPointer().Parent()), clip(name.String()), f.names)}
		default:
			inner = f.folded(name.String())
		}
		if err := s.value(inner); err != nil {
			return err
		}
	}
	if _, err := s.ReadToken(); err != nil {
		return err
	}
	if missing := slices.Index(there, false); missing >= 0 && s.strict {
		return misplaced{begin, fmt.Errorf("%s needs a member %q", place(s.StackPointer()), f.needed[missing])}
	}
	return nil
}

// came notes that what has just been read was added in this step.
func (s *scan) came(with Step) {
	if s.newest.step.before(with) {
		s.newest = newest{with, place(s.StackPointer())}
	}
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
