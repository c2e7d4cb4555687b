package box

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
)

// open makes a throwaway box for a test. What is missing for one is said.
func open(t *testing.T) *Box {
	t.Helper()
	parallel(t)
	return boot(t, t.Name(), "")
}

// parallel lets a test that has boxes run beside the others.
func parallel(t *testing.T) {
	t.Helper()
	if err := Needs(); err != nil {
		t.Skip(err)
	}
	if os.Getenv("BIN") == "" {
		t.Skip("BIN does not name the folder of the programs: `make test` does")
	}
	t.Parallel()
}

// boot makes a box, which goes when the test ends.
func boot(t *testing.T, name, netns string) *Box {
	t.Helper()
	return bootWith(t, name, Options{NetNS: netns, System: Minimal})
}

func bootWith(t *testing.T, name string, options Options) *Box {
	t.Helper()
	b := must[*Box](t)(options.New(t.Context(), folderOf(name)))
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := b.Exec(context.Background(), "journalctl", "--no-pager", "-q", "-o", "short-precise", "-n", "80")
			t.Log(logs)
		}
		if err := b.Remove(); err != nil {
			t.Error(err)
		}
	})
	return b
}

func folderOf(name string) string {
	return fmt.Sprintf("/var/tmp/sluice-%d-%s", os.Getpid(), strings.ReplaceAll(name, "/", "-"))
}

// usualComponents is what most tests have their box follow.
const usualComponents = "edge=stable"

// enrolled makes a fleet of one box over a folder bucket.
func enrolled(t *testing.T, components string) *Fleet {
	t.Helper()
	if components != usualComponents {
		return must[*Fleet](t)(enroll(t.Context(), open(t), components))
	}
	parallel(t)
	image := must[*Image](t)(usualImage())
	return &Fleet{Box: bootWith(t, t.Name(), Options{System: Minimal, Image: image}), Store: Bucket}
}

// enrolledOnStock is enrolled for a test of how Sluice gets on with the distribution's units.
func enrolledOnStock(t *testing.T, components string) *Fleet {
	t.Helper()
	parallel(t)
	return must[*Fleet](t)(enroll(t.Context(), bootWith(t, t.Name(), Options{System: Stock}), components))
}

func enroll(ctx context.Context, b *Box, components string) (*Fleet, error) {
	f, err := NewFleet(ctx, b, os.Getenv("BIN"), Bucket, components)
	if err != nil {
		return nil, err
	}
	return f, f.Enroll(ctx, "-label", "box-1")
}

// usualImage is the disk of a box that was enrolled for usualComponents.
var usualImage = sync.OnceValues(func() (_ *Image, err error) {
	ctx := context.Background()
	b, err := Options{System: Minimal}.New(ctx, folderOf("image"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.Remove()) }()
	if _, err := enroll(ctx, b, usualComponents); err != nil {
		return nil, err
	}
	return b.Save(ctx)
})
