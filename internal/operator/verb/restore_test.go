package verb_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
	"sluice/test/signed"
)

func (site *mishapSite) emptyStore() {
	site.Helper()
	site.check(errors.Join(os.RemoveAll(site.folder), os.Mkdir(site.folder, 0o755)))
}

func (site *mishapSite) restore() *verb.RestorePlan {
	site.Helper()
	plan, err := verb.Restore{Home: site.home, Store: site.store}.Plan(site.Context())
	site.check(err)
	site.check(plan.Commit(site.Context(), verb.NoProgress{}))
	return plan
}

// objects returns what the store has below a prefix, except the bell.
func (site *mishapSite) objects(prefix string) map[string]string {
	site.Helper()
	all := map[string]string{}
	site.check(fs.WalkDir(os.DirFS(site.folder), ".", func(key string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.HasPrefix(key, prefix) || key == contract.SerialKey {
			return err
		}
		data, err := os.ReadFile(filepath.Join(site.folder, key))
		all[key] = string(data)
		return err
	}))
	return all
}

func (site *mishapSite) token(request verb.Token) string {
	site.Helper()
	plan, err := request.PlanForBox(site.Context(), site.home, site.store)
	site.check(err)
	result, err := plan.Commit(site.Context(), time.Now())
	site.check(err)
	return result.Secret
}

// colleague returns the deployment on a machine that joins now, with a deployment file that is up to date.
func (site *mishapSite) colleague() *mishapSite {
	site.Helper()
	site.check(verb.Renew(site.Context(), site.store, site.home, site.home.Deployment))
	_, err := verb.Join{Deployment: site.home.Deployment, Name: "colleague"}.Commit(site.Context(), site.store)
	site.check(err)
	other := *site
	other.home, err = profile.FindHome("colleague", "")
	site.check(err)
	return &other
}

// A checkingBox does with a store what root does on a box: it walks the chain, and keeps a high-water mark.
type checkingBox struct {
	site  *mishapSite
	trust trust.Set
	seen  map[contract.Component]*contract.Seen
}

func (site *mishapSite) checkingBox() *checkingBox {
	first, err := trust.First(site.home.Deployment.Trust.Encode())
	site.check(err)
	return &checkingBox{site, first, map[contract.Component]*contract.Seen{}}
}

// accept returns the pointer of a component, and fails if the box refuses it.
func (box *checkingBox) accept(component contract.Component) trust.Pointer {
	site := box.site
	site.Helper()
	var err error
	box.trust, err = box.trust.Walk(func(n int) ([]byte, error) {
		return store.TrustDocument(site.Context(), site.store, n)
	}, nil)
	site.check(err)
	object, err := store.Pointer(site.Context(), site.store, contract.Spoken, component, "stable")
	site.check(err)
	pointer, err := box.trust.Pointer(object.Data, component, "stable")
	site.check(err)
	seen := box.trust.Counting(component, box.seen[component])
	if mark := seen.Channels["stable"].PromotedAt; pointer.PromotedAt.Before(mark.Time) {
		site.Fatalf("%s is from %s, and the box has seen %s", component, pointer.PromotedAt, mark)
	}
	seen.Channels["stable"] = pointer.Water()
	box.seen[component] = seen
	return pointer
}

func TestBoxesGoOnAfterARestore(t *testing.T) {
	site := newMishapSite(t)
	current, behind := site.checkingBox(), site.checkingBox()
	boxKey := site.acceptBox("shop")
	site.setSecret("", "hello.A", "kept")
	site.token(verb.Token{Label: "shop"})
	site.token(verb.Token{Label: "stolen", Deny: true})
	behind.accept("hello")
	site.replaceKey(site.key)
	before := site.objects("control/")
	current.accept("box")
	promoted := current.accept("hello")

	site.emptyStore()
	if _, err := repo.Open(t.Context(), site.home, site.store); !errors.Is(err, repo.ErrNoDeployment) {
		t.Fatalf("the empty store: %v", err)
	}
	plan := site.restore()
	if !maps.Equal(site.objects("control/"), before) {
		t.Fatal("the signed documents and the tokens are not what they were")
	}
	missing := verb.MissingBundle{Target: promoted.Target(), Version: "1", Platform: contract.Any,
		SHA256: promoted.Payload.Current.Artifacts[contract.Any].SHA256}
	if !slices.Equal(plan.MissingBundles, []verb.MissingBundle{missing}) ||
		len(plan.LostPointers)+len(plan.LostSetups)+len(plan.LostTrust) > 0 {
		t.Fatalf("to give again: %+v", plan)
	}
	site.wantSecret("shop", boxKey, "hello.A", "kept")
	for _, box := range []*checkingBox{current, behind} {
		box.accept("box")
		box.accept("hello")
	}

	site.check(site.promote(site.bundle, false))
	if again := site.restore(); again.Objects() > 0 || len(again.MissingBundles) > 0 {
		t.Fatalf("with the bundle given again: %+v", again)
	}
	site.check(site.promote(site.pack("2"), false))
	for _, box := range []*checkingBox{current, behind} {
		if next := box.accept("hello"); next.Payload.Current.Version != "2" || box.trust.Number != 2 {
			t.Errorf("the box has %s under trust document %d", next.Payload.Current.Version, box.trust.Number)
		}
	}
}

