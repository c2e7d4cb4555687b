package contract

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"sluice/test/golden"
)

func linked(links map[string]string) Manifest {
	m := sampleManifest()
	m.Links = links
	return m
}

func TestLinks(t *testing.T) {
	for name, c := range map[string]struct {
		links   map[string]string
		refused bool
	}{
		"to a file":           {map[string]string{"bin/x": "edge"}, false},
		"to a folder":         {map[string]string{"lib/x": "../bin"}, false},
		"to a link":           {map[string]string{"x/a": "b", "x/b": "../bin/edge"}, false},
		"out":                 {map[string]string{"bin/x": "../../edge"}, true},
		"out, and back":       {map[string]string{"bin/x": "../../1.0.0/bin/edge"}, true},
		"to the set":          {map[string]string{"bin/x": ".."}, true},
		"to the system":       {map[string]string{"bin/x": "/etc/passwd"}, true},
		"by a detour":         {map[string]string{"bin/x": "y/../edge"}, true},
		"to nothing":          {map[string]string{"bin/x": ""}, true},
		"through a link":      {map[string]string{"x": "bin", "y": "x/edge"}, true},
		"in a circle":         {map[string]string{"x": "y", "y": "x"}, true},
		"below a link":        {map[string]string{"x": "bin", "x/y": "edge"}, true},
		"below a file":        {map[string]string{"bin/edge/x": "y", "bin/edge/y": "../edge"}, true},
		"in place of a file":  {map[string]string{"bin/edge": "edge"}, true},
		"in place of a unit":  {map[string]string{"units/x.service": "edge.service"}, true},
		"from outside":        {map[string]string{"../x": "bin"}, true},
		"for the manifest":    {map[string]string{ManifestName: "bin/edge"}, true},
		"in place of folders": {map[string]string{"units": "bin"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := linked(c.links)
			golden.Refusal(t, m.Check(), c.refused)
			if again, err := Spoken.DecodeManifest(m.Encode()); !c.refused && !maps.Equal(again.Links, c.links) {
				t.Errorf("written and read again: %v, %v", again.Links, err)
			}
		})
	}
}

// Whatever links are accepted: on a disk, none leads out of the set.
func TestLinksStayInside(t *testing.T) {
	dir, accepted := t.TempDir(), 0
	names := rapid.SampledFrom([]string{"a", "b", "c", "a/b", "a/c", "b/a", "a/b/c", "bin/x", "c/b/a"})
	steps := rapid.SampledFrom([]string{"..", "..", ".", "a", "b", "c", "bin", "edge", "set", ""})
	good := rapid.SampledFrom([]string{"bin", "../bin", "../../bin"})
	rapid.Check(t, func(rt *rapid.T) {
		m := linked(rapid.MapOfN(names, rapid.OneOf(good, rapid.Custom(func(rt *rapid.T) string {
			return strings.Join(rapid.SliceOfN(steps, 1, 4).Draw(rt, "steps"), "/")
		})), 1, 3).Draw(rt, "links"))
		if m.Check() != nil {
			return
		}
		accepted++
		top, err := os.MkdirTemp(dir, "")
		if err != nil {
			rt.Fatal(err)
		}
		set := filepath.Join(top, "set")
		for _, f := range m.Files {
			at := filepath.Join(set, f.Path)
			if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
				rt.Fatal(err)
			}
			if err := os.WriteFile(at, nil, 0o644); err != nil {
				rt.Fatal(err)
			}
		}
		for at, to := range m.Links {
			if err := os.MkdirAll(filepath.Join(set, filepath.Dir(at)), 0o755); err != nil {
				rt.Fatal(err)
			}
			if err := os.Symlink(to, filepath.Join(set, at)); err != nil {
				rt.Fatal(err)
			}
		}
		for at := range m.Links {
			if real, err := filepath.EvalSymlinks(filepath.Join(set, at)); err != nil || !strings.HasPrefix(real, set+"/") {
				rt.Fatalf("%q leads to %q, %v", at, real, err)
			}
		}
	})
	if accepted == 0 && !testing.Short() { // which tries only a few
		t.Error("none was accepted: this test sees nothing")
	}
}
