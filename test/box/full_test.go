package box

import (
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/sample"
	"sluice/test/signed"
)

// small gives a box filesystems of its own for /data and /opt, and boots it
// again on them.
func small(t *testing.T, b *Box, data, opt string) {
	t.Helper()
	must[struct{}](t)(struct{}{}, b.Cut())
	for name, size := range map[string]string{"data": data, "opt": opt} {
		at := filepath.Join(b.Root, name)
		must[struct{}](t)(struct{}{}, os.MkdirAll(at, 0o755))
		must[struct{}](t)(struct{}{}, unix.Mount("tmpfs", at, "tmpfs", 0, "mode=755,size="+size))
		t.Cleanup(func() { _ = unix.Unmount(at, unix.MNT_DETACH) })
	}
	must[struct{}](t)(struct{}{}, b.Boot(t.Context()))
}

// fill leaves so many bytes of a filesystem; free gives them back.
func (f *Fleet) fill(t *testing.T, folder string, leave int64) (free func()) {
	t.Helper()
	path := filepath.Join(f.Root, folder, "ballast")
	left := must[int64](t)(durable.Free(filepath.Dir(path)))
	file := must[*os.File](t)(os.Create(path))
	defer file.Close()
	if err := unix.Fallocate(int(file.Fd()), 0, 0, left-leave); err != nil {
		t.Fatal(err)
	}
	return func() {
		t.Helper()
		must[struct{}](t)(struct{}{}, os.Remove(path))
	}
}

// A disk that is full, before a download, before what it unpacks to, and before
// the set: the promote waits and says why, nothing that runs is touched, and it
// goes through once there is room.
func TestFullDisks(t *testing.T) {
	b := open(t)
	small(t, b, "96m", "160m")
	f := must[*Fleet](t)(NewFleet(t.Context(), b, os.Getenv("BIN"), Bucket, "edge=stable"))
	must[struct{}](t)(struct{}{}, f.Enroll(t.Context(), "-label", "box-1"))
	ctx := t.Context()
	noise := make([]byte, 3<<20) // does not compress
	bundle := func(t *testing.T, version string, zeroes int) string {
		_, _ = rand.Read(noise)
		files := sleeper("edge", version, "100ms")
		files["share/noise"], files["share/zeroes"] = string(noise), strings.Repeat("\x00", zeroes)
		return f.pack(t, "edge-"+version, files)
	}
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, bundle(t, "1", 6<<20))),
		outcome.Applied))
	state := f.State("edge")
	waits := func(t *testing.T, what string, is func() string) {
		t.Helper()
		must[struct{}](t)(struct{}{}, Until(ctx, what, RollTime, func() (bool, error) {
			said := is()
			return strings.Contains(said, string(reason.NoSpace)) || strings.Contains(said, "free"),
				fmt.Errorf("it says %q", said)
		}))
		if f.running("edge") == "" || state.Open() {
			t.Error("what runs was touched")
		}
	}
	heartbeat := func() string {
		data, _ := os.ReadFile(filepath.Join(f.Root, "srv/bucket/status/boxes/box-1.json"))
		h, err := signed.Heartbeat(data)
		if err != nil {
			return err.Error()
		}
		return string(h.Components["edge"].Pending)
	}
	verdict := func() string {
		v := record.Optional[contract.Verdict](state, layout.Verdict)
		if v == nil {
			return ""
		}
		return v.Verdict + " " + string(v.Reason)
	}
	result := func() string {
		r := record.Optional[contract.Result](state, layout.Result)
		if r == nil || r.Outcome != outcome.Deferred {
			return ""
		}
		return string(r.Reason)
	}
	for i, c := range []struct {
		what, folder string
		leave        int64
		zeroes       int
		downloaded   bool
		says         func() string
	}{
		{"a full incoming/", "data", 1 << 20, 6 << 20, false, heartbeat},
		{"a full verified/", "data", 5 << 20, 24 << 20, true, verdict},
		{"a full sets/", "opt", 4 << 20, 6 << 20, false, result},
	} {
		t.Run(c.what, func(t *testing.T) {
			version := fmt.Sprint(i + 2)
			file := bundle(t, version, c.zeroes)
			// If fetch removed the last download after the disk is filled, that would be room for this one.
			must[struct{}](t)(struct{}{}, Until(ctx, "the last download to go", RollTime, func() (bool, error) {
				left, err := filepath.Glob(filepath.Join(state.Path(layout.Incoming), "*"))
				last := fmt.Sprint(i + 1)
				return !slices.ContainsFunc(left, func(path string) bool {
					return filepath.Base(path) == last || filepath.Base(path) == "."+last+durable.TempSuffix
				}), errors.Join(err, fmt.Errorf("there is %q", left))
			}))
			var p contract.Pointer
			var free func()
			if c.downloaded { // it fills up after that
				// verify waits for its lock. To stop its path unit would not do: a repair starts that again.
				lock := must[*durable.Lock](t)((&durable.Disk{}).Acquire(ctx,
					fmt.Sprintf("/proc/%d/root%s", b.pid1, layout.VerifyLock)))
				defer lock.Release()
				p = must[contract.Pointer](t)(f.Promote(ctx, file, noDeltas))
				must[struct{}](t)(struct{}{}, Until(ctx, "the download", RollTime, func() (bool, error) {
					_, err := os.Stat(filepath.Join(f.Root, layout.Root("/").Download("edge", version), layout.ObjectName))
					return err == nil, err
				}))
				free = f.fill(t, c.folder, c.leave)
				lock.Release()
			} else {
				free = f.fill(t, c.folder, c.leave)
				p = must[contract.Pointer](t)(f.Promote(ctx, file, noDeltas))
			}
			waits(t, c.what, c.says)
			free()
			must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
			if f.running("edge") != version {
				t.Errorf("it runs %s", f.running("edge"))
			}
		})
	}
	t.Run("a sets/ that is full of what Sluice keeps itself", func(t *testing.T) {
		file := bundle(t, "5", 6<<20)
		defer f.fill(t, "opt", 10<<20)() // it needs 18 MB, and the build before the good one has 27
		must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, file, noDeltas)), outcome.Applied))
	})
}

