package draft

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/operator/archive"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
)

// archive takes what an archive has, as if the user had unpacked it.
func (d *draft) archive(ctx context.Context, source string) error {
	dir := filepath.Join(d.work, "archive")
	contents, err := archive.Unpack(ctx, source, dir, archive.ForBundle)
	if err := d.unpacked(contents, err); err != nil {
		return err
	}
	if contents.Single {
		return d.program(ctx, filepath.Join(dir, archive.SingleName))
	}
	dir = d.descend(dir)
	manifest := filepath.Join(dir, contract.ManifestName)
	if text, _ := readText(manifest); identityOf(text).Component != "" {
		return outcome.Guide("%q is a bundle, or the folder of one: promote it with 'sluice update -file', or unpack it",
			source)
	}
	if os.Remove(manifest) == nil {
		d.warn("left out: %s, for the bundle has its own. If the service reads it, give it another name",
			contract.ManifestName)
	}
	return d.folder(ctx, dir)
}

// unpacked tells how unpacking the source has ended.
func (d *draft) unpacked(contents archive.Contents, err error) error {
	if err != nil {
		return fmt.Errorf("unpacking %q: %w", d.request.Source, err)
	}
	if len(contents.LeftOut) > 0 {
		d.warn("left out: %s. A bundle has no devices or pipes, and no links that lead out of it",
			phrase.Some(contents.LeftOut, maxNamed))
	}
	return nil
}

// descend returns the folder in which an archive has all of its files, such as hello-1.2/.
func (d *draft) descend(dir string) string {
	for {
		entries, _ := os.ReadDir(dir)
		entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
			return clutter.MatchString(e.Name()) || strings.HasPrefix(e.Name(), "._")
		})
		if len(entries) != 1 || !entries[0].IsDir() || slices.Contains(systemFolders, entries[0].Name()) {
			return dir
		}
		d.named = cmp.Or(d.named, versionInName(entries[0].Name()))
		dir = filepath.Join(dir, entries[0].Name())
	}
}
