// Package house tests what the house promises of itself: who may import what,
// how narrow the units are, and that lists which must agree do.
package house

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coreos/go-systemd/v22/unit"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/status"
)

const top = "../.."

// forbidden says what a program must not link, and why.
var forbidden = []struct {
	programs []string
	imports  []string
	why      string
}{
	{[]string{"stage", "apply", "recover", "upkeep"}, []string{"net/http", "crypto/tls", "crypto/x509"},
		"root parses nothing that a network peer chooses"},
	{[]string{"stage", "apply", "recover"}, []string{"github.com/minio/minio-go/v7"},
		"root has no way to the store: a third user asks it"},
	{[]string{"stage", "apply", "recover"}, []string{"github.com/klauspost/compress/zstd", "archive/tar"},
		"a bug in a decoder must not be root's: verify unpacks"},
	{[]string{"verify"}, []string{"net/http", "github.com/minio/minio-go/v7"},
		"what parses hostile bytes has no network to send them to"},
	{[]string{"fetch"}, []string{"github.com/godbus/dbus/v5", "github.com/coreos/go-systemd/v22/dbus"},
		"what talks to the network has no words for the service manager"},
}

func TestImports(t *testing.T) {
	for _, f := range forbidden {
		t.Run(f.why, func(t *testing.T) {
			for _, program := range f.programs {
				out, err := exec.Command("go", "list", "-deps", "sluice/cmd/"+program).Output()
				if err != nil {
					t.Fatal(err)
				}
				deps := strings.Fields(string(out))
				if !slices.Contains(deps, "sluice/internal/layout") {
					t.Fatalf("%s: the list of imports is not what it should be", program)
				}
				for _, dep := range deps {
					for _, no := range f.imports {
						if dep == no || strings.HasPrefix(dep, no+"/") {
							t.Errorf("%s links %s", program, dep)
						}
					}
				}
			}
		})
	}
}

// pure packages do no I/O.
func TestPurePackages(t *testing.T) {
	for _, p := range []string{"box/graph", "box/decide", "impact", "contract", "outcome", "reason", "layout"} {
		t.Run(p, func(t *testing.T) {
			out, err := exec.Command("go", "list", "-f", `{{join .Imports " "}}`, "sluice/internal/"+p).Output()
			if err != nil {
				t.Fatal(err)
			}
			for _, dep := range strings.Fields(string(out)) {
				if p == "layout" && (dep == "os" || dep == "os/user") {
					continue // owner.go gives folders their owners
				}
				if dep == "os" || dep == "os/exec" || dep == "io/ioutil" || strings.HasPrefix(dep, "golang.org/x/sys") ||
					dep == "sluice/internal/durable" {
					t.Errorf("it imports %s", dep)
				}
			}
		})
	}
}

// mayImport has the parts of internal/ that each part may import, beside itself and the shared packages.
var mayImport = map[string][]string{
	"shared":   nil,
	"box":      nil,
	"operator": nil,
	"ui":       {"operator"},
	"server":   {"operator", "ui"},
	"migrate":  {"box", "operator"},
}

// partOf returns the part of internal/ that a package belongs to; "" if it is elsewhere.
func partOf(path string) string {
	rest, internal := strings.CutPrefix(path, "sluice/internal/")
	part, _, _ := strings.Cut(rest, "/")
	if _, named := mayImport[part]; internal && !named {
		return "shared"
	} else if internal {
		return part
	}
	return ""
}

func TestPartsKeepApart(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "sluice/internal/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line)
		part := partOf(fields[0])
		for _, dep := range fields[1:] {
			other := partOf(dep)
			crosses := other != "" && other != "shared" && other != part && !slices.Contains(mayImport[part], other)
			// A verb has no flags and prints nothing, so that every front end can use it.
			frontEnd := part == "operator" && (dep == "flag" || dep == "sluice/internal/program")
			if crosses || frontEnd {
				t.Errorf("%s imports %s: see 'Packages' in CONTRIBUTING.md", fields[0], dep)
			}
		}
	}
}

