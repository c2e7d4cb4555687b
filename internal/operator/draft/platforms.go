package draft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/outcome"
)

// A folder makes a bundle for each folder of its platforms.d/. That has all other files, and those of its platform.

// Platforms returns the platforms that a folder has files for; none if it makes one bundle, as it is.
func Platforms(dir string) (platforms []contract.Platform, _ error) {
	entries, _ := os.ReadDir(filepath.Join(dir, platformsFolder))
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		platform, err := contract.Parse[contract.Platform](e.Name())
		if err != nil || !e.IsDir() {
			return nil, outcome.Usage("%q is no folder of a platform, such as linux-amd64: move it out of %s/", e.Name(),
				platformsFolder)
		}
		platforms = append(platforms, platform)
	}
	o := readOrigin(dir)
	if o.Digest == "" && exists(filepath.Join(dir, stampFile)) { // the checks of an image would be left out
		return nil, outcome.Usage("%q can't be read: put it back as 'sluice bundle -from' has written it",
			filepath.Join(dir, container.SourceFile))
	}
	if o.Digest != "" && (len(platforms) == 0 || !o.isUnpackedIn(dir)) {
		return nil, outcome.Guide("%q lacks the image that its %s names, or has another one: run 'sluice bundle -from IMAGE "+
			"%[1]s'", dir, container.SourceFile)
	}
	return platforms, nil
}

// OnPlatform calls do with the build of one platform, in a temporary folder. version is that of the bundle; "" for the
// manifest's own.
func OnPlatform(ctx context.Context, dir string, platform contract.Platform, version contract.Version,
	do func(view string, m contract.Manifest) error) error {
	work, err := newWorkplace(dir, true)
	if err != nil {
		return err
	}
	defer work.remove()
	view := &draft{dir: filepath.Join(work.dir, "bundle")}
	for _, from := range []string{dir, filepath.Join(dir, platformsFolder, string(platform))} {
		if err := view.share(ctx, from); err != nil {
			return err
		}
	}
	m, err := bundle.ReadFor(platform, view.dir)
	m.Version = cmp.Or(version, m.Version)
	if o := readOrigin(dir); err == nil && o.Digest != "" {
		view.name = string(m.Component)
		if err = view.checkImageUnits(m, o); err == nil {
			m, err = view.tieToVersion(m, o)
		}
	}
	if err == nil {
		err = do(view.dir, m)
	}
	if err != nil && ctx.Err() != nil {
		return outcome.Stopped
	}
	if err != nil {
		return renamed{err, view.dir, dir}
	}
	return nil
}

// share adds the files of a folder, without copying them where the file system has hard links.
func (d *draft) share(ctx context.Context, from string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(rel string, e fs.DirEntry, err error) error {
		source, target := filepath.Join(from, rel), filepath.Join(d.dir, rel)
		switch {
		case err != nil || ctx.Err() != nil:
			return cmp.Or[error](err, outcome.Stopped)
		case rel == platformsFolder || bundle.IsBookkeeping(rel) || bundle.IsFinderFile(contract.Here(), source):
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		case e.IsDir():
			return makeFolder(target)
		case e.Type() == fs.ModeSymlink:
			text, err := os.Readlink(source)
			return errors.Join(err, os.Symlink(text, target))
		}
		err = os.Link(source, target)
		if errors.Is(err, fs.ErrExist) {
			return outcome.Usage("%q is also there for all platforms: remove one of them", source)
		}
		if info, unknown := e.Info(); err != nil && unknown == nil && info.Mode().IsRegular() {
			return d.copy(source, rel, info.Mode())
		}
		return err
	})
}

// releaseFile has the version of a bundle, if its origin has another one.
const releaseFile = container.Folder + "release"

// tieToVersion sees to it that each release of an image restarts it. A container runs from the set of its release,
// which the box removes two releases later.
func (d *draft) tieToVersion(m contract.Manifest, o origin) (contract.Manifest, error) {
	if m.Version == o.Version {
		return m, nil
	}
	version := m.Version
	if err := d.write(strings.NewReader(fmt.Sprintln(version)), releaseFile, 0o644); err != nil {
		return m, err
	}
	m, err := bundle.ReadFor(m.Platform, d.dir)
	m.Version = version
	return m, err
}

// A renamed is an error that speaks of the user's folder in the place of a temporary one.
type renamed struct {
	error
	temporary, folder string
}

func (r renamed) Error() string { return strings.ReplaceAll(r.error.Error(), r.temporary, r.folder) }
func (r renamed) Unwrap() error { return r.error }
