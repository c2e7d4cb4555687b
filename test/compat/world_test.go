package compat

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/test/released"
	"sluice/test/tree"
)

// What a world has in its folder.
const (
	storeFolder   = "store"
	boxFolder     = "box"
	operatorHome  = "operator"
	consoleHome   = "console"
	colleagueHome = "colleague" // has only a token for the console
	doorToken     = "door.token"
	workFolder    = "work" // all that is not stored: bundles, certificates, temporary files, caches
)

const (
	label                    = "box-1"
	notes contract.Component = "notes" // the component that uses all features
)

// A world is a deployment with one box, and the programs that work on it now.
type world struct {
	t       *testing.T
	dir     string
	command programs // the operator's
	box     programs
	home    string           // in which the command runs
	oldest  released.Release // of console and door
	heir    released.Release // the oldest that will take it over
	version int              // of notes, as it was promoted last
	used    []feature        // by that version
}

func emptyWorld(t *testing.T) *world {
	w := &world{t: t, dir: tree.InMemory(t), home: operatorHome, oldest: unreleased, heir: unreleased}
	w.must(os.MkdirAll(w.path(workFolder), 0o755))
	return w
}

// newWorld has some programs make a deployment, whose box has gone through two versions of notes.
func newWorld(t *testing.T, maker programs, heir released.Release) *world {
	w := emptyWorld(t)
	w.heir = heir
	w.command = maker
	w.box = maker
	w.must(os.Mkdir(w.path(storeFolder), 0o755))
	w.sluice("init", "-store", w.storeURL(), "-components", "notes=stable")
	w.sluice("update", "-file", w.emptyPipeline(maker), "-yes")
	w.onBox("sluice", "enroll", w.operatorFile("deployment.json"), "-label", label)
	w.settle()
	w.acceptBox()
	w.write(doorToken, w.sluice("token", label), 0o600)
	w.setUpConsole(maker)
	w.advance()
	w.advance()
	return w
}

// emptyPipeline packs a pipeline that has the units and users of some programs, but not themselves: they are too large
// to be stored.
func (w *world) emptyPipeline(of programs) string {
	dir := w.path(workFolder, "pipeline")
	for _, folder := range []string{"units", "sysusers.d"} {
		tree.Copy(w.t, filepath.Join(dir, folder), filepath.Join(of.bin, "pipeline", folder))
	}
	var units []string
	for _, path := range w.glob(workFolder, "pipeline/units/*") {
		units = append(units, filepath.Base(path))
		// What a unit starts from current has to be in the bundle.
		w.replace(path, "/current/", "/good/")
	}
	w.writeJSON(workFolder+"/pipeline/manifest.json", object{"component": layout.Pipeline, "version": "0",
		"platform": contract.Any, "gate": object{"soak": "1ms"}, "units": object{"inert": units}})
	w.sluice("bundle", dir, "-o", dir+".tar.zst")
	return dir + ".tar.zst"
}

// acceptBox answers a question that is only asked at a terminal.
func (w *world) acceptBox() {
	c := w.prepare(operatorHome, "script", "-qec", filepath.Join(w.command.bin, "sluice")+" trust accept", "/dev/null")
	c.Stdin = strings.NewReader("y\n")
	w.output(c)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) path(names ...string) string { return filepath.Join(w.dir, filepath.Join(names...)) }

func (w *world) storeURL() string { return "file://" + w.path(storeFolder) }

func (w *world) operatorFile(name string) string { return w.path(operatorHome, "sluice/default", name) }

func (w *world) place(p layout.Place, c contract.Component) string {
	return layout.Root(w.path(boxFolder)).Path(p, string(c))
}

func (w *world) glob(names ...string) []string {
	w.t.Helper()
	paths, err := filepath.Glob(w.path(names...))
	w.must(err)
	return paths
}

func (w *world) read(path string) string {
	w.t.Helper()
	data, err := os.ReadFile(path)
	w.must(err)
	return string(data)
}

// payload returns the signed document that the store has under a key.
func (w *world) payload(key string) string {
	w.t.Helper()
	return string(decode[struct{ Payload []byte }](w, w.read(w.path(storeFolder, key))).Payload)
}

func (w *world) pointer(c contract.Component) contract.Pointer {
	w.t.Helper()
	p, err := contract.Spoken.DecodePointer([]byte(w.payload(contract.PointerKey(c, "stable", contract.WrittenMajor))))
	w.must(err)
	return p
}

// write writes a file, whose name is relative to the world.
func (w *world) write(name, text string, mode fs.FileMode) {
	w.t.Helper()
	w.must(os.MkdirAll(filepath.Dir(w.path(name)), 0o755))
	// A child that another test forks meanwhile would hold the file open for writing, and then nobody can execute it.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	w.must(os.WriteFile(w.path(name), []byte(text), mode))
}

type object = map[string]any

func (w *world) writeJSON(name string, value object) {
	w.t.Helper()
	data, err := json.Marshal(value)
	w.must(err)
	w.write(name, string(data), 0o644)
}

func (w *world) replace(path, old, new string) {
	w.t.Helper()
	w.must(os.WriteFile(path, []byte(strings.ReplaceAll(w.read(path), old, new)), 0))
}

// prepare returns a command that knows nothing of this machine's user.
func (w *world) prepare(home, program string, args ...string) *exec.Cmd {
	c := exec.CommandContext(w.t.Context(), program, args...)
	c.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + w.path(workFolder), "XDG_CONFIG_HOME=" + w.path(home),
		"XDG_CACHE_HOME=" + w.path(workFolder, "cache")}
	return c
}

// output runs a command that must succeed, and returns its standard output.
func (w *world) output(c *exec.Cmd) string {
	w.t.Helper()
	var stderr strings.Builder
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		w.t.Fatalf("%s: %v\n%s%s", c, err, out, &stderr)
	}
	return string(out)
}

func (w *world) prepareSluice(args ...string) *exec.Cmd {
	return w.prepare(w.home, filepath.Join(w.command.bin, "sluice"), args...)
}

// sluice runs the operator's command.
func (w *world) sluice(args ...string) string {
	w.t.Helper()
	return w.output(w.prepareSluice(args...))
}

func (w *world) prepareOnBox(program string, args ...string) *exec.Cmd {
	return w.prepare(workFolder, filepath.Join(w.box.bin, program), append(args, "-root", w.path(boxFolder))...)
}

// onBox runs a program of the box.
func (w *world) onBox(program string, args ...string) string {
	w.t.Helper()
	return w.output(w.prepareOnBox(program, args...))
}

// decode is as lenient as the program of a user would be.
func decode[T any](w *world, text string) (value T) {
	w.t.Helper()
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		w.t.Fatalf("%v: %s", err, text)
	}
	return value
}

func (w *world) expect(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Fatalf("%s is %v, want %v", what, got, want)
	}
}
