package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
)

// A server that ignores a condition would let two operators overwrite each other without a word. So each process tests
// a header before it first relies on it. The result is stored nowhere: it would outlive a move to another server.

// The objects that the tests write. Each try has its own, so that none waits for writeInterval once they exist.
const (
	ifNoneProbe    = "control/conditional-write-probe"
	wrongETagProbe = ifNoneProbe + "-wrong-etag"
	rightETagProbe = ifNoneProbe + "-right-etag"
)

const (
	// probeBody never changes, so that on most servers two operators who test at once see the same ETag.
	probeBody = "x"
	// wrongETag has the form of an ETag, and is not that of probeBody.
	wrongETag = "00000000000000000000000000000000"
	// probeTries is how often a test begins again because somebody else has written its object meanwhile.
	probeTries = 5
	// writeInterval is the least time between two writes to one key that Cloudflare R2 accepts.
	writeInterval = time.Second
)

// An etagForm is how an ETag is written in the If-Match of a PUT.
type etagForm int

const (
	quoted   etagForm = iota // as RFC 9110 has it
	unquoted                 // Ceph, and the providers that run it, find that no quoted ETag matches
)

// setCondition makes a PUT conditional.
func setCondition(opts *minio.PutObjectOptions, cond Condition, form etagForm) {
	if cond.IfNone {
		opts.SetMatchETagExcept("*")
	}
	if cond.IfMatch == "" {
		return
	}
	opts.SetMatchETag(cond.IfMatch)
	if form == unquoted {
		// minio-go always adds quotes, and has no option for a header of our own. But Header shares its values with opts.
		opts.Header()["If-Match"][0] = cond.IfMatch
	}
}

// An unsupportedError says that a server does not treat a condition as it must. Waiting does not help.
type unsupportedError struct{ finding string }

func (e unsupportedError) Is(target error) bool { return target == ErrDenied }

func (e unsupportedError) Error() string {
	return "the server does not support conditional writes: it " + e.finding +
		". Without them, one promote could overwrite another unseen: use another server"
}

// A headerTest is run until it has passed once. Reads go on meanwhile.
type headerTest struct {
	mu     sync.Mutex
	passed bool
	form   etagForm
}

func (t *headerTest) require(test func() (etagForm, error)) (etagForm, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var err error
	if !t.passed {
		t.form, err = test()
		t.passed = err == nil
	}
	return t.form, err
}

// CheckConditions returns an error unless a store honours both kinds of Condition. Put tests only the kind that it is
// given, so this is for whoever begins a deployment.
func CheckConditions(ctx context.Context, s Store) error {
	whole, _ := s.(part)
	server, ok := whole.bucket.(*s3)
	if !ok {
		return nil // a folder has its lock
	}
	if err := concurrently(
		func() error { _, err := server.require(ctx, Condition{IfNone: true}); return err },
		func() error { _, err := server.require(ctx, Condition{IfMatch: wrongETag}); return err },
	); err != nil {
		return fmt.Errorf("testing %s: %w", s, err)
	}
	return nil
}

// concurrently runs two functions, and returns the error of the first, or else that of the second.
func concurrently(first, second func() error) error {
	done := make(chan error)
	go func() { done <- second() }()
	return cmp.Or(first(), <-done)
}

// require returns an error unless the server honours this kind of condition, and the form in which it wants the ETag.
func (s *s3) require(ctx context.Context, cond Condition) (etagForm, error) {
	if cond.IfNone && !cond.Untested {
		if _, err := s.ifNone.require(func() (etagForm, error) { return quoted, s.testIfNone(ctx) }); err != nil {
			return quoted, err
		}
	}
	if cond.IfMatch == "" {
		return quoted, nil
	}
	return s.ifMatch.require(func() (etagForm, error) { return s.testIfMatch(ctx) })
}

