package store_test

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/store"
	"sluice/test/bucket"
	"sluice/test/suite"
)

// One suite for every store that an operator may write to. That of a door is
// beside the door.
func TestSuite(t *testing.T) {
	dir := func(t *testing.T) store.Store {
		s, err := store.Open("file://" + t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	part := func(t *testing.T, s store.Store) store.Store {
		p, err := store.Prefix(s, "fleets/acme/")
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	for name, open := range map[string]func(t *testing.T) store.Store{
		"dir":              dir,
		"prefix of dir":    func(t *testing.T) store.Store { return part(t, dir(t)) },
		"s3":               func(t *testing.T) store.Store { return openS3(t, startS3(t).Address, "") },
		"s3 with a prefix": func(t *testing.T) store.Store { return openS3(t, startS3(t).Address, "/a/b") },
		"prefix of s3":     func(t *testing.T) store.Store { return part(t, openS3(t, startS3(t).Address, "")) },
		"s3 that wants ETags unquoted": func(t *testing.T) store.Store {
			return openS3(t, startS3(t).With(t, bucket.UnquotedETags), "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := open(t)
			suite.Reads(t, s, s)
			suite.Writes(t, s)
		})
	}
}

// What goes wrong on the way to an S3 server.
func TestFaultsOfS3(t *testing.T) {
	address := startS3(t).Address
	direct := openS3(t, address, "")
	wire := suite.NewWire(t, &url.URL{Scheme: "http", Host: address}, nil, nil)
	through, err := store.Open(strings.Replace(direct.String(), "http://"+address, wire.URL, 1))
	if err != nil {
		t.Fatal(err)
	}
	suite.Faults(t, direct, through, wire, "status/boxes/box-1.json")
}

// A cut body breaks off in the middle, as an upload does at ^C. It gives nothing more from then on: on a busy machine
// the rest could be sent before anybody sees that ctx has ended, and the object would be whole.
type cut struct {
	*strings.Reader
	ctx context.Context
	end context.CancelFunc
}

func (c cut) Read(p []byte) (int, error) {
	if int64(c.Len()) < c.Size()/2 {
		c.end()
		return 0, c.ctx.Err()
	}
	return c.Reader.Read(p[:min(len(p), 4096)])
}

func (c cut) WriteTo(w io.Writer) (int64, error) { return io.Copy(w, struct{ io.Reader }{c}) }

// An upload that breaks off leaves nothing that has its name.
func TestBrokenUpload(t *testing.T) {
	address := startS3(t).Address
	direct := openS3(t, address, "")
	front := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: address})
		r.Out.Host = r.In.Host // which is signed
	}})
	defer front.Close()
	authority := filepath.Join(t.TempDir(), "ca.pem")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw})
	if err := os.WriteFile(authority, certificate, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CA_BUNDLE", authority)
	s, err := store.Open(strings.Replace(direct.String(), "http://"+address, front.URL, 1))
	if err != nil {
		t.Fatal(err)
	}
	const key = "bootstrap/hello/1/hello.tar.zst"
	whole := strings.Repeat("a bundle", 1<<20)
	ctx, end := context.WithCancel(t.Context())
	if _, err := s.Put(ctx, key, cut{strings.NewReader(whole), ctx, end}, int64(len(whole)),
		store.Condition{IfNone: true}); err == nil {
		t.Fatal("it did not break off")
	}
	if _, err := s.Put(t.Context(), key, strings.NewReader(whole), int64(len(whole)),
		store.Condition{IfNone: true}); err != nil {
		t.Error("the next one: ", err)
	}
}

