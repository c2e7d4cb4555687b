package draft

import (
	"cmp"
	"context"
	"path/filepath"
	"regexp"
	"strings"

	"sluice/internal/operator/archive"
)

// ofDebian matches what it adds to a version.
var ofDebian = regexp.MustCompile(`([+~.](dfsg|ds)[0-9.]*)?(-[^-]+)?$`)

// deb takes a Debian package apart. Its scripts run neither here nor on boxes.
func (d *draft) deb(ctx context.Context, source string) error {
	control, data := filepath.Join(d.work, "control"), filepath.Join(d.work, "package")
	if err := d.unpacked(archive.UnpackDeb(ctx, source, control, data, archive.ForBundle)); err != nil {
		return err
	}
	fields, _ := readText(filepath.Join(control, "control"))
	// The program does not know what Debian adds. But there a new revision is another build, which needs another version.
	full := field(fields, "Version")
	full = full[strings.Index(full, ":")+1:] // without the epoch
	d.text = ofDebian.ReplaceAllString(full, "")
	d.version = cmp.Or(d.version, inVersion(full))
	d.scripts = readScripts(control)
	if needs := strings.Trim(field(fields, "Pre-Depends")+", "+field(fields, "Depends"), ", "); needs != "" {
		d.say("boxes must have what the package depends on: %s", needs)
	}
	return d.tree(ctx, data)
}

// field returns a field of a control file as one line (deb822(5)).
func field(control, name string) string {
	found := regexp.MustCompile(`(?mi)^` + name + `:(.*(?:\n[ \t].*)*)`).FindStringSubmatch(control)
	if found == nil {
		return ""
	}
	return strings.Join(strings.Fields(found[1]), " ")
}
