package stage

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/reason"
)

// A pipeline that can't read the manifest of another component's build is not staged. This tree's pipeline says what
// it reads.
func TestReadsManifests(t *testing.T) {
	data, err := os.ReadFile("../../../units/manifest.json")
	if err != nil {
		t.Fatal(err)
	}
	var today struct {
		Reads map[contract.Ladder]contract.Step
	}
	if err := json.Unmarshal(data, &today); err != nil {
		t.Fatal(err)
	}
	newest := contract.Spoken[contract.ManifestLadder]
	if !slices.Contains(newest, today.Reads[contract.ManifestLadder]) {
		t.Errorf("units/manifest.json reads %v, and this build manifests of %v", today.Reads, newest)
	}
	for name, c := range map[string]struct {
		reads map[contract.Ladder]contract.Step
		runs  contract.Step
		ends  reason.Code
	}{
		"today's":                      {today.Reads, newest[0], ""},
		"a released one":               {nil, contract.Step{Major: 1, Minor: 1}, ""},
		"a released one, beside a 1.2": {nil, contract.Step{Major: 1, Minor: 2}, reason.UpgradeNeeded},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, layout.Pipeline)
			other := record.State{Root: b.state.Root, Name: "shop"}
			running := contract.Manifest{Schema: c.runs, Component: other.Name, Version: "7", Platform: contract.Any,
				Files: []contract.File{}}
			b.must(os.MkdirAll(other.Set(running.Version), 0o755))
			b.must(os.WriteFile(filepath.Join(other.Set(running.Version), contract.ManifestName),
				contract.EncodeJSON(running), 0o644))
			b.must(os.Symlink(other.Set(running.Version), other.Path(layout.Good)))
			b.promote("1", func(m *contract.Manifest) { m.Reads = c.reads })
			err := b.stage(nil)
			if staged := b.staged() == "1"; staged != (c.ends == "") || !staged && b.ends() != c.ends {
				t.Errorf("staged: %t, %v", staged, err)
			}
		})
	}
}
