package draft

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/phrase"
)

// What a project's folder has beside its release. The user can copy any of it into the bundle's folder, where it stays.

// maxNamed is how many files one line names.
const maxNamed = 8

// clutter matches the names of what tools and editors leave.
var clutter = regexp.MustCompile(`^(\.(git|hg|svn|jj|github|gitignore|gitattributes|gitmodules|gitlab-ci\.yml|` +
	`dockerignore|editorconfig|idea|vscode|tox|nox|coverage|(mypy|pytest|ruff)_cache|DS_Store|sluice-from.*)|` +
	`__pycache__|__MACOSX|nohup\.out|db\.sqlite3|.+\.log|\..+\.sw[op]|.+~)$`)

// omissions are the files of a source that are left out.
type omissions struct{ secrets, clutter, samples, unread []string }

// omits reports whether a file or a folder of a tree is left out, and takes note of it.
func (o *omissions) omits(tree, rel string, isDir bool) bool {
	name := path.Base(rel)
	switch {
	case rel == ".":
		return false
	case bundle.LooksSecret(tree, rel):
		o.secrets = append(o.secrets, rel)
	case name == "__pycache__" && slices.Contains(o.clutter, name):
	case name == "__pycache__": // there are hundreds
		o.clutter = append(o.clutter, name)
	case clutter.MatchString(name) && !(isDir && path.Ext(name) == ".log"):
		o.clutter = append(o.clutter, rel)
	default:
		return false
	}
	return true
}

// sayOmitted names what was left out of the source.
func (d *draft) sayOmitted() {
	if secrets := d.omitted.secrets; len(secrets) > 0 {
		d.warn(`left out, because it looks secret and a bundle is not: %s. Declare what the service needs under "values" `+
			`in manifest.json, and give it with 'sluice set'. Copy what is no secret into the folder yourself`,
			strings.Join(secrets, ", "))
	}
	if len(d.omitted.clutter) > 0 {
		d.warn("left out, because it is no part of a release: %s", phrase.Some(d.omitted.clutter, 2*maxNamed))
	}
	if len(d.omitted.unread) > 0 {
		d.say("left out, because boxes would not read it from a bundle: %s", phrase.Some(d.omitted.unread, 2*maxNamed))
	}
	if len(d.omitted.samples) > 0 {
		d.say("left out, because systemd would not read it there: %s. To use such a unit, adapt its paths, and put it "+
			"into units/", phrase.Some(d.omitted.samples, maxNamed))
	}
}