// testIfNone needs no right but to write one object, which is all that a door has outside of status/.
func (s *s3) testIfNone(ctx context.Context) error {
	object := probe{s3: s, key: ifNoneProbe}
	for range 2 { // the first may be the one that makes it
		err := object.write(ctx, Condition{IfNone: true}, quoted)
		if errors.Is(err, ErrConflict) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return unsupportedError{"ignores If-None-Match"}
}

// testIfMatch returns the first form in which the server both refuses a wrong ETag and accepts the right one.
func (s *s3) testIfMatch(ctx context.Context) (etagForm, error) {
	wrong := probe{s3: s, key: wrongETagProbe}
	right := probe{s3: s, key: rightETagProbe}
	try := func(form etagForm) error {
		return concurrently(
			func() error { return wrong.refusesWrongETag(ctx, form) },
			func() error { return right.acceptsRightETag(ctx, form) },
		)
	}
	err := try(quoted)
	if errors.As(err, new(unsupportedError)) {
		return unquoted, try(unquoted)
	}
	return quoted, err
}

// A probe is an object that a test writes.
type probe struct {
	*s3
	key     string
	written time.Time // when the last write was answered
}

func (p *probe) refusesWrongETag(ctx context.Context, form etagForm) error {
	if _, err := p.etag(ctx); err != nil { // that there is no object is another reason to refuse
		return err
	}
	err := p.write(ctx, Condition{IfMatch: wrongETag}, form)
	switch {
	case err == nil:
		return unsupportedError{"ignores If-Match"}
	case errors.Is(err, ErrConflict):
		return nil
	}
	return err
}

func (p *probe) acceptsRightETag(ctx context.Context, form etagForm) error {
	refused := ""
	for range probeTries {
		etag, err := p.etag(ctx)
		if err != nil {
			return err
		}
		if etag == refused { // so nobody else has written
			return unsupportedError{"refuses If-Match with the right ETag"}
		}
		err = p.write(ctx, Condition{IfMatch: etag}, form)
		if !errors.Is(err, ErrConflict) {
			return err
		}
		if !errors.Is(err, errOverlap) {
			refused = etag
		}
	}
	return broken{fmt.Errorf("testing conditional writes: others wrote %q %d times in a row: try again", p.key,
		probeTries)}
}

// etag returns the ETag of the object, which it makes if there is none.
func (p *probe) etag(ctx context.Context) (string, error) {
	read := func() (string, error) { // whatever the object holds
		body, info, _, err := p.get(ctx, p.key, minio.GetObjectOptions{})
		if err != nil {
			return "", err
		}
		defer body.Close()
		_, _ = io.CopyN(io.Discard, body, int64(len(probeBody))) // so that the connection is used again
		return info.ETag, nil
	}
	etag, err := read()
	if IsNotExist(err) {
		// A conflict is right if somebody else was faster.
		if err := p.write(ctx, Condition{IfNone: true}, quoted); err != nil && !errors.Is(err, ErrConflict) {
			return "", err
		}
		etag, err = read()
	}
	switch {
	case IsNotExist(err):
		return "", unsupportedError{"does not create an object with If-None-Match"}
	case err == nil && etag == "":
		return "", unsupportedError{"gives objects no ETag"}
	}
	return etag, err
}

func (p *probe) write(ctx context.Context, cond Condition, form etagForm) error {
	if err := sleep(ctx, time.Until(p.written.Add(writeInterval))); err != nil {
		return p.fault(err, putObject, p.key)
	}
	_, err := p.put(ctx, p.key, strings.NewReader(probeBody), int64(len(probeBody)), cond, form)
	p.written = time.Now()
	if errors.Is(err, errNotImplemented) {
		return unsupportedError{"answers that they are not implemented"}
	}
	return err
}

func sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-time.After(duration):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// paced is a transport that holds back the answer "too many requests" to a write for writeInterval. minio-go tries
// again at once, and would use up its tries within the second in which another command has written the same key.
type paced struct{ http.RoundTripper }

func (p paced) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := p.RoundTripper.RoundTrip(r)
	if err != nil || r.Method != http.MethodPut || answer.StatusCode != http.StatusTooManyRequests {
		return answer, err
	}
	if err := sleep(r.Context(), writeInterval); err != nil {
		answer.Body.Close()
		return nil, err
	}
	return answer, nil
}