// Markers are raised hundreds of times at random moments while the stages run:
// the last promote is handled, no unit ends in failed, and none of them spins.
func TestMarkersRaisedWithoutEnd(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	state := f.State("edge")
	marks := []string{state.Path(layout.Fetched), state.Path(layout.Requested), state.Path(layout.Staged)}
	bundles := []string{}
	for i := range 4 {
		bundles = append(bundles, must[string](t)(f.Bundle(ctx, fmt.Sprint("v", i), sleeper("edge", fmt.Sprint(i), "100ms"))))
	}
	began := time.Now()
	var last contract.Pointer
	perPromote := 80
	if sample.Exhaustive() {
		perPromote = 250
	}
	for i := range len(bundles) * perPromote {
		// By the owner of the folder it would be the same: what a marker says is that it is there.
		m := marks[mathrand.IntN(len(marks))]
		if file, err := os.OpenFile(m, os.O_CREATE|os.O_WRONLY, 0o666); err == nil {
			file.Close()
		}
		if i%perPromote == perPromote/2 {
			last = must[contract.Pointer](t)(f.Promote(ctx, bundles[i/perPromote]))
		}
		<-time.After(time.Duration(mathrand.Int64N(int64(30 * time.Millisecond))))
	}
	must[contract.Result](t)(f.Ended(ctx, last, outcome.Applied))
	if f.running("edge") != "3" {
		t.Errorf("it runs %s", f.running("edge"))
	}
	must[struct{}](t)(struct{}{}, Until(ctx, "all markers to be taken", RollTime, func() (bool, error) {
		for _, m := range marks {
			if _, err := os.Lstat(m); err == nil {
				return false, fmt.Errorf("%s is there", m)
			}
		}
		return true, nil
	}))
	took := time.Since(began)
	if failed := strings.TrimSpace(must[string](t)(f.Exec(ctx, "systemctl", "list-units", "--failed", "--no-legend",
		"--plain", "sluice-*"))); failed != "" {
		t.Errorf("failed: %s", failed)
	}
	for _, step := range []string{"verify", "stage", "apply"} {
		path := fmt.Sprintf("sluice-%s@edge.path", step)
		if out, err := f.Exec(ctx, "systemctl", "is-active", path); err != nil {
			t.Errorf("%s is %s", path, out)
		}
		runs := strings.Count(must[string](t)(f.Exec(ctx, "journalctl", "--no-pager", "-q", "-o", "cat", "-u",
			fmt.Sprintf("sluice-%s@edge.service", step))), "Starting sluice-")
		// Each run lasts a second at least.
		if most := int(took/time.Second) + 2; runs > most || runs == 0 {
			t.Errorf("%s ran %d times in %s", step, runs, took)
		}
		// A busy machine does not come to that many anyway.
		var start, exit int64 // microseconds
		must[struct{}](t)(struct{}{}, Until(ctx, step+" to end", RollTime, func() (bool, error) {
			out, err := f.Exec(ctx, "systemctl", "show", "-P", "ExecMainStartTimestampMonotonic", "-P",
				"ExecMainExitTimestampMonotonic", fmt.Sprintf("sluice-%s@edge.service", step))
			if err == nil {
				_, err = fmt.Sscan(out, &start, &exit)
			}
			return err == nil && exit > start, err
		}))
		if lasted := time.Duration(exit-start) * time.Microsecond; lasted < time.Second {
			t.Errorf("the last run of %s took %s", step, lasted)
		}
	}
}

// The good build is damaged on the disk, and a new one is promoted. The box brings its
// good build again, which by now only the channel's history has, and goes on to the new one.
func TestDamagedGoodBuild(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	bundle := func(version string) string {
		return must[string](t)(f.Bundle(ctx, "edge-"+version, sleeper("edge", version, "100ms")))
	}
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, bundle("1"))), outcome.Applied))
	// All that the box has of it, also where fetch and verify would find it.
	must[struct{}](t)(struct{}{}, os.RemoveAll(f.State("edge").Set("1")))
	must[struct{}](t)(struct{}{}, os.RemoveAll(filepath.Dir(f.State("edge").Root.Tree("edge", "1"))))
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, bundle("2"))), outcome.Applied))
	if f.running("edge") != "2" {
		t.Errorf("it runs %s", f.running("edge"))
	}
}
