package life

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/test/box"
)

//go:embed testdata/server.py
var serverProgram string

// A world is the real fleet, as one of its operators has it before them. They both work on this machine.
type world struct {
	*testing.T
	bin      string // the folder of the programs
	folder   string // in which commands run. It has the bundles, and a home for each operator
	operator person
	boxes    map[string]*box.Box
	rejected map[string]map[mark]bool // by label
	winners  map[mark]mark            // of each greeting that has won a contest, what the model calls it
}

// as returns the same world, in which another operator gives the commands.
func (w world) as(operator person) *world {
	w.operator = operator
	return &w
}

func (w *world) home() string { return filepath.Join(w.folder, string(w.operator)) }

// keyFile returns the path of a key that lies where `sluice init` and `sluice join` put theirs.
func (w *world) keyFile(name string) string {
	return filepath.Join(w.home(), ".config/sluice/default", name)
}

// newWorld makes the fleet that newModel describes.
func newWorld(t *testing.T) *world {
	if err := box.Needs(); err != nil {
		t.Skip(err)
	}
	if os.Getenv("BIN") == "" {
		t.Skip("BIN does not name the folder of the programs: `make test` does")
	}
	w := &world{T: t, bin: os.Getenv("BIN"), folder: t.TempDir(), operator: founder, boxes: map[string]*box.Box{},
		rejected: map[string]map[mark]bool{}, winners: map[mark]mark{}}
	for _, operator := range operators {
		w.check(os.Mkdir(w.as(operator).home(), 0o700))
	}

	// fetch sees no folder below /tmp or /var/tmp.
	store, err := os.MkdirTemp("/run", "sluice-life-")
	w.check(err)
	t.Cleanup(func() { w.check(os.RemoveAll(store)) })
	w.check(os.Chmod(store, 0o755))

	pipelines, err := filepath.Glob(filepath.Join(w.bin, "sluice_*.tar.zst"))
	if len(pipelines) != 1 {
		t.Fatalf("%d pipeline bundles in %q, want one: %v", len(pipelines), w.bin, err)
	}
	w.must("init", "-store", "file://"+store, "-components", web.name+"=stable", "-o", "deployment.json")
	w.must("update", "-file", pipelines[0], "-spread", "0s", "-yes")
	for c, ch := range newModel().channels {
		if first := ch.current().release; c != setups {
			w.pack(first)
			w.must("update", "-file", first.file(), "-spread", "0s", "-yes")
		}
	}
	w.admitColleague()
	for _, label := range labels {
		w.enroll(label, store)
	}
	w.accept()
	return w
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) enroll(label, store string) {
	folder := fmt.Sprintf("/var/tmp/sluice-%d-life-%s", os.Getpid(), label)
	b, err := box.Options{System: box.Minimal, Shared: store}.New(w.Context(), folder)
	w.check(err)
	w.boxes[label] = b
	w.rejected[label] = map[mark]bool{}
	w.Cleanup(func() {
		if w.Failed() {
			log, _ := b.Exec(context.Background(), "journalctl", "--no-pager", "-q", "-o", "short-precise", "-n", "100")
			w.Logf("the journal of %s:\n%s", label, log)
		}
		if err := b.Remove(); err != nil {
			w.Error(err)
		}
	})
	w.check(b.Copy(filepath.Join(w.bin, "sluice"), "/srv/sluice"))
	w.check(b.Copy(filepath.Join(w.folder, "deployment.json"), "/srv/deployment.json"))
	w.shell(label, "/srv/sluice enroll /srv/deployment.json -label "+label+
		" && echo SLUICE_POLL=500ms >>/etc/sluice/box.conf && systemctl restart sluice-fetch")
}

// accept accepts all boxes, which takes a person at a terminal.
func (w *world) accept() {
	c := w.command("script", "-qec", filepath.Join(w.bin, "sluice")+" trust accept", os.DevNull)
	c.Stdin = strings.NewReader("y\n")
	if out, err := c.CombinedOutput(); err != nil {
		w.Fatalf("accepting the boxes: %v: %s", err, out)
	}
}

// shell runs a script on a box.
func (w *world) shell(label, script string) {
	w.Helper()
	_, err := w.boxes[label].Exec(w.Context(), "sh", "-c", script)
	w.check(err)
}

// command returns a command of the operator.
func (w *world) command(program string, args ...string) *exec.Cmd {
	c := exec.CommandContext(w.Context(), program, args...)
	c.Dir = w.folder
	c.Env = []string{"HOME=" + w.home(), "PATH=" + os.Getenv("PATH")}
	return c
}

// An answer is how a run of the command has ended.
type answer struct {
	args           []string
	status         int
	stdout, stderr string
}

