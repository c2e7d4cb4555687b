package store

import (
	"cmp"
	"context"
	"crypto/md5"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"sluice/internal/outcome"
)

// Limits of one request to S3. A body has no deadline: see Patient.
const (
	dialTimeout   = 10 * time.Second
	headerTimeout = 30 * time.Second
	s3Retries     = 3
	s3Connections = 256 // that wait for the next request: a new one costs several round trips

)

type s3 struct {
	core   minio.Core
	bucket string
	prefix string // "" or ends in /
	url    string

	credentials     *s3Credentials
	ifNone, ifMatch headerTest

	mu    sync.Mutex
	skew  time.Duration
	dated bool // it has answered with a time
}

func (s *s3) Skew() (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.skew, s.dated
}

// note keeps the time of an answer (RFC 9110, 6.6.1).
func (s *s3) note(header http.Header) {
	if at, err := http.ParseTime(header.Get("Date")); err == nil {
		s.mu.Lock()
		s.skew, s.dated = time.Since(at), true
		s.mu.Unlock()
	}
}

func newS3(u *url.URL, id Identity) (Store, error) {
	q := u.Query()
	for name := range q {
		if name != "endpoint" && name != "region" {
			return nil, outcome.Config("the store's URL: s3:// takes endpoint and region, not %q", name)
		}
	}
	// Beside a ; or without the ?, the endpoint is part of something else, and AWS would get the requests.
	if !q.Has("endpoint") && strings.Contains(u.Path+u.RawQuery, "endpoint=") {
		return nil, outcome.Config("the store's URL: write s3://bucket/prefix?endpoint=URL&region=NAME, with ? and &")
	}
	endpoint, secure := "s3.amazonaws.com", true
	if raw := q.Get("endpoint"); raw != "" {
		e, err := url.Parse(raw)
		if err != nil || e.Host == "" || (e.Scheme != "http" && e.Scheme != "https") || strings.Trim(e.Path, "/") != "" {
			return nil, outcome.Config("the store's URL: endpoint %q must be like https://s3.example.com", raw)
		}
		endpoint, secure = e.Host, e.Scheme == "https"
	}
	if u.Host == "" {
		return nil, outcome.Config("the store's URL: %q names no bucket: write s3://bucket/prefix?endpoint=…", u)
	}
	prefix := strings.Trim(u.Path, "/")
	if prefix != "" {
		if err := checkKey(prefix); err != nil {
			return nil, outcome.Config("the store's URL: %w", err)
		}
		prefix += "/"
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DialContext = dial
	transport.ResponseHeaderTimeout = headerTimeout
	transport.DisableCompression = true // some MB could become some GB
	transport.MaxIdleConns, transport.MaxIdleConnsPerHost = s3Connections, s3Connections
	authorities, err := s3Authorities(id)
	if err != nil {
		return nil, err
	}
	transport.TLSClientConfig = &tls.Config{RootCAs: authorities}
	proxied, err := throughProxy(transport, id)
	if err != nil {
		return nil, err
	}
	provider := &s3Credentials{identity: id}
	core, err := minio.NewCore(endpoint, &minio.Options{Creds: credentials.New(provider), Secure: secure,
		Region: q.Get("region"), Transport: pages{paced{Patient{proxied}}}, MaxRetries: s3Retries})
	if err != nil {
		return nil, outcome.Config("the store's URL: %w", err)
	}
	return part{bucket: &s3{core: *core, bucket: u.Host, prefix: prefix, url: u.String(), credentials: provider}}, nil
}

func (s *s3) String() string { return s.url }

func (s *s3) get(ctx context.Context, key string, opts minio.GetObjectOptions) (io.ReadCloser, minio.ObjectInfo,
	http.Header, error) {
	body, info, header, err := s.core.GetObject(ctx, s.bucket, s.prefix+key, opts)
	s.note(header)
	if err != nil {
		return nil, info, header, s.fault(err, getObject, key)
	}
	return body, info, header, nil
}

func (s *s3) Get(ctx context.Context, key string, limit int64, unless string) (Object, error) {
	var opts minio.GetObjectOptions
	if unless != "" {
		if err := opts.SetMatchETagExcept(unless); err != nil {
			return Object{}, err
		}
	}
	body, info, _, err := s.get(ctx, key, opts)
	if errors.Is(err, ErrNotModified) {
		return Object{ETag: unless}, ErrNotModified
	}
	if err != nil {
		return Object{}, err
	}
	defer body.Close()
	data, err := readAll(body, info.Size, limit)
	return Object{data, info.ETag, info.LastModified}, err
}

func (s *s3) Open(ctx context.Context, key string, offset int64) (*Stream, error) {
	var opts minio.GetObjectOptions
	if offset > 0 {
		if err := opts.SetRange(offset, 0); err != nil {
			return nil, err
		}
	}
	body, info, header, err := s.get(ctx, key, opts)
	if err != nil {
		return nil, err
	}
	size := info.Size
	if offset > 0 {
		if size, err = wholeSize(header, offset); err != nil {
			body.Close()
			return nil, err
		}
	}
	return &Stream{body, info.ETag, size}, nil
}

func (s *s3) Put(ctx context.Context, key string, body io.ReadSeeker, size int64, cond Condition) (string, error) {
	form, err := s.require(ctx, cond)
	if err != nil {
		return "", err
	}
	return s.put(ctx, key, body, size, cond, form)
}

// types are those of what a web server hands to browsers (sluice status -html).
var types = map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8",
	".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

func (s *s3) put(ctx context.Context, key string, body io.ReadSeeker, size int64, cond Condition,
	form etagForm) (string, error) {
	// One request, whatever the size: a condition can't stand on the parts of an upload.
	opts := minio.PutObjectOptions{DisableMultipart: true, ContentType: cmp.Or(types[path.Ext(key)],
		"application/octet-stream")}
	setCondition(&opts, cond, form)
	sum, err := md5sum(body, size)
	if err != nil {
		return "", err
	}
	info, err := s.core.PutObject(ctx, s.bucket, s.prefix+key, body, size, sum, "", opts)
	if err != nil {
		err = s.fault(err, putObject, key)
		if cond.IfMatch != "" && errors.Is(err, fs.ErrNotExist) {
			err = ErrConflict // it was there when its ETag was read
		}
		return "", err
	}
	return info.ETag, nil
}

// md5sum returns the sum by which a server knows that it has all of a body (Content-MD5). Without one, versitygw 1.8
// takes an upload that breaks off for a whole object, and its name is taken for ever.
func md5sum(body io.ReadSeeker, size int64) (string, error) {
	whole := io.Reader(body)
	if at, ok := body.(io.ReaderAt); ok { // which is not counted as progress
		whole = io.NewSectionReader(at, 0, size)
	}
	sum := md5.New()
	if _, err := io.Copy(sum, whole); err != nil {
		return "", err
	}
	_, err := body.Seek(0, io.SeekStart)
	return base64.StdEncoding.EncodeToString(sum.Sum(nil)), err
}

func (s *s3) Delete(ctx context.Context, key string) error {
	err := s.core.Client.RemoveObject(ctx, s.bucket, s.prefix+key, minio.RemoveObjectOptions{})
	if err == nil {
		return nil
	}
	if err := s.fault(err, deleteObject, key); !IsNotExist(err) {
		return err
	}
	return nil
}
