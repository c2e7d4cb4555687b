package heartbeats

import (
	"bufio"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"hash"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/profile"
	"sluice/internal/store"
)

// CacheFile has the heartbeats of the last poll. Removing it only makes the next poll slower.
const CacheFile = "looks"

// Limits of it.
const (
	maxCache    = 1 << 30     // bytes
	bufferSize  = 64 << 10    // bytes
	lockTimeout = time.Second // for the home's lock
)

// rewriteAfter is which part of the boxes must have said something new until the file is written again: one in 16. To
// read fewer than that once more takes less time.
const rewriteAfter = 16

// A cached is the content of an object that was read and verified.
type cached[T any] struct {
	ETag string
	By   []byte // the key that it was checked with, if that may change
	What T
	At   time.Time // when it was written, by the store's clock
}

// A cacheEntry has the valid documents of a box. An invalid one is read and checked each time.
type cacheEntry struct {
	Beat cached[contract.Heartbeat]
	Keys cached[contract.BoxKeys] // of a box that nobody has accepted
}

// cacheContent is what the next poll need not read.
type cacheContent struct {
	Listed cached[contract.Digest] // the store's list of accepted boxes
	Boxes  map[contract.Label]cacheEntry
}

// A Cache has the heartbeats that this process has checked, and those of earlier ones from the home. Nobody changes the
// maps that are in it.
type Cache struct {
	Home       *profile.Home
	Build      string       // of this program: what another one has checked is checked again
	Background func(func()) // runs a write that nobody needs to wait for; nil: it is waited for

	mu      sync.Mutex
	under   string // what the verdicts depend on
	content cacheContent
	unsaved int // how many of them the home does not have
}

// reread returns what an object says. If that was known before, nothing is checked again, and if the listing shows
// that it still is the same object, nothing is read.
func reread[T any](ctx context.Context, s store.Store, e store.Entry, limit int64, last cached[T],
	check func(data []byte) (T, error)) (now cached[T], at time.Time, _ error) {
	if e.ETag != "" && e.ETag == last.ETag {
		return last, e.At, nil
	}
	object, err := s.Get(ctx, e.Key, limit, "")
	if err != nil || object.ETag != "" && object.ETag == last.ETag {
		return last, object.At, err
	}
	now = cached[T]{ETag: object.ETag, By: last.By}
	now.What, err = check(object.Data)
	return now, object.At, err
}

// recall returns what was cached under the same conditions.
func (c *Cache) recall(under string) cacheContent {
	h := c.Home
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.under == under {
		return c.content
	}
	c.under = under
	c.content = cacheContent{}
	c.unsaved = 0
	if h.Dir == "" {
		return c.content
	}
	if kept, err := c.read(under); err == nil {
		c.content = kept
	}
	return c.content
}

// read reads CacheFile twice, and holds it in memory neither time: gob must see nothing that lacks the seal.
func (c *Cache) read(under string) (cacheContent, error) {
	file, err := durable.Open(c.Home.Path(CacheFile))
	if err != nil {
		return cacheContent{}, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return cacheContent{}, err
	}
	size := min(info.Size(), maxCache) - sha256.Size
	seal, sealed := c.seal(under), make([]byte, sha256.Size)
	if _, err = file.ReadAt(sealed, size); err == nil {
		_, err = io.CopyN(seal, file, size)
	}
	if err != nil || !hmac.Equal(sealed, seal.Sum(nil)) {
		return cacheContent{}, errors.New("its seal is wrong")
	}
	return decodeCache(io.NewSectionReader(file, 0, size))
}

// keep caches the result of a poll. fresh is how many of its heartbeats are new.
func (c *Cache) keep(ctx context.Context, under string, all cacheContent, fresh int) {
	h := c.Home
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.under != under {
		return
	}
	c.content = all
	c.unsaved += fresh
	if h.Dir != "" && c.unsaved > len(all.Boxes)/rewriteAfter {
		c.unsaved = 0 // also if it can't be written: the next poll would not fare better
		if c.Background == nil {
			c.write(ctx, under, all)
			return
		}
		c.Background(func() { c.write(ctx, under, all) })
	}
}

// write writes CacheFile. It does not matter if it can't: the disk may be full, or only there to read.
func (c *Cache) write(ctx context.Context, under string, all cacheContent) {
	h := c.Home
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	release, err := h.Lock(ctx)
	if err != nil {
		return
	}
	defer release()
	file, err := (&durable.Disk{Scratch: true}).Create(h.Path(CacheFile), 0o600) // of a cut file, the seal is wrong
	if err != nil {
		return
	}
	if all.encode(file, c.seal(under)) != nil {
		_ = file.Abandon()
		return
	}
	_ = file.Commit()
}

// A keptBox is a box in CacheFile.
type keptBox struct {
	Label contract.Label
	Heard cacheEntry
	Ditto bool // it speaks what the one before it does
}

// encode writes the cache, with its seal at the end. gob holds a whole value in memory, so each box
// is one. Most boxes speak what the one before them does, and that would take half of the time: it is written once.
func (content cacheContent) encode(w io.Writer, seal hash.Hash) error {
	data := bufio.NewWriterSize(io.MultiWriter(w, seal), bufferSize)
	out := gob.NewEncoder(data)
	err := out.Encode(content.Listed)
	var last contract.Speaks
	for label, b := range content.Boxes {
		if err != nil {
			break
		}
		speaks := b.Beat.What.Speaks
		k := keptBox{label, b, maps.EqualFunc(speaks, last, slices.Equal)}
		if k.Ditto {
			k.Heard.Beat.What.Speaks = nil
		}
		last = speaks
		err = out.Encode(&k)
	}
	if err := cmp.Or(err, data.Flush()); err != nil {
		return err
	}
	_, err = w.Write(seal.Sum(nil))
	return err
}

// decodeCache is the reverse of encode.
func decodeCache(r io.Reader) (cacheContent, error) {
	content := cacheContent{Boxes: map[contract.Label]cacheEntry{}}
	in := gob.NewDecoder(bufio.NewReaderSize(r, bufferSize))
	if err := in.Decode(&content.Listed); err != nil {
		return content, err
	}
	var last contract.Speaks
	for {
		var k keptBox
		if err := in.Decode(&k); err == io.EOF {
			return content, nil
		} else if err != nil {
			return content, err
		}
		if k.Ditto {
			k.Heard.Beat.What.Speaks = last
		}
		last = k.Heard.Beat.What.Speaks
		content.Boxes[k.Label] = k.Heard
	}
}

// seal proves that this deployment's operators have written the cache, and under which conditions. So a file is ignored
// if it is damaged, of another deployment, or forged without the deployment's secret.
func (c *Cache) seal(under string) hash.Hash {
	mac := hmac.New(sha256.New, c.Home.Deployment.Enrolment)
	mac.Write([]byte("looks " + under + "\x00"))
	return mac
}
