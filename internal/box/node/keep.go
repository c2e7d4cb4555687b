package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/graph"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/systemd"
	sdunit "sluice/internal/unit"
)

// Kept is the graph of a build that was applied, as it has to stay. Its nodes are those of a roll,
// except that what a person changed is told apart from what is missing, and that services that
// run are looked at, too.
func (k Maker) Kept(ctx context.Context, b Build, applied contract.Applied) *graph.Dag {
	m := &move{Maker: k, live: b, retiring: b, edits: k.edits(), undone: map[string]time.Time{}}
	m.accounts = &graph.Batch{Up: func(ctx context.Context, refs []graph.Ref) error {
		return k.tool(ctx, refs, "systemd-sysusers")
	}}
	m.tmpfiles = &graph.Batch{Up: func(ctx context.Context, refs []graph.Ref) error {
		return k.tool(ctx, refs, "systemd-tmpfiles", "--create")
	}}
	nodes := append([]graph.Node{k.link(b)}, k.environment(b)...)
	var units []graph.Ref
	for _, f := range b.Manifest.Files {
		if target := Target(f.Path); target != "" {
			n := m.keptFile(b, f, target, applied.At)
			nodes = append(nodes, n)
			if strings.HasPrefix(f.Path, contract.UnitsFolder) {
				units = append(units, n.Ref)
			}
		}
	}
	if len(units) > 0 {
		nodes = append(nodes, graph.Node{Ref: "reload", Step: stepReload, Needs: units, Reads: units, Up: k.daemonReload,
			Check: func(ctx context.Context) graph.Check { return k.known(ctx, b) }})
	}
	var fragments []graph.Ref
	for _, n := range m.made(b) {
		n.Check = func(context.Context) graph.Check { return k.fragmentMade(names([]graph.Ref{n.Ref})[0]) }
		nodes, fragments = append(nodes, n), append(fragments, n.Ref)
	}
	told := k.State.Kept(applied)
	nodes = append(nodes, m.keptServices(ctx, b, fragments, told)...)
	nodes = append(nodes, k.keptProbes(b, applied)...)
	for _, u := range k.Enable(b.Manifest) {
		nodes = append(nodes, graph.Node{Ref: graph.Ref("enabled:" + u), Step: stepEnabled,
			Up: func(ctx context.Context) error {
				// A trigger that has hit its limit has made its service fail, too.
				_ = k.Manager.ResetFailed(ctx, u)
				_ = k.Manager.ResetFailed(ctx, strings.TrimSuffix(u, path.Ext(u))+".service")
				return m.arm(ctx, about("enabled", u))
			},
			Needs: append(about("file", Target(contract.UnitsFolder+contract.UnitFile(u))), "reload"),
			Check: func(ctx context.Context) graph.Check {
				// Sluice's own units are nobody's to disable: `sluice hold` stops updates.
				return k.staysArmed(ctx, u, k.State.Name == layout.Pipeline || slices.Contains(applied.Unarmed, u),
					told[graph.Ref("enabled:"+u)])
			}})
	}
	return graph.New(nodes, nil)
}

// keptFile is a file outside the set. What somebody has written there instead is his.
func (m *move) keptFile(b Build, f contract.File, target string, applied contract.Time) graph.Node {
	n, at := m.file(b.Set, f, target), m.State.Root.Join(target)
	put := n.Up
	n.Check = func(context.Context) graph.Check {
		_, err := os.Lstat(at)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return graph.Check{Answer: graph.Failed, Text: "missing"}
		case err != nil:
			return graph.Check{Answer: graph.Unknown, Text: err.Error()}
		case Masked(at):
			return graph.Check{Answer: graph.Changed, Text: "masked"}
		case !Holds(at, f):
			if _, err := durable.ReadFile(at, f.Size); errors.Is(err, fs.ErrPermission) {
				return graph.Check{Answer: graph.Unknown, Text: err.Error()}
			}
			return graph.Check{Answer: graph.Changed, Text: "edited"}
		}
		if added := m.dropIns(target, applied); len(added) > 0 {
			return graph.Check{Answer: graph.Changed, Text: "with " + strings.Join(added, ", ")}
		}
		return graph.Check{Answer: graph.Success}
	}
	n.Up = func(ctx context.Context) error {
		var added []string
		if m.Undo { // the file may only be missing, and the drop-ins are the owner's
			added = m.dropIns(target, applied)
		}
		for _, d := range added {
			if st, err := os.Lstat(m.State.Root.Join(d)); err == nil {
				m.undone[path.Base(target)] = record.Changed(st)
			}
			_, err := SetAside(m.State.Disk, m.State.Root.Join(d))
			if err := errors.Join(err, m.State.Disk.Remove(m.State.Root.Join(d))); err != nil {
				return err
			}
		}
		if st, err := os.Lstat(at); err == nil && !Holds(at, f) { // somebody has asked for the signed one
			m.undone[path.Base(target)] = record.Changed(st)
			if _, err := SetAside(m.State.Disk, at); err != nil {
				return err
			}
		}
		return put(ctx)
	}
	return n
}

