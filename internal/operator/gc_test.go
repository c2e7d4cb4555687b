package operator

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/gc"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// hooked is a store in which somebody else is at work, too.
type hooked struct {
	store.Store
	hidden  string // a key that it does not list
	deleted func() // is called once something is removed
}

func (h *hooked) List(ctx context.Context, prefix string) ([]string, error) {
	keys, err := h.Store.List(ctx, prefix)
	return slices.DeleteFunc(keys, func(key string) bool { return key == h.hidden }), err
}

func (h *hooked) Delete(ctx context.Context, key string) error {
	err := h.Store.Delete(ctx, key)
	if h.deleted != nil {
		h.deleted()
	}
	return err
}

const day = 24 * time.Hour

// swept is a deployment whose store has releases 0 to 3 of edge. Boxes can install all but 0.
type swept struct {
	*repo.Snapshot
	*testing.T
	store *hooked
	begun time.Time
	told  string
}

func newSwept(t *testing.T) *swept {
	s := &swept{T: t, store: &hooked{}, begun: time.Now()}
	s.Snapshot = open(t, func(below store.Store) store.Store { s.store.Store = below; return s.store })
	for _, v := range []contract.Version{"0", "1", "2", "3"} {
		put(t, s.Snapshot, contract.BootstrapKey("edge", v, "x"), []byte(v))
	}
	must(t, s.Snapshot, "1")
	must(t, s.Snapshot, "2")
	if _, err := promote(s.Snapshot, "edge", "canary", repo.Promotion{Release: release("3")}); err != nil {
		t.Fatal(err)
	}
	return s
}

// at looks after some days, and returns what was removed.
func (s *swept) at(days int) string {
	s.Helper()
	s.Now = func() time.Time { return s.begun.Add(time.Duration(days) * day) }
	gone, err := gc.Collect(context.Background(), later(s.Snapshot))
	s.told = ""
	if err != nil {
		s.told = err.Error()
	}
	return strings.Join(gone, ", ")
}

// has says which releases the store has.
func (s *swept) has(want string) {
	s.Helper()
	keys, err := s.store.Store.List(context.Background(), contract.BundlesPrefix)
	if err != nil {
		s.Fatal(err)
	}
	var got []string
	for _, key := range keys {
		if _, v, asset, ok := contract.ParseBootstrapKey(key); ok && asset == "x" {
			got = append(got, string(v))
		}
	}
	if strings.Join(got, " ") != want {
		s.Errorf("the store has %q, not %q", got, want)
	}
}

func TestSweep(t *testing.T) {
	s := newSwept(t)
	for _, days := range []int{0, 30, 60, 89} {
		if gone := s.at(days); gone != "" || s.told != "" {
			t.Errorf("after %d days: %q, %s", days, gone, s.told)
		}
	}
	if gone := s.at(91); gone != "edge 0" || s.told != "" {
		t.Errorf("removed %q, %s", gone, s.told)
	}
	s.has("1 2 3")
	artifact := func(text string) contract.Artifact {
		return contract.Artifact{Key: contract.BootstrapKey("edge", "0", "x"), Size: 1, SHA256: contract.Sum([]byte(text))}
	}
	file := t.TempDir() + "/x"
	comesBack := func(text string) error {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return repo.MirrorFile(context.Background(), s.Store, file, artifact(text), func(int64) {})
	}
	failsWith(t, comesBack("y"), reason.Mutated)
	if err := comesBack("0"); err != nil {
		t.Errorf("0 can't come back with its own bytes: %v", err)
	}
	s.has("0 1 2 3")
}

// Whoever writes to the store does not get the operator to remove what boxes can install.
func TestSweepBelievesNoStore(t *testing.T) {
	pointer := contract.PointerKey("edge", "canary", 1)
	for name, c := range map[string]struct {
		lie   func(s *swept)
		gone  string
		fails bool
	}{
		"nothing":          {func(*swept) {}, "edge 0", false},
		"a hidden pointer": {func(s *swept) { s.store.hidden = pointer }, "edge 0", false},
		"no pointer": {func(s *swept) {
			if err := s.store.Store.Delete(context.Background(), pointer); err != nil {
				s.Fatal(err)
			}
		}, "", true},
		"an old pointer": {func(s *swept) {
			old, err := s.store.Get(context.Background(), pointer, contract.MaxEnvelope, "")
			if err != nil {
				s.Fatal(err)
			}
			if _, err := promote(s.Snapshot, "edge", "canary", repo.Promotion{Release: release("1")}); err != nil {
				s.Fatal(err)
			}
			put(s.T, s.Snapshot, pointer, old.Data)
		}, "", true},
		"a pointer that nobody signed": {func(s *swept) { put(s.T, s.Snapshot, pointer, []byte("{}")) }, "", true},
		"no memory": {func(s *swept) {
			if err := os.WriteFile(s.Home.Path(gc.UnnamedFile), []byte("x"), 0o600); err != nil {
				s.Fatal(err)
			}
		}, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSwept(t)
			for _, days := range []int{0, 30, 60} {
				s.at(days)
			}
			c.lie(s)
			if gone := s.at(90); gone != c.gone || (s.told != "") != c.fails {
				t.Errorf("removed %q, %s", gone, s.told)
			}
			if c.fails {
				worded(t, s.told)
			}
			s.has(map[bool]string{true: "0 1 2 3", false: "1 2 3"}[c.gone == ""])
		})
	}
	t.Run("a clock that jumps", func(t *testing.T) {
		s := newSwept(t)
		for _, days := range []int{0, 1000, 1, 31, 61} {
			if gone := s.at(days); gone != "" {
				t.Errorf("on day %d it removed %q", days, gone)
			}
		}
	})
}

// Somebody promotes a release at the moment in which it is removed.
func TestSweepWhileSomebodyPromotes(t *testing.T) {
	s := newSwept(t)
	for _, days := range []int{0, 30, 60} {
		s.at(days)
	}
	s.store.deleted = func() {
		s.store.deleted = nil
		if _, err := promote(s.Snapshot, "edge", "stable", repo.Promotion{Release: release("0")}); err != nil {
			t.Error(err)
		}
	}
	if gone := s.at(90); gone != "" || s.told != "" {
		t.Errorf("removed %q, %s", gone, s.told)
	}
	s.has("0 1 2 3")
}

// The other way round: the bundle is gone when the pointer is written.
func TestPromotedBundlesAreKept(t *testing.T) {
	ctx, o := context.Background(), open(t, nil)
	plan, err := setups.Pack(contract.Setup{"": {"edge": "stable"}}, nil, t.TempDir(), time.Now())
	if err == nil {
		err = plan.Mirror(ctx, o.Store, func(int64, int64) {})
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := o.Store.Delete(ctx, plan.Release.Artifacts[contract.Any].Key); err != nil {
		t.Fatal(err)
	}
	if err := plan.Keep(ctx, o.Store); err != nil {
		t.Error(err)
	}
	if there, err := repo.Present(ctx, o.Store, plan.Release.Artifacts[contract.Any]); !there || err != nil {
		t.Errorf("it is gone: %v", err)
	}
}
