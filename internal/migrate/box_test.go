package migrate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/internal/box/enroll"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/operator/profile"
	"sluice/internal/systemd"
	"sluice/test/fault"
	"sluice/test/recorder"
	"sluice/test/released"
	"sluice/test/sample"
	"sluice/test/tree"
)

// An oldBox is a copy of the box that the programs of the first format have made, with a migrated deployment.
type oldBox struct {
	t          *testing.T
	root       layout.Root
	deployment contract.Deployment
	manager    *recorder.Manager
	log        strings.Builder
}

// migrated returns an operator who has migrated the old store.
func migrated(t *testing.T) operator {
	o := newOperator(t)
	o.ok(o.migration()...)
	return o
}

// oldUnits are some of those that run on an old box.
var oldUnits = []string{"hello.service", "sluice-fetch.service", "sluice-apply@hello.path", "sluice-heal.timer"}

func newOldBox(t *testing.T, o operator) *oldBox {
	t.Helper()
	dir := tree.InMemory(t)
	b := &oldBox{t: t, root: layout.Root(filepath.Join(dir, "box"))}
	tree.Link(t, string(b.root), old("box"))
	check(t, os.RemoveAll(b.root.Join("/run")))
	var err error
	b.deployment, err = profile.ReadDeployment(o.deploymentFile())
	check(t, err)
	// A store of its own, since all copies have one name.
	tree.Link(t, filepath.Join(dir, "store"), o.path("new"))
	b.deployment.Store = "file://" + filepath.Join(dir, "store")
	b.manager = &recorder.Manager{Root: b.root}
	check(t, b.manager.Reload(t.Context()))
	for _, unit := range oldUnits {
		check(t, b.manager.Start(t.Context(), unit))
	}
	return b
}

// convert converts the box, as `sluice enroll` begins.
func (b *oldBox) convert(points *fault.Points) error {
	b.manager.Fault = points
	defer func() { b.manager.Fault = nil }()
	e := &enroll.Enroller{Root: b.root, Disk: &durable.Disk{Fault: points}, Manager: b.manager, Deployment: b.deployment,
		Log: slog.New(slog.NewTextHandler(&b.log, nil)), Steps: slog.New(slog.DiscardHandler),
		Status: func(string, ...any) {}}
	return points.Run(func() error { return ConvertBox(context.Background(), e) })
}

// contents returns all that matters of the box. A failed enroll leaves accounts, the keys for the next try, locks, and
// temporary files that nobody reads.
func (b *oldBox) contents() map[string]string {
	all := contents(b.t, string(b.root))
	for path := range all {
		if strings.HasSuffix(path, "lock") || strings.HasSuffix(path, ".key.next") || filepath.Dir(path) == "/etc" ||
			strings.HasSuffix(path, durable.TempSuffix) {
			delete(all, path)
		}
	}
	return all
}

func (b *oldBox) checkUntouched(before map[string]string) {
	b.t.Helper()
	if paths := changed(before, b.contents()); len(paths) > 0 {
		b.t.Errorf("these have changed: %q", paths)
	}
	for _, name := range oldUnits {
		if unit, err := b.manager.Unit(b.t.Context(), name); err != nil || !unit.Active() {
			b.t.Errorf("%s is %s (%v)", name, unit.ActiveState, err)
		}
	}
}

