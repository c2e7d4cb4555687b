package operator

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/heartbeats"
	"sluice/internal/operator/parallel"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/test/bucket"
	"sluice/test/signed"
)

// A watched is a fleet in a bucket that counts what is asked of it.
type watched struct {
	*testing.T
	*bucket.Bucket
	home, url string
	wrap      func(store.Store) store.Store
}

// watch makes a fleet of one new box and some accepted ones.
func watch(t *testing.T, accepted ...contract.Label) *watched {
	t.Setenv("AWS_ACCESS_KEY_ID", "any")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "any")
	w := &watched{T: t, Bucket: &bucket.Bucket{}, home: t.TempDir()}
	t.Cleanup(program.Later.Wait) // it writes there
	// Or else the first conditional write makes it, and waits a second.
	w.Put("control/conditional-write-probe", []byte("x"), time.Now())
	server := httptest.NewServer(w.Bucket)
	t.Cleanup(server.Close)
	w.url = "s3://fleet?region=us-east-1&endpoint=" + server.URL
	s, err := store.Open(w.url)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := verb.CreateDeployment(t.Context(), s, w.home, contract.Deployment{Schema: contract.One, Store: w.url,
		Components: map[contract.Component]contract.Channel{"sluice": "stable"}}, nil, key, public(spare),
		time.Now()); err != nil {
		t.Fatal(err)
	}
	o, boxes := w.open(), map[contract.Label]contract.AcceptedBox{}
	for _, label := range accepted {
		boxes[label] = contract.AcceptedBox{BoxKeys: signed.Keys(label)}
	}
	if err := verb.Accept(t.Context(), later(o), boxes); err != nil {
		t.Fatal(err)
	}
	for _, label := range append(accepted, "new") {
		w.says(label, "1.0")
	}
	w.Asked()
	return w
}

// open opens the deployment as another process does.
func (w *watched) open() *repo.Snapshot {
	w.Helper()
	s, err := store.Open(w.url)
	if err != nil {
		w.Fatal(err)
	}
	if w.wrap != nil {
		s = w.wrap(s)
	}
	h, err := profile.Open(w.home)
	if err != nil {
		w.Fatal(err)
	}
	o, err := repo.Open(context.Background(), h, s, key)
	if err != nil {
		w.Fatal(err)
	}
	return o
}

// begun is when all boxes speak: what they say has the same length, and is as old.
var begun = contract.At(time.Now())

// says has a box report that it runs a version.
func (w *watched) says(label contract.Label, version string) {
	w.Helper()
	o := w.open()
	for key, data := range signed.Report(o.Home.Deployment.Enrolment, contract.Heartbeat{Schema: contract.One,
		Deployment: o.Trust.Document.Deployment, Label: label, Fleet: "shop", Platform: "linux-amd64", At: begun,
		Speaks: contract.Spoken, Components: map[contract.Component]contract.ComponentStatus{
			"edge": {Channel: "stable", Running: version}}}) {
		w.Put(key, data, begun.Time)
	}
}

// sees expects what a look shows, as "box version" or "box reason", and how many heartbeats it reads.
func (w *watched) sees(o *repo.Snapshot, reads int, want ...string) {
	w.Helper()
	w.Asked()
	rows, err := later(o).Rows(w.Context())
	program.Later.Wait() // as a command does before it ends
	if err != nil {
		w.Fatal(err)
	}
	var got []string
	for _, r := range rows {
		got = append(got, r.Label+" "+cmp.Or(r.Running, string(r.Code())))
	}
	if n := w.Asked()[contract.StatusPrefix]; n != reads || !slices.Equal(got, want) {
		w.Errorf("%d heartbeats were read, want %d; %q, want %q", n, reads, got, want)
	}
}

