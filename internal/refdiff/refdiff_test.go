package refdiff

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
	"pgregory.net/rapid"
)

// this returns a program: this test.
func this(t testing.TB) []byte {
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// hellos returns two builds of a small Go program. The second has one more function.
func hellos(t testing.TB, arch string) (old, new []byte) {
	return hello(t, arch, ") }\n"), hello(t, arch, ", sum(os.Args)) }\n//go:noinline\nfunc sum(a []string) (n int) {\n"+
		"for i, s := range a { n += i * len(s) }; return n }\n")
}

func hello(t testing.TB, arch, end string) []byte {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"go.mod": "module hello\ngo 1.26\n", "main.go": "package main\n" +
		"import (\"fmt\"; \"os\"; \"sort\"; \"strings\")\nfunc main() {\n" +
		"fmt.Println(strings.ToUpper(os.Args[0]), sort.StringsAreSorted(os.Args)" + end} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-ldflags=-s -w -buildid=", "-o", "hello")
	c.Dir, c.Env = dir, append(os.Environ(), "GOARCH="+arch, "CGO_ENABLED=0")
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	data, err := os.ReadFile(filepath.Join(dir, "hello"))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func remade(t testing.TB, old, delta []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	if err := Apply(bytes.NewReader(old), bytes.NewReader(delta), int64(len(delta)), &out); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// Somebody can choose files that are alike in many places, and nowhere enough for a copy. To compare all of these would
// take hours.
func TestHostilePair(t *testing.T) {
	const length, places = 4 << 20, 48
	old, new := make([]byte, length), make([]byte, length)
	for i := 0; i < length; i += 3 {
		old[i], new[i] = 'A', 'B'
	}
	zone := length / (places + 1) / 60 * 60
	for i := range places {
		clear(old[i*zone+4 : i*zone+18])
	}
	for i := 0; i < zone; i += 15 {
		clear(new[i+1 : i+15])
	}
	delta, err := Make(old, new)
	if err != nil || !bytes.Equal(remade(t, old, delta), new) {
		t.Error("it does not make the new file", err)
	}
}

// Whatever the two files are, the delta makes one of the other. If it is damaged, it makes no third one.
func TestAnyFiles(t *testing.T) {
	program, whole := this(t), [][]byte{hello(t, runtime.GOARCH, ") }\n")}
	if !testing.Short() {
		whole = append(whole, hello(t, map[string]string{"amd64": "arm64", "arm64": "amd64"}[runtime.GOARCH], ") }\n"))
	}
	c, err := os.ReadFile("/bin/ls")
	if err != nil {
		t.Fatal(err)
	}
	progress := t.Log // on a busy machine this takes so long that the tally would take silence for a hang
	rapid.Check(t, func(t *rapid.T) {
		progress("the next pair")
		from := rapid.IntRange(0, len(program)-1).Draw(t, "from")
		old := program[from:min(len(program), from+rapid.IntRange(0, 1<<16).Draw(t, "length"))]
		switch kind := rapid.IntRange(0, 15).Draw(t, "kind"); {
		case kind == 9: // seldom: they are large
			old = whole[from%len(whole)]
		case kind%2 == 1:
			old = c
		}
		stays := read(old) != nil // a program: its sections must stay where they are, or no reference is looked at
		new := bytes.Clone(old)
		random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		for range rapid.IntRange(0, 40).Draw(t, "edits") {
			at := random.IntN(len(new) + 1)
			end := min(len(new), at+random.IntN(300))
			fresh := make([]byte, random.IntN(300))
			for i := range fresh {
				fresh[i] = byte(random.Uint32())
			}
			if stays { // some KiB move, and what follows them does not
				copy(new[at:], append(fresh, new[end:min(len(new), end+4<<10)]...))
			} else {
				new = slices.Concat(new[:at], fresh, new[end:])
			}
		}
		delta, err := Make(old, new)
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		if err := Apply(bytes.NewReader(old), bytes.NewReader(delta), int64(len(delta)), &out); err != nil ||
			!bytes.Equal(out.Bytes(), new) {
			t.Fatalf("%v, %d bytes instead of %d", err, out.Len(), len(new))
		}
		delta[random.IntN(len(delta))] ^= 1 << random.IntN(8)
		rightOrRefused(t, old, delta)
	})
}

// A delta whose parts fit together, and say something else than they did, makes the right file, or an error, and
// never more than it says. Bytes that change at random mostly end at the decompression.
func TestOtherNumbers(t *testing.T) {
	old, new := hellos(t, "amd64")
	delta, err := Make(old, new)
	if err != nil {
		t.Fatal(err)
	}
	_, raw := unpacked(t, old, delta)
	rapid.Check(t, func(t *rapid.T) {
		h, err := ReadHead(bytes.NewReader(delta))
		if err != nil {
			t.Fatal(err)
		}
		number := func(v *uint64) { // mostly near what it was, or at a limit
			switch near := rapid.Uint64Range(0, 64).Draw(t, "near"); rapid.IntRange(0, 3).Draw(t, "how") {
			case 0:
				*v += near - 32
			case 1:
				*v = near
			case 2:
				*v = h.OldSize - near
			case 3:
				*v = rapid.Uint64().Draw(t, "any")
			}
		}
		pick := func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "which") }
		parts := raw
		for range rapid.IntRange(1, 3).Draw(t, "changes") {
			switch pick(6) {
			case 0:
				s := &[]image{h.from, h.to}[pick(2)][pick(len(h.from))]
				number([]*uint64{&s.addr, &s.off, &s.len, &s.mem}[pick(4)])
			case 1:
				b := &h.bases[pick(len(h.bases))]
				number([]*uint64{&b.old, &b.new, &b.step}[pick(3)])
			case 2:
				r := &h.regions[pick(len(h.regions))]
				number([]*uint64{&r.off, &r.len}[pick(2)])
				if rapid.Bool().Draw(t, "of another kind") {
					r.how = uint8(pick(int(frames) + 1))
				}
			case 3:
				if r := &h.regions[pick(len(h.regions))]; len(r.args) > 0 {
					number(&r.args[pick(len(r.args))])
				}
			case 4:
				x := &h.index
				number([]*uint64{&x.funcs, &x.number, &x.off, &x.len}[pick(4)])
			case 5:
				if s := &parts[pick(streams)]; len(*s) > 0 {
					*s = bytes.Clone(*s)
					(*s)[pick(len(*s))] = rapid.Byte().Draw(t, "byte")
				}
			}
		}
		rightOrRefused(t, old, packed(h, parts))
	})
}

