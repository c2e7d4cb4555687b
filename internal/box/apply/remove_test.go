package apply

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/golden"
)

// refuse is what makes a component go: the owner of the box wants none.
func (b *testbox) refuse() {
	b.must(os.WriteFile(b.state.Path(layout.ComponentConf), []byte("SLUICE_CHANNEL=none\n"), 0o644))
	b.ops = nil
	b.manager.Forget()
}

// removed judges what is left of a component that was removed.
func (b *testbox) removed(r contract.Result) error {
	entries, err := os.ReadDir(b.state.Path(layout.OptOf))
	if err != nil {
		return err
	}
	var names []string
	for _, e := range entries {
		if e.Name() != filepath.Base(string(layout.Edited)) { // it stays as long as somebody has changed something
			names = append(names, e.Name())
		}
	}
	if want := []string{"lock", "result.json", "trust"}; !slices.Equal(names, want) {
		return fmt.Errorf("%v is left, not %v", names, want)
	}
	if r.Outcome != outcome.Removed || r.Version != "1" || r.Attempt != 1 {
		return fmt.Errorf("the result is %+v", r)
	}
	return nil
}

// files are the files, links and folders below a folder, with what they hold.
func (b *testbox) files(below string) map[string]string {
	out := map[string]string{}
	b.must(filepath.WalkDir(b.root.Join(below), func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		data, _ := os.ReadFile(path)
		link, _ := os.Readlink(path)
		out[path] = e.Type().String() + link + string(data)
		return nil
	}))
	return out
}

func TestRemoval(t *testing.T) {
	b := newBox(t)
	b.must(os.WriteFile(b.root.Join("/etc/systemd/system/sluice-apply@.path"),
		[]byte("[Install]\nWantedBy=paths.target\n"), 0o644))
	before := b.files("/etc")
	b.must(os.MkdirAll(b.root.Join("/var/lib/edge"), 0o755))
	b.must(os.MkdirAll(b.root.Join("/srv/edge"), 0o755))
	one := b.stage("1", map[string]string{
		"units/data.service":   "[Service]\nType=oneshot\nExecStart=/x\nStateDirectory=edge\nCacheDirectory=edge\n",
		"units/job@.service":   "[Service]\nExecStart=/x\n",
		"tmpfiles.d/edge.conf": "d /srv/edge\nd /run/edge\n"}, nil)
	b.must(b.apply())
	b.must(b.manager.Start(context.Background(), "job@7.service"))
	_, err := b.manager.Enable(context.Background(), []string{"sluice-apply@edge.path"})
	b.must(errors.Join(err, b.manager.Start(context.Background(), "sluice-apply@edge.path")))
	b.must(os.WriteFile(filepath.Join(b.state.Path(layout.OptOf), "environment"), nil, 0o644)) // whatever it is
	edited := filepath.Join(b.state.Path(layout.Edited), "units/data.service")
	b.must(errors.Join(os.MkdirAll(filepath.Dir(edited), 0o755), os.WriteFile(edited, []byte("by hand"), 0o644)))
	b.refuse()

	later := time.Now().UTC().Add(2 * time.Hour).Format("SLUICE_WINDOW=15:04 1h\n")
	for place, text := range map[layout.Place]string{layout.HoldOf: "", layout.BoxConf: later} {
		b.must(os.WriteFile(b.state.Path(place), []byte(text), 0o644))
		if err := b.apply(); outcome.Exit(err) != outcome.ExitDeferred {
			t.Errorf("with %s: %v", place, err)
		}
		b.runs("1")
		b.must(os.Remove(b.state.Path(place)))
	}

	b.must(b.apply())
	r := b.ended(one, outcome.Removed, reason.Kept)
	if err := b.removed(r); err != nil {
		t.Error(err)
	}
	golden.Wording(t, r.Reason)
	if !exists(edited) {
		t.Error("what was changed by hand is gone")
	}
	after := b.files("/etc")
	delete(before, b.state.Path(layout.ComponentConf))
	delete(after, b.state.Path(layout.ComponentConf))
	for path := range after { // the recorder leaves the folders of links, as systemd does not
		if strings.HasSuffix(path, ".wants") {
			delete(after, path)
		}
	}
	if !maps.Equal(before, after) {
		t.Errorf("/etc had %v\nand has %v", before, after)
	}
	if got := b.manager.Active(); !slices.Equal(got, []string{fullHealService}) {
		t.Errorf("%v runs", got)
	}

	// What it has downloaded goes, and it is not armed again.
	b.must(os.MkdirAll(b.state.Path(layout.Incoming), 0o755))
	b.manager.Forget()
	b.must(b.applier().Heal(context.Background(), false))
	if exists(b.state.Path(layout.DataOf)) || len(b.manager.Calls()) > 0 {
		t.Errorf("after heal: %v", b.manager.Calls())
	}
	if err := b.removed(r); err != nil {
		t.Error(err)
	}

	// It comes back as a first install, by the very promote that was applied before.
	b.must(os.WriteFile(b.state.Path(layout.ComponentConf), []byte("SLUICE_CHANNEL=stable\n"), 0o644))
	for _, p := range []layout.Place{layout.Sets, layout.LogOf, layout.StagedMark} {
		b.must(os.MkdirAll(b.state.Path(p), 0o755))
	}
	b.promote = 0
	one = b.stage("1", nil, nil)
	b.must(b.apply())
	b.ended(one, outcome.Applied, "")
	b.runs("1")
}

