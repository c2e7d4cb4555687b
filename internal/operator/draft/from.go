// Package draft makes the folder of a bundle of what somebody has: a container image, a program, an archive, a Debian
// package or a folder with files. What it writes are guesses, for a person to edit. It merges a newer release into such
// a folder, and keeps the edits. Package bundle checks and packs the folder.
package draft

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/archive"
	"sluice/internal/operator/image"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
)

// A Request says what a folder is to be made of.
type Request struct {
	Source  string           // as the operator has named it
	Folder  string           // which is made, or updated; "": named after the source
	Version contract.Version // of the bundle; "" to find it out
	Repack  *bool            // jars and zip files; nil: only a source that is a jar
	Image   ImageOptions
}

// A Result is what From has to say, a line each.
type Result struct {
	Folder   string
	Updated  bool     // the folder was there already
	Guesses  []string // without those that were said when it was last made or updated
	Warnings []string // what was left out, and what became of the user's edits
}

// From writes the folder of a bundle: the files of the source, a manifest and units. If the folder is there already,
// it keeps what the user has changed. If it fails, there is no new folder, and no edit is lost.
func From(ctx context.Context, request Request) (Result, error) {
	return fromOn(ctx, contract.Here(), &durable.Disk{}, request)
}

// fromOn is From on a machine of a platform.
func fromOn(ctx context.Context, host contract.Platform, disk *durable.Disk, request Request) (Result, error) {
	d := &draft{version: string(request.Version), host: host, platform: host, moved: map[string]string{},
		defaults: map[string]string{}}
	name, _ := filepath.Abs(request.Source) // "." has no name
	if image.Is(request.Source) {
		var err error
		if d.source, err = image.Open(ctx, request.Source, filepath.Dir(filepath.Clean(request.Folder))); err != nil {
			if ctx.Err() != nil {
				err = outcome.Stopped
			}
			return Result{}, err
		}
		defer d.source.Close()
		name = d.source.Name
	} else if len(request.Image.Platforms) > 0 || request.Image.Network != "" {
		return Result{}, outcome.Usage("-platform and -network are for container images, and %q is none", request.Source)
	}
	request.Folder = filepath.Clean(cmp.Or(request.Folder, NameOf(name)+FolderSuffix))
	d.request = request
	updated, err := d.inspectFolder()
	if err != nil {
		return Result{}, err
	}
	work, err := newWorkplace(request.Folder, updated)
	if err != nil {
		return Result{}, err
	}
	defer work.remove()
	d.work = work.dir
	d.dir = filepath.Join(work.dir, "bundle")
	var fresh record
	if err = d.fill(ctx); err == nil {
		err = d.repack(ctx)
	}
	if err == nil {
		d.sayOmitted()
		fresh, err = d.generated(ctx)
	}
	switch {
	case ctx.Err() != nil: // no program could tell its version
		err = outcome.Stopped
	case err != nil:
	case updated:
		err = d.update(ctx, disk, fresh)
	default:
		if err = fresh.write(disk, d.dir); err == nil {
			err = disk.Rename(d.dir, request.Folder)
		}
	}
	return Result{Folder: request.Folder, Updated: updated, Guesses: d.said, Warnings: d.warned}, err
}

// inspectFolder finds out whether the user's folder exists, and which component it is for.
func (d *draft) inspectFolder() (exists bool, _ error) {
	source, folder := d.request.Source, d.request.Folder
	entries, err := os.ReadDir(folder)
	if exists = err == nil; !exists && !errors.Is(err, fs.ErrNotExist) {
		return false, outcome.Usage("%q can't be the folder of a bundle: %w", folder, errors.Unwrap(err))
	}
	manifest := filepath.Join(folder, contract.ManifestName)
	data, err := durable.ReadFile(manifest, contract.MaxManifest)
	if err == nil {
		// Its mistakes are named before anything changes.
		if _, err := contract.Spoken.DecodeRecipe(data, d.host); err != nil {
			return false, contract.In(manifest, err)
		}
		d.last = identityOf(string(data))
	} else if !userfile.Exists(filepath.Join(folder, recordFile)) &&
		slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !bundle.IsBookkeeping(e.Name()) }) {
		return false, outcome.Guide("there is a %q already, and it has no %s: name a new folder, as in 'sluice bundle "+
			"-from %s NAME'", folder, contract.ManifestName, source)
	}
	name, err := contract.Parse[contract.Component](cmp.Or(d.last.Component, NameOf(folder)))
	if err != nil {
		return false, outcome.Guide("%w. The folder's name is that of the component: 'sluice bundle -from %s NAME'", err,
			source)
	}
	d.name = string(name)
	in, _ := filepath.Abs(source)
	if to, err := filepath.Abs(folder); err != nil || strings.HasPrefix(to, in+"/") { // it would copy itself
		return false, outcome.Guide("%q would be in %q itself: choose another place, such as 'sluice bundle -from "+
			"%[2]s ../%[3]s'", folder, source, string(name)+FolderSuffix)
	} else if to == in {
		return false, outcome.Guide("%q can't be made of itself: to pack it, run 'sluice bundle %[1]s'", folder)
	}
	return exists, nil
}

// fill writes all files of the draft, as the kind of its source demands.
func (d *draft) fill(ctx context.Context) error {
	source := d.request.Source
	switch st, err := os.Stat(source); {
	case d.source != nil:
		return d.image(ctx, d.source)
	case err != nil && !strings.ContainsAny(source, "._"):
		return outcome.Usage("there is no %q. For an image in a registry, add its tag, as in %[1]s:latest", source)
	case err != nil:
		return outcome.Usage("there is no %q", source)
	case st.IsDir():
		return d.folder(ctx, source)
	case !st.Mode().IsRegular():
		return outcome.Usage("%q is neither a file nor a folder: save it in a file first", source)
	case bundle.Begins(source, archive.DebMagic):
		return d.deb(ctx, source)
	case path.Ext(source) != jar && archive.Is(source):
		return d.archive(ctx, source)
	default:
		return d.program(ctx, source)
	}
}
