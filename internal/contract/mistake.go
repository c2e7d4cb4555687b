package contract

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"reflect"
	"regexp"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"sluice/internal/plaintext"
)

// A Mistake is what is wrong in a text that a person may have written, and in which line.
type Mistake struct {
	Line int // the first is 1
	Err  error
}

func (m *Mistake) Error() string { return fmt.Sprintf("line %d: %s", m.Line, m.Err) }
func (m *Mistake) Unwrap() error { return m.Err }

// In names the file in which an error is, and the line, if it is a Mistake.
func In(file string, err error) error {
	var m *Mistake
	if errors.As(err, &m) {
		return fmt.Errorf("%s, line %d: %w", file, m.Line, m.Err)
	}
	return fmt.Errorf("%s: %w", file, err)
}

// A Fault is what is wrong with one member of a document that can be read.
type Fault struct {
	At  jsontext.Pointer
	Err error
}

func (f *Fault) Error() string { return place(f.At) + ": " + f.Err.Error() }
func (f *Fault) Unwrap() error { return f.Err }

// Blame returns err as a Fault of a member. Its place has names, and the numbers of items of lists. An
// error that is one already only gets a longer place.
func Blame(err error, member ...any) error {
	if err == nil {
		return nil
	}
	var at jsontext.Pointer
	for _, m := range member {
		at = at.AppendToken(fmt.Sprint(m))
	}
	if f, ok := err.(*Fault); ok {
		return &Fault{at + f.At, f.Err}
	}
	return &Fault{at, err}
}

// Locate returns a Fault of a document as a Mistake, which names the line. If the member is missing, that
// is where the object begins that should have it.
func Locate(data []byte, err error) error {
	var f *Fault
	if !errors.As(err, &f) {
		return err
	}
	data = plaintext.Clean(data) // as DecodeRecipe has read it
	d := jsontext.NewDecoder(bytes.NewBuffer(data))
	for line, best := 1, -1; ; {
		begin := next(d)
		if _, rerr := d.ReadToken(); rerr != nil { // the end
			return &Mistake{line, f}
		}
		if at := d.StackPointer(); len(at) > best && strings.HasPrefix(string(f.At)+"/", string(at)+"/") {
			line, best = 1+bytes.Count(data[:begin], []byte("\n")), len(at)
		}
	}
}

// misplaced is an error at a byte of a document.
type misplaced struct {
	offset int64
	error
}

// lastComma matches a comma behind the last item of a list or an object.
var lastComma = regexp.MustCompile(`^,\s*([]}])`)

// mistake returns an error of the decoder as a Mistake. The JSON library speaks of Go's types and of
// bytes, which tell nothing to whoever has written the document.
func mistake(data []byte, err error) error {
	at := misplaced{0, err}
	var syntax *jsontext.SyntacticError
	var meaning *json.SemanticError
	switch {
	case errors.As(err, &at):
	case errors.As(err, &meaning):
		at = misplaced{meaning.ByteOffset, fmt.Errorf("%s: %w", place(meaning.JSONPointer), meaning.Err)}
		if want, kinds := wanted(meaning.GoType); meaning.Err == nil || !strings.ContainsRune(kinds, rune(meaning.JSONKind)) {
			at.error = fmt.Errorf("%s must be %s", place(meaning.JSONPointer), want)
		}
	case errors.As(err, &syntax):
		at = misplaced{syntax.ByteOffset, fmt.Errorf("this is not JSON: %w", syntax.Err)}
	}
	n := min(max(int(at.offset), 0), len(data))
	before, after := bytes.TrimSpace(data[:n]), data[n:]
	switch {
	case len(bytes.TrimSpace(data)) == 0:
		at.error = errors.New("it is empty")
	case syntax == nil:
	case errors.Is(err, jsontext.ErrDuplicateName):
		at.error = fmt.Errorf("%s is there twice", place(syntax.JSONPointer))
	case errors.Is(err, io.ErrUnexpectedEOF):
		at.error = errors.New("it ends too early: a quote or a bracket is not closed")
	case lastComma.Match(after):
		at.error = fmt.Errorf("there is a comma too many before %q", lastComma.FindSubmatch(after)[1])
	case bytes.IndexAny(after, "/#") == 0:
		at.error = errors.New("JSON has no comments: remove this one")
	case bytes.IndexAny(after, "'“”„‘’") == 0:
		at.error = errors.New(`JSON has only one kind of quotes: type " in the place of these`)
	case strings.Contains(syntax.Err.Error(), "(expecting ',' or") && !bytes.HasSuffix(before, []byte(",")):
		at.error = errors.New("a comma is missing before this, or a bracket is not closed")
	case bytes.HasSuffix(before, []byte(",")) && bytes.IndexAny(after, "]}") == 0:
		at.error = fmt.Errorf("there is a comma too many before %q", after[:1])
	}
	return &Mistake{1 + bytes.Count(data[:n], []byte("\n")), at.error}
}

// place writes where a value stands in a document, as units.restart[0].unit.
func place(at jsontext.Pointer) string {
	var out strings.Builder
	for name := range at.Tokens() {
		switch {
		case name != "" && strings.Trim(name, "0123456789") == "":
			fmt.Fprintf(&out, "[%s]", name)
		case out.Len() > 0:
			out.WriteString("." + name)
		default:
			out.WriteString(name)
		}
	}
	return cmp.Or(clip(out.String()), "the document")
}

// wanted says what a value of a type must look like, and of which kinds of JSON it can be.
func wanted(t reflect.Type) (words, kinds string) {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case t == nil:
		return "something else", ""
	case t == reflect.TypeFor[Data]():
		return "true, or a list of folders", "t["
	case reflect.PointerTo(t).Implements(textType):
		return "a text in quotes", `"`
	}
	switch t.Kind() {
	case reflect.String:
		return "a text in quotes", `"`
	case reflect.Bool:
		return "true or false", "tf"
	case reflect.Int, reflect.Int64:
		return "a whole number", ""
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "base64 in quotes", ""
		}
		return "a list, as [ … ]", "["
	}
	return "an object, as { … }", "{"
}
