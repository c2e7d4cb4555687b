package verb_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/test/signed"
)

// enrollBox lets a box of the kind stable report, and accepts it.
func (site *mishapSite) enrollBox(label contract.Label) {
	site.Helper()
	heartbeat := contract.Heartbeat{Schema: contract.One, Deployment: site.snapshot().Trust.Document.Deployment,
		Label: label, Platform: contract.Here(), At: contract.At(time.Now()), Speaks: contract.Spoken,
		Components: map[contract.Component]contract.ComponentStatus{"box": {Channel: "stable"}}}
	for key, data := range signed.Report(site.home.Deployment.Enrolment, heartbeat) {
		_, err := store.PutBytes(site.Context(), site.store, key, data, store.Condition{})
		site.check(err)
	}
	plan, err := verb.AcceptBoxes{Labels: []contract.Label{label}}.Plan(site.Context(), site.snapshot())
	site.check(err)
	_, err = plan.Commit(site.Context())
	site.check(err)
}

func TestSetForOneBoxNamesTheBoxesThatGetTheirSecretsWithIt(t *testing.T) {
	for name, row := range map[string]struct {
		hasSecret bool
		want      []string
	}{
		"with a secret":   {true, []string{"late", "shop"}},
		"without secrets": {false, []string{"shop"}},
	} {
		t.Run(name, func(t *testing.T) {
			site := newMishapSite(t)
			site.enrollBox("shop")
			site.enrollBox("early")
			if row.hasSecret {
				site.setSecret("", "hello.A", "a")
			}
			site.enrollBox("late")

			request := verb.Set{Scope: verb.SetupScope{Box: "shop"}, Lines: []string{"SLUICE_RATE=100000"}}
			plan, err := request.Plan(t.Context(), site.snapshot())
			site.check(err)
			defer plan.Close()
			named := status.Names(slices.Collect(plan.Steps[0].Boxes()))
			slices.Sort(named)
			if !slices.Equal(named, row.want) {
				t.Errorf("the plan names %q, want %q", named, row.want)
			}
		})
	}
}

func TestSetNamesTheBundleThatARestoredStoreLacks(t *testing.T) {
	site := newMishapSite(t)
	second := site.packManifest(`{"schema":"1.0","component":"hello","version":"2","platform":"any","values":{"C":{}}}`)
	site.check(site.promote(second, false))
	backup := site.objects(contract.BundlesPrefix + "hello/1/")
	request := verb.Set{Lines: []string{"hello.C=1"}}
	wantMissing := func() {
		t.Helper()
		_, err := request.Plan(t.Context(), site.snapshot())
		want := setups.MissingBundleError{Target: contract.Target{Component: "hello", Channel: "stable"}, Version: "2"}
		missing, is := errors.AsType[*setups.MissingBundleError](err)
		if !is || *missing != want || outcome.Exit(err) != 2 {
			t.Fatalf("got %v, want %+v", err, want)
		}
	}

	site.emptyStore()
	site.restore()
	wantMissing()

	// The older release does not declare the value, which says nothing about the current one.
	if len(backup) == 0 {
		t.Fatal("the older release had no bundle")
	}
	for key, data := range backup {
		_, err := store.PutBytes(t.Context(), site.store, key, []byte(data), store.Condition{})
		site.check(err)
	}
	wantMissing()

	site.check(site.promote(second, false))
	site.set(request)
}

func TestSetDoesNotAskForTheBundleOfAnOlderRelease(t *testing.T) {
	site := newMishapSite(t)
	second := site.pack("2")
	site.check(site.promote(second, false))
	site.emptyStore()
	site.restore()
	site.check(site.promote(second, false))

	_, err := verb.Set{Lines: []string{"hello.MISTYPED=1"}}.Plan(t.Context(), site.snapshot())
	if _, missing := errors.AsType[*setups.MissingBundleError](err); missing || outcome.Exit(err) != 2 {
		t.Errorf("got %v", err)
	}
}