// unpacked returns the streams of a delta.
func unpacked(t testing.TB, old, delta []byte) (*Head, [streams][]byte) {
	t.Helper()
	h, err := ReadHead(bytes.NewReader(delta))
	if err != nil {
		t.Fatal(err)
	}
	var raw [streams][]byte
	at := h.size
	for i, n := range h.Streams {
		var options []zstd.DOption
		if i == streamBytes {
			in := func(i int) *bufio.Reader { return bufio.NewReader(bytes.NewReader(raw[i])) }
			blocks, err := h.blocks(in(streamGaps), in(streamSizes), in(streamJumps))
			if err != nil {
				t.Fatal(err)
			}
			rest, err := spare(bytes.NewReader(old), h.OldSize, blocks)
			if err != nil {
				t.Fatal(err)
			}
			options = append(options, zstd.WithDecoderDictRaw(spareID, rest))
		}
		d, err := zstd.NewReader(nil, options...)
		if err != nil {
			t.Fatal(err)
		}
		if raw[i], err = d.DecodeAll(delta[at:at+int64(n)], nil); err != nil {
			t.Fatal(err)
		}
		at += int64(n)
	}
	return h, raw
}

// What looks like types with many methods costs no more memory than real types.
func TestHostileTypes(t *testing.T) {
	data := bytes.Repeat([]byte{0, 0, 0, 0, 1, 1, 1, 1}, 1<<16) // each 8 bytes are the beginning of a type
	h := Head{from: image{{len: uint64(len(data)), mem: 1<<64 - 1}}, bases: make([]base, 2)}
	old, _ := h.sides()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	new(fields).types(&view{file: bytes.NewReader(data), len: uint64(len(data))}, &old,
		region{how: goTypes, len: uint64(len(data)), args: []uint64{0, 1}})
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; took > 64<<20 {
		t.Errorf("half a MiB takes %d MiB", took>>20)
	}
}

