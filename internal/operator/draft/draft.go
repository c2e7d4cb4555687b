package draft

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/operator/image"
	"sluice/internal/unit"
)

// A draft is a folder in the making, of what somebody has.
type draft struct {
	request  Request
	last     identity // of the manifest in the user's folder, if that is there already
	work     string   // for what is needed on the way, and is then removed
	dir      string   // where it is made
	name     string
	version  string            // which the operator or the package says; "" if only the program can tell
	text     string            // how the program prints that
	named    string            // the version in the name of an archive's folder
	host     contract.Platform // of this machine
	platform contract.Platform // of the program; that of this machine if there is none
	start    string            // the command line of the unit that it has written
	defaults map[string]string // of the variables in that

	source         *image.Image // nil for any other source
	keepsPlatforms bool         // the user's folder has that image already

	scripts    *scripts          // of a Debian package; nil for any other source
	virtualenv string            // the one of the source whose packages are taken
	moved      map[string]string // paths of the package, and where they are on a box
	commands   map[string]bool   // the files that its units run, as belowUsr has them
	omitted    omissions

	said   []string // what was guessed
	warned []string
}

// say tells of a guess. An update does not repeat what was said last time.
func (d *draft) say(form string, args ...any) {
	if text := fmt.Sprintf(form, args...); !slices.Contains(d.said, text) {
		d.said = append(d.said, text)
	}
}

// warn tells of something each time.
func (d *draft) warn(form string, args ...any) {
	if text := fmt.Sprintf(form, args...); !slices.Contains(d.warned, text) {
		d.warned = append(d.warned, text)
	}
}

// at is where a file of the bundle is on a box.
func (d *draft) at(rel string) string {
	return path.Join(layout.Root("/").Path(layout.Current, d.name), rel)
}

func (d *draft) copy(from, rel string, mode fs.FileMode) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	return d.write(in, rel, mode)
}

func (d *draft) write(in io.Reader, rel string, mode fs.FileMode) error {
	at := filepath.Join(d.dir, filepath.FromSlash(rel))
	if err := makeFolder(filepath.Dir(at)); err != nil {
		return err
	}
	out, err := os.OpenFile(at, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Chmod(mode), out.Close()) // whatever the umask
}

// link writes a link from one place of the bundle to another.
func (d *draft) link(at, to string) error {
	text, err := filepath.Rel(path.Dir(at), to)
	name := filepath.Join(d.dir, filepath.FromSlash(at))
	return errors.Join(err, makeFolder(filepath.Dir(name)), os.Symlink(text, name))
}

// read returns a small file of the bundle.
func (d *draft) read(rel string) ([]byte, error) {
	return durable.ReadFile(filepath.Join(d.dir, filepath.FromSlash(rel)), unit.MaxFile)
}

// edit changes the text of a file of the bundle, which keeps its mode.
func (d *draft) edit(rel string, change func(string) string) error {
	name := filepath.Join(d.dir, filepath.FromSlash(rel))
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	return os.WriteFile(name, []byte(change(string(data))), 0o644)
}

// makeFolder makes a folder that everybody can enter, whatever the umask: a confined program runs as somebody else.
func makeFolder(dir string) error {
	if exists(dir) {
		return nil
	}
	return cmp.Or(makeFolder(filepath.Dir(dir)), os.Mkdir(dir, 0o755), os.Chmod(dir, 0o755))
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

func hasFiles(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return len(entries) > 0
}