// A prefix is a wall: nothing beside it is seen or written.
func TestPrefixIsAWall(t *testing.T) {
	ctx := context.Background()
	whole, err := store.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	acme, err := store.Prefix(whole, "fleets/acme/")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"control/serial", "fleets/acme/control/serial", "fleets/acmeplus/control/serial"} {
		if _, err := store.PutBytes(ctx, whole, key, []byte(key), store.Condition{}); err != nil {
			t.Fatal(err)
		}
	}
	if o, err := acme.Get(ctx, "control/serial", 100, ""); err != nil || string(o.Data) != "fleets/acme/control/serial" {
		t.Errorf("%q, %v", o.Data, err)
	}
	if keys, err := acme.List(ctx, "control/"); err != nil || !slices.Equal(keys, []string{"control/serial"}) {
		t.Errorf("%v, %v", keys, err)
	}
	for _, key := range []string{"../acmeplus/control/serial", "../../control/serial", "/control/serial",
		"./control/serial"} {
		t.Run(key, func(t *testing.T) {
			if _, err := acme.Get(ctx, key, 100, ""); !errors.Is(err, store.ErrDenied) {
				t.Error(err)
			}
			if _, err := store.PutBytes(ctx, acme, key, nil, store.Condition{}); !errors.Is(err, store.ErrDenied) {
				t.Error(err)
			}
		})
	}
	for _, part := range []string{"", "fleets", "../", "/", "fleets//", "fleets/../"} {
		t.Run(fmt.Sprintf("%q", part), func(t *testing.T) {
			if _, err := store.Prefix(whole, part); err == nil {
				t.Error("it is a prefix")
			}
		})
	}
}

func TestMain(m *testing.M) {
	os.Setenv("AWS_ACCESS_KEY_ID", bucket.Owner)
	os.Setenv("AWS_SECRET_ACCESS_KEY", bucket.Secret(bucket.Owner))
	os.Exit(m.Run())
}

// startS3 starts a real S3 server with the empty bucket "fleet".
func startS3(t *testing.T, users ...string) bucket.Server {
	t.Helper()
	server := bucket.Serve(t, t.TempDir(), users...)
	server.Make(t, "fleet")
	return server
}

