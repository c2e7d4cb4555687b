package draft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"sluice/internal/bundle"
	"sluice/internal/durable"
	"sluice/internal/operator/archive"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
)

// minOffered is how many deflated bytes a folder must have, before it is worth telling of -repack.
const minOffered = 1 << 20

// Repack stores the entries of the jars and zip files in a folder, if that is wanted. If nobody has said whether it is,
// it only offers that. It returns what there is to say. A file that can't be repacked stays as it is.
func Repack(ctx context.Context, dir string, wanted *bool) (said []string, _ error) {
	switch {
	case !exists(filepath.Join(dir, recordFile)):
		return repackFolder(ctx, dir, wanted)
	case wanted != nil && *wanted: // the next merge would keep the old files, as the user's edits
		return nil, outcome.Guide("%q was made with -from, so repack it that way: 'sluice bundle -from SOURCE %[1]s "+
			"-repack'", dir)
	}
	return nil, nil
}

func repackFolder(ctx context.Context, dir string, wanted *bool) (said []string, _ error) {
	if wanted != nil && !*wanted {
		return nil, nil
	}
	var names []string
	var total int64
	err := fs.WalkDir(os.DirFS(dir), ".", func(rel string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case e.IsDir() && (rel == platformsFolder || bundle.IsBookkeeping(rel)): // an image stays as its author made it
			return fs.SkipDir
		case !e.Type().IsRegular() || !slices.Contains([]string{jar, ".war", ".zip"}, path.Ext(rel)):
			return nil
		}
		switch deflated, err := repackFile(ctx, filepath.Join(dir, rel), wanted != nil); {
		case ctx.Err() != nil:
			return outcome.Stopped
		case errors.As(err, new(*fs.PathError)): // of the disk, and the next run would make other bytes
			return err
		case err != nil && wanted != nil:
			said = append(said, fmt.Sprintf("%s is not repacked: %s", rel, err))
		case deflated > 0:
			names = append(names, rel)
			total += deflated
		}
		return nil
	})
	switch some := phrase.Some(names, maxNamed); {
	case wanted != nil && total > 0:
		said = append(said, fmt.Sprintf("repacked without compression, for smaller deltas: %s. The entries are the same, "+
			"and the file has another checksum. -repack=false leaves a file as it comes", some))
	case total >= minOffered:
		said = append(said, fmt.Sprintf("deltas of compressed files are large: %s. -repack stores their entries without "+
			"compression, and -repack=false leaves this advice out", some))
	}
	return said, err
}

// repackFile returns how many bytes of a zip file are deflated. With replace, none are afterwards.
func repackFile(ctx context.Context, name string, replace bool) (deflated int64, _ error) {
	file, err := durable.Open(name)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}
	zip, err := archive.OpenZip(file, info.Size())
	if err != nil {
		return 0, err
	}
	if deflated = zip.Deflated(); deflated == 0 || !replace {
		return deflated, nil
	}
	temp, err := (&durable.Disk{}).Create(name, info.Mode().Perm())
	if err != nil {
		return 0, err
	}
	if err := zip.Repack(ctx, temp); err != nil {
		return 0, errors.Join(err, temp.Abandon())
	}
	return deflated, temp.Commit()
}

// repack repacks the files of a draft as its request says. A jar that comes alone is known to be only for Java to read.
func (d *draft) repack(ctx context.Context) error {
	wanted := d.request.Repack
	if path.Ext(d.request.Source) == jar {
		wanted = cmp.Or(wanted, new(true))
	}
	said, err := repackFolder(ctx, d.dir, wanted)
	d.warned = append(d.warned, said...)
	return err
}
