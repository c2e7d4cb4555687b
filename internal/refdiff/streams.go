package refdiff

import "encoding/binary"

// A piece is a part of a file, or all of it.
type piece struct {
	at   uint64
	data []byte
}

func (p piece) end() uint64 { return p.at + uint64(len(p.data)) }

// bytes returns those between two places of the file.
func (p piece) bytes(from, to uint64) []byte { return p.data[from-p.at : to-p.at] }

// A streamWriter makes the streams of a delta, before they are compressed.
type streamWriter struct {
	out            [streams][]byte
	newEnd, oldEnd uint64 // of the last copy
	corrections    corrections
	part, fix      []byte
}

func newStreamWriter() *streamWriter {
	w := &streamWriter{part: make([]byte, chunk), fix: make([]byte, chunk)}
	w.corrections.put = w.put
	return w
}

func (w *streamWriter) put(stream int, v uint64) {
	w.out[stream] = binary.AppendUvarint(w.out[stream], v)
}

// add writes the next piece of the new file. Its blocks come from the piece of the old one. Without references, p may
// be nil.
func (w *streamWriter) add(old, new piece, blocks []block, p *predictor) {
	written := new.at
	for _, b := range blocks {
		gap := b.new - w.newEnd
		w.put(streamGaps, gap)
		w.put(streamSizes, b.len)
		jump := int64(b.old - w.oldEnd - gap)
		w.put(streamJumps, uint64(jump<<1^jump>>63))
		w.out[streamBytes] = append(w.out[streamBytes], new.bytes(written, b.new)...)
		for done := uint64(0); done < b.len; done += chunk {
			w.correct(old, new, block{b.old + done, b.new + done, min(chunk, b.len-done)}, p)
		}
		w.newEnd = b.new + b.len
		w.oldEnd = b.old + b.len
		written = w.newEnd
	}
	w.out[streamBytes] = append(w.out[streamBytes], new.bytes(written, new.end())...)
}

// correct writes the corrections for at most a chunk of a copy.
func (w *streamWriter) correct(old, new piece, b block, p *predictor) {
	part, fix := w.part[:b.len], w.fix[:b.len]
	actual := new.bytes(b.new, b.new+b.len)
	copy(part, old.bytes(b.old, b.old+b.len))
	clear(fix)
	compare := func(from, to int) {
		for i := from; i < to; i++ {
			if part[i] != actual[i] {
				fix[i] = actual[i] - part[i]
				part[i] = actual[i]
			}
		}
	}
	if p != nil {
		p.apply(part, b.old, b.new, compare)
	}
	compare(0, len(part))
	w.out[streamFixes] = w.corrections.add(w.out[streamFixes], fix)
}

// corrections writes what is to be added to predicted bytes: mostly nothing.
type corrections struct {
	put           func(stream int, v uint64)
	zeros, wrongs uint64
}

func (c *corrections) add(fixes, part []byte) []byte {
	for _, b := range part {
		if b == 0 {
			c.zeros++
			continue
		}
		if c.zeros > 0 || c.wrongs == 0 {
			c.flush()
			c.put(streamZeros, c.zeros)
			c.zeros = 0
		}
		c.wrongs++
		fixes = append(fixes, b)
	}
	return fixes
}

func (c *corrections) flush() {
	if c.wrongs > 0 {
		c.put(streamWrongs, c.wrongs)
		c.wrongs = 0
	}
}
