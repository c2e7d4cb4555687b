package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/box/graph"
	"sluice/internal/box/intake"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/impact"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// Target returns where a file of a bundle goes outside the set; "" if it
// stays inside. Nothing else outside of /opt/sluice is written (I6).
func Target(file string) string {
	for folder, place := range map[string]layout.Place{contract.UnitsFolder: layout.SystemdUnits,
		contract.SysusersFolder: layout.Sysusers, contract.TmpfilesFolder: layout.Tmpfiles} {
		if name, ok := strings.CutPrefix(file, folder); ok {
			return path.Join(string(place), name)
		}
	}
	return ""
}

// target is Target, and, for what was on the box before its first roll, where
// that was.
func (b Build) target(file string) string {
	if at, ok := strings.CutPrefix(file, contract.AdoptedFolder); ok && b.Manifest.Version == contract.BeforeSluice {
		return "/" + at
	}
	return Target(file)
}

// late reports whether a unit file changes only after the commit: an old recover
// is never started by a new unit (I2).
func late(c contract.Component, file string) bool {
	name := path.Base(file)
	return c == layout.Pipeline && strings.HasPrefix(file, contract.UnitsFolder) &&
		(strings.HasPrefix(name, "sluice-apply") || strings.HasPrefix(name, "sluice-recover"))
}

func (k Maker) link(b Build) graph.Node {
	target := filepath.Join("sets", filepath.Base(b.Set))
	link := k.State.Path(layout.Current)
	return graph.Node{
		Ref: Link, Step: stepLink, Needs: about("quiet", b.Manifest.Units.Quiesce...),
		Check: func(context.Context) graph.Check {
			if have, err := os.Readlink(link); err == nil && have == target {
				return graph.Check{Answer: graph.Success}
			}
			return graph.Check{Answer: graph.Failed, Text: "not " + target}
		},
		// SWITCH: the rename that readers see.
		Up:   func(context.Context) error { return k.State.Disk.Symlink(target, link) },
		Down: func(context.Context) error { return k.State.Disk.Remove(link) },
	}
}

// environment is the link to the values of a build. It goes last: until then the old services may
// start once more.
func (k Maker) environment(b Build) []graph.Node {
	if b.Values == "" {
		return nil
	}
	target := filepath.Join(filepath.Base(string(layout.Environments)), string(b.Values))
	link := k.State.Path(layout.Environment)
	return []graph.Node{{
		Ref: Environment, Step: stepLink, Last: true, Needs: about("quiet", b.Manifest.Units.Quiesce...),
		Check: func(context.Context) graph.Check {
			have, err := os.Readlink(link)
			switch {
			case err != nil || have != target:
				return graph.Check{Answer: graph.Failed, Text: "not " + target}
			case !k.hasValues(b):
				return graph.Check{Answer: graph.Failed, Text: target + " is damaged"}
			}
			if have, _ := os.Readlink(k.State.Path(layout.Secrets)); have != b.secretsTarget(k.State) {
				return graph.Check{Answer: graph.Failed, Text: "the link to its secrets is wrong"}
			}
			return graph.Check{Answer: graph.Success}
		},
		Up: func(context.Context) error {
			if err := k.keepValues(b); err != nil {
				return err
			}
			if err := k.linkSecrets(b.secretsTarget(k.State)); err != nil {
				return err
			}
			return k.State.Disk.Symlink(target, link)
		},
		Down: func(context.Context) error { return errors.Join(k.linkSecrets(""), k.State.Disk.Remove(link)) },
	}}
}

func (k Maker) hasValues(b Build) bool {
	data, err := durable.ReadFile(k.State.EnvironmentFile(b.Values), contract.MaxEnvironment)
	_, secrets := contract.ReadEnvironment(data)
	for name := range secrets {
		if missing(k.State, b.Values, name) {
			return false
		}
	}
	return err == nil && contract.Sum(data) == b.Values
}

// keepValues makes sure that the values of a build are on the disk.
func (k Maker) keepValues(b Build) error {
	if b.Values == "" {
		return nil
	}
	folder := k.State.Path(layout.Environments)
	err := k.State.Disk.Mkdir(folder, layout.RowOf(layout.Environments).FileMode())
	switch {
	case err != nil:
		return err
	case k.hasValues(b):
		return k.State.Disk.SyncFolder(folder) // an earlier run may have been killed before it did
	case b.environment == nil:
		return errLost(b)
	}
	if err := k.keepSecrets(b); err != nil { // first: with the file, they are taken to be there
		return err
	}
	return k.State.Disk.WriteFile(k.State.EnvironmentFile(b.Values), b.environment, 0o644)
}