// A component that is gone is never lost sight of: heal has apply remove it again.
func TestHealRemovesWhatIsGone(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.refuse()
	b.must(b.applier().Heal(context.Background(), false))
	if got := b.manager.Calls(); !slices.Equal(got, []string{"queue sluice-apply@edge.service"}) {
		t.Errorf("calls: %v", got)
	}
	b.must(os.WriteFile(b.state.Path(layout.Hold), nil, 0o644))
	b.manager.Forget()
	b.must(b.applier().Heal(context.Background(), false))
	if got := b.manager.Calls(); len(got) > 0 {
		t.Errorf("held: %v", got)
	}
}

// Nothing was ever good of it.
func TestRemovalOfWhatNeverRan(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.manager.OnStart = failing
	_ = b.apply()
	b.refuse()
	b.must(b.apply())
	if err := b.removed(contract.Result{}); err == nil || !strings.Contains(err.Error(), "[lock trust]") {
		t.Error(err)
	}
}

// What another component needs stays.
func TestRemovalOfWhatIsNeeded(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.refuse()
	other := &testbox{t: t, root: b.root, state: record.State{Root: b.root, Disk: b.disk, Name: "other"},
		manager: b.manager, disk: b.disk}
	for _, p := range []layout.Place{layout.Sets, layout.StagedMark} {
		b.must(os.MkdirAll(other.state.Path(p), 0o755))
	}
	tuple := other.stage("1", nil, func(m *contract.Manifest) {
		m.Needs = map[contract.Component]contract.OneOf{"edge": {"1"}}
	})
	_, digest, err := record.Manifest(other.state.Set("1"))
	b.must(err)
	b.must(other.state.Save(layout.Applied, contract.Applied{Schema: contract.One,
		Build: contract.Build{Tuple: tuple, ManifestSHA256: digest}}))
	err = b.apply()
	if outcome.Exit(err) != outcome.ExitDeferred || !strings.HasPrefix(err.Error(), "needs: ") ||
		!strings.Contains(err.Error(), "other") {
		t.Error(err)
	}
	b.runs("1")
	b.must(os.RemoveAll(other.state.Path(layout.OptOf)))
	b.must(b.apply())
	if !b.state.Removed() {
		t.Error("it is still there")
	}
}

// stubborn is a manager of a service that does not stop.
type stubborn struct{ systemd.Manager }

func (s stubborn) Stop(context.Context, string) error { return errors.New("it does not stop") }

// A removal that fails stays open, and is never gone back from.
func TestRemovalThatFails(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.refuse()
	a := b.applier()
	a.Manager = stubborn{b.manager}
	golden.Wording(t, a.Run(context.Background(), context.Background()))
	if j := b.state.Brief(); j == nil || j.Phase != Removing {
		t.Errorf("the journal says %+v", j)
	}
	// By now somebody wants it again; and nobody can read what.
	b.must(os.WriteFile(b.state.Path(layout.ComponentConf), []byte("nonsense"), 0o644))
	b.must(os.WriteFile(b.root.Path(layout.BoxConf, ""), []byte("nonsense"), 0o644))
	b.must(b.applier().Recover(context.Background(), false))
	r, _, err := record.Load[contract.Result](b.state, layout.Result)
	if err := errors.Join(err, b.removed(r)); err != nil {
		t.Error(err)
	}
}

