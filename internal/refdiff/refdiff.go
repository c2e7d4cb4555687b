// Package refdiff makes small deltas between two builds of a program, and rebuilds the new one from the old one.
//
// In a program most bytes that change between two builds are addresses: of what stands behind the real change, and
// has moved. refdiff finds the references in the old program, predicts what they are in the new one, and stores only
// where that is wrong. A wrong guess costs bytes, and never the result. docs/refdiff.md describes the format.
package refdiff

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// Magic begins each delta. Its last byte is the version of the format.
const Magic = "refdiff\x01"

// Limits.
const (
	MaxFile     = 1 << 31 // bytes of the old and of the new file
	maxBlocks   = 1 << 20
	maxSegments = 16
	maxWindow   = 8 << 20 // bytes that the decompression of one stream remembers
	chunk       = 64 << 10
	smallFiles  = 1 << 20 // bytes of both together; a release may have thousands
	tinyDelta   = 512     // bytes up to which it pays to try other ways
)

// The streams of a delta, each compressed by itself.
const (
	streamGaps   = iota // for each copy: how many literal bytes stand before it
	streamSizes         // its length
	streamJumps         // how far behind the end of the last copy it begins in the old file, plus the gap
	streamZeros         // of the corrections: how many bytes are right
	streamWrongs        // and how many are not, after those
	streamFixes         // what is to be added to these
	streamBytes         // the literal bytes
	streams
)

// A Head says what a delta is for.
type Head struct {
	OldSize, NewSize uint64
	Old, New         [sha256.Size]byte // digests
	Streams          [streams]uint64   // compressed lengths

	from, to image
	bases    []base
	regions  []region
	index    index
	size     int64 // of the head itself
}

func (h *Head) encode() []byte {
	out := []byte(Magic)
	put := func(all ...uint64) {
		for _, v := range all {
			out = binary.AppendUvarint(out, v)
		}
	}
	put(h.OldSize, h.NewSize)
	out = append(append(out, h.Old[:]...), h.New[:]...)
	for _, m := range []image{h.from, h.to} {
		put(uint64(len(m)))
		for _, s := range m {
			runs := uint64(0)
			if s.runs {
				runs = 1
			}
			put(s.addr, s.off, s.len, s.mem, runs)
		}
	}
	put(uint64(len(h.bases)))
	for _, b := range h.bases {
		put(b.old, b.new, b.step)
	}
	put(uint64(len(h.regions)))
	for _, r := range h.regions {
		put(uint64(r.how), r.off, r.len, uint64(len(r.args)))
		put(r.args...)
	}
	put(h.index.funcs, h.index.number, h.index.off, h.index.len)
	put(h.Streams[:]...)
	return out
}

var errFormat = errors.New("this is no delta that can be read")

// ReadHead reads what a delta is for. Nothing of it can be believed before the new file has its digest.
func ReadHead(delta io.Reader) (*Head, error) {
	in := &counted{r: bufio.NewReader(delta)}
	magic := make([]byte, len(Magic))
	if _, err := io.ReadFull(in, magic); err != nil || string(magic) != Magic {
		return nil, errFormat
	}
	bad := false
	get := func(most uint64) uint64 {
		v, err := binary.ReadUvarint(in)
		if err != nil || v > most {
			bad = true
			return 0
		}
		return v
	}
	const any = 1<<64 - 1
	h := &Head{OldSize: get(MaxFile), NewSize: get(MaxFile)}
	for _, sum := range [][]byte{h.Old[:], h.New[:]} {
		if _, err := io.ReadFull(in, sum); err != nil {
			return nil, errFormat
		}
	}
	for _, m := range []*image{&h.from, &h.to} {
		for range get(maxSegments) {
			s := segment{addr: get(any), off: get(MaxFile), len: get(MaxFile), mem: get(any), runs: get(1) == 1}
			*m = append(*m, s)
		}
	}
	for range get(maxBases) {
		b := base{get(any), get(any), get(8)}
		bad = bad || b.step == 0
		h.bases = append(h.bases, b)
	}
	last := uint64(0)
	for range get(maxRegions) {
		r := region{how: uint8(get(uint64(frames))), off: get(h.OldSize), len: get(h.OldSize)}
		for range get(maxArgs) {
			r.args = append(r.args, get(MaxFile))
		}
		bad = bad || r.off < last || r.len > h.OldSize-r.off || !r.fits(len(h.bases), h.OldSize)
		last = r.off + r.len
		h.regions = append(h.regions, r)
	}
	h.index = index{get(MaxFile), get(MaxFile), get(MaxFile), get(MaxFile)}
	bad = bad || !h.index.fits(h.NewSize)
	for i := range h.Streams {
		h.Streams[i] = get(MaxFile)
	}
	if bad {
		return nil, errFormat
	}
	h.size = in.n
	return h, nil
}

