package refdiff

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/test/released"
)

// memoryScratch is a Scratch without a file.
type memoryScratch struct{ bytes.Buffer }

func (s *memoryScratch) ReadAt(p []byte, at int64) (int, error) {
	return bytes.NewReader(s.Bytes()).ReadAt(p, at)
}

func section(data []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data)))
}

// applyAsReleased fails unless each release that knows deltas makes the new file.
func applyAsReleased(t *testing.T, old, delta, new []byte) {
	for _, release := range released.All[slices.Index(released.All, released.SecondFormat):] {
		t.Run(release.Commit, func(t *testing.T) {
			apply := exec.Command(release.Tree(t).Bin("sluice"), "delta", "apply", "old", "delta", "-o", "new")
			apply.Dir = t.TempDir()
			for name, data := range map[string][]byte{"old": old, "delta": delta} {
				if err := os.WriteFile(filepath.Join(apply.Dir, name), data, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			said, err := apply.CombinedOutput()
			if made, _ := os.ReadFile(filepath.Join(apply.Dir, "new")); err != nil || !bytes.Equal(made, new) {
				t.Errorf("%v: %s", err, said)
			}
		})
	}
}

// A tiny delta has as few streams as will do.
func TestTinyDeltas(t *testing.T) {
	noise, _ := io.ReadAll(io.LimitReader(rand.NewChaCha8([32]byte{}), smallFiles))
	text := string(noise[:3000])
	for name, c := range map[string]struct {
		old, new string
		streams  int
	}{
		"empty":                  {"", "", 0},
		"from nothing":           {"", strings.Repeat("a line\n", 9), 1},
		"a byte of a small file": {text, text[:999] + "x" + text[1000:], 1},
		"a byte of a larger one": {string(noise), string(noise[:999]) + "x" + string(noise[1000:]), 4},
	} {
		t.Run(name, func(t *testing.T) {
			delta, err := Make([]byte(c.old), []byte(c.new))
			if err != nil {
				t.Fatal(err)
			}
			h, err := ReadHead(bytes.NewReader(delta))
			if err != nil {
				t.Fatal(err)
			}
			if used := slices.DeleteFunc(h.Streams[:], func(size uint64) bool { return size == 0 }); len(used) != c.streams {
				t.Errorf("its streams have %d bytes", used)
			}
			applyAsReleased(t, []byte(c.old), delta, []byte(c.new))
		})
	}
}

func TestMakeInPieces(t *testing.T) {
	const size = 4096
	data, _ := io.ReadAll(io.LimitReader(rand.NewChaCha8([32]byte{}), 40*size))
	old, other := data[:20*size], data[20*size:]
	flipped := slices.Clone(old)
	for at := size - 2; at < len(flipped)-size; at += size { // corrections across the ends of pieces
		clear(flipped[at : at+4])
	}
	var drifting []byte // in all, by more than the part of the old file that is searched
	for i := range 10 {
		drifting = slices.Concat(drifting, old[2*i*size:2*(i+1)*size], other[i*size:i*size+size/2])
	}
	for name, c := range map[string]struct {
		old, new []byte
		fresh    int // bytes
	}{
		"the same":     {old, old, 0},
		"bytes change": {old, flipped, 0},
		"it drifts":    {old, drifting, 5 * size},
		"it shrinks":   {old, slices.Concat(old[:size], old[size+size/2:7*size+1]), 0},
		"it grows":     {old[:size], data, len(data) - size},
		"unrelated":    {old, other, len(other)},
		"from nothing": {nil, other, len(other)},
		"to nothing":   {old, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var delta, made bytes.Buffer
			if err := makeInPieces(t.Context(), &delta, section(c.old), section(c.new), &memoryScratch{}, size); err != nil {
				t.Fatal(err)
			}
			err := Apply(bytes.NewReader(c.old), bytes.NewReader(delta.Bytes()), int64(delta.Len()), &made)
			if err != nil || !bytes.Equal(made.Bytes(), c.new) {
				t.Fatalf("it makes another file: %v", err)
			}
			applyAsReleased(t, c.old, delta.Bytes(), c.new)
			const head, perPiece = 100, 100
			if most := c.fresh + head + perPiece*(1+len(c.new)/size); delta.Len() > most {
				t.Errorf("the delta has %d bytes, more than %d", delta.Len(), most)
			}
		})
	}
}

func TestMakeLargeIsStopped(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := MakeLarge(ctx, io.Discard, section(nil), section([]byte("new")), &memoryScratch{})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("it goes on: %v", err)
	}
}