// dropIns are the files that change a unit and came after it was applied: the roll has judged
// the unit with those that were there before.
func (k Maker) dropIns(target string, applied contract.Time) []string {
	if !strings.HasPrefix(target, string(layout.SystemdUnits)+"/") {
		return nil
	}
	var out []string
	for _, dir := range []string{string(layout.SystemdUnits), "/run/systemd/system"} {
		found, _ := filepath.Glob(k.State.Root.Join(path.Join(dir, path.Base(target)+".d", "*.conf")))
		for _, f := range found {
			st, err := os.Stat(f)
			if err != nil {
				continue
			}
			onBox := strings.TrimPrefix(f, strings.TrimSuffix(string(k.State.Root), "/"))
			if record.Changed(st).After(applied.Time) && !slices.Contains(layout.DropIns, layout.Place(onBox)) {
				out = append(out, onBox)
			}
		}
	}
	return out
}

// An edit is a time in which somebody's changes were in the good set.
type edit struct{ from, to time.Time }

func (k Maker) edits() []edit {
	var out []edit
	folders, _ := filepath.Glob(k.State.Path(layout.Edited) + "*")
	for _, folder := range folders {
		var e edit
		_ = filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
			if err != nil {
				return nil
			}
			if st, err := d.Info(); err == nil && path == folder {
				e.to = record.Changed(st) // it was moved there
			} else if err == nil && !d.IsDir() && (e.from.IsZero() || record.Changed(st).Before(e.from)) {
				e.from = record.Changed(st)
			}
			return nil
		})
		if !e.from.IsZero() {
			out = append(out, e)
		}
	}
	return out
}

// maxAside is how many changes of one file are kept beside it. One more replaces the last.
const maxAside = 9

// SetAside keeps what somebody has put in the place of a file of ours beside it, and returns the
// name that it has there. A file stays where it is, until it is replaced.
func SetAside(disk *durable.Disk, at string) (name string, err error) {
	st, err := os.Lstat(at)
	if err != nil {
		return "", err
	}
	now, _ := durable.ReadFile(at, contract.MaxInstalled)
	first := filepath.Join(filepath.Dir(at), "."+filepath.Base(at)+".sluice-drift")
	aside := first
	for n := 2; n <= maxAside; n++ {
		kept, err := durable.ReadFile(aside, contract.MaxInstalled)
		if errors.Is(err, fs.ErrNotExist) || err == nil && bytes.Equal(kept, now) {
			break
		}
		aside = fmt.Sprintf("%s-%d", first, n)
	}
	if !st.Mode().IsRegular() { // a link or a folder is moved, whatever it leads to
		return filepath.Base(aside), errors.Join(disk.RemoveTree(aside), disk.Rename(at, aside))
	}
	return filepath.Base(aside), disk.Keep(at, aside, contract.MaxInstalled)
}

// known looks whether the manager has read the unit files that are there.
func (k Maker) known(ctx context.Context, b Build) graph.Check {
	if !k.Manager.Live() {
		return graph.Check{Answer: graph.Immaterial}
	}
	for _, name := range b.Manifest.UnitFiles() {
		if strings.Contains(name, "@.") {
			continue
		}
		_, err := os.Lstat(k.State.Root.Join(Target(contract.UnitsFolder + name)))
		if u, uerr := k.Manager.Unit(ctx, name); err == nil && uerr == nil && u.LoadState == "not-found" {
			return graph.Check{Answer: graph.Failed, Text: "the manager does not know " + name}
		}
	}
	return graph.Check{Answer: graph.Immaterial}
}

// fragmentMade looks for what the lines of a fragment ask for: sysusers.d(5), tmpfiles.d(5). It
// says that something is missing only if that is sure.
func (k Maker) fragmentMade(fragment string) graph.Check {
	data, err := durable.ReadFile(k.State.Root.Join(fragment), contract.MaxInstalled)
	if errors.Is(err, fs.ErrNotExist) { // which its own node says
		return graph.Check{Answer: graph.Immaterial}
	}
	if err != nil {
		return graph.Check{Answer: graph.Unknown, Text: err.Error()}
	}
	there := k.pathMade
	if strings.HasPrefix(fragment, string(layout.Sysusers)) {
		there = k.accountMade
	}
	for _, l := range sdunit.Lines(data) {
		if !l.Plain() {
			continue
		}
		if c := there(l.Kind, l.Name); !c.There() {
			return c
		}
	}
	return graph.Check{Answer: graph.Success}
}