func (b *oldBox) checkConverted(before map[string]string) {
	t := b.t
	t.Helper()
	if IsOldBox(b.root) || Converting(b.root) {
		t.Fatalf("it is old: %t; the conversion is open: %t", IsOldBox(b.root), Converting(b.root))
	}
	check(t, record.DecodeOwn(b.root))
	after := b.contents()
	for _, path := range changed(before, after) {
		if strings.Contains(path, ".first-format") || strings.HasSuffix(path, ".hold") {
			t.Errorf("%s is left behind", path)
		}
		for _, kept := range []string{"hello/sets/", "hello/good", "hello/current", "hello/applied", "hello/result",
			"hello/versions", "system/hello.service", "/opt/sluice/sync/", string(layout.Hold)} {
			if strings.Contains(path, kept) {
				t.Errorf("%s has changed", path)
			}
		}
	}
	for _, call := range b.manager.Calls()[len(oldUnits)+1:] {
		if strings.Contains(call, "hello.service") {
			t.Errorf("the service was touched: %s", call)
		}
	}
	sets, err := os.ReadDir(b.root.Path(layout.Sets, layout.Pipeline))
	check(t, err)
	if len(sets) != 1 || sets[0].Name() != fixture.version || exists(b.root.Path(layout.Prior, layout.Pipeline)) {
		t.Errorf("the box could go back to an old pipeline: it has %v", sets)
	}
	hello := record.State{Root: b.root, Name: "hello"}
	applied, _, err := record.Load[contract.Applied](hello, layout.Applied)
	check(t, err)
	seen, _, err := record.Load[contract.Seen](hello, layout.Seen)
	check(t, err)
	if water := seen.Channels["stable"]; !water.PromotedAt.Equal(applied.PromotedAt.Time) || water.Trust != 1 ||
		len(water.KeyIDs) != 1 {
		t.Errorf("its watermark is %+v", water)
	}
}

func TestConvert(t *testing.T) {
	t.Parallel()
	o := migrated(t)
	b := newOldBox(t, o)
	write(t, b.root.Join("/usr/local/bin/sluice"), "the old command", 0o755)
	before := b.contents()
	check(t, b.convert(nil))
	b.checkConverted(before)
	if conf, err := config.LoadComponent(b.root, "hello"); err != nil || conf.Pinned || conf.Channel != "stable" {
		t.Errorf("'sluice set' does not decide about hello: %+v, %v", conf, err)
	}
	worded(t, b.log.String())
	leaver := enroll.Leaver{Root: b.root, Disk: &durable.Disk{}, Manager: b.manager, Log: slog.New(slog.DiscardHandler),
		Status: func(string, ...any) {}}
	stays, err := leaver.Run(t.Context())
	if err != nil || !exists(b.root.Join("/opt/sluice/sync/current/share/x")) {
		t.Errorf("leaving has taken the files of sync: %q, %v", stays, err)
	}
	worded(t, stays)
}

// replace changes a file of the box, which shares its blocks with those of other tests.
func (b *oldBox) replace(path, text string) {
	check(b.t, (&durable.Disk{}).WriteFile(b.root.Join(path), []byte(text), 0o644))
}

func TestOwnersChoicesStay(t *testing.T) {
	t.Parallel()
	b := newOldBox(t, migrated(t))
	const door, timer = "/etc/systemd/system/sluice-door.service", "/etc/systemd/system/sluice-heal.timer"
	b.replace(string(layout.Hold), "")
	b.replace("/etc/sluice/hello.conf", "SLUICE_CHANNEL=canary\n")
	b.replace(string(layout.BoxConf), read(t, b.root.Path(layout.BoxConf, ""))+"SLUICE_RATE=1000000\n")
	b.replace(door, "[Service]\nExecStart=/usr/local/bin/door\n")
	b.replace(timer, "# edited\n")
	before := b.contents()
	check(t, b.convert(nil))
	kept := b.root.Join("/etc/systemd/system/.sluice-heal.timer.first-format")
	if read(t, kept) != "# edited\n" {
		t.Error("the edited unit is not kept")
	}
	check(t, os.Remove(kept))
	b.checkConverted(before)
	conf, err := config.LoadComponent(b.root, "hello")
	check(t, err)
	box, err := config.LoadBox(b.root)
	check(t, err)
	if !config.Held(b.root, "hello", time.Now()) || conf.Channel != "canary" || box.Rate != 1000000 ||
		box.Label != "box-1" || !exists(b.root.Join(door)) {
		t.Errorf("held: %t, %+v, %+v", config.Held(b.root, "hello", time.Now()), conf, box)
	}
}