func (a answer) String() string {
	return fmt.Sprintf("sluice %s exits with %d:\n%s%s", strings.Join(a.args, " "), a.status, a.stdout, a.stderr)
}

// sluice runs the operator's command.
func (w *world) sluice(input string, args ...string) answer {
	w.Helper()
	var stdout, stderr bytes.Buffer
	c := w.command(filepath.Join(w.bin, "sluice"), args...)
	c.Stdin = strings.NewReader(input)
	c.Stdout = &stdout
	c.Stderr = &stderr
	var exit *exec.ExitError
	if err := c.Run(); !errors.As(err, &exit) {
		w.check(err)
	}
	return w.withoutSecret(answer{args, c.ProcessState.ExitCode(), stdout.String(), stderr.String()})
}

// withoutSecret ends the test if a command has printed a secret, whatever it was asked.
func (w *world) withoutSecret(a answer) answer {
	w.Helper()
	if strings.Contains(a.stdout+a.stderr, secretPrefix) {
		w.Fatalf("a secret is printed: %s", a)
	}
	return a
}

// must runs a command that has to succeed, and returns what it prints.
func (w *world) must(args ...string) string {
	w.Helper()
	a := w.sluice("", args...)
	if a.status != 0 {
		w.Fatal(a)
	}
	return a.stdout
}

// reject writes the file from which servers learn what their box rejects.
func (w *world) reject(r rejection) {
	marks := w.rejected[r.label]
	marks[r.mark] = true
	if r.revoked {
		delete(marks, r.mark)
	}
	var text strings.Builder
	for _, m := range slices.Sorted(maps.Keys(marks)) {
		fmt.Fprintln(&text, m)
	}
	w.check(w.boxes[r.label].Write("/etc/life-rejected", text.String(), 0o644))
}

// file is the name of a release's bundle.
func (r *release) file() string { return r.component.name + "-" + r.version + ".tar.zst" }

// pack makes the bundle of a release.
func (w *world) pack(r *release) {
	tree := filepath.Join(w.folder, r.component.name+"-"+r.version)
	for name, text := range r.files() {
		w.check(os.MkdirAll(filepath.Dir(filepath.Join(tree, name)), 0o755))
		w.check(os.WriteFile(filepath.Join(tree, name), []byte(text), 0o644))
	}
	w.must("bundle", tree, "-o", r.file())
}

// taskFile is where a worker copies its task when it starts.
func (c *component) taskFile() string { return "/var/lib/" + c.unit + ".task" }

func (r *release) files() map[string]string {
	c := r.component
	credential, secret := "", ""
	if c.secret {
		credential = "LoadCredential=PASSWORD:/opt/sluice/" + c.name + "/secrets/PASSWORD"
		secret = `, "PASSWORD": {"secret": true}`
	}
	fill := strings.NewReplacer("@NAME@", c.name, "@VERSION@", r.version, "@PORT@", fmt.Sprint(c.port),
		"@SERVER@", c.server(), "@WORKER@", c.worker(), "@TASK@", c.taskFile(), "@GREETING@", defaultGreeting,
		"@CREDENTIAL@", credential, "@SECRET@", secret).Replace
	return map[string]string{
		"share/server.py":      serverProgram,
		"share/program":        string(r.program),
		"share/task":           string(r.task),
		"etc/conf.d/site.conf": string(r.config),
		"units/" + c.server():  fill(serverUnit),
		"units/" + c.worker():  fill(workerUnit),
		"manifest.json":        fill(manifest),
	}
}

const serverUnit = `[Service]
Type=notify
ExecStart=/usr/bin/python3 -IS /opt/sluice/@NAME@/current/share/server.py @PORT@
ExecReload=/usr/bin/curl -sSf -o /dev/null http://127.0.0.1:@PORT@/reload
EnvironmentFile=/opt/sluice/@NAME@/environment
@CREDENTIAL@

[Install]
WantedBy=multi-user.target
`

const workerUnit = `[Service]
Type=exec
ExecStartPre=/bin/cp /opt/sluice/@NAME@/current/share/task @TASK@
ExecStart=/bin/sleep infinity

[Install]
WantedBy=multi-user.target
`

const manifest = `{
  "component": "@NAME@",
  "version": "@VERSION@",
  "platform": "any",
  "units": {
    "enable": ["@SERVER@", "@WORKER@"],
    "restart": [
      {"unit": "@SERVER@", "inputs": ["share/server.py", "share/program"], "reload": ["etc/conf.d"]},
      {"unit": "@WORKER@", "inputs": ["share/task"]}
    ]
  },
  "values": {"GREETING": {"default": "@GREETING@"}@SECRET@},
  "gate": {"pass_within": "5m", "soak": "200ms",
    "probes": [{"http": "http://127.0.0.1:@PORT@/", "unit": "@SERVER@"}]}
}
`