// files are those that have a place outside the set. Those of the pipeline's
// own transaction change only after the commit, with a reload of their own: the
// old ones stay armed until the new ones are.
func (m *move) files(b, other Build) []graph.Node {
	var nodes []graph.Node
	var changed []graph.Ref
	for _, f := range b.Manifest.Files {
		target := b.target(f.Path)
		if target == "" {
			continue
		}
		n := m.file(b.Set, f, target)
		if !m.Back && b.Set == m.live.Set { // on the way back each stands alone: what can be done is done
			n.Batch = m.written
		}
		n.Needs = about("quiet", b.Manifest.Units.Quiesce...)
		if late(m.State.Name, f.Path) {
			n.Step, n.Late, n.Last = stepLateFiles, true, true
			if other.None() || impact.Differs(f.Path, b.Manifest, other.Manifest) {
				changed = append(changed, n.Ref)
			}
		}
		nodes = append(nodes, n)
	}
	if len(changed) > 0 {
		nodes = append(nodes, graph.Node{Ref: "reload:late", Step: stepLateReload, Late: true, Needs: changed,
			Up: m.daemonReload})
	}
	return nodes
}

func (m *move) file(set string, f contract.File, target string) graph.Node {
	from, to := filepath.Join(set, filepath.FromSlash(f.Path)), m.State.Root.Join(target)
	name := path.Base(target)
	// What is none of our places is never taken away: a program that was put
	// on the box by hand stays where it is when a build takes over from it.
	keep := Target(f.Path) == ""
	isUnit := strings.HasPrefix(target, string(layout.SystemdUnits)+"/")
	return graph.Node{
		Ref: graph.Ref("file:" + target), Step: stepFiles,
		Check: func(context.Context) graph.Check {
			switch {
			case Holds(to, f):
				return graph.Check{Answer: graph.Success}
			case isUnit && Masked(to):
				return graph.Check{Answer: graph.Skipped, Text: "masked on this box"}
			}
			return graph.Check{Answer: graph.Failed}
		},
		Up: func(context.Context) error {
			to := to
			if keep {
				at, err := m.wayBack(target)
				if err != nil {
					return m.leave(from, f, target, err)
				}
				to = at
			}
			return m.write(from, to, f)
		},
		Down: func(ctx context.Context) error {
			if keep || isUnit && Masked(to) {
				return nil
			}
			if isUnit && !m.Boot && !(late(m.State.Name, f.Path) && strings.Contains(name, "@.")) { // this may be one of them
				units, err := m.alive(ctx, name)
				if err := errors.Join(err, m.stop(ctx, units...)); err != nil {
					return err
				}
			}
			return m.State.Disk.Remove(to)
		},
	}
}

