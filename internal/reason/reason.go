// Package reason says why a box is as it is. A reason is a code, which programs branch on, and a detail, which only
// people read. One table says what each code means, who has to act, and whether the box tries again. It does no I/O.
package reason

import (
	"fmt"
	"slices"
	"strings"
)

// A Reason is one thing that is wrong, that a box waits for, or that is worth knowing.
type Reason struct {
	Code   Code   // "" if the text came from a program that knows other codes
	Detail string // may be empty
}

// Of returns a reason with a detail.
func Of(code Code, format string, args ...any) Reason {
	return Reason{code, fmt.Sprintf(format, args...)}
}

// Text returns the stored form of a reason.
func (r Reason) Text() Text {
	switch {
	case r.Detail == "":
		return Text(r.Code)
	case r.Code == "":
		return Text(escape(r.Detail))
	}
	return Text(string(r.Code) + afterCode + escape(r.Detail))
}

// A List has all reasons of one thing, the most important first.
type List []Reason

// Text returns the stored form of a list.
func (l List) Text() Text {
	var text Text
	for _, r := range l {
		text = text.With(r)
	}
	return text
}

// Has reports whether a reason of the list has one of the codes.
func (l List) Has(codes ...Code) bool {
	return slices.ContainsFunc(l, func(r Reason) bool { return slices.Contains(codes, r.Code) })
}

// Without returns the reasons that have none of the codes.
func (l List) Without(codes ...Code) List {
	return slices.DeleteFunc(slices.Clone(l), func(r Reason) bool { return slices.Contains(codes, r.Code) })
}

// A Text is a List as records and heartbeats store it: "code: detail; code: detail". Every release reads this form.
// Only this package takes it apart or puts it together.
type Text string

// The punctuation of a Text.
const (
	afterCode = ": "
	separator = "; "
)

// List returns the reasons of a text. Their Text is the same text again.
func (t Text) List() List {
	var list List
	for rest := string(t); rest != ""; {
		var r Reason
		r, rest = cut(rest)
		list = append(list, r)
	}
	return list
}

// First returns the most important reason; the zero value if there is none.
func (t Text) First() Reason {
	first, _ := cut(string(t))
	return first
}

// Code returns the code of the most important reason.
func (t Text) Code() Code { return leadingCode(string(t)) }

// Repeats reports whether a text has a reason, perhaps with an amended detail.
func (t Text) Repeats(r Reason) bool {
	return slices.ContainsFunc(t.List(), func(own Reason) bool {
		return own.Code == r.Code && strings.HasPrefix(own.Detail, r.Detail)
	})
}

// With returns the text with one more reason at its end. A zero Reason adds nothing.
func (t Text) With(r Reason) Text {
	if t == "" || r == (Reason{}) {
		return t + r.Text()
	}
	return t + separator + r.Text()
}

// Amend adds to the detail of the last reason, unless it is there already: recovery may repeat a step.
func (t Text) Amend(format string, args ...any) Text {
	more := escape(separator + fmt.Sprintf(format, args...))
	if strings.Contains(string(t), more) {
		return t
	}
	return t + Text(more)
}

// leadingCode returns the code that a text begins with, or "".
func leadingCode(text string) Code {
	end := strings.IndexAny(text, ":;")
	if end < 0 {
		end = len(text)
	}
	code, rest := Code(text[:end]), text[end:]
	if !code.Known() {
		return ""
	}
	if rest == "" || len(rest) > len(afterCode) && strings.HasPrefix(rest, afterCode) {
		return code
	}
	if next, isList := strings.CutPrefix(rest, separator); isList && beginsWithCode(next) {
		return code
	}
	return ""
}

// beginsWithCode is leadingCode without its look at what follows, so that a long text is read in linear time.
func beginsWithCode(text string) bool {
	end := strings.IndexAny(text[:min(len(text), maxCode+1)], ":;")
	if end < 0 {
		return Code(text).Known()
	}
	return Code(text[:end]).Known()
}

// nextReason returns where the separator before the second reason of a text is, or -1.
func nextReason(text string) int {
	for from := 0; ; {
		at := strings.Index(text[from:], separator)
		if at < 0 {
			return -1
		}
		from += at + len(separator)
		if leadingCode(text[from:]) != "" {
			return from - len(separator)
		}
	}
}

// cut returns the first reason of a text, and the text of the others.
func cut(text string) (first Reason, rest string) {
	first.Code = leadingCode(text)
	if at := nextReason(text); at >= 0 {
		text, rest = text[:at], text[at+len(separator):]
	}
	first.Detail = text
	if first.Code != "" {
		first.Detail = strings.TrimPrefix(text[len(first.Code):], afterCode)
	}
	return first, rest
}

// escape makes one line of a detail in which no reason begins. A detail may quote what a service has logged, and
// "…; config: no such file" there is not the box's word.
func escape(detail string) string {
	detail = strings.ReplaceAll(detail, "\n", separator)
	if !strings.Contains(detail, separator) {
		return detail
	}
	escaped := []byte(detail)
	for at := range escaped {
		if next, is := strings.CutPrefix(detail[at:], separator); is && beginsWithCode(next) {
			escaped[at] = ','
		}
	}
	return string(escaped)
}
