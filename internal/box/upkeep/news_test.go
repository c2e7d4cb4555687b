package upkeep

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"sluice/internal/box/graph"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// While upkeep and root disagree about one node, upkeep asks more and more rarely. Trouble with another must not wait.
func TestOtherTroubleIsOtherNews(t *testing.T) {
	old := graph.Memory{Ref: "service:a.service", State: contract.NodeChanged}
	fresh := graph.Memory{Ref: "service:b.service", State: contract.NodeDown}
	told := map[graph.Ref]graph.Memory{graph.Ref(old.Ref): old}
	if got := news([]graph.Memory{old}, told, false); got != "" {
		t.Errorf("what root has told is news: %q", got)
	}
	distinct := map[string]bool{"": true}
	for name, got := range map[string]string{
		"not told":       news([]graph.Memory{old}, nil, false),
		"and one more":   news([]graph.Memory{old, fresh}, nil, false),
		"due":            news([]graph.Memory{old}, told, true),
		"it is all fine": news(nil, told, false),
	} {
		if distinct[got] {
			t.Errorf("%s: %q is no new question", name, got)
		}
		distinct[got] = true
	}
}

// asksRoot has upkeep look once, and reports whether it has raised its marker.
func (b *probedBox) asksRoot(k *Keeper) bool {
	files, err := newFiles()
	b.must(err)
	defer files.close()
	k.look(b.t.Context(), files)
	return os.Remove(b.state.Path(layout.LookMark)) == nil
}

// keeper returns an upkeep that finds the box as root has told.
func (b *probedBox) keeper() *Keeper {
	for _, row := range layout.Folders() {
		b.must(os.MkdirAll(b.state.Path(row.Place), 0o755))
	}
	b.write(b.state.Path(layout.ComponentConf), "SLUICE_CHANNEL=stable\n")
	b.must(os.Remove(b.state.Path(layout.Current)))
	for _, link := range []layout.Place{layout.Current, layout.Good} {
		b.must(os.Symlink(filepath.Join("sets", string(b.applied.Version)), b.state.Path(link)))
	}
	b.must(os.MkdirAll(b.state.Root.Path(layout.Good, layout.Pipeline), 0o755))
	k := &Keeper{Root: b.state.Root, Manager: b.manager, Log: slog.New(slog.DiscardHandler),
		watched: map[contract.Component]*watched{},
		units:   &units{Manager: b.manager, root: b.state.Root, known: map[string]systemd.Unit{}}}
	if b.asksRoot(k) {
		b.t.Fatalf("upkeep has news of a sound box: %q", k.watched[b.state.Name].news)
	}
	return k
}

// Only root can end an excuse or make a folder again, and it looks by itself only once an hour.
func TestWhatHasRootLook(t *testing.T) {
	for name, happens := range map[string]func(*probedBox){
		"an excused probe passes": func(b *probedBox) {
			b.must(b.state.SaveExcused(b.applied.Build, []string{"http " + b.url}))
			b.pass(1)
		},
		"a link is lost, while it waits for its removal": func(b *probedBox) {
			b.write(b.state.Path(layout.BoxConf), "SLUICE_STORE=file:///srv/store\n")
			b.write(b.state.Path(layout.ComponentConf), "SLUICE_CHANNEL=none\n")
			b.must(os.Remove(b.state.Path(layout.Current)))
		},
		"applied.json is lost": func(b *probedBox) { b.must(os.Remove(b.state.Path(layout.Applied))) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newProbedBox(t, func(m *contract.Manifest, files map[string]string) {
				m.Units = contract.Units{}
				clear(files)
			})
			k := b.keeper()
			if happens(b); !b.asksRoot(k) {
				t.Error("upkeep does not ask")
			}
		})
	}
}

func TestRootIsNotAskedDuringTheEnrolment(t *testing.T) {
	b := newProbedBox(t, func(m *contract.Manifest, files map[string]string) {
		m.Units = contract.Units{}
		clear(files)
	})
	k := b.keeper()
	b.must(os.Remove(b.state.Root.Path(layout.Good, layout.Pipeline)))
	b.must(os.Remove(b.state.Path(layout.Current)))
	if b.asksRoot(k) {
		t.Error("upkeep asks for a look, whose program is not there yet")
	}
}

func TestARemovalIsToldOnceItMayBegin(t *testing.T) {
	b := newProbedBox(t, func(m *contract.Manifest, files map[string]string) {
		m.Units = contract.Units{}
		clear(files)
	})
	k := b.keeper()
	b.write(b.state.Path(layout.BoxConf), "SLUICE_STORE=file:///srv/store\n")
	b.write(b.state.Path(layout.ComponentConf), "SLUICE_CHANNEL=none\n")
	b.write(b.state.Path(layout.HoldOf), "")
	now := time.Now()
	asksAfter := func(wait time.Duration) bool {
		now = now.Add(wait)
		k.tellRemoval(b.state, now)
		return os.Remove(b.state.Path(layout.LookMark)) == nil
	}
	if asksAfter(0) || asksAfter(time.Hour) {
		t.Error("upkeep asks while the component is held")
	}
	b.must(os.Remove(b.state.Path(layout.HoldOf)))
	got := []bool{asksAfter(0), asksAfter(2 * removalGrace), asksAfter(time.Second), asksAfter(time.Hour)}
	if want := []bool{false, true, false, true}; !slices.Equal(got, want) {
		t.Errorf("upkeep asks: %v, want %v", got, want)
	}
	k.of(b.state.Name).removal.askAt = time.Now().Add(-time.Second)
	if !b.asksRoot(k) {
		t.Error("a look does not tell of the removal")
	}
}
