package enroll

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/bundle"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/store"
	"sluice/test/fault"
	"sluice/test/recorder"
	"sluice/test/tree"
)

// A deployment whose pipeline is only its users.
func newDeployment(t *testing.T) contract.Deployment {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, dir := context.Background(), tree.InMemory(t)
	at := func(name string) string { return filepath.Join(dir, name) }
	must(os.MkdirAll(at("sluice/sysusers.d"), 0o755))
	must(os.Mkdir(at("bucket"), 0o755))
	must(os.WriteFile(at("sluice/sysusers.d/sluice.conf"), []byte("u sluice-fetch -\n"), 0o644))
	must(os.WriteFile(at("sluice/manifest.json"), []byte(`{"component": "sluice", "version": "1",
		"gate": {"soak": "1ms"}}`), 0o644))
	m, err := bundle.Read(at("sluice"))
	must(err)
	var packed bytes.Buffer
	_, err = bundle.Pack(&packed, at("sluice"), m, func(int64) {})
	must(err)
	must(os.WriteFile(at("sluice.tar.zst"), packed.Bytes(), 0o644))
	s, err := store.Open("file://" + at("bucket"))
	must(err)
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, ed25519.SeedSize))
	h, err := verb.CreateDeployment(ctx, s, at("home"), contract.Deployment{Schema: contract.One, Store: s.String(),
		Components: map[contract.Component]contract.Channel{"box": "stable"}}, nil, key,
		ed25519.NewKeyFromSeed(bytes.Repeat([]byte{2}, ed25519.SeedSize)).Public().(ed25519.PublicKey), time.Now())
	must(err)
	op, err := repo.Open(ctx, h, s, key)
	must(err)
	first, err := verb.Bootstrap{Follow: contract.Section{"edge": "stable"},
		Pipeline: []string{at("sluice.tar.zst")}}.Plan(ctx, op)
	must(err)
	defer first.Close()
	_, err = first.Commit(ctx, verb.NoProgress{})
	must(err)
	return h.Deployment
}

func enroll(root layout.Root, label string, d contract.Deployment, points *fault.Points) error {
	e := Enroller{Root: root, Disk: &durable.Disk{Fault: points}, Manager: &recorder.Manager{Root: root, Fault: points},
		Deployment: d, Label: label, Log: slog.New(slog.DiscardHandler),
		Steps: slog.New(slog.DiscardHandler), Status: func(string, ...any) {}}
	return points.Run(func() error { return e.Run(context.Background()) })
}

// Enrolling may be cut anywhere: repeated, it makes the same box.
func TestCutAnywhere(t *testing.T) {
	d, all := newDeployment(t), &fault.Points{}
	if err := enroll(layout.Root(tree.InMemory(t)), "box-0", d, all); err != nil {
		t.Fatal(err)
	}
	if all.Count() < 150 {
		t.Fatalf("only %d operations were counted", all.Count())
	}
	step := 1
	if testing.Short() {
		step = 10
	}
	for n := 1; n <= all.Count(); n += step {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			t.Parallel()
			root := layout.Root(tree.InMemory(t))
			if err := enroll(root, fmt.Sprint("box-", n), d, &fault.Points{At: n}); !errors.Is(err, fault.ErrDead) {
				t.Fatalf("it was not cut: %v", err)
			}
			if err := enroll(root, fmt.Sprint("box-", n), d, nil); err != nil {
				t.Fatal(err)
			}
			for _, name := range []contract.Component{"sluice", "edge"} {
				state := record.State{Root: root, Name: name}
				if _, err := state.Trust(); err != nil {
					t.Error(err)
				}
				if conf, err := config.LoadComponent(root, name); conf.Channel != "stable" {
					t.Errorf("it follows %s on %q (%v)", name, conf.Channel, err)
				}
			}
			state := record.State{Root: root, Name: layout.Pipeline}
			if _, err := os.Stat(state.Path(layout.Good)); err != nil || state.Open() {
				t.Errorf("%v; a roll is open: %t", err, state.Open())
			}
		})
	}
}

// Whoever deletes a box's keys in the store does not take them from the box: it publishes them again.
func TestKeysAreKept(t *testing.T) {
	d, root := newDeployment(t), layout.Root(tree.InMemory(t))
	e := Enroller{Root: root}
	enrolled := func(label string) contract.BoxKeys {
		t.Helper()
		if err := enroll(root, label, d, nil); err != nil {
			t.Fatal(err)
		}
		own, err := e.pair("", false)
		if err != nil {
			t.Fatal(err)
		}
		return own.public()
	}
	s, err := store.Open(d.Store)
	if err != nil {
		t.Fatal(err)
	}
	was := enrolled("box-1")
	if err := s.Delete(t.Context(), contract.EnrolmentKey("box-1")); err != nil {
		t.Fatal(err)
	}
	if now := enrolled("box-1"); !now.Equal(was) {
		t.Error("it has other keys")
	}
	if theirs, err := e.introduced(t.Context(), s, "box-1"); err != nil || !theirs.Equal(was) {
		t.Errorf("the store has %v, %v", theirs, err)
	}
	if now := enrolled("box-2"); now.Equal(was) {
		t.Error("under a new name it has the old keys")
	}
}

// The owner of the store puts a link where root makes the folder for heartbeats. Root
// gives nothing away, and changes nothing, behind it.
func TestNoWayThroughTheStore(t *testing.T) {
	for _, name := range []string{"status", "status/boxes"} {
		t.Run(name, func(t *testing.T) {
			bucket, victim := t.TempDir(), t.TempDir()
			link := filepath.Join(bucket, name)
			if err := errors.Join(os.Mkdir(filepath.Join(victim, "boxes"), 0o700), os.MkdirAll(filepath.Dir(link), 0o755),
				os.Symlink(victim, link)); err != nil {
				t.Fatal(err)
			}
			if err := own(bucket, contract.StatusPrefix, os.Geteuid()); !errors.Is(err, intake.ErrRejected) {
				t.Errorf("it went through the link: %v", err)
			}
			if st, err := os.Stat(filepath.Join(victim, "boxes")); err != nil || st.Mode().Perm() != 0o700 {
				t.Errorf("behind the link it is %v, %v", st, err)
			}
		})
	}
	bucket := t.TempDir()
	for range 2 {
		if err := own(bucket, contract.StatusPrefix, os.Geteuid()); err != nil {
			t.Error(err)
		}
	}
	if st, err := os.Stat(filepath.Join(bucket, "status/boxes")); err != nil || st.Mode() != fs.ModeDir|0o755 {
		t.Errorf("the folder is %v, %v", st, err)
	}
}
