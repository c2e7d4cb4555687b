package verb_test

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// A brokenChain is a store that was restored with trust document 3, and without 1 and 2.
type brokenChain struct {
	*mishapSite                     // its home has documents 1 and 2
	late        *mishapSite         // has restored the store
	firstFile   contract.Deployment // a deployment file with document 1
	whole       map[string]string   // the chain before it was lost
}

func newBrokenChain(t *testing.T) brokenChain {
	site := newMishapSite(t)
	chain := brokenChain{mishapSite: site, firstFile: site.home.Deployment}
	site.replaceKey(site.key)
	chain.late = site.colleague()
	chain.late.replaceKey(site.key)
	chain.whole = site.objects(contract.TrustPrefix)
	site.check(errors.Join(os.Remove(chain.late.home.Path("trust", "2.json")),
		os.RemoveAll(chain.late.home.Path("copies", contract.TrustPrefix))))
	site.emptyStore()
	if lost := chain.late.restore().LostTrust; !slices.Equal(lost, []int{1, 2}) {
		t.Fatalf("lost: %v", lost)
	}
	return chain
}

func (site *mishapSite) wantLostTrust(err error, number int, isHere bool) {
	site.Helper()
	lost, is := errors.AsType[*repo.LostTrustError](err)
	if !is || lost.Number != number || lost.IsHere != isHere || outcome.Exit(err) != 78 {
		site.Fatalf("got %v, want that trust document %d is lost", err, number)
	}
}

// With a gap, the box would go on accepting what a removed key signs.
func TestABoxThatIsBehindRefusesAPlaceholder(t *testing.T) {
	chain := newBrokenChain(t)
	first, _, err := chain.home.TrustDocument(1)
	chain.check(err)
	reached, err := first.Walk(func(n int) ([]byte, error) {
		return store.TrustDocument(t.Context(), chain.store, n)
	}, nil)
	if !outcome.IsRefused(err) || reached.Number != 1 {
		t.Errorf("the box has come to document %d: %v", reached.Number, err)
	}
}

func TestAPlaceholderIsNotTakenForAnIntruder(t *testing.T) {
	chain := newBrokenChain(t)
	_, err := repo.Open(t.Context(), chain.home, chain.store)
	chain.wantLostTrust(err, 2, true)

	_, err = verb.Join{Deployment: chain.firstFile, Name: "third"}.Commit(t.Context(), chain.store)
	chain.wantLostTrust(err, 1, false)

	first := filepath.Join(chain.folder, contract.TrustKey(1))
	chain.check(os.WriteFile(first, []byte(chain.whole[contract.TrustKey(1)]), 0o644))
	_, err = repo.Open(t.Context(), &profile.Home{Deployment: chain.firstFile}, chain.store)
	chain.wantLostTrust(err, 2, false)

	chain.check(verb.Renew(t.Context(), chain.store, chain.late.home, chain.late.home.Deployment))
	_, err = verb.Join{Deployment: chain.late.home.Deployment, Name: "third"}.Commit(t.Context(), chain.store)
	chain.check(err)
}

func TestAPlaceholderAtTheEndOfTheChainIsRefused(t *testing.T) {
	site := newMishapSite(t)
	site.check(os.WriteFile(filepath.Join(site.folder, contract.TrustKey(2)), repo.TrustPlaceholder(), 0o644))
	if _, err := repo.Open(t.Context(), site.home, site.store); !outcome.IsRefused(err) {
		t.Errorf("got %v", err)
	}
}

func TestAHomeThatIsBehindRestoresOnlyLostTrustDocuments(t *testing.T) {
	chain := newBrokenChain(t)
	want := chain.objects("")
	maps.Copy(want, chain.whole)
	if plan := chain.restore(); len(plan.LostTrust) > 0 || !maps.Equal(chain.objects(""), want) {
		t.Fatalf("the store is not what it was, with the whole chain: %+v", plan)
	}
	if number := chain.snapshot().Trust.Number; number != 3 {
		t.Errorf("the home has come to document %d", number)
	}
}

// The store would work again, under a document with a key that was removed.
func TestAHomeThatIsBehindDoesNotFinishAnInterruptedRestore(t *testing.T) {
	chain := newBrokenChain(t)
	chain.emptyStore()
	for n := 1; n <= 2; n++ {
		_, err := store.PutBytes(t.Context(), chain.store, contract.TrustKey(n), repo.TrustPlaceholder(), store.Condition{})
		chain.check(err)
	}
	_, err := verb.Restore{Home: chain.home, Store: chain.store}.Plan(t.Context())
	if outcome.CodeOf(err) != reason.Replay {
		t.Errorf("got %v", err)
	}
}

func TestAHomeThatIsBehindRefusesAChainThatIsNotItsOwn(t *testing.T) {
	chain := newBrokenChain(t)
	envelope, err := contract.Spoken.DecodeEnvelope([]byte(chain.whole[contract.TrustKey(3)]))
	chain.check(err)
	envelope.Signatures = []contract.Signature{}
	chain.check(os.WriteFile(filepath.Join(chain.folder, contract.TrustKey(3)), envelope.Encode(), 0o644))
	_, err = verb.Restore{Home: chain.home, Store: chain.store}.Plan(t.Context())
	if outcome.CodeOf(err) != reason.BadSignature {
		t.Errorf("got %v", err)
	}
}