// The old pipeline leaves a component alone that it does not follow. Today's would remove it.
func TestUnfollowedComponentKeepsRunning(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	write(t, o.path("none.json"), strings.Replace(read(t, old("deployment.json")), `"hello": "stable"`, `"hello": "none"`,
		1), 0o644)
	o.ok(with(o.migration(), old("deployment.json"), "none.json")...)
	for name, unfollow := range map[string]func(b *oldBox){
		"a channel that is called none": func(b *oldBox) { b.replace("/etc/sluice/hello.conf", "SLUICE_CHANNEL=none\n") },
		"no configuration":              func(b *oldBox) { check(b.t, os.Remove(b.root.Join("/etc/sluice/hello.conf"))) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newOldBox(t, o)
			unfollow(b)
			check(t, b.convert(nil))
			if !config.Held(b.root, "hello", time.Now()) {
				t.Error("it is not held")
			}
			worded(t, b.log.String())
		})
	}
}

// The enroll of release a235723 gives an old box settings and trust that its programs can't read.
func TestBoxThatASecondFormatEnrollHasBroken(t *testing.T) {
	t.Parallel()
	o := migrated(t)
	b := newOldBox(t, o)
	for _, name := range []string{"hello", "sluice"} { // with a later document, that enroll stops before the trust
		check(t, os.Remove(b.root.TrustFile(name, 2)))
	}
	second, dir := released.SecondFormat.Tree(t), tree.InMemory(t)
	for _, args := range [][]string{{"init", "-store", "file://" + dir, "-components", "hello=stable", "-o", "new.json"},
		{"enroll", "new.json", "-root", string(b.root)}} {
		if out, err := command(dir, second.Bin("sluice"), args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	before := b.contents()
	check(t, b.convert(nil))
	b.checkConverted(before)
}

// A unit that was failing before must not keep the undo, and so every later try, from ending.
func TestUndoSurvivesAnOldUnitThatFails(t *testing.T) {
	t.Parallel()
	b := newOldBox(t, migrated(t))
	b.manager.OnStart = func(_ string, unit *systemd.Unit) string {
		unit.ActiveState = "failed"
		return "failed"
	}
	if err := b.convert(nil); err == nil || Converting(b.root) || !IsOldBox(b.root) {
		t.Errorf("open: %t, old: %t: %v", Converting(b.root), IsOldBox(b.root), err)
	}
}

func TestConversionIsRefused(t *testing.T) {
	t.Parallel()
	o := migrated(t)
	for name, spoil := range map[string]func(b *oldBox){
		"another deployment": func(b *oldBox) {
			other := operator{b.t, tree.InMemory(b.t)}
			other.ok("init", "-store", "file://"+other.dir)
			var err error
			b.deployment, err = profile.ReadDeployment(other.deploymentFile())
			check(b.t, err)
		},
		"older keys": func(b *oldBox) { // the store has lost the document that removed a key
			stale := newOperator(b.t)
			check(b.t, os.Remove(stale.path("old", contract.TrustKey(2))))
			check(b.t, os.RemoveAll(stale.path("old", contract.PointersPrefix)))
			stale.ok(with(with(stale.migration(), old("daily.key"), old("first.key")), old("spare.key"), old("first.key"))...)
			var err error
			b.deployment, err = profile.ReadDeployment(stale.deploymentFile())
			check(b.t, err)
			check(b.t, os.Remove(b.root.TrustFile("hello", 2))) // so that it has a key in common
		},
		"the old store":   func(b *oldBox) { b.deployment.Store = "file://" + old("store") },
		"an open journal": func(b *oldBox) { b.replace("/opt/sluice/hello/journal.json", "{}") },
		"other bytes": func(b *oldBox) {
			bundles, _ := filepath.Glob(strings.TrimPrefix(b.deployment.Store, "file://") + "/bootstrap/sluice/*/*")
			spoilt := strings.ToUpper(read(b.t, bundles[0]))[:len(read(b.t, bundles[0]))]
			check(b.t, (&durable.Disk{}).WriteFile(bundles[0], []byte(spoilt), 0o644))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newOldBox(t, o)
			spoil(b)
			before := b.contents()
			worded(t, b.convert(nil))
			if exists(filepath.Join(strings.TrimPrefix(b.deployment.Store, "file://"), contract.EnrolmentKey("box-1"))) {
				t.Error("the store takes the box for enrolled")
			}
			b.checkUntouched(before)
		})
	}
}

// eachOperation runs try for the operations of a conversion. Most are those of an ordinary enrolment, which has tests
// of its own, so `make test` takes only those that rename or remove, and a sample of the rest.
func eachOperation(t *testing.T, o operator, try func(b *oldBox, n int)) {
	const every = 23
	var chosen []int
	all := &fault.Points{Seen: func(n int, op, object string) {
		own := strings.Contains(object, "conversion") || strings.Contains(object, "hold") ||
			strings.Contains(object, ".first-format") && !strings.Contains(object, "/systemd/")
		if sample.Exhaustive() || n%every == 0 || own && slices.Contains([]string{"rename", "remove", "remove tree"}, op) {
			chosen = append(chosen, n)
		}
	}}
	check(t, newOldBox(t, o).convert(all))
	if len(chosen) < 40 {
		t.Fatalf("only %d of %d operations were chosen", len(chosen), all.Count())
	}
	for _, n := range chosen {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			try(newOldBox(t, o), n)
		})
	}
}

