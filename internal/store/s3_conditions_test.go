package store_test

import (
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"sluice/internal/store"
	"sluice/test/bucket"
	"sluice/test/golden"
)

const pointerKey = "control/x.json"

func has(header string) func(*http.Request) bool {
	return func(r *http.Request) bool { return r.Header.Get(header) != "" }
}

func write(t *testing.T, s store.Store, text string, cond store.Condition) (string, error) {
	return store.PutBytes(t.Context(), s, pointerKey, []byte(text), cond)
}

func holds(t *testing.T, s store.Store, want string) {
	t.Helper()
	if object, err := s.Get(t.Context(), pointerKey, 100, ""); err != nil || string(object.Data) != want {
		t.Errorf("the store holds %q, want %q: %v", object.Data, want, err)
	}
}

// A server that can't be relied on is found out before the write that counts, and is told from one that is down.
func TestServersWithoutConditions(t *testing.T) {
	t.Parallel()
	ifNone, stale := store.Condition{IfNone: true}, store.Condition{IfMatch: "0123456789abcdef0123456789abcdef"}
	refuses := bucket.RefusesWrites
	for name, c := range map[string]struct {
		habits []bucket.Habit
		cond   store.Condition
		want   error
	}{
		"ignores If-None-Match": {[]bucket.Habit{bucket.Ignores("If-None-Match")}, ifNone, store.ErrDenied},
		"ignores If-Match":      {[]bucket.Habit{bucket.Ignores("If-Match")}, stale, store.ErrDenied},
		"refuses a quoted ETag, and ignores another": {[]bucket.Habit{bucket.UnquotedETags, bucket.Ignores("If-Match")},
			stale, store.ErrDenied},
		"refuses every ETag": {[]bucket.Habit{refuses(412, "PreconditionFailed", has("If-Match"))}, stale, store.ErrDenied},
		"refuses every new object": {[]bucket.Habit{refuses(412, "PreconditionFailed", has("If-None-Match"))}, stale,
			store.ErrDenied},
		"has no conditions": {[]bucket.Habit{bucket.NoConditions}, ifNone, store.ErrDenied},
		"has no If-Match":   {[]bucket.Habit{refuses(501, "NotImplemented", has("If-Match"))}, stale, store.ErrDenied},
		"is down":           {[]bucket.Habit{refuses(503, "ServiceUnavailable", has("If-Match"))}, stale, store.ErrTransient},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openS3(t, startS3(t).With(t, c.habits...), "")
			if _, err := write(t, s, "theirs", store.Condition{}); err != nil {
				t.Fatal(err)
			}
			_, refusal := write(t, s, "mine", c.cond)
			for _, err := range []error{refusal, store.CheckConditions(t.Context(), s)} {
				if !errors.Is(err, c.want) || errors.Is(err, store.ErrDenied) == errors.Is(err, store.ErrTransient) {
					t.Errorf("got %v, want %v", err, c.want)
				}
				golden.Wording(t, err)
			}
			holds(t, s, "theirs")
		})
	}
}

// Whoever comes later finds out again how ETags go, and still loses against a write in between.
func TestEachProcessFindsTheFormOfETags(t *testing.T) {
	t.Parallel()
	server := startS3(t)
	first, err := write(t, openS3(t, server.Address, ""), "first", store.Condition{IfNone: true})
	if err != nil {
		t.Fatal(err)
	}
	address := server.With(t, bucket.UnquotedETags)
	if _, err := write(t, openS3(t, address, ""), "second", store.Condition{IfMatch: first}); err != nil {
		t.Fatal(err)
	}
	late := openS3(t, address, "")
	if _, err := write(t, late, "third", store.Condition{IfMatch: first}); !errors.Is(err, store.ErrConflict) {
		t.Errorf("over an older object: %v", err)
	}
	holds(t, late, "second")
}

// The test keeps to the limit by itself: it is never told to slow down.
func TestTheTestWritesAKeyOnceASecond(t *testing.T) {
	t.Parallel()
	var sent, accepted atomic.Int64
	count := func(writes *atomic.Int64) bucket.Habit {
		return bucket.RefusesWrites(0, "", func(*http.Request) bool { writes.Add(1); return false })
	}
	address := startS3(t).With(t, count(&sent), bucket.OneWriteASecond, count(&accepted), bucket.UnquotedETags)
	if err := store.CheckConditions(t.Context(), openS3(t, address, "")); err != nil {
		t.Fatal(err)
	}
	if sent.Load() == 0 || sent.Load() != accepted.Load() {
		t.Errorf("%d of %d writes kept to the limit", accepted.Load(), sent.Load())
	}
}

func TestAWriteWaitsUntilItsKeyMayBeWrittenAgain(t *testing.T) {
	t.Parallel()
	s := openS3(t, startS3(t).With(t, bucket.OneWriteASecond), "")
	for _, text := range []string{"first", "second"} {
		if _, err := write(t, s, text, store.Condition{}); err != nil {
			t.Fatal(err)
		}
	}
	holds(t, s, "second")
}

// Neither an outage nor another operator's test is taken for a lack of support.
func TestTheTestIsDisturbed(t *testing.T) {
	t.Parallel()
	t.Run("by an outage", func(t *testing.T) {
		t.Parallel()
		var up atomic.Bool
		s := openS3(t, startS3(t).With(t, bucket.RefusesWrites(503, "ServiceUnavailable",
			func(*http.Request) bool { return !up.Load() })), "")
		if err := store.CheckConditions(t.Context(), s); !errors.Is(err, store.ErrTransient) {
			t.Fatal(err)
		}
		up.Store(true)
		if err := store.CheckConditions(t.Context(), s); err != nil {
			t.Error(err)
		}
	})
	t.Run("by writes that overlap", func(t *testing.T) {
		t.Parallel()
		var overlaps atomic.Int64
		address := startS3(t).With(t, bucket.RefusesWrites(409, "ConditionalRequestConflict", func(r *http.Request) bool {
			return has("If-Match")(r) && strings.HasSuffix(r.URL.Path, "right-etag") && overlaps.Add(1) <= 2
		}))
		if err := store.CheckConditions(t.Context(), openS3(t, address, "")); err != nil || overlaps.Load() != 3 {
			t.Errorf("after %d tries: %v", overlaps.Load(), err)
		}
	})
	t.Run("by other operators", func(t *testing.T) {
		t.Parallel()
		address := startS3(t).Address
		var all sync.WaitGroup
		for range 8 {
			s := openS3(t, address, "")
			all.Go(func() {
				if err := store.CheckConditions(t.Context(), s); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
}