func TestBoxesAreHeardAfterARestore(t *testing.T) {
	site := newMishapSite(t)
	report := func(label contract.Label, prefix string) {
		beat := contract.Heartbeat{Schema: contract.One, Deployment: site.snapshot().Trust.Document.Deployment,
			Label: label, Platform: contract.Here(), At: contract.At(time.Now()), Speaks: contract.Spoken,
			Components: map[contract.Component]contract.ComponentStatus{"box": {Channel: "stable"}}}
		for key, data := range signed.Report(site.home.Deployment.Enrolment, beat) {
			if strings.HasPrefix(key, prefix) {
				_, err := store.PutBytes(t.Context(), site.store, key, data, store.Condition{})
				site.check(err)
			}
		}
	}
	labels := []contract.Label{"accepted", "new", "forgotten"}
	for _, label := range labels {
		report(label, "")
	}
	accept, err := verb.AcceptBoxes{Labels: labels[:1]}.Plan(t.Context(), site.snapshot())
	site.check(err)
	_, err = accept.Commit(t.Context())
	site.check(err)
	forget, err := verb.Forget{Label: "forgotten"}.Plan(t.Context(), site.snapshot())
	site.check(err)
	site.check(forget.Commit(t.Context()))

	site.emptyStore()
	site.restore()
	for _, label := range labels {
		report(label, contract.StatusPrefix)
		beat, err := site.snapshot().Heartbeat(t.Context(), label)
		site.check(err)
		if (beat.Err == nil) != (label != "forgotten") || beat.Accepted.At.IsZero() == (label == "accepted") {
			t.Errorf("box %s: accepted at %s, %v", label, beat.Accepted.At, beat.Err)
		}
	}
	if enrolments := site.objects(contract.EnrolmentPrefix); len(enrolments) != 2 {
		t.Errorf("enrolments: %q", slices.Sorted(maps.Keys(enrolments)))
	}
}

// A failingStore takes only so many writes.
type failingStore struct {
	store.Store
	writes atomic.Int64
}

func (s *failingStore) Put(ctx context.Context, key string, body io.ReadSeeker, size int64,
	condition store.Condition) (string, error) {
	if s.writes.Add(-1) < 0 {
		return "", store.ErrTransient
	}
	return s.Store.Put(ctx, key, body, size, condition)
}

func TestAnInterruptedRestoreRunsAgain(t *testing.T) {
	site := newMishapSite(t)
	site.acceptBox("shop")
	site.token(verb.Token{Label: "shop"})
	site.replaceKey(site.key)
	whole := site.objects("control/")
	for writes, done := int64(0), false; !done; writes++ {
		site.emptyStore()
		failing := &failingStore{Store: site.store}
		failing.writes.Store(writes)
		plan, err := verb.Restore{Home: site.home, Store: failing}.Plan(t.Context())
		site.check(err)
		done = plan.Commit(t.Context(), verb.NoProgress{}) == nil
		if _, err := repo.Open(t.Context(), site.home, site.store); err == nil &&
			!maps.Equal(site.objects("control/"), whole) {
			t.Fatalf("after %d writes, verbs work on half of a store", writes)
		}
		site.restore()
		if !maps.Equal(site.objects("control/"), whole) {
			t.Fatalf("after %d writes, a second run does not finish", writes)
		}
	}
}

func TestRestoreRefuses(t *testing.T) {
	for name, row := range map[string]struct {
		change func(colleague *mishapSite)
		want   reason.Code
	}{
		"newer trust":   {func(c *mishapSite) { c.replaceKey(c.key) }, reason.Replay},
		"newer pointer": {func(c *mishapSite) { c.check(c.promote(c.pack("2"), false)) }, reason.Replay},
		"newer boxes":   {func(c *mishapSite) { c.acceptBox("shop") }, reason.Replay},
		"another deployment": {func(c *mishapSite) {
			c.emptyStore()
			c.check(os.CopyFS(c.folder, os.DirFS(newMishapSite(c.T).folder)))
		}, reason.WrongDeployment},
		"pointers of another deployment": {func(c *mishapSite) {
			c.emptyStore()
			c.check(os.CopyFS(c.folder, os.DirFS(newMishapSite(c.T).folder)))
			c.check(os.RemoveAll(filepath.Join(c.folder, contract.TrustPrefix)))
		}, reason.WrongDeployment},
	} {
		t.Run(name, func(t *testing.T) {
			site := newMishapSite(t)
			row.change(site.colleague())
			_, err := verb.Restore{Home: site.home, Store: site.store}.Plan(t.Context())
			if outcome.CodeOf(err) != row.want {
				t.Errorf("got %v, want %s", err, row.want)
			}
		})
	}
}

