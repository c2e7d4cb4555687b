// Package upkeep watches whether all that the good builds made of the box is still there. It
// changes nothing: when something is missing, or not as drift.json says, it raises a marker, and
// root looks itself. It also has the prober, which runs as another user.
package upkeep

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/decide"
	"sluice/internal/box/graph"
	"sluice/internal/box/intake"
	"sluice/internal/box/node"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// How often upkeep looks: soon after something happened, then ever more seldom. What it is not
// woken for is seen after at most lookMost.
const (
	settle    = 200 * time.Millisecond // what happens at once is one look
	lookFirst = time.Second
	lookMost  = 25 * time.Second
	// blindEvery is how often root looks while upkeep can't ask the service manager.
	blindEvery = time.Minute
	// rewatch is how long a subscription is relied on: the bus may have been restarted.
	rewatch = 10 * time.Minute
)

// A Keeper watches the components that the box has.
type Keeper struct {
	Root    layout.Root
	Manager systemd.Manager
	Log     *slog.Logger
	Beat    func() // tells the watchdog that all is well

	units   *units
	mu      sync.Mutex // of watched, which the subscription reads
	watched map[contract.Component]*watched
}

// watched is what a Keeper knows of one component.
type watched struct {
	applied   contract.Applied
	build     node.Build
	templates []string  // of the build, whose instances are watched
	set       uint64    // the inode of its folder
	asked     time.Time // when the marker was raised last
	asks      int       // how often in a row
	news      string    // what about
	lost      loss
	removal   removal
	touched   bool // something in its set, since then
}

// Watch looks after the components until ctx ends.
func (k *Keeper) Watch(ctx context.Context) error {
	k.watched = map[contract.Component]*watched{}
	k.units = &units{Manager: k.Manager, root: k.Root, known: map[string]systemd.Unit{}}
	k.tidy()
	files, err := newFiles()
	if err != nil {
		return err
	}
	defer files.close()
	wake, stop := k.Manager.Watch(ctx, k.ships)
	defer func() { stop() }()
	since, pause := time.Now(), lookFirst
	for {
		calm := k.look(ctx, files)
		if pause = min(2*pause, lookMost); !calm {
			pause = lookFirst
		}
		if k.Beat(); time.Since(since) > rewatch {
			stop()
			wake, stop = k.Manager.Watch(ctx, k.ships)
			since = time.Now()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		case <-files.wake:
		case <-time.After(pause):
			continue
		}
		pause = lookFirst // somebody may be at work, and not every change wakes upkeep
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(settle):
		}
	}
}

// tidy removes what root could not remove that was in a marker's place.
func (k *Keeper) tidy() {
	folder := k.Root.Path(layout.LookMarks, "")
	entries, _ := os.ReadDir(folder)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			_ = os.RemoveAll(filepath.Join(folder, e.Name()))
		}
	}
}

// ships reports whether a unit that has changed belongs to a component, or one of those depends on it.
func (k *Keeper) ships(unit string) bool {
	// Not every instance is a node: each of root's looks is one, too.
	instance := path.Ext(unit) == ".service" && strings.Contains(unit, "@")
	known := k.units.forget(unit)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, w := range k.watched {
		if w.build.Manifest.Ships(unit) && (!instance || slices.Contains(w.templates, contract.UnitFile(unit))) {
			return true
		}
	}
	return known
}

// look looks at every component once. It reports whether all is as root says.
func (k *Keeper) look(ctx context.Context, files *files) (calm bool) {
	names, err := config.Components(k.Root)
	if err != nil {
		k.Log.Warn(err.Error())
	}
	blind := k.units.refresh(ctx) != nil
	if _, err := k.units.Unit(ctx, "sluice-upkeep.service"); err != nil {
		blind = true
	}
	calm = true
	leaving := k.leaving()
	for _, name := range leaving {
		calm = k.tellRemoval(record.State{Root: k.Root, Name: name}, time.Now()) && calm
	}
	for _, name := range append(leaving, names...) {
		state := record.State{Root: k.Root, Name: name}
		w := k.of(name)
		w.touched = files.touched(name) || w.touched
		k.tellLoss(state, &w.lost)
		applied := record.Optional[contract.Applied](state, layout.Applied)
		if applied == nil || state.Open() { // a roll judges the component itself
			continue
		}
		set := inode(state.Set(applied.Version)) // another one once it was downloaded again
		if !applied.At.Equal(w.applied.At.Time) || !applied.Same(w.applied.Build) || set != w.set {
			m, _, err := record.Manifest(state.Set(applied.Version))
			if err != nil {
				k.Log.Warn(err.Error(), "component", name)
			}
			build, lost := node.New(state, m, applied.Build)
			k.mu.Lock()
			*w = watched{touched: errors.Join(err, lost) != nil, set: set, applied: *applied, build: build,
				templates: build.Templates(), lost: w.lost, removal: w.removal}
			k.mu.Unlock()
			files.follow(k.Root, name, w.build)
		}
		again := time.Since(w.asked) >= decide.Backoff(w.asks)
		if blind {
			w.touched, again = true, time.Since(w.asked) >= blindEvery
		}
		if !blind {
			news := k.differs(ctx, state, names, w)
			if news != w.news || news == "" && !w.touched {
				w.asks = 0
			}
			if w.news = news; news == "" && !w.touched {
				continue
			}
		}
		if w.asks > 0 && !again {
			continue
		}
		calm = false
		w.asked, w.touched = time.Now(), false
		w.asks++
		k.askRoot(state)
	}
	return calm
}

func (k *Keeper) askRoot(state record.State) {
	// Upkeep already runs in the soak of Sluice's first build. Root's look needs the good one (203/EXEC).
	if _, err := os.Lstat(k.Root.Path(layout.Good, layout.Pipeline)); err != nil {
		return
	}
	if err := intake.Raise(state.Path(layout.LookMark)); err != nil {
		k.Log.Warn("can't request a repair: "+err.Error(), "component", state.Name)
	}
}

// inode returns the number of a folder, 0 if there is none.
func inode(path string) uint64 {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return 0
	}
	return st.Ino
}

func (k *Keeper) of(name contract.Component) *watched {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.watched[name] == nil {
		k.watched[name] = &watched{}
	}
	return k.watched[name]
}

// differs returns the news, if something is to be put back, or is not as root has told last. What it
// may not see says nothing.
func (k *Keeper) differs(ctx context.Context, state record.State, names []contract.Component, w *watched) string {
	kept := node.Maker{State: state, Manager: k.units, Components: names}.Kept(ctx, w.build, w.applied)
	told := state.Kept(w.applied)
	if d := record.Optional[contract.Drift](state, layout.Drift); d != nil && !d.Applied.Equal(w.applied.At.Time) {
		return "drift.json describes the previous build"
	}
	seen, due := kept.Keep(ctx, graph.Keeping{Now: contract.At(time.Now()), Pause: decide.Backoff}, told)
	differences := news(seen, told, due && !config.Held(k.Root, state.Name, time.Now()))
	if excusePassed(state, w) {
		differences += "a probe that failed before the roll now passes"
	}
	return differences
}

// excusePassed reports whether the prober says that a probe passes from which the build is excused. Only root can end
// that for good.
func excusePassed(state record.State, w *watched) bool {
	return slices.ContainsFunc(state.Excuses(w.applied, w.build.Manifest.Gate.Probes), func(p contract.Probe) bool {
		status, known := state.ProbeStatus(w.applied, p)
		return known && status.State == contract.ProbePassing
	})
}
