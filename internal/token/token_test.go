package token

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// A site is a store and the index of its door.
type site struct {
	*testing.T
	*Index
	now time.Time
}

func newSite(t *testing.T) *site {
	s, err := store.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return &site{t, &Index{Store: s}, time.Now()}
}

func (s *site) check(errs ...error) {
	s.Helper()
	if err := errors.Join(errs...); err != nil {
		s.Fatal(err)
	}
}

func (s *site) tick() time.Time {
	s.now = s.now.Add(time.Second)
	return s.now
}

func (s *site) counts(hash contract.Digest) bool {
	s.Helper()
	s.check(s.Refresh(s.Context()))
	_, _, counts := s.Known().Holder(hash)
	return counts
}

func (s *site) grant(hash contract.Digest, label contract.Label, at time.Time) bool {
	s.Helper()
	counts, err := s.Grant(s.Context(), hash, contract.Token{Label: label, At: contract.At(at)})
	s.check(err)
	return counts
}

func (s *site) make(label contract.Label) contract.Digest {
	s.Helper()
	made, err := Make(s.Context(), s.Store, label, "", s.tick())
	s.check(err)
	return Hash(made)
}

// deniedByARelease does what a command does that knows no shards.
func (s *site) deniedByARelease(label contract.Label) error {
	return edit(s.Context(), s.Store, Key, func(t *contract.Tokens) {
		t.Denied = append(t.Denied, contract.Token{Label: label, At: contract.At(s.tick())})
	})
}

func TestTheTokenOfAnInvitedBoxEnds(t *testing.T) {
	for name, end := range map[string]func(s *site) error{
		"denied":   func(s *site) error { return Deny(s.Context(), s.Store, "shop", "", s.tick()) },
		"replaced": func(s *site) error { s.make("shop"); return nil },
		"replaced by a release": func(s *site) error {
			_, err := MakeFor(s.Context(), s.Store, contract.Token{Label: "shop", At: contract.At(s.tick())})
			return err
		},
		"denied by a release": func(s *site) error { return s.deniedByARelease("shop") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			own, other, invited := Hash("own"), Hash("other"), s.tick()
			if !s.grant(own, "shop", invited) || !s.grant(other, "till", invited) || s.grant(other, "shop", invited) {
				t.Fatal("each box has its own token, and no other")
			}
			s.check(end(s))
			if s.counts(own) || s.grant(own, "shop", invited) || !s.counts(other) {
				t.Error("it counts, or can be had again, or has taken another one along")
			}
			if _, err := Allow(t.Context(), s.Store, "shop", ""); err != nil || s.counts(own) {
				t.Errorf("it is back with the certificates: %v", err)
			}
			s.check(Deny(t.Context(), s.Store, "shop", "", s.tick()))
			if !s.grant(Hash("successor"), "shop", s.tick()) {
				t.Error("a later invitation does not let a box of that name in")
			}
		})
	}
}

// fill writes tokens as Make does, which would take too long: Key up to its limit, and the others to the shards.
func (s *site) fill(boxes int) (hashes []contract.Digest) {
	objects := map[string]contract.Tokens{}
	for _, key := range Objects {
		objects[key] = contract.Tokens{Schema: contract.One, Tokens: map[contract.Digest]contract.Token{}}
	}
	whose := func(i int) contract.Token {
		return contract.Token{Label: contract.Label(fmt.Sprintf("box-%06d", i)), At: contract.At(s.now)}
	}
	var sizes []int
	for i := range boxes {
		key := Key
		if i >= 2 && sizes[1]+(i-1)*(sizes[1]-sizes[0]) > maxTokens {
			key = shardOf(whose(i).Label, "")
		}
		hashes = append(hashes, Hash(fmt.Sprint(i)))
		if objects[key].Tokens[hashes[i]] = whose(i); i < 2 {
			sizes = append(sizes, len(objects[Key].Encode()))
		}
	}
	for key, tokens := range objects {
		_, err := store.PutBytes(s.Context(), s.Store, key, tokens.Encode(), store.Condition{})
		s.check(err)
	}
	return hashes
}

func TestAHundredThousandTokens(t *testing.T) {
	s := newSite(t)
	hashes := s.fill(100_000)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	s.check(s.Refresh(t.Context()))
	runtime.GC()
	runtime.ReadMemStats(&after)
	if kept := (after.HeapAlloc - before.HeapAlloc) >> 20; kept > 40 {
		t.Errorf("the door keeps %d MiB", kept)
	} else {
		t.Logf("the door keeps %d MiB", kept)
	}
	for i, hash := range hashes {
		if label, _, _ := s.Known().Holder(hash); string(label) != fmt.Sprintf("box-%06d", i) {
			t.Fatalf("token %d is that of %q", i, label)
		}
	}

	// Key is full. A box can still get a token, and be denied where released doors read it.
	const long = "a-box-whose-name-is-longer-than-any-of-the-others-in-this-store"
	replaced, made := s.make(long), s.make(long)
	if s.counts(replaced) || !s.counts(made) {
		t.Error("a token for which Key has no room does not replace the last one")
	}
	for _, label := range []contract.Label{long, "box-099998", "box-099999"} {
		s.check(Deny(t.Context(), s.Store, label, "", s.tick()))
	}
	main, _, err := Read(t.Context(), s.Store, "")
	if s.counts(made) || len(main.Denied) != 3 || len(main.Tokens) < 24_000 || err != nil {
		t.Errorf("%d denied, %d tokens, %v", len(main.Denied), len(main.Tokens), err)
	}
	for i, hash := range hashes {
		if _, _, counts := s.Known().Holder(hash); counts != (i < 99_998) {
			t.Fatalf("token %d counts: %t", i, counts)
		}
	}
}
