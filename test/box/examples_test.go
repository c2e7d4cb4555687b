package box

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/sample"
)

// An example is a folder of examples/, with its program at a version, as it is packed for a box.
type example struct {
	name, version string                                    // one that ends in broken has the program of the good one
	change        func(dir string, manifest map[string]any) // before it is packed; nil for none
}

const broken = "-broken"

// program returns the folder with what test/run has got for an example, and its version. Any will do without one.
func program(t *testing.T, name, version string) (dir, is string) {
	t.Helper()
	all, _ := filepath.Glob(filepath.Join(os.Getenv("EXAMPLES"), name+"@*"))
	if len(all) == 0 || os.Getenv("EXAMPLES") == "" {
		t.Skipf("no %s in the folder that EXAMPLES names: `make test` gets the small ones, and `make bench` all", name)
	}
	for _, dir := range all {
		if _, is, _ = strings.Cut(filepath.Base(dir), "@"); version == "" || is == version {
			return dir, is
		}
	}
	t.Fatalf("there is no %s %s in %q", name, version, all)
	return "", ""
}

// rolls packs an example by the line in examples/README.md, promotes it, and waits for its end.
func (f *Fleet) rolls(t *testing.T, e example, want outcome.Outcome) contract.Result {
	t.Helper()
	dir := filepath.Join(f.Root, Operator, "trees", e.name) // in memory
	must[struct{}](t)(struct{}{}, os.MkdirAll(dir, 0o755))
	defer os.RemoveAll(dir)
	copies := func(from string) {
		t.Helper()
		if out, err := exec.Command("cp", "-r", from+"/.", filepath.Join(dir, e.name)).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	readme := string(must[[]byte](t)(os.ReadFile("../../examples/README.md")))
	line := regexp.MustCompile(`(?m)^    (sluice bundle .*\b` + e.name + `)$`).FindStringSubmatch(readme)
	if line == nil {
		t.Fatalf("examples/README.md does not pack %s", e.name)
	}
	if strings.Contains(line[1], " -version ") {
		got, _ := program(t, e.name, strings.TrimSuffix(e.version, broken))
		copies(got)
	} else {
		line[1] += " -version " + e.version
	}
	copies("../../examples/" + e.name)

	at, manifest := filepath.Join(dir, e.name, contract.ManifestName), map[string]any{}
	must[struct{}](t)(struct{}{}, json.Unmarshal(must[[]byte](t)(os.ReadFile(at)), &manifest))
	gate, _ := manifest["gate"].(map[string]any)
	if gate == nil {
		gate = map[string]any{}
	}
	gate["pass_within"], gate["soak"], manifest["gate"] = "5m", "1s", gate // as late as a busy machine lets it
	if e.change != nil {
		e.change(filepath.Join(dir, e.name), manifest)
	}
	// To compress these two takes half a minute. The line of redis has the same form.
	quickly := (e.name == "node" || e.name == "node-red") && !sample.Exhaustive()
	if quickly {
		version := regexp.MustCompile(` -version (\S+)`).FindStringSubmatch(line[1])[1]
		manifest["version"] = strings.Replace(version, "$v", e.version, 1)
	}
	must[struct{}](t)(struct{}{}, os.WriteFile(at, must[[]byte](t)(json.Marshal(manifest)), 0o644))

	var bundle string
	if quickly {
		bundle = f.packFolder(t, e.name, filepath.Join(dir, e.name))
	} else {
		bundle = f.packByCommand(t, e.name, dir, "v="+e.version+"; "+line[1])
	}
	return must[contract.Result](t)(f.Ended(t.Context(), must[contract.Pointer](t)(f.Promote(t.Context(), bundle)), want))
}

// packByCommand makes a bundle in the box by a command line, which is typed in a folder of this machine.
func (f *Fleet) packByCommand(t *testing.T, name, dir, command string) string {
	t.Helper()
	pack := exec.CommandContext(t.Context(), "bash", "-c", command+" -o bundle.tar.zst")
	pack.Dir = dir
	bin := must[string](t)(filepath.Abs(os.Getenv("BIN")))
	pack.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
	to := Operator + "/" + name + ".tar.zst"
	must[struct{}](t)(struct{}{}, f.Copy(filepath.Join(dir, "bundle.tar.zst"), to))
	return to
}

// edit returns what changes a text in a file of an example.
func edit(t *testing.T, name, old, new string) func(string, map[string]any) {
	return func(dir string, _ map[string]any) {
		t.Helper()
		at := filepath.Join(dir, name)
		text := string(must[[]byte](t)(os.ReadFile(at)))
		if strings.Count(text, old) != 1 {
			t.Fatalf("%s has no %q, or more than one", at, old)
		}
		must[struct{}](t)(struct{}{}, os.WriteFile(at, []byte(strings.Replace(text, old, new, 1)), 0o644))
	}
}

// The real programs of examples/, each from one release to the next, on one box that has all of them. Only `make bench`
// runs those that are large.
func TestExamples(t *testing.T) {
	f := enrolledOnStock(t,
		"firewall=stable,redis=stable,node=stable,node-red=stable,site=stable,caddy=stable,pocketbase=stable")
	sh := func(t *testing.T, script string) string {
		t.Helper()
		return strings.TrimSpace(must[string](t)(f.Exec(t.Context(), "bash", "-c", "set -euo pipefail; "+script)))
	}
	is := func(t *testing.T, script, want string) {
		t.Helper()
		if got := sh(t, script); got != want {
			t.Errorf("%s: %q, want %q", script, got, want)
		}
	}

	t.Run("firewall", func(t *testing.T) {
		if _, err := exec.LookPath("nft"); err != nil {
			t.Skip("needs nftables")
		}
		const rules, config = "nft list table inet firewall", "etc/nftables.conf"
		f.rolls(t, example{"firewall", "1", nil}, outcome.Applied)
		since := sh(t, "systemctl show -P InvocationID firewall")
		f.rolls(t, example{"firewall", "2", edit(t, config, "22, 80", "22, 25, 80")}, outcome.Applied)
		is(t, rules+" | grep -o '22,.*443'", "22, 25, 80, 443")
		is(t, "systemctl show -P InvocationID firewall", since) // no moment without rules
		r := f.rolls(t, example{"firewall", "3", edit(t, config, "22, 80", "22, eighty")}, outcome.RolledBack)
		if !strings.Contains(string(r.Reason), "firewall.service: its reload") {
			t.Errorf("it ended as %s", r.Reason)
		}
		is(t, rules+" | grep -o '22,.*443'", "22, 25, 80, 443")
	})

	t.Run("redis", func(t *testing.T) {
		_, recent := program(t, "redis", "")
		old := must[[]string](t)(filepath.Glob(filepath.Join(os.Getenv("EXAMPLES"), "redis-packages", "*.deb")))
		for _, p := range old {
			must[struct{}](t)(struct{}{}, f.Copy(p, "/srv/packages/"+filepath.Base(p)))
		}
		sh(t, "dpkg -i /srv/packages/*.deb; systemctl start redis-server; redis-cli set greeting hello")
		must[struct{}](t)(struct{}{}, f.Write("/etc/sluice/redis.conf",
			"SLUICE_CHANNEL=stable\nSLUICE_ADOPT=/usr/lib/systemd/system/redis-server.service\n", 0o644))
		const runs = `readlink "/proc/$(systemctl show -P MainPID redis-server)/exe" | cut -d/ -f-4`
		is(t, runs, "/usr/bin/redis-check-rdb")
		f.rolls(t, example{"redis", recent, nil}, outcome.Applied)
		is(t, runs, "/opt/sluice/redis")
		is(t, "redis-cli get greeting", "hello")
		sh(t, "dpkg -P redis-server")
		must[struct{}](t)(struct{}{}, Until(t.Context(), "redis without its package", RollTime, func() (bool, error) {
			out, err := f.Exec(t.Context(), "redis-cli", "get", "greeting")
			return strings.TrimSpace(out) == "hello", errors.Join(err, errors.New(out))
		}))
	})

	t.Run("node-red", func(t *testing.T) {
		const runs = `"/proc/$(systemctl show -P MainPID node-red)/exe" --version`
		const serves = "curl -sSf http://127.0.0.1:1880/settings | grep -o '\"version\":\"[^\"]*'"
		f.rolls(t, example{"node", "24.23.0", nil}, outcome.Applied)
		f.rolls(t, example{"node-red", "4.1.15", nil}, outcome.Applied)
		is(t, serves, `"version":"4.1.15`)
		t.Run("next", func(t *testing.T) {
			f.rolls(t, example{"node-red", "4.1.18", nil}, outcome.Applied)
			is(t, serves, `"version":"4.1.18`)
			is(t, runs, "v24.23.0")
			f.rolls(t, example{"node", "24.24.0", nil}, outcome.Applied)
			is(t, runs, "v24.24.0")
		})
	})

	t.Run("caddy", func(t *testing.T) {
		program(t, "caddy", "v2.11.9")
		const index, serves = "share/www/index.html", "curl -sSf http://127.0.0.1/ | grep -o '<h1>.*</h1>'"
		f.rolls(t, example{"site", "1", nil}, outcome.Applied)
		f.rolls(t, example{"caddy", "v2.11.8", nil}, outcome.Applied)
		is(t, serves, "<h1>Hello</h1>")
		f.rolls(t, example{"caddy", "v2.11.9", nil}, outcome.Applied)
		pid := sh(t, "systemctl show -P MainPID caddy")
		f.rolls(t, example{"site", "2", edit(t, index, "<h1>Hello", "<h1>Hello again")}, outcome.Applied)
		is(t, serves, "<h1>Hello again</h1>")
		f.rolls(t, example{"site", "3", edit(t, "etc/Caddyfile", "file_server", "fyle_server")}, outcome.RolledBack)
		is(t, serves, "<h1>Hello again</h1>")
		is(t, "systemctl show -P MainPID caddy", pid)
		is(t, `"/proc/$(systemctl show -P MainPID caddy)/exe" version | cut -d' ' -f1`, "v2.11.9")
	})

	// Release 0.23 migrates the database to what 0.22 can't read.
	t.Run("pocketbase", func(t *testing.T) {
		const old, recent = "0.22.21", "0.28.2"
		program(t, "pocketbase", recent)
		token := ""
		ask := func(how, path, body string) string {
			t.Helper()
			return sh(t, fmt.Sprintf(`curl -sS --fail-with-body -X %s -H "Authorization: %s" `+
				`-H "Content-Type: application/json" -d '%s' http://127.0.0.1:8090/api/%s`, how, token, body, path))
		}
		const person = `"password": "correct horse", "passwordConfirm": "correct horse"}`
		const login = `{"identity": "ann@example.com", "password": "correct horse"}`
		f.rolls(t, example{"pocketbase", old, nil}, outcome.Applied)
		ask("POST", "admins", `{"email": "ann@example.com", `+person)
		var admin struct{ Token string }
		must[struct{}](t)(struct{}{}, json.Unmarshal([]byte(ask("POST", "admins/auth-with-password", login)), &admin))
		token = admin.Token
		ask("POST", "collections", `{"name": "notes", "type": "base", "schema": [{"name": "text", "type": "text"}]}`)
		ask("POST", "collections/notes/records", `{"text": "buy milk"}`)
		ask("POST", "collections/users/records", `{"username": "ann", "email": "ann@example.com", `+person)
		looks := func() string {
			t.Helper()
			ask("POST", "collections/users/auth-with-password", login)
			ask("POST", "admins/auth-with-password", login)
			return ask("GET", "collections", "") + ask("GET", "collections/notes/records", "")
		}
		before := looks()

		r := f.rolls(t, example{"pocketbase", recent + broken, func(_ string, manifest map[string]any) {
			manifest["version_text"] = recent
			manifest["gate"] = map[string]any{"pass_within": "30s", "probes": []any{
				map[string]any{"http": "http://127.0.0.1:${PORT}/api/health", "status": 418}}}
		}}, outcome.RolledBack)
		if r.Reason.Code() != reason.Gate {
			t.Errorf("it ended as %s", r.Reason)
		}
		if after := looks(); after != before {
			t.Errorf("it had %s\nand has %s", before, after)
		}
		// It had migrated, and what it made is kept.
		sh(t, "grep -q _superusers /var/lib/private/.pocketbase.sluice-data/"+recent+broken+"@*/pb_data/data.db")

		f.rolls(t, example{"pocketbase", recent, nil}, outcome.Applied)
		must[struct{}](t)(struct{}{}, json.Unmarshal([]byte(
			ask("POST", "collections/_superusers/auth-with-password", login)), &admin))
		token = admin.Token
		ask("POST", "collections/users/auth-with-password", login)
		if got := ask("GET", "collections/notes/records", ""); !strings.Contains(got, "buy milk") {
			t.Errorf("after the update it has %s", got)
		}
	})
}