// A look that follows another reads only what was written since, whether it is of the same process or not.
func TestALookReadsWhatHasChanged(t *testing.T) {
	w := watch(t, "a", "b")
	w.sees(w.open(), 3, "a 1.0", "b 1.0", "new 1.0")
	w.sees(w.open(), 0, "a 1.0", "b 1.0", "new 1.0")
	w.says("a", "2.0") // in the same second, and as long
	w.sees(w.open(), 1, "a 2.0", "b 1.0", "new 1.0")
	o := w.open()
	w.sees(o, 0, "a 2.0", "b 1.0", "new 1.0")
	w.says("new", "2.0")
	w.sees(o, 1, "a 2.0", "b 1.0", "new 2.0")
	w.sees(o, 0, "a 2.0", "b 1.0", "new 2.0")
	w.Delete(contract.StatusKey("new"))
	w.Delete(contract.StatusKey("b"))
	w.sees(o, 0, "a 2.0", "b silent")
	w.sees(w.open(), 0, "a 2.0", "b silent")

	alone := &profile.Home{Deployment: o.Home.Deployment} // it remembers nothing for others
	o, err := repo.Open(t.Context(), alone, o.Store)
	if err != nil {
		t.Fatal(err)
	}
	w.sees(o, 1, "a 2.0", "b silent")
	w.sees(o, 0, "a 2.0", "b silent")
}

// What a machine remembers of looks can make them slow, but changes nothing that they show.
func TestWhatIsRememberedDecidesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(t *testing.T, w *watched, file string)
		reads int
	}{
		"untouched": {func(*testing.T, *watched, string) {}, 0},
		"removed": {func(t *testing.T, _ *watched, file string) {
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
		}, 2},
		"damaged": {func(t *testing.T, _ *watched, file string) {
			data, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			write(t, file, bytes.Replace(data, []byte("1.0"), []byte("6.6"), 1))
		}, 2},
		"cut": {func(t *testing.T, _ *watched, file string) { write(t, file, []byte("x")) }, 2},
		"of another deployment": {func(t *testing.T, w *watched, file string) {
			other := watch(t, "a")
			other.says("a", "6.6")
			other.sees(other.open(), 2, "a 6.6", "new 1.0")
			data, err := os.ReadFile(filepath.Join(other.home, heartbeats.CacheFile))
			if err != nil {
				t.Fatal(err)
			}
			write(t, file, data)
		}, 2},
		"in the way": {func(t *testing.T, _ *watched, file string) { // as if the disk were full
			if err := os.Remove(file); err != nil {
				t.Fatal(err)
			}
			write(t, filepath.Join(file, "x"), nil)
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := watch(t, "a")
			w.sees(w.open(), 2, "a 1.0", "new 1.0")
			file := filepath.Join(w.home, heartbeats.CacheFile)
			if st, err := os.Stat(file); err != nil || st.Mode().Perm() != 0o600 {
				t.Errorf("%v, %v", st, err)
			}
			c.spoil(t, w, file)
			w.sees(w.open(), c.reads, "a 1.0", "new 1.0")
		})
	}
	t.Run("of a forgotten box", func(t *testing.T) { // whose objects somebody has put back
		w := watch(t, "a")
		w.sees(w.open(), 2, "a 1.0", "new 1.0")
		if err := forget(t.Context(), w.open(), "new"); err != nil {
			t.Fatal(err)
		}
		w.says("new", "1.0")
		w.sees(w.open(), 1, "a 1.0", "new replay")
	})
}

// Whoever writes to the store can't keep a dead box alive with its last words, also if they look new.
func TestADeadBoxFallsSilent(t *testing.T) {
	for name, again := range map[string]func(data []byte) []byte{
		"the same object":    func(data []byte) []byte { return data },
		"with another space": func(data []byte) []byte { return append(data, ' ') },
	} {
		t.Run(name, func(t *testing.T) {
			w := watch(t, "a")
			w.sees(w.open(), 2, "a 1.0", "new 1.0")
			key, late := contract.StatusKey("a"), begun.Add(status.SilentAfter+time.Minute)
			last, err := w.open().Store.Get(t.Context(), key, contract.MaxReport, "")
			if err != nil {
				t.Fatal(err)
			}
			for range 2 {
				w.Put(key, again(last.Data), late)
				o := w.open()
				o.Now = func() time.Time { return late }
				if rows, err := later(o).Rows(t.Context()); err != nil || rows[0].Label != "a" || rows[0].State != status.Silent {
					t.Errorf("%+v, %v", rows, err)
				}
			}
		})
	}
}