// productFiles returns the Go files of cmd/ and internal/, without tests.
func productFiles(t *testing.T) (files []string) {
	t.Helper()
	for _, pattern := range []string{"cmd/*/*.go", "internal/*/*.go", "internal/*/*/*.go"} {
		found, err := filepath.Glob(filepath.Join(top, pattern))
		if err != nil || len(found) == 0 {
			t.Fatalf("%s: %v", pattern, err)
		}
		files = append(files, found...)
	}
	return slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "_test.go") })
}

// thresholds are what `systemd-analyze security` may say of a unit, times ten. It does not see that the units of a roll
// have no /sys and can't write to /proc, so it rates them worse.
var thresholds = map[string]int{
	"sluice-fetch.service": 12, "sluice-pointer@.service": 12, "sluice-verify@.service": 8, "sluice-stage@.service": 13,
	"sluice-probe.service":  11,
	"sluice-upkeep.service": 10, "sluice-apply@.service": 20, "sluice-repair@.service": 20,
	"sluice-recover@.service": 20, "sluice-recover-boot.service": 20,
	"sluice-heal.service": 20, "sluice-heal-urgent.service": 20, "sluice-trial.service": 20,
}

func TestUnitsAreNarrow(t *testing.T) {
	units, err := filepath.Glob(filepath.Join(top, "units", "*.service"))
	units = slices.DeleteFunc(units, func(u string) bool { return strings.HasSuffix(u, backoffSuffix) }) // see TestBackoff
	if err != nil || len(units) != len(thresholds) {
		t.Fatalf("%d services, %d thresholds, %v", len(units), len(thresholds), err)
	}
	for _, u := range units {
		t.Run(filepath.Base(u), func(t *testing.T) {
			limit, known := thresholds[filepath.Base(u)]
			if !known {
				t.Fatal("it has no threshold")
			}
			narrow(t, u, limit)
		})
	}
}

func narrow(t *testing.T, unit string, limit int) {
	t.Helper()
	out, err := exec.Command("systemd-analyze", "security", "--offline=true", "--no-pager",
		fmt.Sprintf("--threshold=%d", limit), unit).CombinedOutput()
	if err != nil {
		lines := strings.Split(strings.TrimSpace(string(out)), "\n")
		t.Errorf("wider than %.1f: %s (%v)", float64(limit)/10, lines[len(lines)-1], err)
	}
}

