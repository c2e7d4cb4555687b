package migrate

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/test/golden"
	"sluice/test/released"
	"sluice/test/tree"
)

// shared is the folder of what all tests only read.
var shared string

func TestMain(m *testing.M) {
	var err error
	if shared, err = os.MkdirTemp("", "sluice-migrate-test-"); err != nil {
		panic(err)
	}
	code := m.Run()
	os.RemoveAll(shared)
	os.Exit(code)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t testing.TB, path, text string, mode fs.FileMode) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(t, os.WriteFile(path, []byte(text), mode))
}

func read(t testing.TB, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	check(t, err)
	return string(data)
}

// command prepares a program that works in a folder, which also has its user's deployments.
func command(dir, program string, args ...string) *exec.Cmd {
	c := exec.Command(program, args...)
	c.Dir = dir
	c.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + dir, "XDG_CONFIG_HOME=" + filepath.Join(dir, "config")}
	return c
}

// pack makes a bundle of files.
func pack(t testing.TB, file string, files map[string]string) {
	t.Helper()
	dir := tree.InMemory(t)
	for path, text := range files {
		write(t, filepath.Join(dir, path), text, 0o644)
	}
	manifest, err := bundle.Read(dir)
	check(t, err)
	var packed strings.Builder
	_, err = bundle.Pack(&packed, dir, manifest, nil)
	check(t, err)
	write(t, file, packed.String(), 0o644)
}

// pipelineOf returns the files of the pipeline of a source tree, without its programs: tests run those by hand.
func pipelineOf(t testing.TB, source, version string) map[string]string {
	t.Helper()
	files := map[string]string{}
	for _, pattern := range []string{"sluice-*", "sysusers.d/*"} {
		paths, err := filepath.Glob(filepath.Join(source, "units", pattern))
		check(t, err)
		for _, path := range paths {
			name := filepath.Join(filepath.Base(filepath.Dir(path)), filepath.Base(path))
			files[name] = strings.ReplaceAll(read(t, path), "/current/", "/good/")
		}
	}
	programs := regexp.MustCompile(`"version_command": \[.*\],|, "inputs": \[.*\]`)
	manifest := programs.ReplaceAllString(read(t, filepath.Join(source, "units/manifest.json")), "")
	files["manifest.json"] = strings.NewReplacer("@VERSION@", version, `"soak": "5s"`, `"soak": "1ms"`).Replace(manifest)
	return files
}

// service is a component with one service.
func service(name, version string) map[string]string {
	return map[string]string{
		"units/" + name + ".service": "# " + version + "\n[Service]\nExecStart=/bin/sleep infinity\n[Install]\n" +
			"WantedBy=multi-user.target\n",
		"manifest.json": fmt.Sprintf(`{"component": %q, "version": %q, "gate": {"soak": "1ms"},
			"units": {"enable": ["%[1]s.service"], "restart": [{"unit": "%[1]s.service"}]}}`, name, version),
	}
}

var fixture struct {
	once    sync.Once
	made    bool
	version string // of today's programs
}

// prepare fills shared, once:
//
//	bin, share       today's programs, as a package installs them
//	old              what the programs of the first format have made: see makeOld
func prepare(t *testing.T) {
	t.Helper()
	old := released.FirstFormat.Tree(t)
	fixture.once.Do(func() {
		installToday(t)
		makeOld(t, old, filepath.Join(shared, "old"))
		fixture.made = true
	})
	if !fixture.made {
		t.Fatal("another test could not make the old deployment")
	}
}

func today(program string) string { return filepath.Join(shared, "bin", program) }

