package operator

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
	"sluice/internal/status"
)

// History tells what changes of component box have changed.
func TestSetupChanges(t *testing.T) {
	o := open(t, nil)
	for _, port := range []string{"1", "2"} {
		plan, err := setups.Pack(contract.Setup{"": {"hello.PORT": port}}, nil, t.TempDir(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if err := plan.Mirror(t.Context(), o.Store, func(int64, int64) {}); err != nil {
			t.Fatal(err)
		}
		if _, err := promote(o, "box", "stable", repo.Promotion{Release: plan.Release}); err != nil {
			t.Fatal(err)
		}
	}
	changes, err := verb.History(t.Context(), later(o), "box", "")
	if got := setups.Changes(t.Context(), later(o), changes)[1]; err != nil || len(got) != 1 ||
		got[0] != "hello.PORT: 1 → 2" {
		t.Errorf("%q, %v", got, err)
	}
}

// No pointer names a setup that was rolled back. What this machine has seen signed vouches for it, and nothing else.
func TestChangesOfASetupThatWasRolledBack(t *testing.T) {
	p := newPlanner(t, "shop.PORT=1")
	p.set("", "shop.PORT=2")
	shown, _ := p.look("box")
	_, err := p.Rollback(t.Context(), shown, repo.Rollback{})
	p.must(err)
	changes, err := verb.History(t.Context(), later(p.Snapshot), "box", "")
	p.must(err)
	if got := fmt.Sprint(setups.Changes(t.Context(), later(p.Snapshot), changes)); !strings.HasSuffix(got,
		" 1:[shop.PORT: 1 → 2] 2:[shop.PORT: 2 → 1]]") {
		t.Error(got)
	}

	forged := p.pack("box", string(p.version), "", map[string]string{contract.SetupName: "shop.PORT=3\n"})
	p.must(p.Store.Delete(t.Context(), shown.Payload.Current.Artifacts[contract.Any].Key))
	p.must(forged.Mirror(t.Context(), p.Store, func(int64, int64) {}))
	if got := setups.Changes(t.Context(), later(p.Snapshot), changes); len(got) != 1 {
		t.Error(got)
	}
}

// A release that has failed is tried again with other values, and only with those that it reads: the question says so.
func TestRetries(t *testing.T) {
	o, dir := open(t, nil), t.TempDir()
	tree, file := filepath.Join(dir, "hello"), filepath.Join(dir, "hello.tar.zst")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.Mkdir(tree, 0o755))
	must(os.WriteFile(filepath.Join(tree, contract.ManifestName), []byte(`{"component": "hello", "version": "2",
		"platform": "any", "values": {"PORT": {"default": "80"}}}`), 0o644))
	m, err := bundle.Read(tree)
	must(err)
	out, err := os.Create(file)
	must(err)
	_, err = bundle.Pack(out, tree, m, nil)
	must(errors.Join(err, out.Close()))
	plan, err := repo.ReadBundles([]string{file}, time.Now())
	must(err)
	must(plan.Mirror(t.Context(), o.Store, func(int64, int64) {}))
	p, err := promote(o, "hello", "stable", repo.Promotion{Release: plan.Release})
	must(err)
	row := func(label string, s status.State) status.Row {
		return status.Row{Label: label, Component: "hello", Kind: "stable", Target: "2", State: s, Pointer: &p}
	}
	rows := []status.Row{row("a", status.RolledBack), row("b", status.Current), row("c", status.RolledBack)}
	setup := func(lines ...string) contract.Setup {
		s, err := setups.Edit(contract.Setup{"": {"hello": "stable"}}, "", lines)
		must(err)
		return s
	}
	for name, c := range map[string]struct {
		after    contract.Setup
		warnings int
	}{
		"it reads it":     {setup("hello.PORT=81"), 1},
		"it does not":     {setup("hello.OTHER=81"), 0},
		"the same again":  {setup("hello.PORT=80"), 0},
		"of others":       {setup("other.PORT=81"), 0},
		"only of one box": {contract.Setup{"": {"hello": "stable"}, "c": {"hello.PORT": "81"}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			got := forecast.Retries(t.Context(), later(o), "stable", setup(), c.after, rows)
			if len(got) != c.warnings {
				t.Errorf("%q", got)
			}
			for _, warning := range got {
				worded(t, warning)
			}
		})
	}
}
