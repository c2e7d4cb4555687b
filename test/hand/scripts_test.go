package hand

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/outcome"
)

// A workstation is an operator's machine with deployments in folders.
type workstation struct {
	t   *testing.T
	dir string
	env []string
}

func newWorkstation(t *testing.T, deployments ...string) *workstation {
	d := &workstation{t: t, dir: t.TempDir()}
	for _, name := range deployments {
		d.ok("init -deployment " + name + " -store " + d.newStore(name))
	}
	return d
}

func (d *workstation) newStore(name string) string {
	if err := os.Mkdir(filepath.Join(d.dir, name), 0o755); err != nil {
		d.t.Fatal(err)
	}
	return "file://" + filepath.Join(d.dir, name)
}

// run runs sluice with some standard input.
func (d *workstation) run(line, input string) (status int, stdout, stderr string) {
	c := command(d.t, filepath.Join(d.dir, "config"), "sluice", strings.Fields(line)...)
	var out, errs strings.Builder
	c.Dir, c.Env = d.dir, append(c.Env, d.env...)
	c.Stdin, c.Stdout, c.Stderr = strings.NewReader(input), &out, &errs
	_ = c.Run() // the status says it
	return c.ProcessState.ExitCode(), out.String(), errs.String()
}

func (d *workstation) ok(line string) string {
	d.t.Helper()
	status, stdout, stderr := d.run(line, "")
	if status != 0 {
		d.t.Fatalf("sluice %s: exit status %d: %s%s", line, status, stdout, stderr)
	}
	return stdout
}

// bundle packs a release of hello, which has a secret, and returns its file.
func (d *workstation) bundle(version string) string {
	folder := filepath.Join(d.dir, "hello-"+version)
	manifest := `{"schema": "1.1", "component": "hello", "version": "` + version + `", "platform": "any",
		"values": {"PASSWORD": {"secret": true}}}`
	if err := errors.Join(os.MkdirAll(folder+"/share", 0o755), os.WriteFile(folder+"/share/text", []byte(version), 0o644),
		os.WriteFile(folder+"/manifest.json", []byte(manifest), 0o644)); err != nil {
		d.t.Fatal(err)
	}
	d.ok("bundle " + folder + " -o " + folder + ".tar.zst")
	return folder + ".tar.zst"
}

// stored returns the content of each file of a store.
func (d *workstation) stored(name string) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(filepath.Join(d.dir, name), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	})
	if err != nil {
		d.t.Fatal(err)
	}
	return files
}

// json runs a command that must print one object with a schema, and nothing else.
func (d *workstation) json(line string) (document map[string]any) {
	d.t.Helper()
	out := d.ok(line)
	err := json.Unmarshal([]byte(out), &document)
	signed, _ := document["payload"].(map[string]any)
	if err != nil || document["schema"] == nil && signed["schema"] == nil {
		d.t.Fatalf("sluice %s: %v: %s", line, err, out)
	}
	return document
}

// Each verb that changes the store has a plan that does not, and prints both as JSON.
func TestPlansAndResultsAsJSON(t *testing.T) {
	t.Parallel()
	d := newWorkstation(t)
	plansThenDoes := func(line string) {
		t.Helper()
		before := d.stored("store")
		if d.json(line + " -json -plan"); !maps.Equal(before, d.stored("store")) {
			t.Errorf("sluice %s -plan has changed the store", line)
		}
		if d.json(line + " -json"); maps.Equal(before, d.stored("store")) {
			t.Errorf("sluice %s has not changed the store", line)
		}
	}
	plansThenDoes("init -store " + d.newStore("store"))
	plansThenDoes("update -yes -file " + d.bundle("1"))
	plansThenDoes("update -yes -file " + d.bundle("2"))
	plansThenDoes("update hello -yes -from stable -channel beta")
	plansThenDoes("rollback hello -yes")
	plansThenDoes("set -yes hello=stable")
	plansThenDoes("refresh hello -expires 14d")
	plansThenDoes("token box-1")
	plansThenDoes("token box-1 -deny")
	d.json("keygen -json -o spare")
	d.json("trust add -json spare.pub")
	d.json("trust sign -json -yes trust.json")
	plansThenDoes("trust publish -yes trust.json")
	d.json("trust accept -json")
	d.json("delta make -json hello-1.tar.zst hello-2.tar.zst -o delta")
	d.json("delta info -json delta")
	d.json("delta apply -json hello-1.tar.zst delta -o again")
	d.json("set -json -yes hello=stable") // nothing changes

	users := func() int { return len(d.json("token -json")["users"].([]any)) }
	for _, step := range []struct {
		line  string
		users int
	}{{"token ann -role owner -plan", 0}, {"token ann -role owner", 1}, {"forget ann -plan", 1}, {"forget ann -yes", 0}} {
		if d.json(step.line + " -json"); users() != step.users {
			t.Errorf("after sluice %s there are %d users", step.line, users())
		}
	}
}

