package enroll

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/test/fault"
	"sluice/test/tree"
)

// failAt makes the disk fail when a file gets a name with this end.
func failAt(suffix string) *fault.Points {
	return &fault.Points{Refuse: func(op, object string) error {
		if op == "rename" && strings.HasSuffix(object, suffix) {
			return syscall.EIO
		}
		return nil
	}}
}

func TestFailureLeavesABoxItsSettings(t *testing.T) {
	d, root := newDeployment(t), layout.Root(tree.InMemory(t))
	// Without its watermark, the next enrolment has something to write at its very end.
	if err := errors.Join(enroll(root, "box-1", d, nil), os.RemoveAll(root.Path(layout.Seen, "edge"))); err != nil {
		t.Fatal(err)
	}
	d.Floors = contract.Floors{{Component: "edge", Channel: "stable"}: contract.At(time.Unix(1, 0))}
	before, err := ReadSettings(root)
	if err != nil {
		t.Fatal(err)
	}
	if err := enroll(root, "box-2", d, failAt("edge/seen.json")); !errors.Is(err, syscall.EIO) {
		t.Fatalf("it did not fail: %v", err)
	}
	if after, err := ReadSettings(root); err != nil || !reflect.DeepEqual(before, after) {
		t.Errorf("it has another name or other keys (%v)", err)
	}
	if err := enroll(root, "box-2", d, nil); err != nil {
		t.Errorf("the next try: %v", err)
	}
}

func TestFailureLeavesOnlyKeysOnANewMachine(t *testing.T) {
	d, root := newDeployment(t), layout.Root(tree.InMemory(t))
	if err := enroll(root, "box-1", d, failAt("sluice/sluice/staged.json")); !errors.Is(err, syscall.EIO) {
		t.Fatalf("it did not fail: %v", err)
	}
	var left []string
	err := filepath.WalkDir(string(root), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			left = append(left, strings.TrimPrefix(path, string(root)))
		}
		return err
	})
	if want := []string{keyPaths[0] + nextKey, keyPaths[1] + nextKey}; err != nil || !slices.Equal(left, want) {
		t.Errorf("it has left %q, want %q (%v)", left, want, err)
	}
	if err := enroll(root, "box-1", d, nil); err != nil {
		t.Errorf("the next try: %v", err)
	}
}