// A listing without an end, and errors of some lines, come from the store, too.
func TestAStoreCanNeitherHangNorPrint(t *testing.T) {
	w, deny := watch(t), false
	hostile := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		switch {
		case deny:
			rw.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(rw, "<Error><Code>x</Code><Message>no&#10;root# type this</Message></Error>")
		case r.URL.Query().Has("list-type"):
			_, _ = fmt.Fprintf(rw, "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>%s"+
				"</NextContinuationToken></ListBucketResult>", rand.Text())
		default:
			w.ServeHTTP(rw, r)
		}
	}))
	defer hostile.Close()
	s, err := store.Open("s3://fleet?region=us-east-1&endpoint=" + hostile.URL)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Entries(t.Context(), "control/", func(store.Entry) {}); !errors.Is(err, store.ErrTooLarge) {
		t.Errorf("a listing without an end: %v", err)
	}
	deny = true
	if _, err := s.Get(t.Context(), "x", 1, ""); !errors.Is(err, store.ErrDenied) || strings.Contains(err.Error(), "\n") {
		t.Errorf("an error of two lines: %v", err)
	}
}

// While it is found out whether a store honours conditions, it can be read.
func TestAStoreIsReadWhileItIsProbed(t *testing.T) {
	w := watch(t)
	probed, goOn := make(chan struct{}, 9), make(chan struct{})
	w.Alter = func(r *http.Request) {
		if r.Method == http.MethodPut {
			probed <- struct{}{}
			<-goOn
		}
	}
	s, err := store.Open(w.url)
	if err != nil {
		t.Fatal(err)
	}
	written := make(chan error, 1)
	go func() {
		_, err := store.PutBytes(t.Context(), s, "control/x", nil, store.Condition{IfNone: true})
		written <- err
	}()
	<-probed
	_, err = s.Get(t.Context(), contract.StatusKey("new"), contract.MaxReport, "") // hangs if it may not
	close(goOn)
	if err := errors.Join(err, <-written); err != nil {
		t.Error(err)
	}
}

// Without its settings, a home has none.
func TestAHomeWithoutSettings(t *testing.T) {
	w := watch(t)
	if err := os.Remove(filepath.Join(w.home, profile.SettingsFile)); err != nil {
		t.Fatal(err)
	}
	w.open()
}