func TestOutcomeOfWaitingAsJSON(t *testing.T) {
	t.Parallel()
	d := newWorkstation(t, "shops")
	d.ok("update -yes -file " + d.bundle("1"))
	d.ok("update -yes -file " + d.bundle("2"))
	status, stdout, _ := d.run("rollback hello -yes -wait-json", "")
	var got struct {
		Outcomes []struct{ Version, Ending string }
	}
	if err := json.Unmarshal([]byte(stdout), &got); err != nil || status != outcome.ExitFailed ||
		fmt.Sprint(got.Outcomes) != "[{1 no-boxes}]" {
		t.Errorf("exit status %d, %v: %s", status, err, stdout)
	}
}

func TestEachOfAllDeploymentsGetsItsOwn(t *testing.T) {
	t.Parallel()
	d := newWorkstation(t, "shops", "tills")
	d.ok("update -deployment all -yes -file " + d.bundle("1"))
	d.ok("set -deployment all -yes hello=stable")
	if status, _, stderr := d.run("set -deployment all -yes -secret hello.PASSWORD", "sesame"); status != 0 {
		t.Fatal(stderr)
	}
	if status, _, stderr := d.run("status -deployment all -store "+d.newStore("pages"), ""); status != outcome.ExitUsage {
		t.Errorf("one store for all: exit status %d: %s", status, stderr)
	}
	d.ok("status -deployment all -html pages")
	d.ok("status -deployment all -fleet-metrics fleet.prom")
	for _, name := range []string{"shops", "tills"} {
		if setup := d.ok("set -deployment " + name); !strings.Contains(setup, "hello.PASSWORD") {
			t.Errorf("%s has %s", name, setup)
		}
		if page, err := os.ReadFile(filepath.Join(d.dir, "pages", name, "index.html")); !bytes.Contains(page, []byte(name)) {
			t.Errorf("%s: %v: %s", name, err, page)
		}
		if _, err := os.Stat(filepath.Join(d.dir, "fleet-"+name+".prom")); err != nil {
			t.Error(err)
		}
	}
}

// What is typed must make sense together. What is exported may be for another verb.
func TestFlagsThatDontGoTogether(t *testing.T) {
	t.Parallel()
	d := newWorkstation(t, "shops")
	file := d.bundle("1")
	d.ok("token bob -role viewer")
	d.ok("keygen -o spare")
	for _, line := range []string{"token eve -role owner -deny", "token bob -deny", "update -yes -version 1 -file " + file,
		"trust add spare.pub -only hello@beta -family trust", "token -deny", "init -components a=b -plan"} {
		if status, _, stderr := d.run(line, ""); status != outcome.ExitUsage {
			t.Errorf("sluice %s: exit status %d: %s", line, status, stderr)
		}
	}
	for line, unused := range map[string]string{"update -yes -timeout 1m -file " + file: "-timeout", "set -wait": "-wait",
		"token -role owner": "-role", "token ann -role owner -fleet acme": "-fleet"} {
		if status, _, stderr := d.run(line, ""); status != 0 || !strings.Contains(stderr, "warning: "+unused+" ") {
			t.Errorf("sluice %s: exit status %d: %s", line, status, stderr)
		}
	}
	d.env = []string{"SLUICE_VERSION=7", "SLUICE_TIMEOUT=1m", "SLUICE_PLAN=1"}
	if _, _, stderr := d.run("token box-1", ""); !strings.Contains(stderr, "SLUICE_PLAN") {
		t.Errorf("it was meant as a dry run: %s", stderr)
	}
	if status, _, stderr := d.run("update -yes -file "+file, ""); status != 0 || strings.Contains(stderr, "-timeout") {
		t.Errorf("exit status %d: %s", status, stderr)
	}
}