func TestRestoreBringsAnOldCopyForward(t *testing.T) {
	site := newMishapSite(t)
	site.token(verb.Token{Label: "replaced"})
	site.token(verb.Token{Label: "denied"})
	backup := t.TempDir()
	site.check(os.CopyFS(backup, os.DirFS(site.folder)))
	site.token(verb.Token{Label: "replaced"})
	site.token(verb.Token{Label: "denied", Deny: true})
	site.setSecret("", "hello.A", "later")
	site.replaceKey(site.key)
	whole := site.objects("control/")

	site.emptyStore()
	site.check(os.CopyFS(site.folder, os.DirFS(backup)))
	if plan := site.restore(); len(plan.MissingBundles) > 0 || !maps.Equal(site.objects("control/"), whole) {
		t.Errorf("the store is not what it was: %+v", plan)
	}
}

func TestATokenMadeInALostStoreKeepsTheOthers(t *testing.T) {
	site := newMishapSite(t)
	before := site.token(verb.Token{Label: "before"})
	site.emptyStore()
	after := site.token(verb.Token{Label: "after"})
	site.restore()
	tokens, _, err := token.Read(t.Context(), site.store, "")
	site.check(err)
	if tokens.Tokens[token.Hash(before)].Label != "before" || tokens.Tokens[token.Hash(after)].Label != "after" {
		t.Errorf("tokens: %v", tokens.Tokens)
	}
}

func TestAHomeThatJoinedLateRestoresTheWholeChain(t *testing.T) {
	site := newMishapSite(t)
	site.replaceKey(site.key)
	chain := site.objects(contract.TrustPrefix)
	late := site.colleague()
	site.emptyStore()
	if late.restore(); !maps.Equal(site.objects(contract.TrustPrefix), chain) {
		t.Error("the chain is not what it was")
	}
}

// An earlier release keeps no copies, and does not renew those that are there.
func TestRestoreFromAHomeOfAnEarlierRelease(t *testing.T) {
	site := newMishapSite(t)
	box, hello := site.checkingBox(), contract.Target{Component: "hello", Channel: "stable"}
	site.acceptBox("shop")
	site.replaceKey(site.key)
	first := site.objects(contract.TrustKey(1))
	late := site.colleague()
	_, err := late.snapshot().Roster(t.Context())
	site.check(err)
	outdated := site.objects(contract.PointersOf("hello"))
	second := site.pack("2")
	site.check(late.promote(second, false))
	box.accept("box")
	box.accept("hello")
	site.check(os.RemoveAll(late.home.Path("copies")))
	for key, data := range outdated {
		site.check(late.home.KeepCopy(key, []byte(data)))
	}

	site.emptyStore()
	plan := late.restore()
	if !slices.Equal(plan.LostPointers, []contract.Target{hello}) || len(plan.Pointers) > 0 || plan.Boxes != 1 ||
		!slices.Equal(plan.LostSetups, []contract.Channel{"stable"}) || !slices.Equal(plan.LostTrust, []int{1}) {
		t.Fatalf("the plan: %+v", plan)
	}
	site.check(late.promote(second, true))
	late.set(verb.Set{Scope: verb.SetupScope{Replace: true}, Lines: []string{"hello=stable"}})
	box.accept("box")
	box.accept("hello")

	// A machine that has the lost document catches up, and puts it back.
	site.check(verb.Renew(t.Context(), site.store, site.home, site.home.Deployment))
	if plan := site.restore(); len(plan.LostTrust) > 0 || !maps.Equal(site.objects(contract.TrustKey(1)), first) {
		t.Errorf("trust document 1 is still lost: %+v", plan)
	}
}

func TestRestoreTakesThePipelineFromThisMachine(t *testing.T) {
	site := newMishapSite(t)
	pipeline := site.packManifest(`{"schema":"1.0","component":"sluice","version":"1","platform":"any"}`)
	site.check(site.promote(pipeline, false))
	before := site.objects(contract.BundlesPrefix + "sluice/")
	site.emptyStore()
	plan, err := verb.Restore{Home: site.home, Store: site.store, Pipeline: []string{site.bundle, pipeline}}.
		Plan(t.Context())
	site.check(err)
	site.check(plan.Commit(t.Context(), verb.NoProgress{}))
	if len(plan.MissingBundles) != 1 || !maps.Equal(site.objects(contract.BundlesPrefix+"sluice/"), before) {
		t.Errorf("missing: %+v", plan.MissingBundles)
	}
}
