package contract

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// Limits of what a build needs.
const (
	maxNeeds  = 4 * MaxComponents // components; more than a box can follow
	maxNeeded = 1024              // versions of one
)

// OneOf are the versions of another component that a build runs with. None means any version.
type OneOf []Version

// Has reports whether a version is among them.
func (v OneOf) Has(version Version) bool { return len(v) == 0 || slices.Contains(v, version) }

func (v OneOf) String() string {
	if len(v) == 0 {
		return "in any version"
	}
	words := make([]string, len(v))
	for i := range v {
		words[i] = string(v[i])
	}
	return strings.Join(words, " or ")
}

// MarshalJSONTo writes one version as a string: manifest 1.0 has no lists.
func (v OneOf) MarshalJSONTo(e *jsontext.Encoder) error {
	if len(v) == 1 {
		return json.MarshalEncode(e, v[0])
	}
	return json.MarshalEncode(e, []Version(v))
}

// UnmarshalJSONFrom reads one version, or a list of them.
func (v *OneOf) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if d.PeekKind() == '[' {
		return json.UnmarshalDecode(d, (*[]Version)(v))
	}
	*v = make(OneOf, 1)
	return json.UnmarshalDecode(d, &(*v)[0])
}

// listed is the version of a manifest that has lists of versions.
var oneOfType, listed = reflect.TypeFor[OneOf](), Step{1, 1}

func (m Manifest) checkNeeds() error {
	for name, versions := range m.Needs {
		if name == m.Component {
			return Blame(errors.New("a component that needs itself is never installed: leave it out"), "needs", name)
		}
		for i, v := range versions {
			if slices.Contains(versions[:i], v) {
				return Blame(fmt.Errorf("%q is there twice: leave one out", v), "needs", name, i)
			}
		}
	}
	return nil
}

// checkReload checks what a service can read anew: files of the bundle, and components that it needs.
func (m Manifest) checkReload(r Restart, files Index) error {
	for i, in := range r.Reload {
		file := files.Has(in)
		_, needed := m.Needs[Component(in)]
		switch {
		case !file && !needed:
			return Blame(fmt.Errorf("%q is neither a file of the bundle nor a component in needs: correct the name",
				clip(in)), i)
		case strings.HasPrefix(in, UnitsFolder):
			return Blame(fmt.Errorf("%q is a unit file, and a service has to start again for that: leave it out", in), i)
		}
	}
	return nil
}
