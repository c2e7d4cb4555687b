package apply

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"sluice/internal/box/intake"
	"sluice/internal/box/stage"
	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/systemd"
)

// A folder is what somebody may have put together: mostly right, and wrong anywhere.
type folder struct {
	files map[string]string
	modes map[string]fs.FileMode
}

func anyFolder(t *rapid.T) folder {
	// pick takes the first mostly.
	pick := func(what string, of ...string) string {
		if rapid.IntRange(0, 19).Draw(t, what+"?") > 0 {
			return of[0]
		}
		return rapid.SampledFrom(of).Draw(t, what)
	}
	const bin = "/opt/sluice/edge/current/bin/"
	f := folder{map[string]string{}, map[string]fs.FileMode{}}
	add := func(path, text string, modes ...string) {
		var mode fs.FileMode
		_, err := fmt.Sscanf(pick("mode of "+path, append(modes, "0644", "0600", "0700", "0755", "0711", "0555", "0440",
			"0666")...),
			"%o", &mode)
		if err != nil {
			t.Fatal(err)
		}
		f.files[path], f.modes[path] = text, mode
	}
	add("bin/edge", "#!/bin/sh\necho edge "+pick("version", "1", "1.1", "")+"\n", "0755")
	// If it is executable it may be the probe, and nobody can know beforehand whether a probe passes.
	add("etc/edge.conf", "#!/bin/sh\n", "0644")
	service := func(name, kind string) string {
		return "[Service]\n" + pick(name+" type", kind, "", "Type=oneshot\n", "Type=exec\n", "Type=notify\n", "Type=dbus\n",
			"Type=oneshot\nRemainAfterExit=yes\n") +
			pick(name+" start", "ExecStart="+bin+"edge\n", "", "ExecStart=bin/edge\n", "ExecStart="+bin+"egde\n",
				"ExecStop="+bin+"edge\n",
				"ExecStart=/bin/true\nExecStart=/bin/true\n", "ExecStart=/bin/true\nExecStart=\nExecStart=/bin/false\n",
				"ExecStart=-/bin/true "+bin+"../etc/edge.conf\n") +
			pick(name+" restart", "", "Restart=always\n", "Restart=on-failure\n") +
			pick(name+" user", "DynamicUser=yes\n", "", "User=edge\n") +
			pick(name+" reads", "", "EnvironmentFile=/opt/sluice/edge/environment\n",
				"EnvironmentFile=-/opt/sluice/edge/environment\n",
				"EnvironmentFile=/opt/sluice/edge/current/etc/edge.conf\n", "LoadCredential=PW:/opt/sluice/edge/secrets/PW\n")
	}
	install := func(name, target string) string {
		return pick(name+" install", "[Install]\nWantedBy="+target+"\n", "", "[Install]\nAlso=job.service\n", "[Install]\n")
	}
	add("units/edge.service", service("edge", "")+install("edge", "multi-user.target"), "0644")
	lists := map[string][]string{}
	list := func(unit string, of ...string) {
		for list := range strings.FieldsSeq(pick(unit+" is in", of...)) {
			lists[list] = append(lists[list], unit)
		}
	}
	list("edge.service", "enable restart", "enable", "restart", "inert restart", "inert", "", "enable inert",
		"quiesce enable")
	for _, c := range [][2]string{{"timer", "[Timer]\nOnCalendar=daily\n"}, {"path", "[Path]\nPathExists=/x\n"},
		{"socket", "[Socket]\nListenStream=127.0.0.1:1\n"}} {
		kind, line := c[0], c[1]
		if rapid.Bool().Draw(t, "a "+kind) {
			add("units/job-"+kind+"."+kind, pick(kind+" when", line, "["+strings.ToUpper(kind[:1])+kind[1:]+"]\n",
				line+"Unit=job.service\n", line+"Accept=yes\n", line+"Service=edge.service\n")+install(kind, kind+"s.target"),
				"0644")
			list("job-"+kind+"."+kind, "enable", "inert", "enable quiesce", "restart enable", "")
			add("units/job-"+kind+".service", service(kind, "Type=oneshot\n"), "0644")
			list("job-"+kind+".service", "inert", "inert quiesce", "restart inert", "restart", "", "enable")
		}
	}
	if rapid.Bool().Draw(t, "accounts") {
		add("sysusers.d/edge.conf", pick("account", "u edge -\n", "edge\n", "u edge\n", "g edge -\n", "u édge -\n"), "0644")
	}
	if rapid.Bool().Draw(t, "folders") {
		add("tmpfiles.d/edge.conf", pick("folder", "d /run/edge 0755 root root -\n", "d run/edge\n", "/run/edge\n",
			"d+ /run/edge\n",
			"q /run/edge\n", "Y /run/edge\n"), "0644")
	}
	var restart []string
	for _, u := range lists["restart"] {
		restart = append(restart, fmt.Sprintf(`{"unit": %q}`, u))
	}
	quoted := func(list string) string { return `["` + strings.Join(lists[list], `", "`) + `"]` }
	members := []string{`"restart": [` + strings.Join(restart, ", ") + "]"}
	for _, l := range []string{"enable", "inert", "quiesce"} {
		if len(lists[l]) > 0 {
			members = append(members, fmt.Sprintf("%q: %s", l, quoted(l)))
		}
	}
	add(contract.ManifestName, `{"component": "edge", "version": "1", "version_command": ["bin/edge"], "units": {`+
		strings.Join(members, ", ")+`}, "gate": {"soak": "1ms", "probes": [`+pick("probe", "", `{"exec": ["bin/edge"]}`,
		`{"exec": ["etc/edge.conf"]}`, `{"tcp": "192.0.2.1:1"}`)+`]}`+pick("values", "",
		`, "values": {"PW": {"default": "x"}}`,
		`, "values": {"PW": {"default": "x", "pattern": "y"}}`)+"}", "0644")
	return f
}

