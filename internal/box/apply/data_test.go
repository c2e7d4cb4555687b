package apply

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/internal/box/backup"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/golden"
)

const (
	owned      = "/var/lib/edge"
	owningUnit = "[Service]\nExecStart=/x\nStateDirectory=edge\n[Install]\nWantedBy=multi-user.target\n"
)

// stageOwning stages a build whose service owns a folder, and whose data goes back with it.
func (b *testbox) stageOwning(version string) contract.Tuple {
	return b.stage(version, map[string]string{"units/edge.service": owningUnit},
		func(m *contract.Manifest) { m.Data.Kept = true })
}

// goBack stages a build that ran before, whose data goes back with it.
func (b *testbox) goBack(version string, from contract.Version) contract.Tuple {
	tuple := b.stageOwning(version)
	plain := record.State{Root: b.root, Disk: &durable.Disk{}, Name: b.state.Name}
	staged := record.Optional[contract.Staged](plain, layout.StagedRecord)
	staged.WithData = []contract.Version{from}
	b.must(plain.Save(layout.StagedRecord, *staged))
	return tuple
}

// nextOwning leaves a roll from 1 to 2.
func (b *testbox) nextOwning() {
	b.stageOwning("1")
	b.must(b.apply())
	b.stageOwning("2")
}

// firstOwning leaves a first install, which finds the data of an earlier one.
func (b *testbox) firstOwning() {
	b.writeFile(owned+"/db", "0")
	b.writeFile(foundMark, "")
	b.stageOwning("1")
}

// foundMark says that the box had data of version 0 before its first install.
const foundMark = "/var/found"

// lateOwning leaves a roll from 1 to 2, whose data is found only once a fragment of 2 has made the link to it.
func (b *testbox) lateOwning() {
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.writeFile("/var/disk/edge/db", "1")
	b.stage("2", map[string]string{"units/edge.service": owningUnit,
		"tmpfiles.d/edge.conf": "L " + owned + " - - - - ../disk/edge\n",
	}, func(m *contract.Manifest) { m.Data.Kept = true })
}

func (b *testbox) backWithData() {
	for _, version := range []string{"1", "2"} {
		b.stageOwning(version)
		b.must(b.apply())
		b.must(os.WriteFile(b.root.Join(owned+"/rows"), []byte(version), 0o644)) // no build changes them
	}
	b.goBack("1", "2")
}

// ownData judges that the data is that of a build.
func (b *testbox) ownData(version string) error {
	if version == "" && exists(b.root.Join(foundMark)) {
		version = "0"
	} else if _, err := os.Stat(b.root.Join(owned)); err != nil || version == "" {
		return nil // nothing owns any, or it stays when its component goes
	}
	data, err := os.ReadFile(b.root.Join(owned + "/db"))
	if string(data) != version {
		return fmt.Errorf("%s runs with the data of %q: %v", version, data, err)
	}
	if rows, err := os.ReadFile(b.root.Join(owned + "/rows")); err == nil && string(rows) != version {
		return fmt.Errorf("%s runs with the rows of %q", version, rows)
	}
	return nil
}

// returned says for each copy in the journal whether it stands in its place.
func (b *testbox) returned() (out []bool) {
	if j := record.Optional[contract.Journal](b.state, layout.Journal); j != nil {
		for _, c := range j.Data {
			out = append(out, number(b.root, c.Folder) == c.Inode)
		}
	}
	return out
}

// number returns the inode of a path, 0 if it is not there.
func number(root layout.Root, at string) int64 {
	st, err := os.Lstat(root.Join(at))
	if err != nil {
		return 0
	}
	return int64(st.Sys().(*syscall.Stat_t).Ino)
}

// renumber gives the journal of a copied box the inodes of its own files.
func (b *testbox) renumber(from *testbox) {
	b.t.Helper()
	j := record.Optional[contract.Journal](b.state, layout.Journal)
	if j == nil || len(j.Data) == 0 {
		return
	}
	for i, c := range j.Data {
		copies, _ := filepath.Glob(from.root.Join(backup.Holder(c.Folder) + "/*"))
		places := []string{c.Folder, backup.Holder(c.Folder) + "/.partial"}
		for _, at := range copies {
			places = append(places, strings.TrimPrefix(at, string(from.root)))
		}
		for _, at := range places {
			if number(from.root, at) == c.Inode {
				j.Data[i].Inode = number(b.root, at)
			}
		}
	}
	plain := record.State{Root: b.root, Disk: &durable.Disk{}, Name: b.state.Name}
	b.must(plain.SaveJournal(*j))
}

