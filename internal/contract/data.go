package contract

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// maxFolders is how many folders a manifest can list whose data goes back.
const maxFolders = 16

// DataRetention is how long a box keeps a copy of the data.
const DataRetention = 7 * 24 * time.Hour

// Data says which data of its services goes back with a build: what their units name with StateDirectory=, and
// further folders. In JSON it is true, or a list of these folders.
type Data struct {
	Kept    bool
	Folders []string // absolute
}

// UnmarshalJSONFrom reads true or a list.
func (d *Data) UnmarshalJSONFrom(from *jsontext.Decoder) error {
	*d = Data{Kept: true}
	if from.PeekKind() == '[' {
		return json.UnmarshalDecode(from, &d.Folders)
	}
	token, err := from.ReadToken()
	if err == nil && token.Kind() != 't' {
		err = errors.New("it is neither")
	}
	return err
}

// MarshalJSONTo writes true or the list.
func (d Data) MarshalJSONTo(to *jsontext.Encoder) error {
	if len(d.Folders) == 0 {
		return to.WriteToken(jsontext.Bool(d.Kept))
	}
	return json.MarshalEncode(to, d.Folders)
}

// unkept are the places where no data can be kept: they are Sluice's own, are hidden from it, or go at a boot.
var unkept = []string{"/opt/sluice", "/data/sluice", "/etc", "/home", "/root", "/run", "/tmp", "/var/tmp", "/dev",
	"/proc", "/sys", "/usr", "/boot"}

// Unkept returns the place without data that a path is in; "" if it is in none.
func Unkept(at string) string {
	for _, place := range unkept {
		if Within(at, place) {
			return place
		}
	}
	return ""
}

// Within reports whether a clean path names a folder, or something in it.
func Within(at, folder string) bool { return at == folder || strings.HasPrefix(at, folder+"/") }

func (m Manifest) checkData() error {
	if !m.Data.Kept {
		return nil
	}
	if m.Component == "sluice" || m.Component == "box" {
		return fmt.Errorf("data: the component %s has none", m.Component)
	}
	if m.Data.Folders != nil && len(m.Data.Folders) == 0 {
		return errors.New("data lists no folder: true stands for what the units name with StateDirectory=")
	}
	if len(m.Data.Folders) > maxFolders {
		return fmt.Errorf("data: it lists %d folders, but the limit is %d", len(m.Data.Folders), maxFolders)
	}
	for i, f := range m.Data.Folders {
		if !path.IsAbs(f) || path.Clean(f) != f || strings.Count(f, "/") < 2 || len(f) > MaxPathLen ||
			strings.ContainsFunc(f, func(r rune) bool { return r < ' ' || r == 0x7f }) {
			return fmt.Errorf("data: %q must be the absolute and clean path of a folder, and not one at the top", clip(f))
		}
		if place := Unkept(f); place != "" {
			return fmt.Errorf("data: %q can't be kept, because it is in %s", f, place)
		}
		in := func(above string) bool { return Within(f, above) }
		if slices.ContainsFunc(slices.Concat(m.Data.Folders[:i], m.Data.Folders[i+1:]), in) {
			return fmt.Errorf("data: %q is listed twice, or is in another folder of the list", f)
		}
	}
	return nil
}
