// Package bucket has the S3 stores of tests. A Server is a real one, and a Habit makes it behave as a provider does.
//
// A Bucket is one in memory, for tests that count what a client asks, and for benches that need a store far away on a
// machine that has no network. It does what package store needs to read and write small objects.
package bucket

import (
	"bytes"
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/httputil"
	"slices"
	"strings"
	"sync"
	"time"
)

// page is how many keys are in one answer, as with S3.
const page = 1000

// A Bucket answers as S3 does, for any credentials. All its methods are safe for concurrent use.
type Bucket struct {
	Late  time.Duration       // how long after a request it answers
	Alter func(*http.Request) // sees each request, if it is not nil

	mu      sync.Mutex
	objects map[string]object
	keys    []string // sorted, for listings; nil: to be made again
	asked   map[string]int
}

type object struct {
	data []byte
	etag string
	at   time.Time
}

// Put writes an object, at a time.
func (b *Bucket) Put(key string, data []byte, at time.Time) {
	sum := md5.Sum(data) // as S3 does
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.objects == nil {
		b.objects = map[string]object{}
	}
	b.objects[key], b.keys = object{data, hex.EncodeToString(sum[:]), at}, nil
}

// Delete removes an object.
func (b *Bucket) Delete(key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.objects, key)
	b.keys = nil
}

// Asked returns how often objects were read below each folder since it was last called, and with "list" how many pages
// of listings.
func (b *Bucket) Asked() map[string]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	asked := b.asked
	b.asked = nil
	return asked
}

func (b *Bucket) count(what string) {
	if b.asked == nil {
		b.asked = map[string]int{}
	}
	b.asked[what]++
}

// ServeHTTP answers a request whose path is /BUCKET/KEY.
func (b *Bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(b.Late)
	if b.Alter != nil {
		b.Alter(r)
	}
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	switch {
	case key == "" && r.URL.Query().Has("location"):
		_, _ = io.WriteString(w, `<LocationConstraint xmlns="http://s3.amazonaws.com/doc/2006-03-01/"/>`)
	case key == "":
		query := r.URL.Query()
		b.list(w, query.Get("prefix"), max(query.Get("start-after"), query.Get("continuation-token")))
	case r.Method == http.MethodPut:
		b.write(w, r, key)
	case r.Method == http.MethodDelete:
		b.Delete(key)
		w.WriteHeader(http.StatusNoContent)
	default:
		b.read(w, r, key)
	}
}

func (b *Bucket) list(w io.Writer, prefix, after string) {
	b.mu.Lock()
	b.count("list")
	if b.keys == nil {
		b.keys = slices.Sorted(maps.Keys(b.objects))
	}
	var answer bytes.Buffer
	from, _ := slices.BinarySearch(b.keys, max(prefix, after))
	found, last := 0, ""
	for _, key := range b.keys[from:] {
		if key == after {
			continue
		}
		if !strings.HasPrefix(key, prefix) {
			break
		}
		if found == page {
			fmt.Fprintf(&answer, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>",
				html.EscapeString(last))
			break
		}
		o := b.objects[key]
		fmt.Fprintf(&answer, "<Contents><Key>%s</Key><ETag>%s</ETag><Size>%d</Size>"+
			"<LastModified>%s</LastModified></Contents>",
			html.EscapeString(key), o.etag, len(o.data), o.at.UTC().Format("2006-01-02T15:04:05.000Z"))
		found, last = found+1, key
	}
	b.mu.Unlock()
	_, _ = fmt.Fprintf(w, "<ListBucketResult>%s</ListBucketResult>", answer.Bytes())
}

func (b *Bucket) read(w http.ResponseWriter, r *http.Request, key string) {
	b.mu.Lock()
	o, there := b.objects[key]
	b.count(key[:strings.LastIndex(key, "/")+1])
	b.mu.Unlock()
	if !there {
		refuse(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	w.Header().Set("ETag", `"`+o.etag+`"`)
	w.Header().Set("Content-Type", "application/octet-stream") // else it is guessed, which takes time
	// Only as a plain Writer does w send the header and the data in one packet.
	http.ServeContent(struct{ http.ResponseWriter }{w}, r, "", o.at, bytes.NewReader(o.data))
}

// payload reads the object in a PUT.
func payload(r *http.Request) ([]byte, error) {
	if strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") { // each chunk is signed
		return io.ReadAll(httputil.NewChunkedReader(r.Body))
	}
	return io.ReadAll(r.Body)
}

func (b *Bucket) write(w http.ResponseWriter, r *http.Request, key string) {
	data, err := payload(r)
	if err != nil {
		refuse(w, http.StatusBadRequest, "IncompleteBody")
		return
	}
	b.mu.Lock()
	o, there := b.objects[key]
	b.mu.Unlock()
	if match := r.Header.Get("If-Match"); r.Header.Get("If-None-Match") == "*" && there ||
		match != "" && strings.Trim(match, `"`) != o.etag {
		refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
		return
	}
	b.Put(key, data, time.Now())
	b.mu.Lock()
	defer b.mu.Unlock()
	w.Header().Set("ETag", `"`+b.objects[key].etag+`"`)
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code></Error>")
}
