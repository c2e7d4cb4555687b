// Package store is the bucket: get, open, put, delete and list, with conditional
// writes. A store is opened from one URL, SLUICE_STORE.
//
// It does not promise that what it hands out was signed by anybody.
package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// What a store answers, beside fs.ErrNotExist.
var (
	ErrConflict    = errors.New("somebody else wrote it meanwhile")
	ErrTransient   = errors.New("the store does not answer now")
	ErrDenied      = errors.New("the store denies it")
	ErrNotModified = errors.New("not modified")
	ErrTooLarge    = errors.New("it is larger than it may be")
	ErrRange       = errors.New("it is not that long")
)

// A Refusal is the word for why a door does not take something, in RefusalHeader.
type Refusal string

func (r Refusal) Error() string { return "it is refused: " + line(string(r)) }

// RefusalHeader has the Refusal of an answer.
const RefusalHeader = "Sluice-Refusal"

// An Object is one small object, whole.
type Object struct {
	Data []byte
	ETag string
	At   time.Time // when it was written, by the store's clock; zero if the store does not tell
}

// A Stream is an object that is being read. The caller closes it.
type Stream struct {
	io.ReadCloser
	ETag string
	Size int64 // of the whole object
}

// A Condition says when a Put may happen. The zero value: always.
type Condition struct {
	IfMatch string // only over the object with this ETag
	IfNone  bool   // only if there is none
	// Untested skips the test whether the server heeds IfNone. That takes a write for which a box has no right, and the
	// operator's command has made it.
	Untested bool
}

// An Entry is an object in a listing.
type Entry struct {
	Key  string
	ETag string    // as Get returns it; "" if the store does not tell it here
	At   time.Time // when it was written, by the store's clock; zero if the store does not tell it here
}

// A Store is a bucket, or a part of one. Keys have the form that
// contract.KeyForm checks. All methods are safe for concurrent use.
type Store interface {
	bucket
	// List returns the keys below a prefix, sorted. The prefix ends in /.
	List(ctx context.Context, prefix string) ([]string, error)
}

// A bucket is what each kind of store does by itself.
type bucket interface {
	// Get reads an object of at most limit bytes. If its ETag is unless, the
	// answer is ErrNotModified.
	Get(ctx context.Context, key string, limit int64, unless string) (Object, error)
	// Open streams an object from an offset, which must be within it. No method
	// waits for ever on a body that stalls: it ends with ErrTransient.
	Open(ctx context.Context, key string, offset int64) (*Stream, error)
	// Put writes an object whole, or not at all, and returns its ETag.
	Put(ctx context.Context, key string, body io.ReadSeeker, size int64, cond Condition) (string, error)
	// Delete removes an object. That it is not there is no error.
	Delete(ctx context.Context, key string) error
	// Entries gives found what the store tells of each object below a prefix without reading it, in any order. After an
	// error, some may be missing.
	Entries(ctx context.Context, prefix string, found func(Entry)) error
	// Skew is how far the local clock was ahead of the store's when it last answered; false if
	// the store tells no time.
	Skew() (time.Duration, bool)
	// String is the store's URL, without secrets.
	String() string
}

// Pointer reads the pointer of a channel: of the majors that speaks can read, the
// highest that there is.
func Pointer(ctx context.Context, s Store, speaks contract.Speaks, c contract.Component, ch contract.Channel) (Object,
	error) {
	err := fs.ErrNotExist
	for _, major := range speaks.Majors(contract.PointerLadder) {
		var o Object
		if o, err = s.Get(ctx, contract.PointerKey(c, ch, major), contract.MaxEnvelope, ""); !IsNotExist(err) {
			return o, err
		}
	}
	return Object{}, err
}

// PutBytes writes a small object.
func PutBytes(ctx context.Context, s Store, key string, data []byte, cond Condition) (string, error) {
	return s.Put(ctx, key, bytes.NewReader(data), int64(len(data)), cond)
}

// TrustDocument reads trust document n.
func TrustDocument(ctx context.Context, s Store, n int) ([]byte, error) {
	o, err := s.Get(ctx, contract.TrustKey(n), contract.MaxEnvelope, "")
	return o.Data, err
}

// A Waiter is a Store whose bell need not be polled.
type Waiter interface {
	// Wait reads control/serial once its ETag is not unless any more. It waits at
	// most MaxWait, and then answers ErrNotModified.
	Wait(ctx context.Context, limit int64, unless string) (Object, error)
}

// A ReceiptWaiter is a store that tells when receipts change, without being polled. It may miss some.
type ReceiptWaiter interface {
	// WaitForReceipts returns those of some boxes that have written since a cursor; none after MaxWait. For the cursor "",
	// it returns all at once.
	WaitForReceipts(ctx context.Context, boxes []contract.Label, cursor string) (changed []contract.Label, next string,
		_ error)
}

// What a door is asked for news of receipts.
const (
	ReceiptNewsKey = contract.ReceiptsPrefix + "news"
	BoxesHeader    = "Sluice-Boxes" // their labels, with spaces between
	CursorHeader   = "Sluice-Cursor"
)

// An Identity says where the files are that a box proves itself with, by their
// names; "" for one that there is not. The caller owns them.
type Identity func(name string) string

// Credentials are the identity that systemd hands to a service, as the units load
// it: LoadCredential=identity:/etc/sluice/identity.
func Credentials(name string) string {
	dir := os.Getenv("CREDENTIALS_DIRECTORY")
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, "identity_"+name)
}

