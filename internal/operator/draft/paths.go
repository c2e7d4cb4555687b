package draft

import (
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/durable"
	"sluice/internal/unit"
)

// inPackage matches the paths in a unit.
var inPackage = regexp.MustCompile(`/[A-Za-z0-9_.@+/-]+`)

// systemFolders are those that many packages share.
var systemFolders = []string{"usr", "local", "bin", "etc", "lib", "libexec", "sbin", "share", "default", "init.d",
	"cron.daily", "systemd", "system"}

// onBox returns a text that names the files of a package as boxes have them.
func (d *draft) onBox(text string) string {
	return inPackage.ReplaceAllStringFunc(text, func(at string) string {
		for _, old := range []string{at, "/usr" + at} { // /lib and /bin are links to those below /usr
			if to, moved := d.moved[old]; moved {
				return to
			}
			if slices.Contains(systemFolders, path.Base(old)) {
				continue // of which the package has a part
			}
			for from, to := range d.moved { // a folder
				if below, is := strings.CutPrefix(from, strings.TrimSuffix(old, "/")+"/"); is && strings.HasSuffix(to, "/"+below) {
					return strings.TrimSuffix(to, "/"+below) + at[len(strings.TrimSuffix(at, "/")):]
				}
			}
		}
		return at
	})
}

// configuration has the files that a command line or a variable names find others where boxes have them.
func (d *draft) configuration(text string) error {
	for _, at := range inPackage.FindAllString(text, -1) {
		rel, ours := strings.CutPrefix(at, d.at("")+"/")
		if !ours || !strings.HasPrefix(rel, "etc/") || !filepath.IsLocal(rel) { // nor a file of this machine
			continue
		}
		data, err := durable.ReadFile(filepath.Join(d.dir, filepath.FromSlash(rel)), unit.MaxFile)
		if err != nil || slices.Contains(data, 0) {
			continue
		}
		if d.onBox(string(data)) != string(data) {
			d.say("%s names the files of the bundle now, where it named those that a box may have in /etc and /usr", rel)
		}
		if err := d.edit(rel, d.onBox); err != nil {
			return err
		}
	}
	return nil
}
