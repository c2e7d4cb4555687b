package box

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/test/sample"
)

// stays are the files that a component or a whole deployment may leave: accounts, what outlives a
// removed component, and what the pipeline writes for itself. A box also shows what tests of a network have put into
// /etc/netns of this machine meanwhile.
var stays = regexp.MustCompile(`^(/etc/(passwd|group|shadow|gshadow|subuid|subgid)-?|/etc/\.pwd\.lock|` +
	`/etc/ld\.so\.cache|/etc/netns.*|/(opt|data)/sluice/box/.*|` +
	`/opt/sluice/edge(/lock|/(result|seen|versions)\.json|/trust.*)?|/opt/sluice/(host\.lock|copies\.json)|` +
	`/(opt|data)/sluice/sluice/.*) `)

// tree lists all files, links and folders of the box that are not its services' own, and what they hold.
func (f *Fleet) tree(t *testing.T) string {
	t.Helper()
	var s strings.Builder
	for _, dir := range []string{"/etc", "/opt", "/data", "/usr/local/bin"} {
		err := filepath.WalkDir(filepath.Join(f.Root, dir), func(path string, e fs.DirEntry, err error) error {
			if err != nil {
				return unlessGone(err)
			}
			info, err := e.Info()
			if err != nil {
				return unlessGone(err)
			}
			name := strings.TrimPrefix(path, f.Root)
			line := fmt.Sprintf("%s %s", name, info.Mode())
			if stays.MatchString(line) {
				return nil
			}
			// This machine may have gigabytes there. What the box has touched is in its upper layer.
			untouched := dir != "/etc" && name != dir && !exists(filepath.Join(f.upper(), name))
			if target, err := os.Readlink(path); err == nil {
				line += " -> " + target
			} else if info.Mode().IsRegular() && !untouched {
				data, err := os.ReadFile(path)
				if err != nil {
					return unlessGone(err)
				}
				line += fmt.Sprintf(" %x", sha256.Sum256(data))
			}
			s.WriteString(line + "\n")
			if untouched && e.IsDir() {
				return fs.SkipDir
			}
			return nil
		})
		must[struct{}](t)(struct{}{}, err)
	}
	return s.String()
}

// unlessGone is nil for a file that a program of the box has removed since its folder was read.
func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// isAsBefore waits until the box has the tree that it had. heal renames a folder before it empties it.
func (f *Fleet) isAsBefore(t *testing.T, before string) {
	t.Helper()
	if err := Until(t.Context(), "the box to be what it was", RollTime, func() (bool, error) {
		diff := differences(before, f.tree(t))
		return diff == "", errors.New(diff)
	}); err != nil {
		t.Error(err)
	}
}

// guest is a component with a bit of everything, whose service does not stop while /srv/busy is there.
func guest(version string) map[string]string {
	files := sleeper("edge", version, "100ms")
	files["units/edge.service"] = strings.Replace(files["units/edge.service"], "[Install]",
		"User=guest\nStateDirectory=guest\nExecStop=/bin/sh -c 'while [ -e /srv/busy ]; do sleep .1; done'\n[Install]", 1)
	files["units/tidy.timer"] = "[Timer]\nOnCalendar=daily\n[Install]\nWantedBy=timers.target\n"
	files["units/tidy.service"] = "[Service]\nType=oneshot\nExecStart=/bin/true\n"
	files["sysusers.d/edge.conf"] = "u guest - -\n"
	files["tmpfiles.d/edge.conf"] = "d /srv/guest 0755 guest guest -\n"
	files["manifest.json"] = strings.Replace(files["manifest.json"], `"enable": [`, `"enable": ["tidy.timer", `, 1)
	return files
}

// set promotes what the box runs.
func (f *Fleet) set(t *testing.T, line string) {
	t.Helper()
	must[string](t)(f.Sluice(t.Context(), "set", "-store", f.Store, "-key", Operator+"/key.key", "-yes", line))
}

