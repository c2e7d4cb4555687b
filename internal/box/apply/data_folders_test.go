package apply

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/box/backup"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/internal/unit"
)

// writeFile makes a file on the box, and the folders above it.
func (b *testbox) writeFile(at, text string) {
	b.t.Helper()
	b.must(os.MkdirAll(filepath.Dir(b.root.Join(at)), 0o755))
	b.must(os.WriteFile(b.root.Join(at), []byte(text), 0o644))
}

// linkOwned makes the service's folder a link of root's to another disk.
func (b *testbox) linkOwned() {
	b.t.Helper()
	b.must(os.MkdirAll(b.root.Join("/disk/b/edge"), 0o755))
	b.must(os.MkdirAll(b.root.Join("/var/lib"), 0o755))
	b.must(os.Symlink("../../disk/b/edge", b.root.Join(owned)))
}

// stageDeclaring stages a build whose data goes back, with lines for its service and folders for its manifest.
func (b *testbox) stageDeclaring(version, lines string, folders ...string) contract.Tuple {
	return b.stage(version, map[string]string{"units/edge.service": "[Service]\nExecStart=/x\n" + lines +
		"\n[Install]\nWantedBy=multi-user.target\n"}, func(m *contract.Manifest) {
		m.Data = contract.Data{Kept: true, Folders: folders}
	})
}

// spoils lets a build write to a file when it starts, and fail.
func (b *testbox) spoils(version, file string) {
	fails := b.failsOn(version)
	b.manager.OnStart = func(name string, u *systemd.Unit) string {
		job := fails(name, u)
		if job != systemd.JobDone {
			b.writeFile(file, "spoilt")
		}
		return job
	}
}

// expanding is a manager that expands %p in the unit file that is installed.
type expanding struct {
	systemd.Manager
	root layout.Root
}

func (e expanding) Unit(ctx context.Context, name string) (systemd.Unit, error) {
	u, err := e.Manager.Unit(ctx, name)
	data, _ := os.ReadFile(filepath.Join(e.root.Path(layout.SystemdUnits, ""), name))
	opts, _ := unit.Parse(data)
	for _, value := range unit.Options(opts, "Service", "StateDirectory") {
		u.State = append(u.State, strings.ReplaceAll(value, "%p", strings.TrimSuffix(name, ".service")))
	}
	return u, err
}

// However a folder is declared, and wherever it is, a build that fails leaves it as it was.
func TestEveryDeclaredFolderGoesBack(t *testing.T) {
	install := func(b *testbox) {
		b.stage("1", nil, nil)
		b.must(b.apply())
	}
	for name, row := range map[string]struct {
		prepare func(*testbox)
		lines   string
		listed  []string
		file    string
		was     string // "" if there was no such file
	}{
		"behind root's link": {prepare: func(b *testbox) { install(b); b.linkOwned() },
			lines: "StateDirectory=edge", file: "/disk/b/edge/rows", was: "old"},
		"a specifier that only the new unit has": {prepare: install,
			lines: "StateDirectory=%p", file: owned + "/rows", was: "old"},
		"left by an earlier install": {prepare: func(*testbox) {},
			lines: "StateDirectory=edge", file: owned + "/rows", was: "old"},
		"left by an earlier install, with a specifier": {prepare: func(*testbox) {},
			lines: "StateDirectory=%p", file: owned + "/rows", was: "old"},
		"not even its parent is there": {prepare: func(b *testbox) { install(b); b.writeFile("/srv/other", "") },
			listed: []string{"/srv/shop/eu/orders"}, file: "/srv/shop/eu/orders/rows"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t)
			row.prepare(b)
			if row.was != "" {
				b.writeFile(row.file, row.was)
			}
			two := b.stageDeclaring("2", row.lines, row.listed...)
			b.spoils("2", row.file)
			a := b.applier()
			a.Manager = expanding{a.Manager, b.root}
			_ = a.Run(t.Context(), t.Context())
			b.ended(two, outcome.RolledBack, reason.Gate)
			if is, _ := os.ReadFile(b.root.Join(row.file)); string(is) != row.was {
				t.Errorf("%s holds %q, and held %q", row.file, is, row.was)
			}
			if kept := b.copies(); !slices.Equal(kept, []string{"edge 2"}) {
				t.Errorf("kept are %q", kept)
			}
		})
	}
}

// A first install that finds no data copies none.
func TestFirstInstallWithoutData(t *testing.T) {
	b := newBox(t)
	b.stageOwning("1")
	b.must(b.apply())
	if exists(b.root.Join(backup.Holder(owned))) || slices.Contains(b.manager.Calls(), "run recover") {
		t.Errorf("there was %q", b.manager.Calls())
	}
}

// A rollback with the data finds the copy behind a link. Of a link, release a235723 has only noted "no folder", which
// must not put an empty place where the data is.
func TestRollbackWithDataBehindALink(t *testing.T) {
	b := newBox(t)
	b.linkOwned()
	b.backWithData()
	b.must(b.apply())
	b.runs("1")
	b.must(b.ownData("1"))

	copies, _ := filepath.Glob(b.root.Join(backup.Holder("/disk/b/edge") + "/2@*"))
	if len(copies) != 1 {
		t.Fatalf("the copies of 2 are %q", copies)
	}
	b.writeFile(backup.Holder(owned)+"/"+filepath.Base(copies[0]), "")
	b.must(os.RemoveAll(copies[0]))
	two := b.goBack("2", "1")
	_ = b.apply()
	b.ended(two, outcome.Refused, reason.Data)
	b.must(b.ownData("1"))
}

// A folder is shared also if two services reach it by different names.
func TestFolderSharedThroughALink(t *testing.T) {
	b := newBox(t)
	b.linkOwned()
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.writeFile("/etc/systemd/system/other.service", "[Service]\nStateDirectory=other\n")
	b.must(os.Symlink("../../disk/b/edge/other", b.root.Join("/var/lib/other")))
	two := b.stageOwning("2")
	_ = b.apply()
	b.ended(two, outcome.Refused, reason.ForeignFile)
}

// The folder of a component that is about to be removed is only waited for.
func TestFolderOfALeavingComponent(t *testing.T) {
	b := newBox(t)
	m := contract.Manifest{Component: "old", Version: "1", Platform: contract.Here(), Files: []contract.File{},
		Data: contract.Data{Kept: true, Folders: []string{owned}}}
	b.writeFile("/opt/sluice/old/good/"+contract.ManifestName, string(m.Encode()))
	b.writeFile("/etc/sluice/old.conf", "SLUICE_CHANNEL=none\n")
	b.writeFile(owned+"/rows", "old")
	one := b.stageOwning("1")
	_ = b.apply()
	b.ended(one, outcome.Deferred, reason.Replacing)
}
