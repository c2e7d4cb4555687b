package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"
)

// Limits of a listing.
const (
	maxPage    = 8 << 20 // bytes of a part of a listing: 1,000 keys and what is told of them
	maxTags    = 1 << 18 // of XML in a part: 10,000 keys
	maxKeys    = 1 << 14 // in a part. Decoded, an empty one takes sixty times its bytes
	maxPages   = 1 << 11 // of a listing, or of one of its ranges. They may have fewer keys, or none
	maxEntries = 1 << 20 // in a listing: ten for each box of a fleet of 100,000
)

// pages is a transport that ends a listing which has no end.
type pages struct{ http.RoundTripper }

// listing is the key of a context for how many parts of a listing were asked for.
type listing struct{}

func (p pages) RoundTrip(r *http.Request) (*http.Response, error) {
	if n, is := r.Context().Value(listing{}).(*int); is {
		if *n++; *n > maxPages {
			return nil, fmt.Errorf("%w: over %d parts of a listing", ErrTooLarge, maxPages)
		}
	}
	a, err := p.RoundTripper.RoundTrip(r)
	if err != nil || !strings.Contains(r.URL.RawQuery, "list-type=") {
		return a, err
	}
	defer a.Body.Close()
	page, err := readAll(a.Body, a.ContentLength, maxPage)
	if err != nil {
		return nil, err
	}
	if bytes.Count(page, []byte("<")) > maxTags || bytes.Count(page, []byte("Contents")) > 2*maxKeys {
		return nil, fmt.Errorf("%w: over %d keys or %d tags in a part of a listing", ErrTooLarge, maxKeys, maxTags)
	}
	a.Body = io.NopCloser(bytes.NewReader(page))
	return a, nil
}

func (s *s3) Entries(ctx context.Context, prefix string, found func(Entry)) error {
	return s.list(ctx, prefix, "", func(e Entry) error {
		found(e)
		return nil
	})
}

// list gives found the objects below a prefix that come after a key, if there is one, until found returns an error.
func (s *s3) list(ctx context.Context, prefix, after string, found func(Entry) error) error {
	options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true}
	if after != "" {
		options.StartAfter = s.prefix + after
	}
	n := 0
	ctx = context.WithValue(ctx, listing{}, new(int))
	for o := range s.core.Client.ListObjectsIter(ctx, s.bucket, options) {
		if n++; n > maxEntries {
			return errTooManyEntries
		}
		if o.Err != nil {
			return s.fault(o.Err, listBucket, prefix)
		}
		if err := found(Entry{strings.TrimPrefix(o.Key, s.prefix), o.ETag, o.LastModified}); err != nil {
			return err
		}
	}
	if ctx.Err() != nil { // the iterator ends without an error if it is stopped between two pages
		return s.fault(ctx.Err(), listBucket, prefix)
	}
	return nil
}

// Why a listing ends early.
var (
	errTooManyEntries = fmt.Errorf("%w: over %d objects", ErrTooLarge, maxEntries)
	errUnordered      = errors.New("it is not in the order of its keys")
	errEndOfRange     = errors.New("the range has ended")
)

// How a long listing is divided.
const (
	pageKeys  = 1000 // that S3 answers with
	maxRanges = 16
	minPages  = 2 // of a range
)

// EntriesLike is Entries for a caller who knows about which keys there are. S3 names each page only in the one before
// it, so that a long listing waits for a round trip after the other. This lists several ranges of keys at once. It may
// give found an entry twice, but not two at the same time. It sorts expected.
func EntriesLike(ctx context.Context, s Store, prefix string, expected []string, found func(Entry)) error {
	whole, _ := s.(part)
	bucket, isS3 := whole.bucket.(*s3)
	size := pageKeys * max(minPages, len(expected)/(pageKeys*maxRanges)+1)
	if isS3 && whole.prefix == "" && len(expected) > size {
		slices.Sort(expected)
		bounds := []string{""}
		for end := size; end < len(expected); end += size {
			bounds = append(bounds, expected[end-1])
		}
		_, err := on(whole, "listing", strings.TrimSuffix(prefix, "/"), func(string) (any, error) {
			return nil, bucket.listRanges(ctx, prefix, append(bounds, ""), found)
		})
		if err == nil || errors.Is(err, ErrTooLarge) {
			return err
		}
	}
	return s.Entries(ctx, prefix, found) // not every server sorts its keys, or takes start-after
}

// listRanges lists the keys after each bound, up to and with the next one. The last range is read to its end, so a
// server that keeps no order shows that there.
func (s *s3) listRanges(ctx context.Context, prefix string, bounds []string, found func(Entry)) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var turn sync.Mutex
	total := 0
	var all sync.WaitGroup
	for i, through := range bounds[1:] {
		all.Go(func() {
			last := bounds[i]
			err := s.list(ctx, prefix, last, func(e Entry) error {
				turn.Lock()
				defer turn.Unlock()
				switch total++; {
				case total > maxEntries:
					return errTooManyEntries
				case e.Key <= last:
					return errUnordered
				}
				last = e.Key
				if found(e); through != "" && last >= through {
					return errEndOfRange
				}
				return nil
			})
			if err != nil && err != errEndOfRange {
				stop(err)
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}
