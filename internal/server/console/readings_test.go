package console

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/signed"
)

// open opens a deployment without boxes, which it makes the first time.
func (d *desk) open(name string) (*repo.Repo, error) {
	d.opened.Add(1)
	dir, bucket := filepath.Join(d.dir, name+".home"), filepath.Join(d.dir, name+".bucket")
	if _, err := os.Stat(filepath.Join(d.dir, "away")); err == nil {
		return nil, errors.New("the bucket is away")
	}
	if err := os.MkdirAll(bucket, 0o755); err != nil {
		return nil, err
	}
	s, err := store.Open("file://" + bucket)
	if err != nil {
		return nil, err
	}
	home, err := profile.Open(dir)
	if errors.Is(err, profile.ErrUnknown) {
		key := signed.Key("operator")
		first := trust.Sign(contract.TrustLadder, signed.Document(1, contract.At(time.Now()), key).Encode(), key)
		_, err = store.PutBytes(d.t.Context(), s, contract.TrustKey(1), first.Encode(), store.Condition{})
		if err == nil {
			home, err = profile.NewHome(dir, contract.Deployment{Schema: contract.One, Store: s.String(), Trust: first,
				Enrolment: key.Seed()}, nil)
		}
	}
	return repo.NewRepo(home, s), err
}

// All tabs share a reading. Whoever has changed something gets a new one. If there is none, no page looks well.
func TestReadings(t *testing.T) {
	d := newDesk(t, "")
	cookie := d.signs(d.token(d.people, "ann", contract.RoleOwner, time.Now().AddDate(0, 1, 0)), "")
	get := func(path string) (int, string) { return d.ask("GET", "/shops/"+path, "", "Cookie", cookie) }
	away := filepath.Join(d.dir, "away")

	d.must(os.WriteFile(away, nil, 0o600))
	if status, page := get(""); status != http.StatusServiceUnavailable || !strings.Contains(page, "the bucket is away") {
		t.Errorf("without any reading: %d %s", status, page)
	}
	if status, page := get("people"); status != http.StatusOK {
		t.Errorf("people are not in the store: %d %s", status, page)
	}

	d.must(os.Remove(away))
	d.console.changed("shops")
	began, before := time.Now(), d.opened.Load()
	var tabs sync.WaitGroup
	for range 20 {
		tabs.Go(func() {
			if status, page := get(""); status != http.StatusOK || !strings.Contains(page, "health=empty") {
				t.Errorf("%d %s", status, page)
			}
		})
	}
	tabs.Wait()
	if read, most := d.opened.Load()-before, 2+int64(time.Since(began)/(2*time.Second)); read > most {
		t.Errorf("%d readings, where %d are enough", read, most)
	}

	d.must(os.WriteFile(away, nil, 0o600))
	d.console.changed("shops")
	if _, page := get(""); !strings.Contains(page, "health=trouble") || !strings.Contains(page, "the bucket is away") ||
		strings.Contains(page, "/shops/invite") {
		t.Errorf("an old reading looks new, or offers what can't work: %s", page)
	}
}

// The addresses of release a235723 lead to pages, and a wrong parameter is told.
func TestAddresses(t *testing.T) {
	d := newDesk(t, `echo "$CONSOLE_MARKUP $*"`)
	cookie := d.signs(d.token(d.people, "eve", contract.RoleViewer, time.Now().Add(time.Hour)), "")
	for path, want := range map[string]int{"status": 200, "status?of=hello&all=true": 200, "history?of=hello": 200,
		"why?of=nobody": 404, "rollback?of=hello": 404, "boxes?page=9": 200, "boxes?page=0": 400, "boxes?sort=x": 400,
		"boxes?health=x": 400, "values?kind=x": 404, "releases/x/y": 404} {
		if status, page := d.ask("GET", "/shops/"+path, "", "Cookie", cookie); status != want {
			t.Errorf("%s: %d, not %d: %s", path, status, want, page)
		}
	}
	for path, want := range map[string]string{"status?json=true&of=hello": "status -json=true -- hello",
		"history?json=true": "history -json=true --", "trust?of=show": "trust -- show"} {
		if _, page := d.ask("GET", "/shops/"+path, "", "Cookie", cookie); !strings.Contains(page, "<pre>true "+want+"\n") {
			t.Errorf("%s: %s", path, page)
		}
	}
}
