package bundle

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"

	"sluice/internal/contract"
)

// Limits of the search for what a renamed file was.
const (
	sketchSize = 64 // hashes that stand for a file
	maxHolders = 16 // files that are noted for one hash
	minScore   = 32 // points that an origin needs. A hash has maxHolders points, which its holders share
	// minLargeScore is that of an origin that is too large for a delta in memory: they share half of what they hold.
	minLargeScore = sketchSize * maxHolders / 2
)

// origins finds the public file of an old build that a new file is best made from: the one with its path, or else the
// one with the most similar content. Names would not do: some are nothing but a hash.
type origins struct {
	dir     string
	files   []contract.File
	byPath  map[string]contract.File
	holders map[uint64][]int // which of files have a hash in their sketches; nil until a path is new
}

func newOrigins(dir string, m contract.Manifest) *origins {
	o := &origins{dir: dir, byPath: map[string]contract.File{}}
	for _, f := range m.Files {
		if public(f) {
			o.files, o.byPath[f.Path] = append(o.files, f), f
		}
	}
	return o
}

// of returns the origin of a file of the build in dir, or the zero File if nothing is like it.
func (o *origins) of(ctx context.Context, dir string, f contract.File) (from contract.File, _ error) {
	if from, there := o.byPath[f.Path]; there {
		return from, nil
	}
	if o.holders == nil {
		if err := o.index(ctx); err != nil {
			return from, err
		}
	}
	hashes, err := sketchOf(dir, f)
	score, most := map[int]int{}, minScore-1
	var large contract.File
	for _, h := range hashes {
		for _, i := range o.holders[h] {
			score[i] += maxHolders / len(o.holders[h]) // what many files have, such as a licence, says little
			switch fits := o.files[i].Size+f.Size <= maxPatched; {
			case fits && score[i] > most:
				from, most = o.files[i], score[i]
			case !fits && score[i] >= minLargeScore && large.Path == "":
				large = o.files[i]
			}
		}
	}
	return cmp.Or(from, large), err
}

func (o *origins) index(ctx context.Context) error {
	o.holders = map[uint64][]int{}
	seen := map[contract.Digest]bool{}
	for i, f := range o.files {
		if seen[f.SHA256] {
			continue
		}
		seen[f.SHA256] = true
		hashes, err := sketchOf(o.dir, f)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		for _, h := range hashes {
			if len(o.holders[h]) < maxHolders {
				o.holders[h] = append(o.holders[h], i)
			}
		}
	}
	return nil
}

// A sketch keeps the smallest hashes of all runs of 16 bytes that are written to it. The more runs two files share, the
// more of these hashes they share (MinHash).
type sketch struct {
	run   uint64   // the rolling hash; each byte is shifted out by the next 16
	least []uint64 // sorted
}

func sketchOf(dir string, f contract.File) ([]uint64, error) {
	file, err := os.Open(filepath.Join(dir, filepath.FromSlash(f.Path)))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var s sketch
	_, err = io.Copy(&s, file)
	return s.least, err
}

func (s *sketch) Write(p []byte) (int, error) {
	const scatter = 0x9e3779b97f4a7c15 // 2⁶⁴ divided by the golden ratio
	for _, b := range p {
		s.run = s.run<<4 ^ (uint64(b)+1)*scatter
		h := s.run * scatter
		if len(s.least) == sketchSize && h >= s.least[sketchSize-1] {
			continue
		}
		if at, there := slices.BinarySearch(s.least, h); !there {
			s.least = slices.Insert(s.least[:min(len(s.least), sketchSize-1)], at, h)
		}
	}
	return len(p), nil
}