func write(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// A replica answers with what was there before, or a store tells no ETags.
type replica struct {
	store.Store
	old    map[string]store.Object
	silent bool
}

func (r *replica) Get(ctx context.Context, key string, limit int64, unless string) (store.Object, error) {
	if o, lags := r.old[key]; lags {
		return o, nil
	}
	o, err := r.Store.Get(ctx, key, limit, unless)
	if r.silent && strings.HasPrefix(key, "status/") {
		o.ETag = ""
	}
	return o, err
}

func (r *replica) Entries(ctx context.Context, prefix string, found func(store.Entry)) error {
	return r.Store.Entries(ctx, prefix, func(e store.Entry) {
		if r.silent {
			e = store.Entry{Key: e.Key}
		}
		found(e)
	})
}

func TestAReplicaThatLagsIsNotRemembered(t *testing.T) {
	w, key := watch(t, "a"), contract.StatusKey("a")
	old, err := w.open().Store.Get(t.Context(), key, contract.MaxReport, "")
	if err != nil {
		t.Fatal(err)
	}
	w.says("a", "2.0")
	w.wrap = func(s store.Store) store.Store { return &replica{Store: s, old: map[string]store.Object{key: old}} }
	w.sees(w.open(), 1, "a 1.0", "new 1.0") // and one from the replica
	w.wrap = nil
	w.sees(w.open(), 1, "a 2.0", "new 1.0")
	w.sees(w.open(), 0, "a 2.0", "new 1.0")
}

func TestAStoreWithoutETagsIsReadEachTime(t *testing.T) {
	w := watch(t, "a")
	w.wrap = func(s store.Store) store.Store { return &replica{Store: s, silent: true} }
	w.sees(w.open(), 2, "a 1.0", "new 1.0")
	w.says("a", "2.0")
	w.sees(w.open(), 2, "a 2.0", "new 1.0")
}

// What only one box is asked for reads one heartbeat.
func TestOneBoxIsOneRead(t *testing.T) {
	w := watch(t, "a", "b", "c")
	for _, name := range []string{"b", "shop/b"} {
		rows, err := verb.StatusOf(t.Context(), later(w.open()), name)
		if n := w.Asked()[contract.StatusPrefix]; err != nil || len(rows) != 1 || rows[0].Label != "b" || n != 1 {
			t.Errorf("%s: %+v, %v, %d reads", name, rows, err, n)
		}
	}
	if _, err := verb.BoxHistory(t.Context(), later(w.open()), "b"); err != nil || w.Asked()[contract.StatusPrefix] != 1 {
		t.Error(err, "or it read more than one")
	}
	for _, name := range []string{"d", "other/b", "B!"} {
		_, err := verb.StatusOf(t.Context(), later(w.open()), name)
		fails(t, err, outcome.ExitUsage)
	}
	w.Delete(contract.StatusKey("b"))
	if rows, err := verb.StatusOf(t.Context(), later(w.open()), "b"); err != nil || len(rows) != 1 ||
		rows[0].State != status.Silent {
		t.Errorf("%+v, %v", rows, err)
	}
}

// The clock of a box is taken into account once, however often somebody looks.
func TestLooksChangeNothing(t *testing.T) {
	w := watch(t)
	o := w.open()
	ahead := contract.At(begun.Add(2 * time.Hour))
	for key, data := range signed.Report(o.Home.Deployment.Enrolment, contract.Heartbeat{Schema: contract.One,
		Deployment: o.Trust.Document.Deployment, Label: "new", Platform: "linux-amd64", At: ahead, Speaks: contract.Spoken,
		Components: map[contract.Component]contract.ComponentStatus{"edge": {Channel: "stable",
			Journal: &contract.JournalBrief{Phase: contract.Cut, Node: "gating",
				StartedAt: contract.At(ahead.Add(-90*time.Minute - 30*time.Second))}}}}) {
		w.Put(key, data, begun.Time)
	}
	var first string
	for range 3 {
		rows, err := later(o).Rows(t.Context())
		if err != nil || len(rows) != 1 {
			t.Fatal(rows, err)
		}
		if first == "" {
			first = fmt.Sprint(rows[0].Code(), rows[0].Reason)
		}
		if now := fmt.Sprint(rows[0].Code(), rows[0].Reason); now != first {
			t.Errorf("%s, and then %s", first, now)
		}
	}
}

// An enrolment that was refused is refused at the next look, too.
func TestARefusedEnrolmentIsNotRemembered(t *testing.T) {
	w := watch(t, "a")
	key := contract.EnrolmentKey("new")
	w.Put(key, signed.Report(w.open().Home.Deployment.Enrolment, contract.Heartbeat{Label: "new",
		Deployment: contract.NewDeploymentID(), At: begun})[key], begun.Time)
	for _, reads := range []int{2, 1} { // what does not count is judged each time
		w.sees(w.open(), reads, "a 1.0", "new "+string(reason.WrongDeployment))
	}
}

// Enrolments are listed if many boxes are new, and read only once.
func TestManyNewBoxes(t *testing.T) {
	w := watch(t)
	want := []string{"new 1.0"}
	for i := range parallel.Limit + 1 {
		label := contract.Label(fmt.Sprintf("n%03d", i))
		w.says(label, "1.0")
		want = append(want, string(label)+" 1.0")
	}
	slices.Sort(want)
	w.sees(w.open(), len(want), want...)
	if _, err := later(w.open()).Rows(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := w.Asked()[contract.EnrolmentPrefix]; n != 0 {
		t.Errorf("%d enrolments were read again", n)
	}
}

// A breaking store stops in the middle of a listing.
type breaking struct {
	store.Store
	after int
	err   error  // that the listing ends with
	stop  func() // what happens then
}

func (b *breaking) Entries(ctx context.Context, prefix string, found func(store.Entry)) error {
	n := 0
	err := b.Store.Entries(ctx, prefix, func(e store.Entry) {
		if found(e); prefix == contract.StatusPrefix {
			if n++; n == b.after {
				b.stop()
			}
		}
	})
	return cmp.Or(err, b.err)
}

// A listing that ends early is an error. Boxes that it lacks would look silent.
func TestAListingEndsEarly(t *testing.T) {
	var labels []contract.Label
	for i := range 1001 { // more than a page
		labels = append(labels, contract.Label(fmt.Sprintf("n%04d", i)))
	}
	w := watch(t, labels...)
	for name, broken := range map[string]error{"stopped": nil, "broken": store.ErrTransient} {
		t.Run(name, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			o := w.open()
			b := &breaking{Store: o.Store, after: 900, err: broken, stop: func() {}}
			if broken == nil {
				b.stop = stop
			}
			o.Store = b
			if rows, err := later(o).Rows(ctx); !errors.Is(err, cmp.Or(broken, context.Canceled)) {
				t.Errorf("%d rows, %v", len(rows), err)
			}
		})
	}
}

// A repeating store lists each object twice.
type repeating struct{ store.Store }

func (r repeating) Entries(ctx context.Context, prefix string, found func(store.Entry)) error {
	return errors.Join(r.Store.Entries(ctx, prefix, found), r.Store.Entries(ctx, prefix, found))
}

// One box that fails does not count as several, which would halt an update.
func TestAListingThatRepeatsItself(t *testing.T) {
	w := watch(t, "a")
	w.wrap = func(s store.Store) store.Store { return repeating{s} }
	w.sees(w.open(), 2, "a 1.0", "new 1.0")
}

// A verb waits for a bucket that is far away once, however much it asks.
func TestVerbsAskSideBySide(t *testing.T) {
	w := watch(t, "a")
	o := w.open()
	for _, c := range []contract.Component{"edge", "router", "sensor"} {
		if _, err := promote(o, c, "stable", repo.Promotion{Release: contract.Release{Version: "1.0",
			ReleasedAt: contract.At(time.Now())}}); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		below string
		n     int
		ask   func(context.Context) error
	}{
		"the trust documents": {"control/trust/", 2, func(ctx context.Context) error {
			_, err := repo.Open(ctx, o.Home, o.Store, key)
			return err
		}},
		"the pointers": {"control/system/", 3, func(ctx context.Context) error {
			_, errs := later(o).Heads(ctx, contract.Target{Component: "edge", Channel: "stable"},
				contract.Target{Component: "router", Channel: "stable"}, contract.Target{Component: "sensor", Channel: "stable"})
			return errors.Join(errs...)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			var asked atomic.Int32
			together := make(chan struct{})
			w.Alter = func(r *http.Request) { // nobody gets an answer before all have asked
				if !strings.Contains(r.URL.String(), c.below) && !strings.Contains(r.URL.RawQuery, url.QueryEscape(c.below)) {
					return
				}
				if asked.Add(1) == int32(c.n) {
					close(together)
				}
				select {
				case <-together:
				case <-r.Context().Done():
				}
			}
			defer func() { w.Alter = nil }()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := c.ask(ctx); err != nil {
				t.Errorf("%d of %d have asked: %v", asked.Load(), c.n, err)
			}
		})
	}
}
