package fleet

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/bundle"
	"sluice/internal/contract"
)

func TestEditSetup(t *testing.T) {
	before := contract.Setup{"": {"db": "stable", "db.PORT": "1"}, "shop-7": {"db.PORT": "2"}}
	for name, c := range map[string]struct {
		label contract.Label
		lines string
		want  string // the differences, or the error
	}{
		"another component":              {"", "hello=stable", "hello: (not set) → stable"},
		"one is taken away":              {"", "db=", "db: stable → (not set)"},
		"a value":                        {"", "db.PORT=3 SLUICE_RATE=5", "SLUICE_RATE: (not set) → 5; db.PORT: 1 → 3"},
		"a box does without":             {"shop-7", "db=none", "shop-7: db: (not set) → none"},
		"a box is like all others":       {"shop-7", "db.PORT=", "shop-7: db.PORT: 2 → (not set)"},
		"a box has what all have":        {"shop-7", "db.PORT=1", "shop-7: db.PORT: 2 → (not set)"},
		"a box had no line":              {"shop-8", "db=", "there is no such line"},
		"all boxes can't do without":     {"", "db=none", "only a single box can have db=none"},
		"nothing to take away":           {"", "hello=", "there is no such line"},
		"a floor":                        {"", "db@stable=2026-12-17T20:00:00.000000000Z", "without @"},
		"no value":                       {"", "db", "must be like"},
		"which channel of component box": {"", "box=edge", "SLUICE_CHANNEL in box.conf"},
	} {
		t.Run(name, func(t *testing.T) {
			after, err := EditSetup(before, c.label, strings.Fields(c.lines))
			got := strings.Join(Differences(before, after), "; ")
			if err != nil {
				got = err.Error()
			}
			if err == nil && got != c.want || !strings.Contains(got, c.want) {
				t.Errorf("%s, want %s", got, c.want)
			}
			if !slices.Equal(Differences(before, before), nil) || len(before) != 2 || len(before["shop-7"]) != 1 {
				t.Errorf("it has changed what was before: %v", before)
			}
		})
	}
}

// A box that nobody has accepted can't read a secret that is promoted for it, and the question says so.
func TestBlind(t *testing.T) {
	s := contract.Setup{"": {"hello": "stable", "hello.PASSWORD": contract.NewSecretID().Value(), "hello.PORT": "1"}}
	row := func(label string, channel contract.Channel, fresh bool) Row {
		return Row{Label: label, Component: "box", Channel: string(channel), New: fresh, kind: channel}
	}
	got := Blind("stable", s, []Row{row("a", "stable", true), row("b", "stable", false), row("c", "till", true)})
	if len(got) != 1 || !strings.Contains(got[0], "a is not accepted, so it can't read hello.PASSWORD: run") {
		t.Errorf("%q", got)
	}
}

// History tells what changes of component box have changed.
func TestSetupChanges(t *testing.T) {
	o := open(t, nil)
	for _, port := range []string{"1", "2"} {
		plan, err := PackSetup(contract.Setup{"": {"hello.PORT": port}}, nil, t.TempDir(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if err := plan.Mirror(t.Context(), o.Store, func(int64, int64) {}); err != nil {
			t.Fatal(err)
		}
		if _, err := promote(o, "box", "stable", Promotion{Release: plan.Release}); err != nil {
			t.Fatal(err)
		}
	}
	changes, err := o.History(t.Context(), "box", "")
	if got := o.SetupChanges(t.Context(), changes)[1]; err != nil || len(got) != 1 || got[0] != "hello.PORT: 1 → 2" {
		t.Errorf("%q, %v", got, err)
	}
}

// No pointer names a setup that was rolled back. What this machine has seen signed vouches for it, and nothing else.
func TestChangesOfASetupThatWasRolledBack(t *testing.T) {
	p := newPlanner(t, "shop.PORT=1")
	p.set("", "shop.PORT=2")
	shown, _ := p.look("box")
	_, err := p.Rollback(t.Context(), shown, Return{})
	p.must(err)
	changes, err := p.History(t.Context(), "box", "")
	p.must(err)
	if got := fmt.Sprint(p.SetupChanges(t.Context(), changes)); !strings.HasSuffix(got,
		" 1:[shop.PORT: 1 → 2] 2:[shop.PORT: 2 → 1]]") {
		t.Error(got)
	}

	forged := p.pack("box", string(p.version), "", map[string]string{contract.SetupName: "shop.PORT=3\n"})
	p.must(p.Store.Delete(t.Context(), shown.Payload.Current.Artifacts[contract.Any].Key))
	p.must(forged.Mirror(t.Context(), p.Store, func(int64, int64) {}))
	if got := p.SetupChanges(t.Context(), changes); len(got) != 1 {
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
	plan, err := Read([]string{file}, time.Now())
	must(err)
	must(plan.Mirror(t.Context(), o.Store, func(int64, int64) {}))
	p, err := promote(o, "hello", "stable", Promotion{Release: plan.Release})
	must(err)
	row := func(label string, s State) Row {
		return Row{Label: label, Component: "hello", follows: "stable", Target: "2", State: s, pointer: &p}
	}
	rows := []Row{row("a", RolledBack), row("b", Current), row("c", RolledBack)}
	setup := func(lines ...string) contract.Setup {
		s, err := EditSetup(contract.Setup{"": {"hello": "stable"}}, "", lines)
		must(err)
		return s
	}
	for name, c := range map[string]struct {
		after contract.Setup
		want  string
	}{
		"it reads it":    {setup("hello.PORT=81"), "hello 2 has failed on a, c, and is tried again there"},
		"it does not":    {setup("hello.OTHER=81"), ""},
		"the same again": {setup("hello.PORT=80"), ""},
		"of others":      {setup("other.PORT=81"), ""},
		"only of one box": {contract.Setup{"": {"hello": "stable"}, "c": {"hello.PORT": "81"}},
			"hello 2 has failed on c, and"},
	} {
		t.Run(name, func(t *testing.T) {
			got := o.Retries(t.Context(), "stable", setup(), c.after, rows)
			if text := strings.Join(got, "\n"); (text == "") != (c.want == "") || !strings.HasPrefix(text, c.want) {
				t.Errorf("%q", got)
			}
		})
	}
}