// So are those of the servers, whose packages say where their program is.
func TestServersAreNarrow(t *testing.T) {
	units, err := filepath.Glob(filepath.Join(top, "packages", "*.service"))
	if err != nil || len(units) < 3 {
		t.Fatal(units, err)
	}
	// This one is no server: it does what root does who types `sluice enroll`.
	units = slices.DeleteFunc(units, func(u string) bool { return filepath.Base(u) == "sluice-enroll.service" })
	for _, u := range units {
		t.Run(filepath.Base(u), func(t *testing.T) {
			text, err := os.ReadFile(u)
			placed := filepath.Join(t.TempDir(), filepath.Base(u))
			if err == nil {
				err = os.WriteFile(placed, []byte(strings.ReplaceAll(string(text), "@BIN@", "/usr/bin")), 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
			narrow(t, placed, 14)
		})
	}
}

func read(t *testing.T, name string) []*unit.UnitOption {
	t.Helper()
	f, err := os.Open(filepath.Join(top, "units", name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	opts, err := unit.DeserializeOptions(f)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return opts
}

func all(opts []*unit.UnitOption, name string) string {
	var out []string
	for _, o := range opts {
		if o.Name == name {
			out = append(out, o.Value)
		}
	}
	return strings.Join(out, " ")
}

// The rules of the units that no tool checks.
func TestUnitRules(t *testing.T) {
	for name := range thresholds {
		t.Run(name, func(t *testing.T) {
			opts := read(t, name)
			execs := 0
			for _, o := range opts {
				if strings.HasPrefix(o.Name, "Exec") && o.Name != "ExecPaths" {
					execs++
				}
			}
			if execs != 1 && all(opts, "Type") == "oneshot" {
				t.Errorf("%d Exec lines: after a daemon-reload a running oneshot would take the others from the new file", execs)
			}
			// Its every timeout: EXTEND_TIMEOUT_USEC= of sd_notify(3).
			if all(opts, "User") != "" && all(opts, "Restart") == "" &&
				(strings.HasPrefix(all(opts, "Type"), "notify") || all(opts, "NotifyAccess") != "") {
				t.Error("it can speak to the manager, so whoever takes it over could extend its time, and stay for ever")
			}
			procReadOnly := slices.Contains(strings.Fields(all(opts, "ReadOnlyPaths")), "/proc")
			alone := all(opts, "PrivateUsers") == "yes" || strings.Contains(all(opts, "InaccessiblePaths"), "-/run/dbus") &&
				procReadOnly && strings.Contains(all(opts, "SystemCallFilter"), "~process_vm_writev")
			if all(opts, "ProtectKernelTunables") != "yes" && (!strings.Contains(all(opts, "InaccessiblePaths"), "/sys") ||
				!procReadOnly) {
				t.Error("it can change the kernel's settings")
			}
			if all(opts, "User") != "" && !alone {
				t.Error("whoever takes it over can write into other processes of its user, or have logind start one")
			}
			// systemd follows links there, as root.
			for path := range strings.FieldsSeq(all(opts, "ReadWritePaths")) {
				above := layout.Place(filepath.Dir(strings.ReplaceAll(strings.TrimPrefix(path, "-"), "%i", "{component}")))
				if i := slices.IndexFunc(layout.Table, func(r layout.Row) bool { return r.Place == above }); i >= 0 &&
					layout.Table[i].Owner != layout.UserRoot {
					t.Errorf("%s can put a link where ReadWritePaths=%s is", layout.Table[i].Owner, path)
				}
			}
			want := "/opt/sluice/sluice/good/bin/"
			switch {
			case all(opts, "User") != "":
				want = "/opt/sluice/sluice/current/bin/"
			case name == "sluice-trial.service":
				want = "/opt/sluice/sluice/prior/bin/"
			}
			if !strings.HasPrefix(all(opts, "ExecStart"), want) {
				t.Errorf("it runs %s, not from %s", all(opts, "ExecStart"), want)
			}
			if all(opts, "Type") == "oneshot" && !strings.Contains(name, "recover-boot") &&
				(limitsHonestStarts(opts) || all(opts, "SuccessExitStatus") != "69") {
				t.Error("a oneshot needs SuccessExitStatus=69, and no start limit that runs which go well can reach")
			}
		})
	}
	if opts := read(t, "sluice-apply@.service"); all(opts, "TimeoutStartSec") != "infinity" ||
		!strings.HasPrefix(all(opts, "OnFailure"), "sluice-recover@%i.service") {
		t.Error("sluice-apply@.service: OnFailure= and the timeout are frozen")
	}
	if strings.HasPrefix(all(read(t, "sluice-pointer@.service"), "ExecStartPre"), "-") {
		t.Error("sluice-pointer@.service: apply would not learn that it failed, and take an old answer for a new one")
	}
	if all(read(t, "sluice-pointer@.service"), "StopWhenUnneeded") != "yes" {
		t.Error("sluice-pointer@.service: the next promote would wait a minute, because the answer for the last one is there")
	}
	if opts := read(t, "sluice-stage@.service"); all(opts, "Wants") != "sluice-pointer@%i.service" ||
		all(opts, "Requires") != "" || all(opts, "RestrictAddressFamilies") != "none" {
		t.Error("sluice-stage@.service: it wants its pointer, requires nothing, and has no socket")
	}
	for _, c := range []struct {
		unit   string
		marker layout.Place
	}{{"sluice-verify@.path", layout.Fetched}, {"sluice-stage@.path", layout.Requested},
		{"sluice-apply@.path", layout.Staged}, {"sluice-repair@.path", layout.LookMark}} {
		if got, want := all(read(t, c.unit), "PathExists"),
			strings.ReplaceAll(string(c.marker), "{component}", "%i"); got != want {
			t.Errorf("%s watches %s, the layout says %s", c.unit, got, want)
		}
	}
	users, err := os.ReadFile(filepath.Join(top, "units/sysusers.d/sluice.conf"))
	if err != nil {
		t.Fatal(err)
	}
	for _, u := range []string{layout.UserFetch, layout.UserVerify, layout.UserPointer, layout.UserUpkeep,
		layout.UserProbe} {
		if !regexp.MustCompile(`(?m)^u ` + u + ` `).Match(users) {
			t.Errorf("sysusers.d makes no user %s", u)
		}
	}
	members := regexp.MustCompile(`(?m)^m (\S+) +`+layout.GroupLogs+`$`).FindAllSubmatch(users, -1)
	if len(members) != 1 || string(members[0][1]) != layout.UserFetch {
		t.Errorf("others than fetch can read logs: %q", members)
	}
}

// Directives that say what they are for by themselves.
var plain = strings.Fields("Description Documentation Type ExecStart User Group WantedBy Restart RestartSec " +
	"OnUnitActiveSec")

// Every other directive stands under a comment that says why.
func TestEveryDirectiveHasAReason(t *testing.T) {
	units, _ := filepath.Glob(filepath.Join(top, "units", "sluice-*"))
	for _, f := range units {
		data, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasPrefix(string(data), "# ") {
			t.Errorf("%s does not begin with what it is for", f)
		}
		reason, run := false, 0
		for _, line := range strings.Split(string(data), "\n") {
			name, _, directive := strings.Cut(line, "=")
			switch {
			case strings.HasPrefix(line, "#"):
				reason, run = true, 0
			case !directive:
				reason = false
			case slices.Contains(plain, name):
			case !reason:
				t.Errorf("%s: %s has no reason in front of it", filepath.Base(f), line)
			default:
				if run++; run > 8 {
					t.Errorf("%s: the reason of %s is too far away", filepath.Base(f), line)
				}
			}
		}
	}
}

// The pipeline's manifest names exactly the units that there are.
func TestManifestNamesEveryUnit(t *testing.T) {
	data, err := os.ReadFile(filepath.Join(top, "units/manifest.json"))
	if err != nil {
		t.Fatal(err)
	}
	m, err := contract.Spoken.DecodeRecipe([]byte(strings.ReplaceAll(string(data), "@VERSION@", "1")), contract.Here())
	if err != nil {
		t.Fatal(err)
	}
	named := slices.Concat(m.Units.Enable, m.Units.Inert)
	units, _ := filepath.Glob(filepath.Join(top, "units", "sluice-*"))
	for _, u := range units {
		if !slices.Contains(named, filepath.Base(u)) {
			t.Errorf("units/manifest.json does not name %s", filepath.Base(u))
		}
	}
	if len(named) != len(units) {
		t.Errorf("%d units are named, %d are there", len(named), len(units))
	}
}

// systemd itself finds nothing to say. It exits 0 on a misspelt directive, so
// that anything it says is a failure.
func TestUnitsAreWellSpelt(t *testing.T) {
	var m contract.Manifest
	m.Component = "sluice"
	units, _ := filepath.Glob(filepath.Join(top, "units", "sluice-*"))
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "units"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, u := range units {
		data, err := os.ReadFile(u)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "units", filepath.Base(u)), data, 0o644); err != nil {
			t.Fatal(err)
		}
		m.Files = append(m.Files, contract.File{Path: "units/" + filepath.Base(u)})
	}
	if _, warnings, err := bundle.Lint(t.Context(), dir, m); err != nil || len(warnings) > 0 {
		t.Errorf("%q, %v", warnings, err)
	}
}

// What is kept is text: no program that was built by chance.
func TestNoPrograms(t *testing.T) {
	out, err := exec.Command("git", "-C", top, "ls-files", "-z").Output()
	if err != nil {
		t.Skip("not a checkout: ", err)
	}
	const most = 1 << 20
	for _, name := range strings.Split(strings.Trim(string(out), "\x00"), "\x00") {
		data, err := os.ReadFile(filepath.Join(top, name))
		if err == nil && (len(data) > most || strings.HasPrefix(string(data), "\x7fELF")) {
			t.Errorf("%s has %d bytes, or is a program", name, len(data))
		}
	}
}

// The attacks of docs/threat-model.md are those that are played.
func TestAttacksArePlayed(t *testing.T) {
	src, err := os.ReadFile(filepath.Join(top, "test/hand/attack_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	docs, err := os.ReadFile(filepath.Join(top, "docs/threat-model.md"))
	if err != nil {
		t.Fatal(err)
	}
	names := func(text []byte, form string) []string {
		var out []string
		for _, m := range regexp.MustCompile(form).FindAllSubmatch(text, -1) {
			out = append(out, string(m[1]))
		}
		slices.Sort(out)
		return out
	}
	played := names(src, `(?m)^\t"([^"]+)": +func\(w \*world, m \*mallory\)`)
	told := names(docs, "`TestAttacks/([^`]+)`")
	if len(played) < 14 || !slices.Equal(played, told) {
		t.Errorf("played: %q\ntold of: %q", played, told)
	}
	tests, err := exec.Command("git", "-C", top, "grep", "-h", "^func Test", "--", "*_test.go").Output()
	if err != nil {
		t.Skip("not a checkout: ", err)
	}
	for _, name := range names(docs, "`(Test\\w+)`") {
		if !strings.Contains(string(tests), "func "+name+"(") {
			t.Errorf("docs/threat-model.md names %s, and there is no such test", name)
		}
	}
}

// Text from elsewhere is made harmless in one place, so everything is printed there.
func TestOnePlacePrints(t *testing.T) {
	raw := regexp.MustCompile(`fmt\.F?[Pp]rint\w*|os\.Std(out|err)\.Write\w*`)
	files, _ := filepath.Glob(filepath.Join(top, "cmd/*/*.go"))
	for _, f := range files {
		data, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		for i, line := range strings.Split(string(data), "\n") {
			if found := raw.FindString(line); found != "" {
				t.Errorf("%s:%d: %s: print through package program", f, i+1, found)
			}
		}
	}
}

// Every invariant stands in the code.
func TestDocsNameWhatThereIs(t *testing.T) {
	var code strings.Builder
	for _, f := range productFiles(t) {
		data, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		code.Write(data)
	}
	for i := 1; i <= 6; i++ {
		if !strings.Contains(code.String(), fmt.Sprintf("(I%d)", i)) {
			t.Errorf("no code cites I%d", i)
		}
	}
	for _, tag := range []string{"// SWITCH", "// COMMIT"} {
		if n := strings.Count(code.String(), tag); n != 1 {
			t.Errorf("%s stands %d times in the code, not once", tag, n)
		}
	}
}

// Scripts read what `sluice status -json` prints, so docs/contracts.md has every member of it.
func TestMembersOfStatusAreTold(t *testing.T) {
	docs, err := os.ReadFile(filepath.Join(top, "docs/contracts.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(docs), "\n## Status as JSON\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var told, there []string
	for _, names := range regexp.MustCompile("(?m)^\\| (`.*?`) \\|").FindAllStringSubmatch(section, -1) {
		told = append(told, strings.Split(strings.ReplaceAll(names[1], "`", ""), ", ")...)
	}
	for _, f := range slices.Concat(reflect.VisibleFields(reflect.TypeFor[status.Row]()),
		reflect.VisibleFields(reflect.TypeFor[status.Rollout]())) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
			there = append(there, name)
		}
	}
	slices.Sort(told)
	slices.Sort(there)
	if !slices.Equal(told, there) {
		t.Errorf("told of: %q\nthere:   %q", told, there)
	}
}

// maxPages is how many lines somebody reads to know what a power cut means anywhere.
const maxPages = 1000

// README names the pages to read first. They stay short.
func TestFirstPagesAreShort(t *testing.T) {
	pages := []string{"README.md", "internal/layout/layout.go", "internal/box/stage/way.go",
		"internal/box/apply/phases.go"}
	readme, err := os.ReadFile(filepath.Join(top, pages[0]))
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range pages[1:] {
		if !strings.Contains(string(readme), "("+page+")") {
			t.Errorf("README does not lead to %s", page)
		}
	}
	lines := 0
	for _, page := range append(pages, "cmd/fetch/main.go", "cmd/verify/main.go", "cmd/stage/main.go", "cmd/apply/main.go",
		"cmd/recover/main.go") {
		data, err := os.ReadFile(filepath.Join(top, page))
		if err != nil {
			t.Fatal(err)
		}
		lines += strings.Count(string(data), "\n")
	}
	if lines >= maxPages {
		t.Errorf("%d lines, the most is %d", lines, maxPages)
	}
}