type zeros struct{}

func (zeros) ReadAt(p []byte, _ int64) (int, error) { clear(p); return len(p), nil }

// A delta of a few bytes can't name more references than there is memory for.
func TestTooManyReferences(t *testing.T) {
	var tables []region
	for off := uint64(0); off < 1<<30; off += maxTable {
		tables = append(tables, region{how: records, off: off, len: maxTable,
			args: []uint64{8, 0, uint64(relative), 4, uint64(ahead)}})
	}
	functions := make([]byte, 1<<20+funcSize)
	functions[funcSize-1] = 255 // each entry of the table names the first function, which has that many data
	for name, c := range map[string]struct {
		old     io.ReaderAt
		regions []region
	}{
		"records":   {zeros{}, tables},
		"functions": {bytes.NewReader(functions), []region{{how: goData, len: 1, args: []uint64{0, 1 << 17, 0, 0}}}},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := find(c.old, &side{}, c.regions); !errors.Is(err, errTooMany) {
				t.Error(err)
			}
		})
	}
}

// A program with a new function costs about what the function has, although all that stands behind it has moved.
func TestOneMoreFunction(t *testing.T) {
	const most = 2000 // bytes
	for _, arch := range []string{"amd64", "arm64"} {
		t.Run(arch, func(t *testing.T) {
			if testing.Short() && arch != runtime.GOARCH {
				t.Skip("compiles Go's library for another processor")
			}
			old, new := hellos(t, arch)
			delta, err := Make(old, new)
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(remade(t, old, delta), new) {
				t.Error("it makes another file")
			}
			moved := 0
			for i := range min(len(old), len(new)) {
				if old[i] != new[i] {
					moved++
				}
			}
			t.Logf("%d bytes differ, and the delta has %d", moved, len(delta))
			if len(delta) > most {
				t.Errorf("%d bytes, and at most %d should be needed", len(delta), most)
			}
		})
	}
}

// A damaged program gets a delta as any other file.
func TestDamagedTable(t *testing.T) {
	program := hello(t, runtime.GOARCH, ") }\n")
	damaged := bytes.Clone(program)
	number := read(program).section(".gopclntab").Offset + 8
	copy(damaged[number:], bytes.Repeat([]byte{0xff}, 8))
	for _, pair := range [][2][]byte{{program, damaged}, {damaged, program}} {
		delta, err := Make(pair[0], pair[1])
		if err != nil || !bytes.Equal(remade(t, pair[0], delta), pair[1]) {
			t.Error("it makes another file", err)
		}
	}
}

// Go's linker makes the index of functions as refdiff does. If a new version of Go does not, deltas still work, but are
// larger by half.
func TestIndex(t *testing.T) {
	program := hello(t, runtime.GOARCH, ") }\n")
	if read(program).index(program).len == 0 {
		t.Error("the index is another one")
	}
}

func TestFrames(t *testing.T) {
	frame := func(length, common, function uint32, more ...byte) []byte {
		b := make([]byte, 4+length)
		binary.LittleEndian.PutUint32(b, length)
		binary.LittleEndian.PutUint32(b[4:], common)
		binary.LittleEndian.PutUint32(b[8:], function)
		copy(b[16:], more)
		return b
	}
	data := slices.Concat(frame(20, 0, 7), frame(20, 28, 100), frame(28, 52, 200, 4, 9))
	f, err := find(bytes.NewReader(data), &side{}, []region{{how: frames, len: uint64(len(data))}})
	if err != nil {
		t.Fatal(err)
	}
	var got []uint64
	f.within(0, uint64(len(data)), func(off uint64, k kind) { got = append(got, off, uint64(k)) })
	if want := []uint64{28, uint64(before), 32, uint64(ahead), 52, uint64(before), 56, uint64(ahead),
		65, uint64(ahead)}; !slices.Equal(got, want) {
		t.Errorf("places and kinds are %d instead of %d", got, want)
	}
}
