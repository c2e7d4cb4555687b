package apply

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/systemd"
)

// stageRandom stages a release of any kinds of parts.
func (b *testbox) stageRandom(t *rapid.T, version string) contract.Tuple {
	has := func(what string) bool { return rapid.Bool().Draw(t, version+" has "+what) }
	const service, install = "[Service]\nExecStart=/x\n", "[Install]\nWantedBy=multi-user.target\n"
	files, own := map[string]string{}, service
	var units contract.Units
	values := map[string]contract.Value{}
	if has("a value") {
		values["PORT"] = port
		if has("a reader of it") {
			own += "EnvironmentFile=/opt/sluice/edge/environment\n"
		}
	}
	if has("a secret") {
		values["PW"] = contract.Value{Secret: true}
		own += "LoadCredential=PW:/opt/sluice/edge/secrets/PW\n"
	}
	files["units/edge.service"] = own + install
	for _, kind := range []string{"timer", "path", "socket"} {
		if !has("a " + kind) {
			continue
		}
		unit, job := "job-"+kind+"."+kind, "job-"+kind+".service"
		files["units/"+unit], files["units/"+job] = "[Install]\nWantedBy="+kind+"s.target\n", service
		units.Enable = append(units.Enable, unit)
		if kind != "socket" && has(unit+" quiesced") {
			units.Quiesce = append(units.Quiesce, unit)
		}
		switch {
		case has(job + " restarted"):
			units.Restart = append(units.Restart, contract.Restart{Unit: job})
		case has(job + " quiesced"):
			units.Quiesce = append(units.Quiesce, job)
			fallthrough
		default:
			units.Inert = append(units.Inert, job)
		}
	}
	if has("accounts") {
		files["sysusers.d/edge.conf"] = "u edge -\n"
	}
	if has("folders") {
		files["tmpfiles.d/edge.conf"] = "d /run/edge\n"
	}
	return b.stage(version, files, func(m *contract.Manifest) {
		m.Values = values
		m.Units.Enable, m.Units.Restart = append(m.Units.Enable, units.Enable...), append(m.Units.Restart, units.Restart...)
		m.Units.Inert, m.Units.Quiesce = units.Inert, units.Quiesce
	})
}

// Whatever releases have, a box gets from one to the next, back from a bad one, and rid of the last.
func TestAnyReleaseGoesAway(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b := newBox(t)
		b.must(os.WriteFile(b.root.Path(layout.SecretsKey, ""), boxKey(1), 0o600))
		b.encrypts(secretA, "a", boxKey(1))
		b.promoted("edge.PW=" + secretA.Value())
		before := b.files("/etc")
		for n := range 3 {
			tuple, want := b.stageRandom(rt, fmt.Sprint(n+1)), outcome.Applied
			b.manager.OnStart = nil
			if rapid.Bool().Draw(rt, "bad") {
				want = outcome.RolledBack
				b.manager.OnStart = func(name string, u *systemd.Unit) string {
					if to, _ := os.Readlink(b.state.Path(layout.Current)); to == "sets/"+string(tuple.Version) {
						return failing(name, u)
					}
					return systemd.JobDone
				}
			}
			err := b.apply()
			r := record.Optional[contract.Result](b.state, layout.Result)
			if r == nil || !r.Tuple.Equal(tuple) || r.Outcome != want || b.state.Open() {
				rt.Fatalf("%s of %s: %v, %+v", want, tuple.Version, err, r)
			}
		}
		b.refuse()
		if err := b.apply(); err != nil || !b.state.Removed() {
			rt.Fatalf("it does not go: %v", err)
		}
		after := b.files("/etc")
		for _, files := range []map[string]string{before, after} {
			maps.DeleteFunc(files, func(path, _ string) bool {
				return path == b.state.Path(layout.ComponentConf) || strings.HasSuffix(path, ".wants")
			})
		}
		running := slices.DeleteFunc(b.manager.Active(), func(u string) bool { return u == fullHealService })
		if !maps.Equal(before, after) || len(running) > 0 {
			rt.Fatalf("%v runs, and /etc had %v\nand has %v", running, before, after)
		}
	})
}
