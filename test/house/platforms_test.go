package house

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// goFor runs the go command for a platform such as linux-arm, as the Makefile does, and returns the words it prints.
func goFor(t *testing.T, platform string, args ...string) []string {
	t.Helper()
	system, processor, _ := strings.Cut(platform, "-")
	command := exec.CommandContext(t.Context(), "go", slices.Insert(args, 1, "-trimpath")...)
	command.Dir = top
	command.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+processor, "GOARM=7")
	var complaints strings.Builder
	command.Stderr = &complaints
	out, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", platform, err, &complaints)
	}
	return strings.Fields(string(out))
}

// `go list -export` compiles into the cache and links nothing, so a second run costs no time.
func TestEverythingCompiles(t *testing.T) {
	for platform, packages := range map[string][]string{
		"linux-arm":    {"./cmd/...", "./internal/..."},
		"linux-arm64":  {"./cmd/...", "./internal/..."},
		"darwin-arm64": {"./cmd/sluice"},
	} {
		t.Run(platform, func(t *testing.T) {
			compiled := goFor(t, platform, append([]string{"list", "-export", "-f", "{{if .Export}}{{.ImportPath}}{{end}}"},
				packages...)...)
			if !slices.Contains(compiled, "sluice/cmd/sluice") {
				t.Errorf("only these are compiled: %q", compiled)
			}
		})
	}
}

// sources returns the project's files that go into some packages on a platform, with all that those import.
func sources(t *testing.T, platform string, packages ...string) []string {
	t.Helper()
	const format = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{slice $.ImportPath 7}}/{{.}} {{end}}{{end}}`
	return goFor(t, platform, append([]string{"list", "-deps", "-f", format}, packages...)...)
}

func without(all, some []string) []string {
	return slices.Sorted(slices.Values(slices.DeleteFunc(slices.Clone(all), func(s string) bool {
		return slices.Contains(some, s)
	})))
}

// No test runs on macOS. The tests on Linux count for it as long as it runs the same files.
func TestMacOSRunsTheCodeThatIsTested(t *testing.T) {
	linux, macOS := sources(t, "linux-amd64", "./cmd/sluice"), sources(t, "darwin-arm64", "./cmd/sluice")
	want := []string{
		"cmd/sluice/box_other.go",                    // says that a verb is for a box: see TestArchive
		"internal/durable/durable_other.go",          // one constant
		"internal/operator/confine/confine_other.go", // says that it can't
	}
	if got := without(macOS, linux); !slices.Equal(got, want) {
		t.Errorf("only macOS has %q, want %q: use a call that both systems have, or keep it from the operator's side",
			got, want)
	}
	for _, file := range without(linux, macOS) {
		sharedPackage := slices.ContainsFunc(macOS, func(f string) bool { return filepath.Dir(f) == filepath.Dir(file) })
		if sharedPackage && !strings.HasSuffix(file, "_linux.go") {
			t.Errorf("%s is only for Linux, and its name does not say so", file)
		}
	}
	// These compile anywhere, and then do something else than in the tests.
	differs := map[string]string{
		"runtime.GOOS":     "pass a contract.Platform, so that a test can pass that of a Mac",
		"os.UserConfigDir": "on macOS it ignores XDG_CONFIG_HOME, and has a space",
	}
	for _, file := range without(macOS, []string{"internal/contract/names.go"}) { // which has contract.Here
		syntax, err := parser.ParseFile(token.NewFileSet(), filepath.Join(top, file), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(syntax) {
			if selector, is := node.(*ast.SelectorExpr); is {
				if from, is := selector.X.(*ast.Ident); is && differs[from.Name+"."+selector.Sel.Name] != "" {
					t.Errorf("%s uses %s.%s: %s", file, from, selector.Sel, differs[from.Name+"."+selector.Sel.Name])
				}
			}
		}
	}
}

// Likewise, all processors run the same files.
func TestNoFileIsForOneProcessor(t *testing.T) {
	tested := sources(t, "linux-amd64", "./cmd/...")
	for _, platform := range []string{"linux-arm", "linux-arm64"} {
		if got := sources(t, platform, "./cmd/..."); !slices.Equal(got, tested) {
			t.Errorf("%s has %q, and lacks %q", platform, without(got, tested), without(tested, got))
		}
	}
}
