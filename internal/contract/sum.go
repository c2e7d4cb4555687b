package contract

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"
	"sync"
)

// Sum returns the digest of data.
func Sum(data []byte) Digest {
	sum := sha256.Sum256(data)
	return Digest(hex.EncodeToString(sum[:]))
}

// Hex returns the digest of what was written to a SHA-256 so far.
func Hex(h hash.Hash) Digest { return Digest(hex.EncodeToString(h.Sum(nil))) }

// SumOf returns the digest and the size of all that r has left.
func SumOf(r io.Reader) (Digest, int64, error) { return CopySum(io.Discard, r) }

// chunk is how much CopySum reads at a time, in bytes.
const chunk = 256 << 10

var chunks = sync.Pool{New: func() any { return new([chunk]byte) }}

// CopySum copies all that r has left to w, and returns the digest and the size of what it has read. Each chunk is
// hashed while it is written and the next one is read, so that a second processor can share the work.
func CopySum(w io.Writer, r io.Reader) (Digest, int64, error) {
	hash, size := sha256.New(), int64(0)
	now, next := chunks.Get().(*[chunk]byte), chunks.Get().(*[chunk]byte)
	var hashing sync.WaitGroup
	defer func() { // also if w ends this goroutine
		hashing.Wait()
		chunks.Put(now)
		chunks.Put(next)
	}()
	for {
		n, err := 0, error(nil)
		for n < chunk && err == nil {
			var more int
			more, err = r.Read(now[n:])
			n += more
		}
		size += int64(n)
		part := now[:n]
		hashing.Wait() // for the chunk before
		if n < chunk {
			hash.Write(part) // the last, and often the only one: not worth another goroutine
		} else {
			hashing.Go(func() { hash.Write(part) })
		}
		if _, werr := w.Write(part); werr != nil {
			return "", size, werr
		}
		if err == io.EOF {
			hashing.Wait()
			return Hex(hash), size, nil
		}
		if err != nil {
			return "", size, err
		}
		now, next = next, now
	}
}
