package stage

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
)

// minShared is the size from which a file is worth sharing, in bytes: one block.
const minShared = 4 << 10

// A stock has the paths of the files that a box has already, by their digests. Nothing of it is believed: the files
// may have been edited.
type stock map[contract.Digest]string

// stockOf returns the files of a set. One that is missing or damaged has none.
func stockOf(set string) stock {
	s := stock{}
	m, _, err := record.Manifest(set)
	for _, f := range m.Files {
		if err == nil && f.Size >= minShared {
			s[f.SHA256] = filepath.Join(set, filepath.FromSlash(f.Path))
		}
	}
	return s
}

// shareAll makes the files of a new set that can share their blocks. It returns the others, and how many bytes it has
// made.
func (s stock) shareAll(disk *durable.Disk, files []contract.File, set string) (rest []contract.File, shared int64) {
	for _, f := range files {
		if s.share(disk, f, filepath.Join(set, filepath.FromSlash(f.Path))) {
			shared += f.Size
		} else {
			rest = append(rest, f)
		}
	}
	return rest, shared
}

// share makes a file out of the blocks of an equal one, and reports whether it could. If not, the caller copies it.
// A hard link would work on ext4, too. But then one edit would damage both a build and the one that it goes back to.
func (s stock) share(disk *durable.Disk, f contract.File, to string) bool {
	from, there := s[f.SHA256]
	if !there {
		return false
	}
	err := makeFile(disk, f, to, func(temp *durable.Temp) (contract.Digest, int64, error) {
		if err := temp.Clone(from); err != nil {
			return "", 0, err
		}
		made, err := os.Open(to)
		if err != nil {
			return "", 0, err
		}
		defer made.Close()
		return contract.SumOf(io.LimitReader(made, f.Size+1))
	})
	if errors.Is(err, errors.ErrUnsupported) { // so it is for all others
		clear(s)
	}
	return err == nil
}
