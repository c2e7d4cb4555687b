package refdiff

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"runtime/debug"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// pieceSize is how many bytes of a large file are compared at once, with three times as many of the old one.
const pieceSize = 8 << 20

// A Scratch keeps what is written to it, such as an empty temporary file.
type Scratch interface {
	io.Writer
	io.ReaderAt
}

// MakeLarge writes a delta between files that Make has no memory for. It needs about 200 MiB whatever their size, and
// room for the delta in scratch. It predicts no references, and finds only what has moved by less than pieceSize
// against what stands before it. What it does not find, it compresses.
func MakeLarge(ctx context.Context, out io.Writer, old, new *io.SectionReader, scratch Scratch) error {
	return makeInPieces(ctx, out, old, new, scratch, pieceSize)
}

func makeInPieces(ctx context.Context, out io.Writer, old, new *io.SectionReader, scratch Scratch, size int64) error {
	if max(old.Size(), new.Size()) > MaxFile {
		return fmt.Errorf("a file for a delta can have at most %d bytes", int64(MaxFile))
	}
	defer debug.SetGCPercent(debug.SetGCPercent(garbage))
	h := &Head{OldSize: uint64(old.Size()), NewSize: uint64(new.Size())}
	if err := cmp.Or(digest(&h.Old, old), digest(&h.New, new)); err != nil {
		return err
	}
	encoder, err := newEncoder(false)
	if err != nil {
		return err
	}
	s := spool{scratch: scratch, encoder: encoder}
	w := newStreamWriter()
	var from, to piece
	var shift int64 // where the last piece was in the old file, minus where it is
	copies := 0
	for at := int64(0); at < new.Size(); at += size {
		if err := cmp.Or(ctx.Err(), from.read(old, at+shift-size, 3*size), to.read(new, at, size)); err != nil {
			return err
		}
		blocks := matchPieces(from, to, maxBlocks-copies)
		copies += len(blocks)
		if len(blocks) > 0 {
			longest := slices.MaxFunc(blocks, func(a, b block) int { return cmp.Compare(a.len, b.len) })
			shift = int64(longest.old) - int64(longest.new)
		}
		w.add(from, to, blocks, nil)
		if err := s.take(w); err != nil {
			return err
		}
	}
	w.corrections.flush()
	if err := s.take(w); err != nil {
		return err
	}
	return s.writeDelta(out, h)
}

func digest(sum *[sha256.Size]byte, file *io.SectionReader) error {
	hash := sha256.New()
	_, err := io.Copy(hash, io.NewSectionReader(file, 0, file.Size()))
	hash.Sum(sum[:0])
	return err
}

// read makes p the piece of a file that has at most size bytes, and begins as near to a place as the file allows.
func (p *piece) read(file *io.SectionReader, at, size int64) error {
	at = min(max(at, 0), file.Size())
	size = min(size, file.Size()-at)
	p.at = uint64(at)
	p.data = slices.Grow(p.data[:0], int(size))[:size]
	_, err := io.ReadFull(io.NewSectionReader(file, at, size), p.data)
	return err
}

// matchPieces returns at most so many blocks, by their places in the whole files.
func matchPieces(old, new piece, most int) []block {
	if len(old.data) == 0 {
		return nil
	}
	blocks := match(old.data, new.data)
	for i := range blocks {
		blocks[i].old += old.at
		blocks[i].new += new.at
	}
	return blocks[:min(len(blocks), most)]
}

// A spool keeps the compressed streams until their lengths are known, which the head names. Each stream is a row of
// frames, which Zstandard reads as one text (RFC 8878, section 3.1).
type spool struct {
	scratch Scratch
	encoder *zstd.Encoder
	size    int64
	frames  [streams][]io.Reader
	lengths [streams]uint64
	buffer  []byte
}

// take compresses what a writer has so far, and empties it.
func (s *spool) take(w *streamWriter) error {
	for i, text := range w.out {
		if len(text) == 0 {
			continue
		}
		s.buffer = s.encoder.EncodeAll(text, s.buffer[:0])
		if _, err := s.scratch.Write(s.buffer); err != nil {
			return err
		}
		length := int64(len(s.buffer))
		s.frames[i] = append(s.frames[i], io.NewSectionReader(s.scratch, s.size, length))
		s.lengths[i] += uint64(length)
		s.size += length
		w.out[i] = text[:0]
	}
	return nil
}

func (s *spool) writeDelta(out io.Writer, h *Head) error {
	h.Streams = s.lengths
	parts := []io.Reader{bytes.NewReader(h.encode())}
	for _, frames := range s.frames {
		parts = append(parts, frames...)
	}
	_, err := io.Copy(out, io.MultiReader(parts...))
	return err
}
