package unit

import (
	"regexp"
	"strings"

	"sluice/internal/plaintext"
)

// A Line is one of sysusers.d(5) or tmpfiles.d(5).
type Line struct {
	Kind     string // with its modifiers, such as L+
	Name     string // of an account, or a path; without its quotes
	Argument string // of tmpfiles.d: where a link leads to, or what is copied
}

// lineForm matches a line. The argument is all that follows the sixth column, and systemd reads no quotes there.
var lineForm = regexp.MustCompile(`^([^#\s]\S*)\s+("[^"]+"|'[^']+'|[^"'\s]\S*)((\s+\S+){4}\s+(.+)|\s.*|)$`)

func parseLine(text string) (l Line, ok bool) {
	m := lineForm.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return l, false
	}
	return Line{m[1], strings.Trim(m[2], `"'`), m[5]}, true
}

// Lines returns the lines of a fragment of sysusers.d(5) or tmpfiles.d(5). It leaves out what has no name.
func Lines(fragment []byte) (out []Line) {
	for text := range strings.Lines(string(plaintext.Clean(fragment))) {
		if l, ok := parseLine(text); ok {
			out = append(out, l)
		}
	}
	return out
}

// Users returns the accounts that a fragment of sysusers.d(5) makes.
func Users(fragment []byte) (names []string) {
	for _, l := range Lines(fragment) {
		if l.Kind[0] == 'u' {
			names = append(names, l.Name)
		}
	}
	return names
}

// Plain reports whether the name means itself. Only systemd knows what a specifier, a pattern or an escape stands for.
func (l Line) Plain() bool { return !strings.ContainsAny(l.Name, `%*?["'\`) }
