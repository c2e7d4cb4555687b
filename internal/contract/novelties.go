package contract

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
)

// NoveltiesSince is the minor of the manifest that allows what Novelties lists.
var NoveltiesSince = Step{1, 2}

// Novelties lists what a manifest has in its old members that boxes before NoveltiesSince refuse or misread. A tag
// can only say that of a new member.
func (m Manifest) Novelties() []string {
	var out []string
	for _, name := range slices.Sorted(maps.Keys(m.Values)) {
		if text := m.Values[name].Default; text != nil && *text == "" {
			out = append(out, "the empty default of "+name)
		}
	}
	note := func(path string) {
		if strings.ContainsFunc(path, isWideSpace) {
			out = append(out, fmt.Sprintf("the unusual space in %q", path))
		}
	}
	for _, f := range m.Files {
		note(f.Path)
	}
	for _, at := range slices.Sorted(maps.Keys(m.Links)) {
		note(at)
	}
	return out
}

// isWideSpace reports whether a character is a visible space other than that of ASCII. macOS has one in the name of
// each screenshot.
func isWideSpace(c rune) bool { return c > unicode.MaxASCII && unicode.Is(unicode.Zs, c) }

// withoutNovelties reads a manifest of an earlier minor as boxes of that minor do.
func (m *Manifest) withoutNovelties() error {
	for name, v := range m.Values {
		if v.Default != nil && *v.Default == "" {
			v.Default = nil
			m.Values[name] = v
		}
	}
	if uses := m.Novelties(); len(uses) > 0 {
		return fmt.Errorf("%s came with manifest %s, the document says that it is %s", clip(uses[0]), NoveltiesSince,
			m.Schema)
	}
	return nil
}
