package surface

import (
	"slices"
	"strings"
)

// breaks returns how today's listing breaks the promise of a released one: a line of the release after "missing", or a
// line of today after "new".
func breaks(release, today listing) []string {
	var found []string
	for line := range release {
		if !today[line] && !strings.HasPrefix(line, "reserved ") { // a name may become free
			found = append(found, "missing "+line)
		}
	}
	for _, name := range today.after("reserved ") {
		if !release["reserved "+name] {
			found = append(found, "new reserved "+name)
		}
	}
	for _, d := range documents {
		found = append(found, newMembers(d, release, today)...)
	}
	slices.Sort(found)
	return found
}

// newMembers returns the members that keep a release and today's build from reading each other's document. Both decode
// strictly. So a new member must be optional, and come with a schema version that the release refuses as too new.
func newMembers(d document, release, today listing) []string {
	prefix := "document " + d.name + " "
	released := map[string]bool{}
	for _, line := range release.after(prefix) {
		released[strings.Fields(line)[0]] = true
	}
	if len(released) == 0 {
		return nil
	}
	var found []string
	for _, line := range today.after(prefix) {
		path := strings.Fields(line)[0]
		parent := path[:strings.LastIndex(path, ".")]
		if released[path] || !isNamed(path) || parent != "" && !released[parent] { // what is in a new member is free
			continue
		}
		_, version, versioned := strings.Cut(line, " optional since ")
		schema := "schema " + d.ladder + " " + version
		if !versioned || release[schema] || !today[schema] {
			found = append(found, "new "+prefix+line)
		}
	}
	return found
}