// origin returns the file of the box that a path of Credentials is a copy of, and any other path as it is.
func origin(path string) string {
	if name, isCopy := strings.CutPrefix(path, Credentials("")); isCopy && name != path {
		return filepath.Join(string(layout.Identity), name)
	}
	return path
}

// IdentityIn is what systemd has handed to this program; by hand, the folder itself. A program that can look into the
// folder takes from there what it was not handed: its credentials may be those of a CI runner, whose job it is.
func IdentityIn(folder string) Identity {
	return func(name string) string {
		handed, own := Credentials(name), filepath.Join(folder, name)
		_, handedErr := os.Stat(handed)
		_, ownErr := os.Stat(own)
		if handedErr == nil || handed != "" && errors.Is(ownErr, fs.ErrPermission) {
			return handed
		}
		return own
	}
}

// Kinds is how a store's URL may look.
const Kinds = "write file:///srv/bucket, s3://bucket/prefix?endpoint=… or https://door.example.com"

// Open opens the store that a URL names, with the credentials that systemd hands to this program.
func Open(raw string) (Store, error) { return OpenAs(raw, Credentials) }

// OpenAs opens the store that a URL names.
func OpenAs(raw string, id Identity) (Store, error) {
	u, err := url.Parse(raw)
	if err != nil || u.Scheme == "" {
		return nil, outcome.Config("the store is no URL: %s", Kinds)
	}
	if u.User != nil {
		return nil, outcome.Config("the store's URL must not hold credentials: see the operating guide for where they go")
	}
	switch u.Scheme {
	case "file":
		return newDir(u)
	case "s3":
		return newS3(u, id)
	case "https":
		return newDoor(u, id)
	}
	return nil, outcome.Config("the store's URL: %q is no kind of store: %s", u.Scheme, Kinds)
}

func checkKey(key string) error {
	if err := contract.KeyForm(key); err != nil {
		return fmt.Errorf("%w: %s", ErrDenied, err)
	}
	return nil
}

// readAll reads at most limit bytes, and tells at the limit from over it. size is what the store says that there are:
// each read of a body costs something, and the right size saves most of them.
func readAll(r io.Reader, size, limit int64) ([]byte, error) {
	var data bytes.Buffer
	data.Grow(int(min(max(size, 0), limit)) + bytes.MinRead)
	if _, err := data.ReadFrom(io.LimitReader(r, limit+1)); err != nil {
		return nil, err
	}
	if int64(data.Len()) > limit {
		return nil, fmt.Errorf("%w: over %d bytes", ErrTooLarge, limit)
	}
	return data.Bytes(), nil
}

// IsNotExist reports whether an object is not there.
func IsNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// A part is a bucket, or what of it is below a prefix: the tree of one fleet in a bucket that
// several share. It checks every key, and its errors say what was done to which key.
type part struct {
	bucket bucket
	prefix string // ends in /; "" for the whole bucket
}

// Prefix returns the part of a store below a prefix, which ends in /.
func Prefix(s Store, prefix string) (Store, error) {
	folder, ok := strings.CutSuffix(prefix, "/")
	if !ok {
		return nil, fmt.Errorf("%w: prefix %q must end in /", ErrDenied, prefix)
	}
	if p, ok := s.(part); ok {
		return part{p.bucket, p.prefix + prefix}, checkKey(folder)
	}
	return part{s, prefix}, checkKey(folder)
}

// on does something to a key of the bucket.
func on[T any](p part, verb, key string, do func(key string) (T, error)) (T, error) {
	var v T
	err := checkKey(key)
	if err == nil {
		v, err = do(p.prefix + key)
	}
	if err != nil {
		err = fmt.Errorf("%s %q of %s: %w", verb, key, p, err)
	}
	return v, err
}

func (p part) String() string {
	if p.prefix == "" {
		return p.bucket.String()
	}
	return p.bucket.String() + " (" + strings.TrimSuffix(p.prefix, "/") + ")"
}

func (p part) Skew() (time.Duration, bool) { return p.bucket.Skew() }

func (p part) Get(ctx context.Context, key string, limit int64, unless string) (Object, error) {
	return on(p, "reading", key, func(key string) (Object, error) { return p.bucket.Get(ctx, key, limit, unless) })
}

func (p part) Open(ctx context.Context, key string, offset int64) (*Stream, error) {
	return on(p, "reading", key, func(key string) (*Stream, error) { return p.bucket.Open(ctx, key, offset) })
}

func (p part) Put(ctx context.Context, key string, body io.ReadSeeker, size int64, cond Condition) (string, error) {
	return on(p, "writing", key, func(key string) (string, error) { return p.bucket.Put(ctx, key, body, size, cond) })
}

func (p part) Delete(ctx context.Context, key string) error {
	_, err := on(p, "removing", key, func(key string) (any, error) { return nil, p.bucket.Delete(ctx, key) })
	return err
}

func (p part) Entries(ctx context.Context, under string, found func(Entry)) error {
	_, err := on(p, "listing", strings.TrimSuffix(under, "/"), func(key string) (any, error) {
		return nil, p.bucket.Entries(ctx, key+"/", func(e Entry) {
			e.Key = strings.TrimPrefix(e.Key, p.prefix)
			found(e)
		})
	})
	return err
}

func (p part) List(ctx context.Context, under string) ([]string, error) {
	var keys []string
	if err := p.Entries(ctx, under, func(e Entry) { keys = append(keys, e.Key) }); err != nil {
		return nil, err
	}
	slices.Sort(keys)
	return keys, nil
}
