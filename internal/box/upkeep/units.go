package upkeep

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// units is a manager that remembers what it was told of each unit until that may have changed. To
// ask for all properties of a unit takes milliseconds, of both sides, and an idle box has sixty.
type units struct {
	systemd.Manager
	root layout.Root

	mu     sync.Mutex
	known  map[string]systemd.Unit
	states map[string]string
	links  string // when the folders of unit files and of links of enablement have last changed
}

// Unit returns what is known of a unit.
func (u *units) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u.mu.Lock()
	unit, known := u.known[name]
	u.mu.Unlock()
	if known {
		return unit, nil
	}
	unit, err := u.Manager.Unit(ctx, name)
	if err == nil && !unit.HasJob { // a job that is cancelled changes no state
		u.mu.Lock()
		defer u.mu.Unlock()
		u.known[name] = unit
	}
	return unit, err
}

// LoggedEnding knows nothing: upkeep may not read the journal.
func (u *units) LoggedEnding(context.Context, systemd.Unit) systemd.Ending {
	return systemd.EndingUnknown
}

// forget has a unit asked for again. It reports whether anybody has asked for it.
func (u *units) forget(name string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	_, known := u.known[name]
	delete(u.known, name)
	return known
}

// refresh forgets every unit whose state is another than before.
func (u *units) refresh(ctx context.Context) error {
	links, _ := filepath.Glob(u.root.Join(string(layout.SystemdUnits) + "/*.wants"))
	stamp := ""
	for _, dir := range append(links, u.root.Join(string(layout.SystemdUnits))) {
		if st, err := os.Stat(dir); err == nil {
			stamp += fmt.Sprintln(dir, st.ModTime().UnixNano())
		}
	}
	u.mu.Lock()
	if stamp != u.links {
		u.links, u.known = stamp, map[string]systemd.Unit{}
	}
	names := []string{}
	for name := range u.known {
		names = append(names, name)
	}
	u.mu.Unlock()
	if len(names) == 0 {
		return nil
	}
	states, err := u.Manager.States(ctx, names)
	if err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, name := range names {
		if states[name] != u.states[name] {
			delete(u.known, name)
		}
	}
	u.states = states
	return nil
}