func (k Maker) accountMade(kind, name string) graph.Check {
	file := map[string]string{"u": "/etc/passwd", "g": "/etc/group"}[strings.TrimRight(kind, "!")]
	if file == "" {
		return graph.Check{Answer: graph.Skipped}
	}
	data, err := durable.ReadFile(k.State.Root.Join(file), contract.MaxInstalled)
	if err != nil {
		return graph.Check{Answer: graph.Unknown, Text: err.Error()}
	}
	if bytes.HasPrefix(data, []byte(name+":")) || bytes.Contains(data, []byte("\n"+name+":")) {
		return graph.Check{Answer: graph.Success}
	}
	return graph.Check{Answer: graph.Failed, Text: fmt.Sprintf("%s is not in %s", name, file)}
}

// hidden are the folders of which a sandbox shows others, or nothing.
var hidden = regexp.MustCompile(`^/(tmp|var/tmp|dev|home|root|run/user|proc|sys)(/|$)`)

// Hidden reports whether Sluice's programs see something else at a path than others do.
func Hidden(name string) bool { return hidden.MatchString(name) }

func (k Maker) pathMade(kind, name string) graph.Check {
	// With "!" it is made at boot only.
	if hidden.MatchString(name) || !strings.ContainsAny(kind[:1], "fFdDvqQpL") || strings.Contains(kind, "!") ||
		!path.IsAbs(name) {
		return graph.Check{Answer: graph.Skipped}
	}
	_, err := os.Lstat(k.State.Root.Join(name))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return graph.Check{Answer: graph.Failed, Text: name + " is missing"}
	case err != nil:
		return graph.Check{Answer: graph.Unknown, Text: err.Error()}
	}
	return graph.Check{Answer: graph.Success}
}

// together is how far apart two units may go down that the manager stops in one transaction, in µs.
const together = 1_000_000

// stopped says what it means that a unit is down without an error. Somebody may have wished it. But if a unit
// is stopped that it requires, as by the upgrade of a package, the manager stops both, and starts only the
// other one again (Requires= in systemd.unit(5)).
func (k Maker) stopped(ctx context.Context, u systemd.Unit, text string) graph.Check {
	if by := k.stoppedBy(u); by != "" {
		return graph.Check{Answer: graph.Failed, Text: "it was stopped by " + by}
	}
	for _, name := range u.Requires {
		other, err := k.Manager.Unit(ctx, name)
		switch down := other.Left >= other.ActiveExit; {
		case err != nil || other.ActiveExit == 0 || other.ActiveExit > u.Left+together ||
			down && u.ActiveExit > other.Left+together: // it went at another time
		case other.Active():
			return graph.Check{Answer: graph.Failed, Text: "it was stopped with " + name + ", which it requires"}
		default: // to start it would start the other one, too, which somebody may not want
			return graph.Check{Answer: graph.Hopeless, Text: name + " is down, which it requires. It starts again after that"}
		}
	}
	return graph.Check{Answer: graph.Changed, Text: text}
}

// staysArmed says whether a unit is enabled, and watches if it is a timer, path or socket. wanted: it
// could not be enabled when the build was applied, so that it is off is nobody's wish.
func (k Maker) staysArmed(ctx context.Context, name string, wanted bool, told graph.Memory) graph.Check {
	u, err := k.Manager.Unit(ctx, name)
	switch {
	case err != nil:
		return graph.Check{Answer: graph.Unknown, Text: err.Error()}
	case u.UnitFileState != "enabled" && !wanted && u.LoadState != "not-found":
		if by := k.disabledBy(told); by != "" && u.UnitFileState == "disabled" {
			return graph.Check{Answer: graph.Failed, Text: "disabled by " + by}
		}
		return graph.Check{Answer: graph.Changed, Text: u.UnitFileState}
	case u.UnitFileState != "enabled":
		return graph.Check{Answer: graph.Failed, Text: u.UnitFileState}
	case !sdunit.Armed(name) || !k.Manager.Live() || u.Wanted() || u.Unmet:
		return graph.Check{Answer: graph.Success}
	case u.ActiveState == "failed" || u.ActiveEnter == 0:
		return graph.Check{Answer: graph.Failed, Text: fmt.Sprintf("%s (%s)", u.ActiveState, u.Result)}
	}
	return k.stopped(ctx, u, "stopped")
}