// removed waits until edge is gone, and says how that ended.
func (f *Fleet) removed(t *testing.T) {
	t.Helper()
	state := f.State("edge")
	must[struct{}](t)(struct{}{}, Until(t.Context(), "edge to be removed", RollTime, func() (bool, error) {
		r, _, err := record.Load[contract.Result](state, layout.Result)
		return r.Outcome == outcome.Removed && !state.Open() && !exists(state.Path(layout.DataOf)), errors.Join(err,
			fmt.Errorf("%+v", r))
	}))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// Boxes behind a door, which nobody visits: a component comes to all of them and goes again, and each is
// what it was. Of three boxes, in each phase of both, one has apply killed, one is rebooted, and one
// loses its power.
func TestComeAndGoBehindADoor(t *testing.T) {
	needsStrace(t)
	o := newOffice(t, "sluice=stable")
	o.opens()
	ctx := t.Context()
	type member struct {
		*Fleet
		how       string
		before    string
		interrupt func(f *Fleet) error
	}
	boxes := []*member{
		{how: "cut", interrupt: func(f *Fleet) error { return errors.Join(f.Cut(), f.Boot(ctx)) }},
	}
	// The sample has a first install that is undone, one that is finished, and both phases of a removal.
	// TestComponentsAndBoxesLeave kills one.
	type row struct{ adding, removing contract.Phase }
	rows := []row{{"converging", "removed"}, {"gated", "removing"}}
	failing := []contract.Phase{"reverting"}
	if sample.Exhaustive() {
		boxes = append(boxes,
			&member{how: "killed", interrupt: func(f *Fleet) error {
				_, err := f.Exec(ctx, "systemctl", "kill", "-s", "KILL", "sluice-apply@edge.service")
				return err
			}},
			&member{how: "rebooted", interrupt: func(f *Fleet) error { return errors.Join(f.Halt(), f.Boot(ctx)) }})
		rows = append(rows, row{"opening", "removing"}, row{"gating", "removed"})
		failing = append(failing, "reverted")
	}
	for _, b := range boxes {
		var enroll []string
		b.Fleet, enroll = o.box(b.how)
		must[string](t)(b.Exec(ctx, append(enroll, "-token-file", Operator+"/token")...))
		must[struct{}](t)(struct{}{}, b.makeTraceable(t.Context(), "edge"))
		b.before = b.tree(t)
	}
	// each does something with all boxes at once. A box must not wait for its turn to be watched.
	each := func(t *testing.T, do func(t *testing.T, b *member)) {
		var all sync.WaitGroup
		for _, b := range boxes {
			all.Go(func() { t.Run(b.how, func(t *testing.T) { do(t, b) }) })
		}
		if all.Wait(); t.Failed() {
			t.FailNow()
		}
	}
	set := func(line, spread string) {
		o.sluice("set", "-store", o.bucket, "-key", "key.key", "-yes", line, "-spread", spread)
	}
	// in promotes a line, and interrupts what comes of it on each box.
	in := func(t *testing.T, phase contract.Phase, line string) {
		var ready sync.WaitGroup
		ready.Add(len(boxes))
		once := sync.OnceFunc(func() { ready.Wait(); set(line, "0s") })
		each(t, func(t *testing.T, b *member) {
			b.held(t, phase, func() { ready.Done(); once() })
			must[struct{}](t)(struct{}{}, b.interrupt(b.Fleet))
		})
	}
	gone := func(t *testing.T) {
		each(t, func(t *testing.T, b *member) {
			// Soon after a boot heal runs by itself. It is no look: it costs as much as half a roll.
			heal := time.NewTicker(5 * time.Second)
			defer heal.Stop()
			must[struct{}](t)(struct{}{}, Until(ctx, "edge to be removed", RollTime, func() (bool, error) {
				if exists(b.State("edge").Path(layout.DataOf)) {
					select {
					case <-heal.C:
						_, err := b.Exec(ctx, "systemctl", "start", "sluice-heal.service")
						return false, err
					default:
						return false, nil
					}
				}
				return b.State("edge").Removed() && !b.State("edge").Open(), nil
			}))
			b.isAsBefore(t, b.before)
		})
	}

	good := o.update("-file", o.bundle("good", guest("1")))
	set("edge=stable", "3s")
	each(t, func(t *testing.T, b *member) { must[contract.Result](t)(b.Ended(ctx, good, outcome.Applied)) })
	set("edge=", "0s")
	gone(t)
	for _, c := range rows {
		t.Run(string(c.adding+" and "+c.removing), func(t *testing.T) {
			in(t, c.adding, "edge=stable")
			each(t, func(t *testing.T, b *member) {
				r := must[contract.Result](t)(b.Ended(ctx, good, outcome.Applied, outcome.RolledBack))
				if r.Outcome == outcome.RolledBack { // it would try again in its own time
					must[string](t)(b.Exec(ctx, "sluice", "sync", "edge"))
					must[contract.Result](t)(b.Ended(ctx, good, outcome.Applied))
				}
			})
			in(t, c.removing, "edge=")
			gone(t)
		})
	}
	files := guest("2")
	files["units/edge.service"] = strings.Replace(files["units/edge.service"], "/bin/sleep infinity", "/bin/false", 1)
	// It ends within its soak, however late it has the processor.
	files["manifest.json"] = strings.NewReplacer(`"5m"`, `"1s"`, `"100ms"`, `"5m"`).Replace(files["manifest.json"])
	bad := o.update("-file", o.bundle("bad", files))
	for _, phase := range failing {
		t.Run(string(phase), func(t *testing.T) {
			in(t, phase, "edge=stable")
			each(t, func(t *testing.T, b *member) { must[contract.Result](t)(b.Ended(ctx, bad, outcome.RolledBack)) })
			set("edge=", "0s")
			gone(t)
		})
	}
}

// A component that is gone leaves the box as it was before it came, also if the removal is killed, or
// the box loses its power. Then the box leaves as a whole, and joins another deployment.
func TestComponentsAndBoxesLeave(t *testing.T) {
	b := open(t)
	ctx := t.Context()
	f := must[*Fleet](t)(NewFleet(ctx, b, os.Getenv("BIN"), Bucket, "sluice=stable"))
	bare := f.tree(t)
	must[struct{}](t)(struct{}{}, f.Enroll(ctx, "-label", "box-1"))
	before := f.tree(t)
	p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "edge1", guest("1")))))
	busy := filepath.Join(f.Root, "srv/busy")
	for _, c := range []struct {
		name string
		cut  func() error
	}{
		{"power cut", func() error { return errors.Join(f.Cut(), os.Remove(busy), f.Boot(ctx)) }},
		{"killed", func() error {
			_, err := f.Exec(ctx, "systemctl", "kill", "-s", "KILL", "sluice-apply@edge.service")
			return errors.Join(err, os.Remove(busy))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f.set(t, "edge=stable")
			must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied)) // the second time, by the same promote
			must[struct{}](t)(struct{}{}, b.Write("/srv/busy", "", 0o644))
			f.set(t, "edge=")
			must[struct{}](t)(struct{}{}, Until(ctx, "the service to be stopped", RollTime, func() (bool, error) {
				out, err := f.Exec(ctx, "systemctl", "show", "-P", "ActiveState", "edge.service")
				return strings.TrimSpace(out) == "deactivating", err
			}))
			must[struct{}](t)(struct{}{}, c.cut())
			if c.name == "power cut" { // soon after a boot, it runs by itself
				must[string](t)(f.Exec(ctx, "systemctl", "start", "sluice-heal.service"))
			}
			f.removed(t)
			f.isAsBefore(t, before)
			out, err := f.Sluice(ctx, "box")
			if !strings.Contains(out, "kept: ") || !strings.Contains(out, "/var/lib/guest, /srv/guest") {
				t.Errorf("the box does not say where the data is: %s, %v", out, err)
			}
			for _, u := range []string{"edge.service", "tidy.timer", "sluice-apply@edge.path"} {
				if out, _ := f.Exec(ctx, "systemctl", "is-active", u); strings.TrimSpace(out) != "inactive" {
					t.Errorf("%s is %s", u, out)
				}
			}
		})
	}

	f.set(t, "edge=stable")
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
	out := must[string](t)(f.Exec(ctx, "sluice", "leave", "-purge", "-yes"))
	if !strings.Contains(out, "/var/lib/guest") || !strings.Contains(out, "sluice forget box-1") {
		t.Error(out)
	}
	// Two folders that it did not find, and others may use by now.
	diff := differences(bare, f.tree(t))
	for _, empty := range []string{"+ /data drwxr-xr-x", "+ /etc/sysusers.d drwxr-xr-x"} {
		diff = strings.TrimSpace(strings.Replace(diff, empty, "", 1))
	}
	if diff != "" || exists(filepath.Join(f.Root, "var/lib/guest")) {
		t.Errorf("the machine is not what it was:\n%s", diff)
	}
	if out := must[string](t)(f.Exec(ctx, "systemctl", "list-units", "--all", "--plain", "--no-legend",
		"sluice-*")); strings.TrimSpace(out) != "" {
		t.Errorf("units are left: %s", out)
	}

	f.Store = "file:///srv/other"
	must[struct{}](t)(struct{}{}, os.Mkdir(filepath.Join(f.Root, "srv/other"), 0o755))
	key := []string{"-store", f.Store, "-key", Operator + "/key.key"}
	must[string](t)(f.Sluice(ctx, append([]string{"init", "-deployment", "other", "-components", "sluice=stable", "-o",
		Operator + "/other.json"}, key...)...))
	must[string](t)(f.Sluice(ctx, append([]string{"update", "-file", Operator + "/sluice.tar.zst", "-yes"}, key...)...))
	must[string](t)(f.Sluice(ctx, "enroll", Operator+"/other.json", "-label", "box-1"))
}
