package deltas

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/iotest"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// Whoever stops a promote while its deltas are made does not hear what boxes will download: they get nothing.
func TestStoppedAtDeltas(t *testing.T) {
	s, err := store.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	release := func(v contract.Version) contract.Release {
		return contract.Release{Version: v, Artifacts: map[contract.Platform]contract.Artifact{contract.Here(): {
			Key: string(v), Size: minForDelta, TarSize: minForDelta, ManifestSHA256: contract.Sum([]byte(v))}}}
	}
	shown := repo.Head{Pointer: contract.Pointer{Component: "edge", Channel: "stable",
		Payload: contract.PointerPayload{Current: release("1")}}}
	rows := []status.Row{{Component: "edge", Channel: "stable", Running: "1"}}
	told := 0
	o := &repo.Repo{Store: s, Notice: func(string) { told++ }}
	for _, stopped := range []bool{false, true} {
		ctx, cancel := context.WithCancel(t.Context())
		if told = 0; stopped {
			cancel()
		}
		Add(ctx, o.Under(trust.Set{}), shown, repo.Upload{Component: "edge", Release: release("2")}, rows)
		if told == 0 != stopped {
			t.Errorf("stopped is %t, and %d lines are told", stopped, told)
		}
		cancel()
	}
}

// Whoever writes to the store can't fill the disk of the operator's machine while that makes a delta.
func TestStoreWithABomb(t *testing.T) {
	src, dir := t.TempDir(), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(errors.Join(os.WriteFile(filepath.Join(src, "zeros"), make([]byte, 1<<20), 0o644),
		os.WriteFile(filepath.Join(src, contract.ManifestName), []byte(`{"component": "edge", "version": "1"}`), 0o644)))
	m, err := bundle.Read(src)
	must(err)
	var packed bytes.Buffer
	_, err = bundle.Pack(&packed, src, m, nil)
	must(err)
	s, err := store.Open("file://" + t.TempDir())
	must(err)
	_, err = store.PutBytes(t.Context(), s, "bomb", packed.Bytes(), store.Condition{})
	must(err)
	err = unpack(t.Context(), snapshotOf(s), contract.Artifact{Key: "bomb", Size: int64(packed.Len()),
		TarSize: 1 << 20, ManifestSHA256: contract.Sum([]byte("signed"))}, dir)
	if left, _ := os.ReadDir(dir); err == nil || len(left) > 0 {
		t.Errorf("%v is unpacked: %v", left, err)
	}
}

// A release that was promoted twice is one of the two that most boxes run, and not both.
func TestBasesAreDifferent(t *testing.T) {
	p := contract.Pointer{Component: "edge", Channel: "stable", Payload: contract.PointerPayload{
		Current: contract.Release{Version: "3"}, History: []contract.Release{{Version: "1"}, {Version: "2"}, {Version: "1"}}}}
	var rows []status.Row
	for _, running := range []string{"1", "1", "3"} {
		rows = append(rows, status.Row{Component: "edge", Channel: "stable", Running: running})
	}
	if got := bases(p, "4", rows); len(got) != 2 || got[0].Version != "1" || got[1].Version != "3" {
		t.Errorf("they are %v", got)
	}
}

func snapshotOf(s store.Store) *repo.Snapshot { return (&repo.Repo{Store: s}).Under(trust.Set{}) }

// cutOff is a store whose bundles break off.
type cutOff struct{ store.Store }

func (cutOff) Open(context.Context, string, int64) (*store.Stream, error) {
	return &store.Stream{ReadCloser: io.NopCloser(iotest.ErrReader(store.ErrTransient))}, nil
}

// A bad line is not taken for an attacker.
func TestBundleThatBreaksOff(t *testing.T) {
	err := unpack(t.Context(), snapshotOf(cutOff{}), contract.Artifact{Key: "any", Size: 1, TarSize: 1}, t.TempDir())
	if !errors.Is(err, store.ErrTransient) || outcome.IsRefused(err) {
		t.Error(err)
	}
}

// Large builds get a delta if there is room for it. Small ones don't ask.
func TestRoomForLargeBuilds(t *testing.T) {
	dir := t.TempDir()
	if err := checkRoom(filepath.Join(dir, "none"), contract.Artifact{TarSize: 1}, contract.Artifact{}); err != nil {
		t.Error(err)
	}
	if err := checkRoom(dir, contract.Artifact{TarSize: 1 << 60}, contract.Artifact{}); !errors.Is(err, errNoRoom) {
		t.Errorf("an exabyte fits: %v", err)
	}
	if free, _ := durable.Free(dir); free > 3*largeBuilds {
		if err := checkRoom(dir, contract.Artifact{TarSize: largeBuilds + 1}, contract.Artifact{}); err != nil {
			t.Error(err)
		}
	}
}