// Killed anywhere and run again, a conversion ends as if it had not been.
func TestConversionKilledAnywhere(t *testing.T) {
	t.Parallel()
	eachOperation(t, migrated(t), func(b *oldBox, n int) {
		before := b.contents()
		if err := b.convert(&fault.Points{At: n}); !errors.Is(err, fault.ErrDead) {
			b.t.Fatalf("it was not killed: %v", err)
		}
		// The second run is killed too: for most n, while it undoes the first.
		if err := b.convert(&fault.Points{At: n%150 + 1}); !errors.Is(err, fault.ErrDead) {
			check(b.t, err)
		}
		check(b.t, b.convert(nil))
		b.checkConverted(before)
	})
}

// A conversion that fails before its commit leaves the box as it was. The next one succeeds.
func TestConversionFailsAnywhere(t *testing.T) {
	t.Parallel()
	eachOperation(t, migrated(t), func(b *oldBox, n int) {
		before := b.contents()
		err := b.convert(&fault.Points{At: n, Err: syscall.EIO})
		switch {
		case IsOldBox(b.root):
			if err == nil {
				b.t.Error("it does not say that it has failed")
			}
			b.checkUntouched(before)
		case Converting(b.root) && !errors.Is(err, ErrConverting):
			b.t.Errorf("it does not say that it must be run again: %v", err)
		}
		check(b.t, b.convert(nil))
		b.checkConverted(before)
	})
}

// An old box that is promoted today's pipeline by its old store must put its own back: this is the gate's self-test.
func TestTodaysPipelineFailsOnOldBox(t *testing.T) {
	t.Parallel()
	prepare(t)
	for name, removed := range map[string]string{"trust": "sluice/staged.json", "records": "sluice/trust"} {
		t.Run(name, func(t *testing.T) {
			root := tree.InMemory(t)
			tree.Link(t, root, old("box"))
			paths, _ := filepath.Glob(filepath.Join(root, string(layout.Opt), removed))
			for _, path := range paths {
				check(t, os.RemoveAll(path))
			}
			out, err := command(root, today("recover"), "-check", "-root", root).CombinedOutput()
			if err == nil || !strings.Contains(string(out), "'sluice migrate'") {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}