// A build that has migrated its data, and does not work, leaves the old one with its old data.
func TestDataGoesBack(t *testing.T) {
	b := newBox(t)
	b.stageOwning("1")
	b.must(b.apply())
	two := b.stageOwning("2")
	b.manager.OnStart = b.failsOn("2")
	if err := b.apply(); outcome.Exit(err) != outcome.ExitFailed {
		t.Error(err)
	}
	b.ended(two, outcome.RolledBack, reason.Gate)
	b.runs("1")
	b.must(b.ownData("1"))
	newer, err := filepath.Glob(b.root.Join(backup.Holder(owned) + "/*/db"))
	if err != nil || len(newer) != 1 || !strings.HasPrefix(filepath.Base(filepath.Dir(newer[0])), "2@") {
		t.Errorf("kept are %v, %v", newer, err)
	} else if data, _ := os.ReadFile(newer[0]); string(data) != "2" {
		t.Errorf("the newer data is %q", data)
	}
}

// An operator's rollback with its data: the old build has its own data, and that of the new one is kept. It can be done
// again the other way.
func TestRollbackWithData(t *testing.T) {
	b := newBox(t)
	b.backWithData()
	b.manager.OnStart = b.failsOn("1")
	if err := b.apply(); outcome.Exit(err) != outcome.ExitFailed {
		t.Error(err)
	}
	b.must(b.ownData("2"))
	b.manager.OnStart = nil
	for _, way := range [][]string{{"1", "2"}, {"2", "1"}} {
		tuple := b.goBack(way[0], contract.Version(way[1]))
		b.must(b.apply())
		b.ended(tuple, outcome.Applied, "")
		b.runs(way[0])
		b.must(b.ownData(way[0]))
	}
}

// A rollback without the data has failed, because the old build can't read it. What the old build has made of it is not
// the data to which a rollback with the data goes back.
func TestRollbackWithDataAfterOneWithout(t *testing.T) {
	b := newBox(t)
	b.backWithData()
	b.stageOwning("1")
	b.manager.OnStart = b.failsOn("1")
	if err := b.apply(); outcome.Exit(err) != outcome.ExitFailed {
		t.Error(err)
	}
	b.must(b.ownData("2"))
	b.manager.OnStart = nil
	b.goBack("1", "2")
	b.must(b.apply())
	b.runs("1")
	b.must(b.ownData("1"))
}

// Without a copy of all its data, the box stays where it is. A box that comes from another release is not asked for it.
func TestRollbackWithoutACopy(t *testing.T) {
	for name, row := range map[string]struct {
		from string
		want outcome.Outcome
		word reason.Code
		runs string
	}{
		"it goes back":      {"2", outcome.Refused, reason.Data, "2"},
		"it comes from 0.9": {"3", outcome.Applied, "", "1"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stageOwning("2")
			b.must(b.apply())
			tuple := b.goBack("1", contract.Version(row.from))
			_ = b.apply()
			b.ended(tuple, row.want, row.word)
			b.runs(row.runs)
			b.must(b.ownData("2")) // a new box has nothing else
			for _, call := range b.manager.Calls() {
				if row.runs == "2" && (strings.HasPrefix(call, "stop") || strings.HasPrefix(call, "restart")) {
					t.Errorf("nothing was to change, and there was %q", call)
				}
			}
		})
	}
}

