package unit

import (
	"errors"
	"fmt"
	"iter"
	"strings"
	"unicode/utf8"

	"sluice/internal/contract"
	"sluice/internal/plaintext"
)

// This file follows config_parse() in systemd's conf-parser.c, and read_line() in its fileio.c. go-systemd has a
// parser too, which differs from them: see portable.go.

// An Option is one assignment of a unit file.
type Option struct {
	Section, Name, Value string
	Line                 int // in which it begins
}

// Opts are the assignments of a unit file, in order.
type Opts = []Option

// Parse reads a unit file as systemd does. It skips the lines that systemd skips. Its error is a Mistake for which
// systemd would not load the unit.
func Parse(data []byte) (Opts, error) {
	var opts Opts
	for s, err := range statements(data) {
		if err != nil {
			return nil, err
		}
		if s.kind == assignment {
			opts = append(opts, s.Option)
		}
	}
	return opts, nil
}

// A statement is a line of a unit file, together with those that continue it.
type statement struct {
	Option        // Name and Value only of an assignment
	text   string // without white space around it
	kind   statementKind
}

type statementKind int

const (
	remark statementKind = iota // a comment, or an empty line
	header
	assignment
	sectionless // stands before the first header: systemd warns, and skips it
	malformed   // is not NAME=VALUE: systemd warns, and skips it
)

// whitespace is all that systemd takes for it.
const whitespace = " \t\n\r"

// statements yields the statements of a unit file, up to the first error.
func statements(data []byte) iter.Seq2[statement, error] {
	return func(yield func(statement, error) bool) {
		var p parser
		for number, line := range joinedLines(string(data)) {
			s, err := p.parse(number, line)
			if err != nil {
				yield(s, &contract.Mistake{Line: number, Err: err})
				return
			}
			if !yield(s, nil) {
				return
			}
		}
	}
}

// A parser knows in which section a statement stands.
type parser struct {
	section   string
	inSection bool // a section's name can be empty
}

func (p *parser) parse(number int, line joinedLine) (statement, error) {
	s := statement{Option: Option{Section: p.section, Line: number}, text: strings.Trim(line.text, whitespace)}
	name, value, assigns := strings.Cut(s.text, "=")
	switch {
	case line.comment || s.text == "":
		s.kind = remark
	case !utf8.ValidString(s.text) || strings.ContainsFunc(s.text, isNoncharacter):
		return s, errors.New("the service manager only reads UTF-8: save the file in that encoding")
	case s.text[0] == '[':
		section, closed := strings.CutSuffix(s.text[1:], "]")
		if !closed || strings.ContainsFunc(section, isUnsafe) {
			return s, fmt.Errorf("%.80q must be the name of a section and nothing else, as [Service]", s.text)
		}
		p.section = section
		p.inSection = true
		s.kind = header
	case !p.inSection:
		s.kind = sectionless
	case !assigns || name == "":
		s.kind = malformed
	default:
		s.kind = assignment
		s.Name = strings.Trim(name, whitespace)
		s.Value = strings.Trim(value, whitespace)
	}
	return s, nil
}

// isNoncharacter reports whether systemd refuses a code point that package utf8 takes.
func isNoncharacter(r rune) bool { return r >= 0xfdd0 && r <= 0xfdef || r&0xfffe == 0xfffe }

// isUnsafe reports whether systemd refuses a character in the name of a section.
func isUnsafe(r rune) bool { return r < ' ' || strings.ContainsRune("\"'\\\x7f", r) }

type joinedLine struct {
	text    string
	comment bool
}

// joinedLines yields the lines of a text by the numbers at which they begin. A backslash at the end of a line becomes
// a space, and the next line is appended. A comment is a whole line, is never continued, and may stand within a
// continued line: then it is yielded before that.
func joinedLines(text string) iter.Seq2[int, joinedLine] {
	return func(yield func(int, joinedLine) bool) {
		var joined strings.Builder
		first, markSeen := 0, false
		for number := 1; text != ""; number++ {
			var line string
			line, text = cutLine(text)
			if isComment(line) {
				if !yield(number, joinedLine{text: line, comment: true}) {
					return
				}
				continue
			}
			if !markSeen { // in whichever line it stands
				line, markSeen = strings.CutPrefix(line, plaintext.ByteOrderMark)
			}
			if joined.Len() == 0 {
				first = number
			}
			if endsInEscape(line) {
				joined.WriteString(line[:len(line)-1] + " ")
				continue
			}
			if !yield(first, joinedLine{text: joined.String() + line}) {
				return
			}
			joined.Reset()
		}
		if joined.Len() > 0 {
			yield(first, joinedLine{text: joined.String()})
		}
	}
}

// cutLine returns the first line of a text, and what follows its end. That is any run of CR, LF and NUL in which none
// comes twice, and nothing follows NUL.
func cutLine(text string) (line, rest string) {
	const ends = "\r\n\x00"
	begin := strings.IndexAny(text, ends)
	if begin < 0 {
		return text, ""
	}
	end := begin + 1
	for end < len(text) && text[end-1] != 0 && strings.IndexByte(ends, text[end]) >= 0 &&
		strings.IndexByte(text[begin:end], text[end]) < 0 {
		end++
	}
	return text[:begin], text[end:]
}

func isComment(line string) bool {
	line = strings.TrimLeft(line, whitespace)
	return strings.HasPrefix(line, "#") || strings.HasPrefix(line, ";")
}

// endsInEscape reports whether a text ends in a backslash that is not escaped itself.
func endsInEscape(text string) bool { return (len(text)-len(strings.TrimRight(text, `\`)))%2 == 1 }
