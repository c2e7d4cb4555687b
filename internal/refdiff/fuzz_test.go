package refdiff

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
	"pgregory.net/rapid"
)

// A room is a disk with so many bytes left. Without one, a small delta could keep a test busy with 2 GiB.
type room int

func (r *room) Write(p []byte) (int, error) {
	if *r -= room(len(p)); *r < 0 {
		return 0, io.ErrShortWrite
	}
	return len(p), nil
}

// rightOrRefused checks that any delta makes the file that it names, or an error, and never more bytes than it says.
func rightOrRefused(t rapid.TB, old, delta []byte) {
	t.Helper()
	const disk room = 8 << 20
	left, sum := disk, sha256.New()
	err := Apply(bytes.NewReader(old), bytes.NewReader(delta), int64(len(delta)), io.MultiWriter(&left, sum))
	h, unread := ReadHead(bytes.NewReader(delta))
	if unread != nil {
		h = &Head{}
	}
	if wrote := uint64(disk - left); wrote > h.NewSize ||
		err == nil && (wrote != h.NewSize || !bytes.Equal(sum.Sum(nil), h.New[:])) {
		t.Errorf("%d bytes with digest %x, but it names %d with %x: %v", wrote, sum.Sum(nil), h.NewSize, h.New, err)
	}
}

var packer, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(maxWindow))

// packed is the reverse of unpacked.
func packed(h *Head, raw [streams][]byte) []byte {
	var body []byte
	for i, s := range raw {
		at := len(body)
		body = packer.EncodeAll(s, body)
		h.Streams[i] = uint64(len(body) - at)
	}
	return append(h.encode(), body...)
}

// FuzzApply changes the bytes of a real delta.
func FuzzApply(f *testing.F) {
	old, new := hellos(f, "amd64")
	delta, err := Make(old, new)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(delta)
	f.Fuzz(func(t *testing.T, delta []byte) { rightOrRefused(t, old, delta) })
}

// FuzzParts gets behind the decompression, where most of what FuzzApply changes ends. It changes the old file, too.
func FuzzParts(f *testing.F) {
	const size, copied = 256, 120
	old, between := make([]byte, size), []byte("|")
	copy(old[64:], "\x14\x00\x00\x00\x04\x00\x00\x00\xe8\x10\x00\x00\x00\x48\x8d\x05\x20\x00\x00\x00"+
		"\x00\x00\x00\x90\x00\x40\x00\x91\x02\x00\x00\x94\x40\x10") // a frame, code for both processors, an address
	raw := [streams][]byte{{0, 16}, {copied, copied}, {0, 3}, {70}, {2}, {1, 2}, make([]byte, size-2*copied)}
	args := map[uint8][]uint64{records: {8, 0, uint64(relative), 4, uint64(offsetFrom)}, goFuncs: {0, 2, 0, 1, 0, 1, 0},
		goData: {0, 2, 0, 1}, goTypes: {0, 1}}
	for how := range uint8(frames) + 1 {
		h := Head{OldSize: size, NewSize: size, bases: []base{{0x1000, 0x2000, 1}, {0x1040, 0x2040, 4}},
			from:    image{{addr: 0x1000, len: size, mem: size, runs: true}},
			to:      image{{addr: 0x2000, len: size, mem: size, runs: true}},
			regions: []region{{how: how, off: 64, len: size - 64, args: args[how]}}}
		var made bytes.Buffer
		delta := packed(&h, raw)
		if err := Apply(bytes.NewReader(old), bytes.NewReader(delta), int64(len(delta)), &made); made.Len() != size {
			f.Fatalf("the seed for regions of kind %d does not get to the end: %v", how, err)
		}
		h.New = sha256.Sum256(made.Bytes())
		f.Add(old, h.encode(), bytes.Join(raw[:], between))
	}
	f.Fuzz(func(t *testing.T, old, head, rest []byte) {
		h, err := ReadHead(bytes.NewReader(head))
		if err != nil {
			return
		}
		var raw [streams][]byte
		copy(raw[:], bytes.SplitN(rest, between, streams))
		rightOrRefused(t, slices.Concat(old, make([]byte, size)), packed(h, raw))
	})
}

// A megabyte can hold billions of corrections of no bytes, and to read them would take minutes.
func TestCorrectionsOfNothing(t *testing.T) {
	file := []byte("same")
	h := &Head{OldSize: 4, NewSize: 4, New: sha256.Sum256(file)}
	delta := packed(h, [streams][]byte{{0}, {4}, {0}, streamZeros: {0}, streamWrongs: {0}})
	err := Apply(bytes.NewReader(file), bytes.NewReader(delta), int64(len(delta)), io.Discard)
	if !errors.Is(err, errFormat) {
		t.Error(err)
	}
}
