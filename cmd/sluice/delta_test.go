package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
)

// Whoever stops the command finds what was there before, and nothing beside it.
func TestStopped(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	path := filepath.Join(t.TempDir(), "bundle")
	if err := whole(ctx, path, 0o644, all([]byte("old"))); err != nil {
		t.Fatal(err)
	}
	err := whole(ctx, path, 0o644, func(w io.Writer) error {
		if err := all([]byte("half"))(w); err != nil {
			t.Error(err)
		}
		stop()
		return all([]byte("the rest"))(w)
	})
	got, _ := os.ReadFile(path)
	files, _ := os.ReadDir(filepath.Dir(path))
	if err == nil || string(got) != "old" || len(files) != 1 {
		t.Errorf("%v: the file has %q, and there are %v", err, got, files)
	}
}

// Of two commands that write the same file, the one that ends last has written all of it.
func TestTwoWriteOneFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "out")
	err := whole(t.Context(), path, 0o644, func(w io.Writer) error {
		if err := whole(t.Context(), path, 0o644, all([]byte("quick"))); err != nil {
			return err
		}
		return all([]byte("slow"))(w)
	})
	if got, _ := os.ReadFile(path); err != nil || string(got) != "slow" {
		t.Errorf("%v: the file has %q", err, got)
	}
}