func installToday(t *testing.T) {
	for _, program := range []string{"sluice", "recover"} {
		if bin := os.Getenv("BIN"); bin != "" {
			write(t, today(program), read(t, filepath.Join(bin, program)), 0o755)
		} else if out, err := exec.Command("go", "build", "-o", today(program), "sluice/cmd/"+program).
			CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	out, err := exec.Command(today("sluice"), "version").Output()
	check(t, err)
	fixture.version = strings.Fields(string(out))[1]
	name := fmt.Sprintf("sluice_%s_%s%s", fixture.version, contract.Here(), bundle.Suffix)
	pack(t, filepath.Join(shared, "share/sluice", name), pipelineOf(t, "../..", fixture.version))
}

// makeOld has the programs of the first format make a deployment with a past. Its keys were rotated after the
// deployment file was written: daily.key signs pointers, and trust documents need both that and spare.key. The
// component sync has a name that is reserved today. Its box runs hello 1.1.
func makeOld(t *testing.T, release released.Tree, dir string) {
	check(t, os.MkdirAll(filepath.Join(dir, "store"), 0o755))
	run := func(line string) string {
		t.Helper()
		words := strings.Fields(line)
		c := command(dir, release.Bin(words[0]), words[1:]...)
		c.Env = append(c.Env, "SLUICE_STORE=file://"+filepath.Join(dir, "store"))
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
		return string(out)
	}
	promote := func(files map[string]string, flags string) {
		t.Helper()
		pack(t, filepath.Join(dir, "next.tar.zst"), files)
		run("sluice update -file next.tar.zst -yes " + flags)
	}
	for _, key := range []string{"first", "daily", "spare", "stranger"} {
		run("sluice keygen -o " + key)
	}
	run("sluice init -key first.pub -fleet shop -components hello=stable,sync=stable -o deployment.json")
	promote(pipelineOf(t, string(release), "0.0.9"), "-key first.key")
	promote(pipelineOf(t, string(release), "0.1.0"), "-key first.key")
	check(t, os.Rename(filepath.Join(dir, "next.tar.zst"), filepath.Join(dir, "pipeline.tar.zst")))
	promote(service("hello", "1.0"), "-key first.key")
	write(t, filepath.Join(dir, "replayed.json"), read(t, filepath.Join(dir, "store", helloPointer)), 0o644)
	for _, line := range []string{"add daily.pub", "add spare.pub -family trust", "remove first.pub",
		"threshold 2 -family trust", "sign trust.json -key first.key -yes", "sign trust.json -key daily.key -yes",
		"sign trust.json -key spare.key -yes", "publish trust.json -key daily.key -yes"} {
		run("sluice trust " + line)
	}
	promote(service("hello", "1.1"), "-key daily.key")
	promote(service("hello", "1.2"), "-key daily.key")
	run("sluice rollback hello -key daily.key -yes")
	promote(service("hello", "1.2"), "-key daily.key -channel canary -expires 14d")
	for path, text := range map[string]string{"share/x": "x", "manifest.json": `{"component": "sync", "version": "1",
		"gate": {"soak": "1ms"}}`} { // today's packer refuses the name
		write(t, filepath.Join(dir, "sync", path), text, 0o644)
	}
	run("sluice bundle sync -o next.tar.zst")
	run("sluice update -file next.tar.zst -yes -key daily.key")
	run("sluice door token box-1")
	root := " -root " + filepath.Join(dir, "box")
	run("sluice enroll deployment.json -label box-1" + root)
	run("fetch once" + root)
	for _, component := range []string{"hello", "sync"} {
		for _, program := range []string{"verify", "stage", "apply"} {
			run(program + " -component " + component + root)
		}
	}
	check(t, os.Mkdir(filepath.Join(dir, "other"), 0o755))
	run("sluice init -key daily.pub -o other.json -store file://" + filepath.Join(dir, "other"))
}

const helloPointer = "control/system/hello/stable.json"

// old returns the path of something that makeOld has made.
func old(name string) string { return filepath.Join(shared, "old", name) }

// An operator has a copy of the old store, an empty folder for the new one, and no deployment yet.
type operator struct {
	t   *testing.T
	dir string
}

func newOperator(t *testing.T) operator {
	t.Helper()
	prepare(t)
	o := operator{t, tree.InMemory(t)}
	out, err := exec.Command("cp", "-a", old("store"), o.path("old")).CombinedOutput() // with its modes
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	check(t, os.Mkdir(o.path("new"), 0o755))
	return o
}

func (o operator) path(parts ...string) string {
	return filepath.Join(append([]string{o.dir}, parts...)...)
}

func (o operator) deploymentFile() string { return o.path("config/sluice/default/deployment.json") }

// migration returns the command line of the migration.
func (o operator) migration() []string {
	return []string{"migrate", old("deployment.json"), "-store", "file://" + o.path("old"), "-to",
		"file://" + o.path("new"), "-key", old("daily.key"), "-key", old("spare.key"), "-yes"}
}

// run runs today's command, and returns its exit status and all that it printed.
func (o operator) run(args ...string) (int, string) {
	o.t.Helper()
	c := command(o.dir, today("sluice"), args...)
	out, err := c.CombinedOutput()
	if exit := new(exec.ExitError); !errors.As(err, &exit) {
		check(o.t, err)
	}
	return c.ProcessState.ExitCode(), string(out)
}

func (o operator) ok(args ...string) string {
	o.t.Helper()
	status, out := o.run(args...)
	if status != 0 {
		o.t.Fatalf("sluice %s: exit status %d: %s", strings.Join(args, " "), status, out)
	}
	return out
}

// promotedRow is a row of the table of pointers. It ends with an age and with who runs the test.
var promotedRow = regexp.MustCompile(`(?m)^(\w+ +\w+ +[\d.]+ +\d+)  .*$`)

// worded compares with the golden file, on whichever machine the test runs.
func worded(t *testing.T, said any) {
	t.Helper()
	if text, is := said.(string); is {
		said = promotedRow.ReplaceAllString(text, "$1 …")
	}
	golden.Wording(t, said, string(contract.Here()), "PLATFORM")
}

// contents returns the mode and content of each file and link below a folder.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	check(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		text, err := os.Readlink(path)
		if err != nil {
			text = read(t, path)
		}
		all[strings.TrimPrefix(path, dir)] = info.Mode().String() + " " + text
		return nil
	}))
	return all
}

// changed returns the paths at which two results of contents differ.
func changed(before, after map[string]string) []string {
	both := maps.Clone(before)
	maps.Copy(both, after)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(both)), func(path string) bool { return before[path] == after[path] })
}