// openS3 opens that bucket, or a prefix in it, as a new process would.
func openS3(t *testing.T, address, prefix string) store.Store {
	t.Helper()
	s, err := store.Open(bucket.URL("fleet"+prefix, address))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// A store that is away is transient, and no error holds a secret.
func TestAway(t *testing.T) {
	s, err := store.Open("s3://bucket?region=us-east-1&endpoint=http://127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	_, err = s.Get(ctx, "control/serial", 10, "")
	if !errors.Is(err, store.ErrTransient) || strings.Contains(err.Error(), "secret") {
		t.Errorf("%v", err)
	}
}

func TestURLs(t *testing.T) {
	for _, u := range []string{"", "x", "file://relative", "file://host/x", "ftp://x/y", "s3://",
		"s3://b?endpoint=ftp://x", "s3://b?other=1", "s3://key:secret@b", "https://", "https://door.example.com?x=1",
		"https://door.example.com/a/../b", "http://door.example.com"} {
		t.Run(fmt.Sprintf("%q", u), func(t *testing.T) {
			if _, err := store.Open(u); err == nil {
				t.Error("it was opened")
			} else if strings.Contains(err.Error(), "secret") {
				t.Errorf("a secret is in the error: %v", err)
			}
		})
	}
}

// The folder store leaves nothing half-written behind.
func TestDirIsClean(t *testing.T) {
	dir := t.TempDir()
	s, err := store.Open("file://" + dir)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = s.Put(context.Background(), "a/b", strings.NewReader("too long"), 3, store.Condition{})
	if left, _ := os.ReadDir(filepath.Join(dir, "a")); len(left) > 0 {
		t.Errorf("left %v", left)
	}
}

// Whoever owns the folder of a store can lead nobody out of it, nor have him wait for ever.
func TestDirIsAWall(t *testing.T) {
	const mine = "not the store's"
	none, some := store.Condition{}, store.Condition{IfNone: true}
	put := func(key string, cond store.Condition) func(s store.Store) error {
		return func(s store.Store) error {
			_, err := store.PutBytes(context.Background(), s, key, []byte("his"), cond)
			return err
		}
	}
	link := func(t *testing.T, bucket, victim string) error { return os.Symlink(victim, filepath.Join(bucket, "a")) }
	fifo := func(t *testing.T, bucket, _ string) error { return unix.Mkfifo(filepath.Join(bucket, "a"), 0o644) }
	for name, c := range map[string]struct {
		trap func(t *testing.T, bucket, victim string) error
		do   func(s store.Store) error
		may  bool // succeed
	}{
		"a write through a link":              {link, put("a/in/new", none), false},
		"a write of a folder through a link":  {link, put("a/in/b/c/new", none), false},
		"a write through a link, conditional": {link, put("a/in/new", some), false},
		"a write over a file behind a link":   {link, put("a/in/file", none), false},
		"a removal through a link": {link, func(s store.Store) error {
			return s.Delete(context.Background(), "a/in/file")
		}, false},
		"a read through a link": {link, func(s store.Store) error {
			_, err := s.Get(context.Background(), "a/in/file", 100, "")
			return err
		}, false},
		"a list through a link": {link, func(s store.Store) error {
			keys, err := s.List(context.Background(), "a/in/")
			if len(keys) > 0 {
				t.Errorf("it lists %v", keys)
			}
			return err
		}, false},
		"a write over a FIFO":              {fifo, put("a", none), true},
		"a write over a FIFO, conditional": {fifo, put("a", some), true},
		"a read of a FIFO": {fifo, func(s store.Store) error {
			_, err := s.Open(context.Background(), "a", 0)
			return err
		}, false},
		"the lock is a link": {func(_ *testing.T, bucket, victim string) error {
			return os.Symlink(filepath.Join(victim, "in", "new"), filepath.Join(bucket, ".lock"))
		}, put("a", some), false},
		"the lock is another name of a file": {func(_ *testing.T, bucket, victim string) error {
			return os.Link(filepath.Join(victim, "in", "file"), filepath.Join(bucket, ".lock"))
		}, put("a", some), true},
	} {
		t.Run(name, func(t *testing.T) {
			at := t.TempDir()
			bucket, victim := filepath.Join(at, "bucket"), filepath.Join(at, "victim")
			if err := errors.Join(os.Mkdir(bucket, 0o755), os.MkdirAll(filepath.Join(victim, "in"), 0o755),
				os.WriteFile(filepath.Join(victim, "in", "file"), []byte(mine), 0o644), c.trap(t, bucket, victim)); err != nil {
				t.Fatal(err)
			}
			s, err := store.Open("file://" + bucket)
			if err != nil {
				t.Fatal(err)
			}
			if err := c.do(s); (err == nil) != c.may {
				t.Error(err)
			}
			data, err := os.ReadFile(filepath.Join(victim, "in", "file"))
			if left, _ := os.ReadDir(filepath.Join(victim, "in")); err != nil || string(data) != mine || len(left) != 1 {
				t.Errorf("behind the wall there are %v, and %q, %v", left, data, err)
			}
		})
	}
}

// Whoever lists what to remove, or who is there, must not take a part for the whole.
func TestAListingThatIsStoppedIsAnError(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "any")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "any")
	b := &bucket.Bucket{}
	for i := range 1001 { // more than a page
		b.Put(fmt.Sprintf("a/%04d", i), nil, time.Now())
	}
	server := httptest.NewServer(b)
	defer server.Close()
	s, err := store.Open("s3://fleet?region=us-east-1&endpoint=" + server.URL)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	n := 0
	err = s.Entries(ctx, "a/", func(store.Entry) {
		if n++; n == 1000 {
			stop()
		}
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("%d entries, %v", n, err)
	}
}

// Whoever answers for a store can't fill the memory of who lists it. Here the end comes, but much too late.
func TestAListingWithoutEnd(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "any")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "any")
	keys := strings.Repeat("<Contents><Key>a/1</Key></Contents>", 1000)
	for name, c := range map[string]struct{ pages, parts int }{"an answer": {1, 300}, "pages": {1100, 1},
		"an answer of many short keys": {1, 20}} {
		t.Run(name, func(t *testing.T) {
			asked := 0
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				_, _ = io.WriteString(w, "<ListBucketResult>")
				for range c.parts {
					_, _ = io.WriteString(w, keys)
				}
				if asked++; asked < c.pages {
					_, _ = io.WriteString(w, "<IsTruncated>true</IsTruncated><NextContinuationToken>a</NextContinuationToken>")
				}
				_, _ = io.WriteString(w, "</ListBucketResult>")
			}))
			defer server.Close()
			s, err := store.Open("s3://fleet?region=us-east-1&endpoint=" + server.URL)
			if err != nil {
				t.Fatal(err)
			}
			n := 0
			if err := s.Entries(t.Context(), "a/", func(store.Entry) { n++ }); err == nil {
				t.Errorf("%d entries", n)
			}
		})
	}
}
