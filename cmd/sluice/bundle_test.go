package main

import (
	"errors"
	"os"
	"testing"

	"sluice/internal/operator/draft"
	"sluice/internal/outcome"
)

func TestABundleDoesNotReplaceItsSource(t *testing.T) {
	t.Chdir(t.TempDir())
	const script = "#!/bin/sh\necho 1.0\n"
	if err := os.WriteFile("hello", []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	err := (&bundleFlags{out: "./hello", request: draft.Request{Source: "hello"}}).run(t.Context(), nil)
	if left, _ := os.ReadFile("hello"); outcome.Exit(err) != outcome.ExitUsage || string(left) != script {
		t.Errorf("the source has %d bytes: %v", len(left), err)
	}
}

func TestABundleReplacesNoFileOfItsFolder(t *testing.T) {
	t.Chdir(t.TempDir())
	files := map[string]string{"manifest.json": `{"component": "site", "version": "1"}`, "share/page": "text"}
	if err := errors.Join(os.MkdirAll("site/share", 0o755), os.WriteFile("site/share/page", []byte("text"), 0o644),
		os.WriteFile("site/manifest.json", []byte(files["manifest.json"]), 0o644)); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		err := (&bundleFlags{out: "site/" + name}).run(t.Context(), []string{"site"})
		if left, _ := os.ReadFile("site/" + name); outcome.Exit(err) != outcome.ExitUsage || string(left) != text {
			t.Errorf("%s has %d bytes: %v", name, len(left), err)
		}
	}
}