// What `sluice bundle` takes, a box does not refuse for a reason that could have been known: neither stage,
// nor apply with systemd's own tools, nor the service manager when it loads the units.
func TestBoxesTakeWhatBundleTakes(t *testing.T) {
	path, taken := os.Getenv("PATH"), 0
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil || os.Geteuid() != 0 {
		t.Skip("it needs root and systemd's tools")
	}
	defer t.Setenv("PATH", path)
	rapid.Check(t, func(rt *rapid.T) {
		f, dir := anyFolder(rt), t.TempDir()
		b := newBox(t)
		for name, text := range f.files {
			at := filepath.Join(dir, name)
			b.must(os.MkdirAll(filepath.Dir(at), 0o755))
			b.must(os.WriteFile(at, []byte(text), 0o600))
			b.must(os.Chmod(at, f.modes[name]))
		}
		b.must(os.Setenv("PATH", "/bin/without/systemd-analyze"))
		m, err := bundle.Read(dir)
		if err == nil {
			_, err = bundle.Check(t.Context(), &systemd.Offline{}, dir, m)
		}
		b.must(os.Setenv("PATH", path))
		if err != nil {
			return
		}
		taken++
		var packed bytes.Buffer
		info, err := bundle.Pack(&packed, dir, m, nil)
		b.must(err)
		tree := filepath.Join(string(b.root), "verified/tree")
		b.must(os.MkdirAll(tree, 0o755))
		if _, err = bundle.Unpack(&durable.Disk{}, &packed, tree, contract.Artifact{SHA256: info.SHA256, Size: info.Size,
			TarSize: info.TarSize, ManifestSHA256: info.ManifestSHA256}, "edge", "1"); err != nil {
			rt.Fatalf("verify: %v", err)
		}
		tuple := b.stage("1", nil, nil)
		b.must(os.RemoveAll(b.state.Set("1")))
		in, err := intake.OpenFolder(filepath.Dir(tree))
		b.must(err)
		defer in.Close()
		build := contract.Build{Tuple: tuple, ManifestSHA256: info.ManifestSHA256}
		quiet := func(string, ...any) {}
		if _, err := stage.Copy(&durable.Disk{}, in, "tree", 0, build, b.state.Set("1"), t.TempDir(), quiet,
			func(contract.Manifest) error { return nil }); err != nil {
			rt.Fatalf("stage: %v", err)
		}
		b.must(b.state.Save(layout.StagedRecord, contract.Staged{Schema: contract.One, Build: build,
			Vouched: contract.Vouched{Trust: 1, KeyIDs: []string{}}}))
		tools := &systemd.Offline{Root: b.root}
		b.manager.OnRun = func(c systemd.Command) systemd.Output {
			if c.Argv[0] == "getent" { // `sluice bundle` says which accounts a box must have already
				return systemd.Output{}
			}
			out, err := tools.Run(context.Background(), c)
			b.must(err)
			return out
		}
		if err := b.apply(); err != nil {
			rt.Fatalf("apply: %v", err)
		}
		b.ended(tuple, outcome.Applied, "")
		args := []string{"verify", "--man=no", "--recursive-errors=no"}
		for _, u := range m.UnitFiles() {
			args = append(args, filepath.Join(dir, "units", u))
		}
		said, _ := exec.Command(analyze, args...).CombinedOutput()
		if slices.ContainsFunc([]string{"Refusing", "bad-setting", "bad unit file"}, func(s string) bool {
			return strings.Contains(string(said), s)
		}) {
			rt.Fatalf("the service manager: %s", said)
		}
	})
	t.Logf("SHOW %d folders were taken, by `sluice bundle` and by a box", taken)
	if taken == 0 {
		t.Error("no folder was taken")
	}
}
