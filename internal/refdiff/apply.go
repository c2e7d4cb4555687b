package refdiff

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/klauspost/compress/zstd"
)

// garbage is how much there may be, in % of what is in use. Go's default is 100: that would be more than the program
// needs.
const garbage = 30

// Apply writes the new file. delta has length bytes. The caller has checked that old has the digest that the delta
// names. Whatever it returns an error for, or whatever has another digest than expected, is to be thrown away. It
// reads old here and there. Programs need at most 64 MiB of memory, and the most copies that there may be twice that.
func Apply(old, delta io.ReaderAt, length int64, out io.Writer) error {
	defer debug.SetGCPercent(debug.SetGCPercent(garbage))
	h, err := ReadHead(io.NewSectionReader(delta, 0, length))
	if err != nil {
		return err
	}
	var in [streams]*bufio.Reader
	var blocks []block
	at := h.size
	for i, n := range h.Streams {
		options := []zstd.DOption{zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxWindow(maxWindow)}
		if i == streamBytes { // the last: the copies are known
			if blocks, err = h.blocks(in[streamGaps], in[streamSizes], in[streamJumps]); err != nil {
				return err
			}
			rest, err := spare(old, h.OldSize, blocks)
			if err != nil {
				return err
			}
			if rest != nil {
				options = append(options, zstd.WithDecoderDictRaw(spareID, rest))
			}
		}
		d, err := zstd.NewReader(io.NewSectionReader(delta, at, int64(n)), options...)
		if err != nil {
			return err
		}
		defer d.Close()
		in[i] = bufio.NewReader(d)
		at += int64(n)
	}
	if at != length {
		return errFormat
	}
	was, is := h.sides()
	f, err := find(old, &was, h.regions)
	if err != nil {
		return err
	}
	sum := sha256.New()
	w := bufio.NewWriterSize(&indexer{Writer: io.MultiWriter(out, sum), index: h.index}, chunk)
	if err := rebuild(old, w, h.NewSize, blocks, newPredictor(was, is, f, blocks), in); err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if [sha256.Size]byte(sum.Sum(nil)) != h.New {
		return errors.New("the delta does not make the file that it names")
	}
	return nil
}

// blocks reads what is copied from where.
func (h *Head) blocks(gaps, sizes, jumps *bufio.Reader) ([]block, error) {
	var out []block
	end, last := uint64(0), uint64(0)
	for {
		gap, err := binary.ReadUvarint(gaps)
		if err == io.EOF {
			return out, nil
		}
		size, serr := binary.ReadUvarint(sizes)
		jump, jerr := binary.ReadUvarint(jumps)
		if err := errors.Join(err, serr, jerr); err != nil {
			return nil, fmt.Errorf("%w: %w", errFormat, err)
		}
		b := block{old: last + gap + (jump>>1 ^ -(jump & 1)), new: end + gap, len: size}
		if b.old > h.OldSize || b.len > h.OldSize-b.old || gap > h.NewSize-end || b.len > h.NewSize-b.new ||
			len(out) == maxBlocks {
			return nil, errFormat
		}
		end, last = b.new+b.len, b.old+b.len
		out = append(out, b)
	}
}

func rebuild(old io.ReaderAt, w io.Writer, size uint64, blocks []block, p *predictor, in [streams]*bufio.Reader) error {
	fixes := &fixer{in: in}
	part, fix := make([]byte, chunk), make([]byte, chunk)
	end := uint64(0)
	for _, b := range append(blocks, block{new: size}) {
		if _, err := io.CopyN(w, in[streamBytes], int64(b.new-end)); err != nil {
			return fmt.Errorf("%w: %w", errFormat, err)
		}
		for done := uint64(0); done < b.len; done += chunk {
			n := min(chunk, b.len-done)
			part, fix := part[:n], fix[:n]
			if _, err := old.ReadAt(part, int64(b.old+done)); err != nil {
				return fmt.Errorf("reading the old file: %w", err)
			}
			any, err := fixes.read(fix)
			if err != nil {
				return fmt.Errorf("%w: %w", errFormat, err)
			}
			p.apply(part, b.old+done, b.new+done, func(from, to int) {
				for i := from; i < to; i++ {
					part[i] += fix[i]
					fix[i] = 0
				}
			})
			if any {
				for i, f := range fix {
					part[i] += f
				}
				clear(fix)
			}
			if _, err := w.Write(part); err != nil {
				return err
			}
		}
		end = b.new + b.len
	}
	return nil
}

// A fixer reads corrections.
type fixer struct {
	in            [streams]*bufio.Reader
	zeros, wrongs uint64
	over          bool
}

// read fills a part, which must be clear, and reports whether it has changed anything.
func (f *fixer) read(part []byte) (any bool, err error) {
	for len(part) > 0 {
		if f.wrongs == 0 && f.zeros == 0 && !f.over {
			if f.zeros, err = binary.ReadUvarint(f.in[streamZeros]); err == io.EOF {
				f.over = true // the rest is right
			} else if err != nil {
				return any, err
			} else if f.wrongs, err = binary.ReadUvarint(f.in[streamWrongs]); err != nil {
				return any, err
			} else if f.zeros == 0 && f.wrongs == 0 { // a hostile delta has billions of these
				return any, errors.New("it has a correction of no bytes")
			}
		}
		if f.over {
			return any, nil
		}
		n := min(f.zeros, uint64(len(part)))
		part, f.zeros = part[n:], f.zeros-n
		if f.zeros > 0 || len(part) == 0 {
			continue
		}
		n = min(f.wrongs, uint64(len(part)))
		if _, err := io.ReadFull(f.in[streamFixes], part[:n]); err != nil {
			return any, err
		}
		any = any || n > 0
		part, f.wrongs = part[n:], f.wrongs-n
	}
	return any, nil
}