// At boot too, recovery ends a removal, and waits for no job.
func TestRecoverARemoval(t *testing.T) {
	for _, phase := range []contract.Phase{Removing, Removed} {
		for _, boot := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, boot %v", phase, boot), func(t *testing.T) {
				b := newBox(t)
				b.stageFull("1")
				b.must(b.apply())
				b.refuse()
				b.cutAt(phase)
				b.manager.Forget()
				b.must(b.applier().Recover(context.Background(), boot))
				r, _, err := record.Load[contract.Result](b.state, layout.Result)
				if err := errors.Join(err, b.removed(r)); err != nil {
					t.Error(err)
				}
				for _, call := range b.manager.Calls() {
					verb, _, _ := strings.Cut(call, " ")
					if boot && slices.Contains([]string{"stop", "start", "restart", "queue"}, verb) {
						t.Errorf("at boot: %s", call)
					}
				}
			})
		}
	}
}

// A person's change of a file that is removed is kept beside it.
func TestRemovalKeepsEdits(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.must(os.WriteFile(b.root.Join("/etc/systemd/system/edge.service"), []byte("mine"), 0o644))
	b.refuse()
	b.must(b.apply())
	kept, _ := filepath.Glob(b.root.Join("/etc/systemd/system/.edge.service*"))
	if len(kept) != 1 || string(must(os.ReadFile(kept[0]))) != "mine" {
		t.Errorf("kept: %v", kept)
	}
}

// With its data goes what its units declare, and nothing that another unit declares, too.
func TestRemovalWithItsData(t *testing.T) {
	b := newBox(t)
	for _, dir := range []string{"/var/lib/private/own/deep", "/var/lib/own", "/var/lib/shared", "/srv/edge",
		"/srv/precious/data"} {
		b.must(os.MkdirAll(b.root.Join(dir), 0o755))
	}
	b.must(os.Symlink("../private/own/deep", b.root.Join("/var/lib/own/deep")))
	// A service owns the folder above, and leads root elsewhere.
	b.must(os.Symlink(b.root.Join("/srv/precious"), b.root.Join("/var/lib/trap")))
	b.must(os.WriteFile(b.root.Join("/etc/systemd/system/theirs.service"), []byte("[Service]\nStateDirectory=shared\n"),
		0o644))
	b.stage("1", map[string]string{"tmpfiles.d/edge.conf": "d /srv/edge\n",
		"units/data.service": "[Service]\nType=oneshot\nExecStart=/x\nStateDirectory=own/deep shared trap/data\n"}, nil)
	b.must(b.apply())
	a := b.applier()
	a.Purge, a.Leaving = true, true
	b.must(a.Remove(context.Background()))
	for dir, stays := range map[string]bool{"/var/lib/own/deep": false, "/var/lib/private/own/deep": false,
		"/var/lib/shared": true, "/srv/edge": true, "/srv/precious/data": true} {
		if exists(b.root.Join(dir)) != stays {
			t.Errorf("%s is there: %t", dir, !stays)
		}
	}
	r, _, err := record.Load[contract.Result](b.state, layout.Result)
	if err != nil || r.Reason.Code() != reason.Kept {
		t.Errorf("%q, %v", r.Reason, err)
	}
	golden.Wording(t, r.Reason)
}

// upkeep asks for a look when a window has opened or a hold has ended.
func TestALookBeginsARemoval(t *testing.T) {
	b := newBox(t)
	b.stage("1", nil, nil)
	b.must(b.apply())
	b.refuse()
	b.must(os.WriteFile(b.state.Path(layout.Hold), nil, 0o644))
	for _, held := range []bool{true, false} {
		b.must(os.MkdirAll(filepath.Dir(b.state.Path(layout.LookMark)), 0o755))
		b.must(os.WriteFile(b.state.Path(layout.LookMark), nil, 0o644))
		b.must(b.applier().Repair(t.Context(), false))
		if b.woken() == held {
			t.Errorf("held: %t, and apply is woken: %t", held, held)
		}
		b.must(os.RemoveAll(b.state.Path(layout.Hold)))
	}
}
