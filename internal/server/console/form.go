package console

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"

	"sluice/internal/consoleapi"
)

// maxForm is the most bytes of a form, without its file.
const maxForm = 16 << 10

// form reads a command from a form. Its fields are "arg", "rest" of the last of these, a "line" as for a shell, flags
// with their names, and a "file".
func (c *Console) form(w http.ResponseWriter, r *http.Request, who visitor) (consoleapi.Order, error) {
	o := consoleapi.Order{Terminal: [3]bool{true, false, false}, Plain: true, URL: "https://" + r.Host + "/" + who.fleet}
	field := func(name, value string) {
		switch {
		case name == "arg":
			o.Args = append(o.Args, value)
		case name == "rest" && len(o.Args) > 0:
			o.Args[len(o.Args)-1] += value
		case name == "line":
			if o.Args = words(value); len(o.Args) > 0 && o.Args[0] == "sluice" {
				o.Args = o.Args[1:]
			}
		case strings.HasPrefix(name, "-"):
			o.Args = append(o.Args, name+"="+value)
		}
	}
	r.Body = http.MaxBytesReader(w, r.Body, c.MaxUpload+maxForm)
	parts, err := r.MultipartReader()
	if err != nil {
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		text, err := io.ReadAll(r.Body)
		if err != nil {
			return o, refuse(http.StatusBadRequest, "The form did not arrive whole.")
		}
		for pair := range strings.SplitSeq(string(text), "&") { // in their order
			name, value, _ := strings.Cut(pair, "=")
			name, nerr := url.QueryUnescape(name)
			value, verr := url.QueryUnescape(value)
			if nerr != nil || verr != nil {
				return o, refuse(http.StatusBadRequest, "This is no form.")
			}
			field(name, value)
		}
		return o, nil
	}
	for {
		part, err := parts.NextPart()
		if errors.Is(err, io.EOF) {
			return o, nil
		}
		if err != nil {
			return o, refuse(http.StatusBadRequest, "The file did not arrive whole, or has more than %d bytes.", c.MaxUpload)
		}
		if part.FormName() == "file" {
			size := c.MaxUpload // nobody says how long it is, but it is shorter than the form
			if r.ContentLength >= 0 {
				size = min(size, r.ContentLength)
			}
			id, err := c.keep(w, who, part, size)
			if err != nil {
				return o, err
			}
			o.Args = append(o.Args, "-file", consoleapi.UploadPrefix+id+"/"+part.FileName())
			continue
		}
		text, err := io.ReadAll(io.LimitReader(part, maxForm))
		if err != nil {
			return o, refuse(http.StatusBadRequest, "The form did not arrive whole.")
		}
		field(part.FormName(), string(text))
	}
}

// words splits a line as a shell does, for what stands in quotes. It returns nothing if a quote stays open.
func words(line string) (out []string) {
	var word strings.Builder
	quote, open := rune(0), false
	for _, r := range line + " " {
		switch {
		case r == quote:
			quote = 0
		case quote == 0 && (r == '\'' || r == '"'):
			quote, open = r, true
		case quote == 0 && (r == ' ' || r == '\t'):
			if open || word.Len() > 0 {
				out = append(out, word.String())
			}
			word.Reset()
			open = false
		default:
			word.WriteRune(r)
		}
	}
	if quote != 0 {
		return nil
	}
	return out
}
