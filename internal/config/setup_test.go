package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/test/golden"
)

// What is promoted counts, and the owner of the box has the last word.
func TestPromotedAndOwned(t *testing.T) {
	root := layout.Root(t.TempDir())
	write := func(path, text string) {
		t.Helper()
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	write(root.Path(layout.BoxConf, ""), "SLUICE_LABEL=shop-7\nSLUICE_CHANNEL=edge\nSLUICE_RATE=7\n")
	if names, err := Components(root); err != nil || !slices.Equal(names, []contract.Component{"box", "sluice"}) {
		t.Fatalf("a new box follows %v (%v)", names, err)
	}
	if c, err := LoadComponent(root, "sluice"); c.Channel != "stable" || err != nil {
		t.Errorf("sluice: %+v, %v", c, err)
	}
	if Gone(root, "hello") {
		t.Error("something is gone although nothing was promoted yet")
	}
	write(filepath.Join(root.Set(layout.Box, "1"), contract.SetupName),
		"SLUICE_POLL=9s\nSLUICE_RATE=8\nhello=stable\nhello.PORT=1\nother=stable\nrefused=stable\n[shop-7]\nhello.PORT=2\n")
	if err := os.Symlink("sets/1", root.Path(layout.Good, layout.Box)); err != nil {
		t.Fatal(err)
	}
	write(root.Path(layout.ComponentConf, "other"), "SLUICE_CHANNEL=canary\n")
	write(root.Path(layout.ComponentConf, "refused"), "SLUICE_CHANNEL=none\n")
	names, err := Components(root)
	if err != nil || !slices.Equal(names, []contract.Component{"box", "hello", "other", "sluice"}) {
		t.Errorf("it follows %v (%v)", names, err)
	}
	for name, want := range map[contract.Component]contract.Channel{"box": "edge", "hello": "stable", "other": "canary",
		"sluice": "stable"} {
		if c, err := LoadComponent(root, name); c.Channel != want || c.Pinned != (name == "other") || err != nil {
			t.Errorf("%s: %+v, %v", name, c, err)
		}
	}
	hello, _ := LoadComponent(root, "hello")
	if hello.Values["PORT"] != "2" {
		t.Errorf("the values of hello are %v", hello.Values)
	}
	if _, err := LoadComponent(root, "refused"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("refused: %v", err)
	}
	if b, err := LoadBox(root); b.Poll != 9*time.Second || b.Rate != 7 || err != nil {
		t.Errorf("the settings are %+v (%v)", b, err)
	}
	for name, want := range map[contract.Component]bool{"hello": false, "refused": true, "former": true, "sluice": false,
		"box": false} {
		if Gone(root, name) != want {
			t.Errorf("%s is gone: %t, want %t", name, !want, want)
		}
	}
	write(filepath.Join(root.Set(layout.Box, "1"), contract.SetupName), "damaged")
	if Gone(root, "former") {
		t.Error("something is gone although nobody can tell what is promoted")
	}
	for text, refused := range map[string]bool{"SLUICE_POLL=9s": false, "SLUICE_POLL=soon": true,
		"SLUICE_STORE=file:///x": true, "SLUICE_NEW=1": true, "SLUICE_RATE=-1": true} {
		t.Run(text, func(t *testing.T) {
			s, err := contract.DecodeSetup([]byte(text + "\n"))
			if err == nil {
				err = CheckSetup(root, s)
			}
			golden.Refusal(t, err, refused)
		})
	}
}

// A box says which fleet it is of, and nobody hears one whose fleet can't be a name.
func TestFleetIsAName(t *testing.T) {
	for fleet, good := range map[string]bool{"": true, "acme": true, "Shop North": false} {
		b := Box{Label: "box-1", Fleet: fleet, Poll: DefaultPoll}
		if err := b.Check(); (err == nil) != good {
			t.Errorf("%q: %v", fleet, err)
		}
	}
}