// What can't be kept is told before anything is stopped, and the box tries again.
func TestDataThatCantBeKept(t *testing.T) {
	for name, row := range map[string]struct {
		prepare func(*testbox)
		ends    outcome.Outcome
		word    reason.Code
	}{
		"no room": {func(b *testbox) {
			b.manager.Fault.Refuse = func(op, _ string) error {
				if op == "flush" {
					return syscall.ENOSPC
				}
				return nil
			}
		}, outcome.Deferred, reason.NoSpace},
		"a file in its place": {func(b *testbox) {
			b.must(os.Rename(b.root.Join(owned), b.root.Join(owned+"-old")))
			b.must(os.WriteFile(b.root.Join(owned), nil, 0o644))
		}, outcome.Deferred, reason.Data},
		"others can change what is above it": {func(b *testbox) {
			b.must(os.Chmod(b.root.Join("/var/lib"), 0o777))
		}, outcome.Deferred, reason.Data},
		"somebody else uses it": {func(b *testbox) {
			b.must(os.WriteFile(b.root.Join("/etc/systemd/system/other.service"),
				[]byte("[Service]\nStateDirectory=edge\n"), 0o644))
		}, outcome.Refused, reason.ForeignFile},
		"another component keeps a folder in it": {func(b *testbox) {
			other := record.State{Root: b.root, Name: "other"}
			m := contract.Manifest{Component: "other", Version: "1", Platform: contract.Here(), Files: []contract.File{},
				Data: contract.Data{Kept: true, Folders: []string{owned + "/in"}}}
			b.must(os.MkdirAll(other.Set("1"), 0o755))
			b.must(os.WriteFile(filepath.Join(other.Set("1"), contract.ManifestName), m.Encode(), 0o644))
			b.must(os.Symlink("sets/1", other.Path(layout.Good)))
		}, outcome.Refused, reason.ForeignFile},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			b.stageOwning("1")
			b.must(b.apply())
			two := b.stageOwning("2")
			row.prepare(b)
			if err := b.apply(); err == nil {
				t.Error("it was applied")
			}
			golden.Wording(t, b.ended(two, row.ends, row.word).Reason)
			b.runs("1")
			for _, call := range b.manager.Calls() {
				if strings.HasPrefix(call, "stop") || strings.HasPrefix(call, "restart") {
					t.Errorf("nothing was to change, and there was %q", call)
				}
			}
		})
	}
}

// What was here before Sluice has its data back, too, and heal removes the copies after a week.
func TestAdoptedDataGoesBack(t *testing.T) {
	b := newBox(t)
	b.byHand()
	b.must(os.MkdirAll(b.root.Join(owned), 0o755))
	b.must(os.WriteFile(b.root.Join(owned+"/db"), []byte("0"), 0o644))
	b.stageOwning("1")
	b.manager.OnStart = b.failsOn("1")
	if err := b.apply(); outcome.Exit(err) != outcome.ExitFailed {
		t.Error(err)
	}
	b.must(b.ownData("0"))

	b.manager.OnStart = nil
	b.stageOwning("2")
	b.must(b.apply())
	kept := func() int {
		copies, _ := filepath.Glob(b.root.Join(backup.Holder(owned) + "/*@*"))
		return len(copies)
	}
	if kept() != 2 {
		t.Errorf("%d copies are kept", kept())
	}
	b.must(b.applier().Heal(t.Context(), false))
	if kept() != 2 {
		t.Errorf("%d copies are left", kept())
	}
	old := backup.Name("0.9", time.Now().Add(-contract.DataRetention-time.Hour))
	b.must(os.Mkdir(filepath.Join(b.root.Join(backup.Holder(owned)), old), 0o755))
	b.must(b.applier().Heal(t.Context(), false))
	if told, _, err := ListCopies(b.root); err != nil || kept() != 2 || len(told["edge"]) != 2 {
		t.Errorf("%d copies are left, one of them is old; told are %v, %v", kept(), told, err)
	}
}

// resolving is a manager whose services own a folder that only it knows: its name has a specifier.
type resolving struct{ systemd.Manager }

func (r resolving) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u, err := r.Manager.Unit(ctx, name)
	u.State = []string{"edge"}
	return u, err
}

// Old copies of such a folder go, too.
func TestOldCopiesBehindASpecifierGo(t *testing.T) {
	b := newBox(t)
	b.stage("1", map[string]string{"units/edge.service": "[Service]\nExecStart=/x\nStateDirectory=%p\n[Install]\n" +
		"WantedBy=multi-user.target\n"}, func(m *contract.Manifest) { m.Data.Kept = true })
	b.must(b.apply())
	old := filepath.Join(b.root.Join(backup.Holder(owned)),
		backup.Name("0.9", time.Now().Add(-contract.DataRetention-time.Hour)))
	b.must(os.MkdirAll(old, 0o755))
	a := b.applier()
	a.Manager = resolving{a.Manager}
	b.must(a.Heal(t.Context(), false))
	if _, err := os.Stat(old); err == nil {
		t.Error("it is left")
	}
}