// write puts a file of a set in its place outside.
func (k Maker) write(from, to string, f contract.File) error {
	if back := Sibling(to); Holds(back, f) {
		return k.State.Disk.Rename(back, to) // needs no room
	}
	data, err := readSigned(from, f)
	if err != nil {
		return err
	}
	if err := k.State.Disk.Mkdir(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return k.State.Disk.WriteFile(to, data, fs.FileMode(f.Mode))
}

// writeAll is write for files of the build that is moved to. Until they are flushed, a power cut may leave one empty:
// the journal is open, so they are written again.
func (m *move) writeAll(_ context.Context, refs []graph.Ref) error {
	return m.batch(func(k Maker) error {
		for _, target := range names(refs) {
			files := m.live.Manifest.Files
			f := files[slices.IndexFunc(files, func(f contract.File) bool { return Target(f.Path) == target })]
			if err := k.write(filepath.Join(m.live.Set, filepath.FromSlash(f.Path)), k.State.Root.Join(target), f); err != nil {
				return err
			}
		}
		return nil
	})
}

// batch has write make files in the component's folder and where builds have files outside, with one flush of each
// filesystem.
func (k Maker) batch(write func(k Maker) error) error {
	folders := []string{k.State.Path(layout.OptOf), k.State.Root.Join("/etc")}
	for _, p := range []layout.Place{layout.SystemdUnits, layout.Sysusers, layout.Tmpfiles} {
		if _, err := os.Stat(k.State.Path(p)); err == nil { // it may be a filesystem of its own
			folders = append(folders, k.State.Path(p))
		}
	}
	return k.State.Disk.Batch(func(disk *durable.Disk) error {
		k.State.Disk = disk
		return write(k)
	}, folders...)
}

// wayBack is where a file goes back to that was on the box before its first roll. A service may own a folder
// above it, and have put a link to /etc there.
func (k Maker) wayBack(target string) (string, error) {
	folder, err := intake.OnlyRoots(k.State.Root, path.Dir(target))
	if err != nil {
		return "", err
	}
	at := k.State.Root.Join(path.Join(folder, path.Base(target)))
	if st, err := os.Lstat(at); err == nil && st.IsDir() {
		return "", errors.New("there is a folder now")
	}
	return at, nil
}

// leave keeps a file that can't go back to its place with what somebody has changed on this box.
func (k Maker) leave(from string, f contract.File, target string, why error) error {
	data, err := readSigned(from, f)
	if err != nil {
		return err
	}
	kept := filepath.Join(k.State.Path(layout.Edited), filepath.FromSlash(f.Path))
	if err := errors.Join(k.State.Disk.Mkdir(filepath.Dir(kept), 0o755),
		k.State.Disk.WriteFile(kept, data, fs.FileMode(f.Mode))); err != nil {
		return err
	}
	k.Left[target] = fmt.Sprintf("%s, which was here before, is in %s and not in its place: %s", path.Base(target),
		path.Join(layout.Root("/").Path(layout.Edited, string(k.State.Name)), f.Path), why)
	return nil
}

// Masked reports whether the owner of the box has masked the unit whose file
// would be at a path: that link is his, and stays.
func Masked(at string) bool {
	to, err := os.Readlink(at)
	return err == nil && to == os.DevNull
}

// readSigned reads a file of a set, if it has the bytes that were signed.
func readSigned(path string, f contract.File) ([]byte, error) {
	data, err := durable.ReadFile(path, contract.MaxInstalled)
	if err == nil && contract.Sum(data) != f.SHA256 {
		err = fmt.Errorf("%q does not match its signed digest", path)
	}
	return data, err
}

// Sibling is where the way back of a file stands while a roll is open: in the
// same folder, so that going back is a rename.
func Sibling(target string) string {
	return filepath.Join(filepath.Dir(target), "."+filepath.Base(target)+".sluice-back")
}

// KeepWayBack writes the siblings of what a move away from b would change, the values of both builds, and a reserve of
// so many bytes, which going back needs on a full disk.
func (k Maker) KeepWayBack(b, next Build, reserve int) error {
	// Each by itself: a secret that is there counts as whole.
	if err := errors.Join(k.keepValues(b), k.keepValues(next)); err != nil {
		return err
	}
	return k.batch(func(k Maker) error {
		for _, f := range b.Manifest.Files {
			target := Target(f.Path)
			if target == "" || !impact.Differs(f.Path, b.Manifest, next.Manifest) {
				continue
			}
			data, err := readSigned(filepath.Join(b.Set, filepath.FromSlash(f.Path)), f)
			if err != nil {
				return err
			}
			if err := k.State.Disk.WriteFile(Sibling(k.State.Root.Join(target)), data, fs.FileMode(f.Mode)); err != nil {
				return err
			}
		}
		return k.State.Disk.WriteFile(k.State.Path(layout.Reserve), make([]byte, reserve), 0o600)
	})
}

// Settle makes durable what was seen to be in place and was not written by us
// in this life: what systemd wrote, which fsyncs no link of enablement and no
// folder that it renames into, and what a run left that was killed between a
// rename and its fsync. Before a transaction is closed nothing may depend on
// it any more.
func (k Maker) Settle() error { return k.batch(func(Maker) error { return nil }) }

// DropWayBack removes the siblings of a build's files.
func (k Maker) DropWayBack(m contract.Manifest) error {
	var errs []error
	for _, f := range m.Files {
		if target := Target(f.Path); target != "" {
			errs = append(errs, k.State.Disk.Remove(Sibling(k.State.Root.Join(target))))
		}
	}
	return errors.Join(errs...)
}

// Holds reports whether the file at a path is exactly a file of a build.
func Holds(at string, f contract.File) bool {
	st, err := os.Lstat(at)
	if err != nil || !st.Mode().IsRegular() || st.Size() != f.Size || st.Mode().Perm() != fs.FileMode(f.Mode) {
		return false
	}
	data, err := durable.ReadFile(at, f.Size)
	return err == nil && contract.Sum(data) == f.SHA256
}

// made are the accounts, and the files and folders, that systemd's tools make of
// the fragments of a build. Accounts come first, and never the other way round: a
// tmpfiles line whose group does not resolve is dropped silently.
func (m *move) made(b Build) []graph.Node {
	var nodes []graph.Node
	add := func(folder, kind string, step int, batch *graph.Batch, needs []graph.Ref) (made []graph.Ref) {
		for _, f := range b.Manifest.Files {
			if strings.HasPrefix(f.Path, folder) {
				n := graph.Node{Ref: graph.Ref(kind + ":" + Target(f.Path)), Step: step, Batch: batch,
					Needs: append(about("file", Target(f.Path)), needs...),
					Check: func(context.Context) graph.Check { return graph.Check{Answer: graph.Immaterial} }}
				nodes, made = append(nodes, n), append(made, n.Ref)
			}
		}
		return made
	}
	accounts := add(contract.SysusersFolder, "accounts", stepAccounts, m.accounts, nil)
	add(contract.TmpfilesFolder, "tmpfiles", stepTmpfiles, m.tmpfiles, accounts)
	return nodes
}

// Fragment reports whether a node is what a tool of systemd makes of a fragment.
func Fragment(ref graph.Ref) bool {
	return strings.HasPrefix(string(ref), "accounts:") || strings.HasPrefix(string(ref), "tmpfiles:")
}

func (k Maker) tool(ctx context.Context, refs []graph.Ref, argv ...string) error {
	for _, file := range names(refs) {
		argv = append(argv, k.State.Root.Join(file))
	}
	out, err := k.Manager.Run(ctx, systemd.Command{Argv: argv, Profile: systemd.Tool, Timeout: toolTimeout,
		Output: toolOutput})
	if err != nil {
		return err
	}
	if err := out.Err(); err != nil {
		return fmt.Errorf("%s: %w", argv[0], err)
	}
	return nil
}