// fits reports whether a region names only bases that there are, and tables in the file.
func (r region) fits(bases int, size uint64) bool {
	isKind := func(v uint64) bool { return v < uint64(offsetFrom)+uint64(bases) }
	isBase := func(v uint64) bool { return v < uint64(bases) }
	switch r.how {
	case records:
		if len(r.args)%2 != 1 || r.args[0] == 0 {
			return false
		}
		for i := 2; i < len(r.args); i += 2 {
			if !isKind(r.args[i]) {
				return false
			}
		}
	case goFuncs:
		return len(r.args) == 7 && r.args[0] <= size && r.args[1] <= min(size-r.args[0], maxTable)/8 && r.args[0] <= r.off &&
			!slices.ContainsFunc(r.args[2:], func(v uint64) bool { return !isBase(v) })
	case goData:
		return len(r.args) == 4 && r.args[0] <= size && r.args[1] <= min(size-r.args[0], maxTable)/8 && isBase(r.args[2]) &&
			isBase(r.args[3])
	case goTypes:
		return len(r.args) == 2 && isBase(r.args[0]) && isBase(r.args[1])
	}
	return true
}

// sides returns how to read the references of the old and of the new program.
func (h *Head) sides() (old, new side) {
	old, new = side{image: h.from}, side{image: h.to}
	for _, b := range h.bases {
		old.bases, new.bases = append(old.bases, b.old), append(new.bases, b.new)
		old.steps, new.steps = append(old.steps, b.step), append(new.steps, b.step)
	}
	return old, new
}

// Length returns how many bytes the delta has: another one may follow it.
func (h *Head) Length() int64 {
	n := h.size
	for _, s := range h.Streams {
		n += int64(s)
	}
	return n
}

// A Part is what some bytes of a delta are for.
type Part struct {
	What string
	Size uint64
}

// Parts returns what the bytes of a delta are for.
func (h *Head) Parts() []Part {
	s := h.Streams
	return []Part{{"what is copied from where", s[streamGaps] + s[streamSizes] + s[streamJumps]},
		{"addresses and bytes that were not as predicted", s[streamZeros] + s[streamWrongs] + s[streamFixes]},
		{"new bytes", s[streamBytes]}, {"digests, and where the program has addresses", uint64(h.size)},
		{"the delta", uint64(h.Length())}}
}

