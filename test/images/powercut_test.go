package images

import (
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/test/sample"
)

// The power goes in each phase of a roll. The box ends on one build: its set, its container and its data.
func TestPowerCutInEachPhase(t *testing.T) {
	parallel(t)
	f := staticFolder(t)
	bundles := map[string]string{first: f.pack("")}
	bundles[second] = f.pack("-from " + dockerArchive(f, second))
	bundles[broken] = f.packBroken(dockerArchive(f, broken))
	for _, c := range []struct {
		phase   contract.Phase
		sampled bool
		release string // that it takes to come there
		ends    outcome.Outcome
		starts  string // that the volume knows of then
	}{
		{"opening", false, second, outcome.RolledBack, "1.0 1.0"},
		{"converging", false, second, outcome.RolledBack, "1.0 1.0"},
		{"gating", true, second, outcome.RolledBack, "1.0 1.0"},
		{"gated", true, second, outcome.Applied, "1.0 2.0 2.0"},
		{"reverting", false, broken, outcome.RolledBack, "1.0 1.0"},
		{"reverted", false, broken, outcome.RolledBack, "1.0 1.0 1.0"},
	} {
		if !c.sampled && !sample.Exhaustive() {
			continue
		}
		t.Run(string(c.phase), func(t *testing.T) {
			t.Parallel()
			m := enroll(t, native, static)
			m.ends(m.promote(bundles[first]), outcome.Applied)
			var p contract.Pointer
			check(t, m.StopApply(t.Context(), static, c.phase, func() { p = m.promote(bundles[c.release], noDeltas) }))
			if c.phase == "gating" {
				m.prints(staticStarts, "1.0\n2.0") // so there is data to put back
			}
			m.run("$sluice hold") // it is not tried again while it is looked at
			check(t, m.Cut())
			check(t, m.Boot(t.Context()))
			m.ends(p, c.ends)
			starts := strings.Fields(c.starts)
			m.prints(staticStarts, strings.Join(starts, "\n"))
			m.runsOnly(starts[len(starts)-1])
		})
	}
}

// runsOnly checks that record, links, files and the container are of one release of static.
func (m machine) runsOnly(release string) {
	m.t.Helper()
	state := m.State(static)
	applied, _, err := record.Load[contract.Applied](state, layout.Applied)
	if err != nil || string(applied.Version) != release || state.Open() {
		m.t.Fatalf("applied is %s, with a journal: %v: %v", applied.Version, state.Open(), err)
	}
	must[contract.Manifest](m.t)(record.CheckSet(state.Set(applied.Version), applied.ManifestSHA256))
	set := "/opt/sluice/static/sets/" + release
	m.prints("cd /opt/sluice/static; realpath current good /proc/$(systemctl show -p MainPID --value static)/exe",
		set+"\n"+set+"\n"+set+"/lib/image/enter")
	if got := m.program(static).read("root/release"); got != release+"\n" {
		m.t.Errorf("the container has the files of %q", got)
	}
}
