package console

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/ui/change"
)

// maxForm is the most bytes of a form, without its files. A byte of a secret takes up to three.
const maxForm = 4 * contract.MaxSecret

// partCost is how many bytes a part of a form counts for, beside its name and its text: empty ones take memory, too.
const partCost = 16

var errLongForm = refuse(http.StatusBadRequest, "The form has more than %d bytes beside its files.", maxOrder)

// readForm hands over the fields of a form in their order. It keeps its files as uploads, unless file is nil.
func (c *Console) readForm(w http.ResponseWriter, r *http.Request, who visitor, field func(name, value string),
	file func(change.Upload)) error {
	control := http.NewResponseController(w)
	defer func() { _ = control.SetReadDeadline(time.Time{}) }()
	_ = control.SetReadDeadline(time.Now().Add(c.stall))
	r.Body = http.MaxBytesReader(w, r.Body, maxUploads*c.MaxUpload+maxForm)
	parts, err := r.MultipartReader()
	if err != nil {
		text, err := io.ReadAll(io.LimitReader(r.Body, maxForm+1))
		if err != nil {
			return refuse(http.StatusBadRequest, "The form did not arrive whole.")
		}
		if len(text) > maxForm {
			return refuse(http.StatusRequestEntityTooLarge, "The form has more than %d bytes.", maxForm)
		}
		for pair := range strings.SplitSeq(string(text), "&") { // in their order
			name, value, _ := strings.Cut(pair, "=")
			name, nerr := url.QueryUnescape(name)
			value, verr := url.QueryUnescape(value)
			if nerr != nil || verr != nil {
				return refuse(http.StatusBadRequest, "This is no form.")
			}
			field(name, value)
		}
		return nil
	}
	for left := maxOrder; ; {
		_ = control.SetReadDeadline(time.Now().Add(c.stall)) // that of a file has ended with it
		part, err := parts.NextPart()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return refuse(http.StatusBadRequest, "The file did not arrive whole, or has more than %d bytes.", c.MaxUpload)
		}
		if left -= partCost + len(part.FormName()) + len(part.FileName()); left < 0 {
			return errLongForm
		}
		if file != nil && (part.FormName() == "file" || part.FormName() == "uploads") {
			if part.FileName() == "" { // none was chosen
				continue
			}
			size := c.MaxUpload // nobody says how long it is, but it is shorter than the form
			if r.ContentLength >= 0 {
				size = min(size, r.ContentLength)
			}
			id, err := c.keep(w, who, part, size)
			if err != nil {
				return err
			}
			file(change.Upload{ID: id, Name: harmless(part.FileName())})
			continue
		}
		text, err := io.ReadAll(io.LimitReader(part, int64(left)+1))
		if err != nil {
			return refuse(http.StatusBadRequest, "The form did not arrive whole.")
		}
		if left -= len(text); left < 0 {
			return errLongForm
		}
		field(part.FormName(), string(text))
	}
}

// readFields reads a form that has no files.
func (c *Console) readFields(w http.ResponseWriter, r *http.Request, who visitor) (url.Values, error) {
	fields := url.Values{}
	return fields, c.readForm(w, r, who, fields.Add, nil)
}

// dropAll drops the files of a form that no job has taken: they would count against the next try.
func (c *Console) dropAll(who visitor, files []change.Upload) {
	for _, file := range files {
		c.drop(who, file.ID)
	}
}