type counted struct {
	r *bufio.Reader
	n int64
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

func (c *counted) ReadByte() (byte, error) {
	b, err := c.r.ReadByte()
	if err == nil {
		c.n++
	}
	return b, err
}

// MaxInput is the most bytes of a file that Make takes. A 32-bit process has 2 or 3 GiB of addresses, and Make needs
// eight times the size of both files. Apply reads files part by part, and has no such limit.
const MaxInput int64 = min(MaxFile, math.MaxInt/16)

// CheckSize returns an error if a file of this size is too large for Make.
func CheckSize(size int64) error {
	if size > MaxInput {
		return fmt.Errorf("a file for a delta can have at most %d bytes on this machine", MaxInput)
	}
	return nil
}

// Make returns a delta that makes the new file of the old one. It needs about eight times their size in memory.
func Make(old, new []byte) ([]byte, error) {
	if err := CheckSize(int64(max(len(old), len(new)))); err != nil {
		return nil, err
	}
	defer debug.SetGCPercent(debug.SetGCPercent(garbage))
	h := &Head{OldSize: uint64(len(old)), NewSize: uint64(len(new)), Old: sha256.Sum256(old), New: sha256.Sum256(new)}
	from, to := read(old), read(new)
	if from != nil && to != nil && from.machine == to.machine {
		h.from, h.to, h.regions = from.image, to.image, from.regions()
		news := to.bases()
		for i, b := range from.bases() {
			h.bases = append(h.bases, base{b, news[i], steps[i]})
		}
		h.index = to.index(new)
		new = slices.Clone(new)
		clear(new[h.index.off : h.index.off+h.index.len])
	}
	was, is := h.sides()
	f, err := find(bytes.NewReader(old), &was, h.regions)
	if err != nil {
		return nil, err
	}
	blocks, err := h.match(old, new, &was, &is, f, to)
	if err != nil {
		return nil, err
	}
	delta, err := h.write(old, new, blocks, newPredictor(was, is, f, blocks))
	if err != nil || len(h.regions) > 0 || len(delta) > tinyDelta {
		return delta, err
	}
	for _, fewer := range simpler(old, new, blocks) {
		other, err := h.write(old, new, fewer, nil)
		if err != nil {
			return nil, err
		}
		if len(other) < len(delta) {
			delta = other
		}
	}
	return delta, nil
}

// simpler returns other ways to make a file without references, which need fewer streams. Each that is not empty
// costs nine bytes, and that is much of a tiny delta.
func simpler(old, new []byte, blocks []block) (ways [][]block) {
	if exact := withoutCorrections(old, new, blocks); !slices.Equal(exact, blocks) {
		ways = append(ways, exact)
	}
	if len(blocks) > 0 && len(old)+len(new) <= smallFiles { // all of the old file is then the dictionary
		ways = append(ways, nil)
	}
	return ways
}

// withoutCorrections returns the parts of blocks that are the same in both files, and long enough for a copy.
func withoutCorrections(old, new []byte, blocks []block) (exact []block) {
	for _, b := range blocks {
		begin := uint64(0)
		for i := uint64(0); i <= b.len; i++ {
			if i < b.len && old[b.old+i] == new[b.new+i] {
				continue
			}
			if i-begin >= worthIt && len(exact) < maxBlocks {
				exact = append(exact, block{b.old + begin, b.new + begin, i - begin})
			}
			begin = i + 1
		}
	}
	return exact
}

// match finds what both files have: first by what the references mean, and then by where they lead.
func (h *Head) match(old, new []byte, was, is *side, f *fields, to *program) ([]block, error) {
	if len(h.regions) == 0 {
		return match(old, new), nil
	}
	theirs, err := find(bytes.NewReader(new), is, to.regions())
	if err != nil {
		return nil, err
	}
	blocks := match(meaning(old, was, f), meaning(new, is, theirs))
	p := newPredictor(*was, *is, f, blocks)
	return match(places(old, was, f, p.moved), places(new, is, theirs, func(at uint64) uint64 { return at })), nil
}

// write writes the delta for a list of blocks. Without references, p may be nil.
func (h *Head) write(oldFile, new []byte, blocks []block, p *predictor) ([]byte, error) {
	w := newStreamWriter()
	w.add(piece{data: oldFile}, piece{data: new}, blocks, p)
	w.corrections.flush()
	old, err := spare(bytes.NewReader(oldFile), h.OldSize, blocks)
	if err != nil {
		return nil, err
	}
	small := len(oldFile)+len(new) <= smallFiles
	enc, err := smallEncoder()
	if !small {
		enc, err = newEncoder(small)
	}
	if err != nil {
		return nil, err
	}
	var body []byte
	for i, s := range w.out {
		if i == streamBytes && old != nil {
			if enc, err = newEncoder(small, zstd.WithEncoderDictRaw(spareID, old)); err != nil {
				return nil, err
			}
		}
		before := len(body)
		body = enc.EncodeAll(s, body)
		h.Streams[i] = uint64(len(body) - before)
	}
	return append(h.encode(), body...), nil
}

// smallEncoder is shared: to set one up takes longer than to compress a small file.
var smallEncoder = sync.OnceValues(func() (*zstd.Encoder, error) { return newEncoder(true) })

func newEncoder(small bool, more ...zstd.EOption) (*zstd.Encoder, error) {
	level, most := zstd.SpeedBestCompression, maxWindow
	if small { // the memory for more takes longer to clear than such files take
		level, most = zstd.SpeedBetterCompression, smallFiles
	}
	return zstd.NewWriter(nil, append([]zstd.EOption{zstd.WithEncoderLevel(level), zstd.WithWindowSize(most),
		zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithZeroFrames(false)}, more...)...)
}

// spare returns the bytes of the old file that no copy takes. New code is like the old code in whose place it
// stands, so they help to compress the literal bytes.
func spare(old io.ReaderAt, size uint64, blocks []block) ([]byte, error) {
	blocks = append(slices.Clone(blocks), block{old: size})
	slices.SortFunc(blocks, func(a, b block) int { return cmp.Compare(a.old, b.old) })
	var out []byte
	end := uint64(0)
	for _, b := range blocks {
		if n := min(b.old-min(end, b.old), uint64(maxSpare-len(out))); n > 0 {
			at := len(out)
			out = append(out, make([]byte, n)...)
			if _, err := old.ReadAt(out[at:], int64(end)); err != nil {
				return nil, fmt.Errorf("reading the old file: %w", err)
			}
		}
		end = max(end, b.old+b.len)
	}
	if len(out) < minSpare {
		return nil, nil
	}
	return out, nil
}

// Lengths of what spare returns: memory is bounded, and a dictionary must have some bytes.
const (
	spareID  = 1 // of the dictionary
	minSpare = 8
	maxSpare = 4 << 20
)
