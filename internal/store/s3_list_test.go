package store_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/store"
	"sluice/test/bucket"
)

func TestAListingInRangesMissesNothing(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "any")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "any")
	const keys = 5000
	for name, row := range map[string]struct {
		expected string // the form of a key
		ignores  bool   // the server knows no start-after
		pages    int    // 0: any number
	}{
		"as expected":         {"a/%04d", false, keys / 1000},
		"each bound is gone":  {"a/%04dx", false, 0},
		"all come before":     {"a/x%04d", false, 0},
		"all come after":      {"a/-%04d", false, 0},
		"without start-after": {"a/%04d", true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			var ranged atomic.Bool
			b := &bucket.Bucket{Alter: func(r *http.Request) {
				query := r.URL.Query()
				if query.Has("start-after") {
					ranged.Store(true)
				}
				if query.Del("start-after"); row.ignores {
					r.URL.RawQuery = query.Encode()
				}
			}}
			var expected []string
			for i := range keys {
				b.Put(fmt.Sprintf("shops/a/%04d", i), nil, time.Now())
				expected = append(expected, fmt.Sprintf(row.expected, keys-1-i))
			}
			server := httptest.NewServer(b)
			defer server.Close()
			s, err := store.Open("s3://fleet/shops?region=us-east-1&endpoint=" + server.URL)
			if err != nil {
				t.Fatal(err)
			}
			found := map[string]bool{}
			err = store.EntriesLike(t.Context(), s, "a/", expected, func(e store.Entry) { found[e.Key] = true })
			if pages := b.Asked()["list"]; err != nil || len(found) != keys || !found["a/0000"] || !ranged.Load() ||
				row.pages != 0 && pages != row.pages {
				t.Errorf("%d keys in %d pages, in ranges: %t: %v", len(found), pages, ranged.Load(), err)
			}
		})
	}
}
