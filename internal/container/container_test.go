package container

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func read(text string) (entries []Entry, _ error) {
	err := ReadTable(strings.NewReader(text), func(e Entry) error {
		entries = append(entries, e)
		return nil
	})
	return entries, err
}

func TestATableKeepsAnyName(t *testing.T) {
	want := Entry{Kind: File, Path: "a b/\"c\n\xff\\", Mode: 0o4755, UID: 1 << 31, GID: 7, Modified: -1,
		Capabilities: []byte{1, 0}, Target: Moved + "/1"}
	if got, err := read(want.String() + "\n"); err != nil || !reflect.DeepEqual(got, []Entry{want}) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestBadTables(t *testing.T) {
	for name, line := range map[string]string{
		"above the root":      Entry{Kind: Dir, Path: "../etc"}.String(),
		"absolute":            Entry{Kind: Dir, Path: "/etc"}.String(),
		"not clean":           Entry{Kind: Dir, Path: "link/../etc"}.String(),
		"a hard link outside": Entry{Kind: HardLink, Path: "a", Target: "/etc/shadow"}.String(),
		"a file from outside": Entry{Kind: File, Path: "a", Target: "../b"}.String(),
		"a device":            Entry{Kind: 'c', Path: "a"}.String(),
		"a type in the mode":  Entry{Kind: File, Path: "a", Mode: 0o20644}.String(),
		"more at its end":     Entry{Kind: Dir, Path: "a"}.String() + " x",
		"a line without end":  Entry{Kind: Dir, Path: strings.Repeat("a", maxLine)}.String(),
		"entries without end": strings.Repeat(Entry{Kind: Dir, Path: "a"}.String()+"\n", MaxEntries+1),
	} {
		if _, err := read(line); err == nil {
			t.Errorf("%s: it is read", name)
		}
	}
}

func FuzzTable(f *testing.F) {
	f.Add(Entry{Kind: HardLink, Path: "a", Target: "b"}.String())
	f.Fuzz(func(t *testing.T, text string) {
		entries, _ := read(text)
		for _, e := range entries {
			if !filepath.IsLocal(e.Path) || e.Kind == HardLink && !filepath.IsLocal(e.Target) {
				t.Errorf("%+v", e)
			}
		}
	})
}

func TestResolve(t *testing.T) {
	links := map[string]string{"lib": "usr/lib", "var/run": "/run", "up": "../../..", "usr/lib/back": "../bin",
		"circle": "circle"}
	for name, want := range map[string]string{"/": ".", "lib/a": "usr/lib/a", "/var/run/db/": "run/db", "up/etc": "etc",
		"lib/back/sh": "usr/bin/sh", "lib/..": "usr", "../../a": "a", "circle/a": ""} {
		got, err := Resolve(name, func(name string) string { return links[name] })
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%s leads to %q, want %q: %v", name, got, want, err)
		}
	}
}
