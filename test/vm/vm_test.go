//go:build vm

package vm

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/box/apply"
	"sluice/internal/box/enroll"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A build is a release of hello, as somebody sees it on the box.
type build struct {
	version string
	process string // the command line of its service
	table   string // its data
}

var (
	first  = build{version: "1.0", process: "sleep infinity", table: "rows"}
	second = build{version: "2.0", process: "sleep 365d", table: "rows\nmigrated"} // see testdata/release-2
)

const table = "/var/lib/hello/table"

// The README's first box, from the package. Then the power goes while the next release runs on data that it has
// migrated. The box boots into the old release with the old data, and its next try migrates them once.
func TestReadmeAndPowerCut(t *testing.T) {
	for _, p := range platforms {
		t.Run(p.arch, func(t *testing.T) {
			m := newMachine(t, p)
			for _, commands := range readmeCommands(t, p.arch) {
				m.run(commands)
			}
			m.run("echo rows >" + table + "; chown --reference /var/lib/hello/ " + table + "; sync " + table)
			m.wantOnly(first)

			m.run("release-2")
			m.await("2.0 to run", showProcess, func(output string) bool { return output == second.process })
			m.awaitHello("the gate", func(hello enroll.ComponentView) bool {
				return hello.Journal != nil && hello.Journal.Phase == apply.Gating
			})
			m.wantOutput("cat "+table, second.table)
			m.run("sluice hold") // or the next try would begin before anybody has looked
			m.cutPower()

			m.boot()
			result := m.awaitResult(outcome.RolledBack)
			if result.Reason.Code() != reason.Interrupted {
				t.Errorf("the reason is %q, want %s", result.Reason, reason.Interrupted)
			}
			m.wantOnly(first)
			m.wantOutput("cat /var/lib/private/.hello.sluice-data/2.0@*.failed/table", second.table)
			m.awaitStatus(`interrupted`)

			m.run("touch /srv/ready; sluice resume")
			m.awaitResult(outcome.Applied)
			m.wantOnly(second)
			m.awaitStatus(`hello +2\.0 +current`)
			m.run("sluice box") // it fails if the owner has something to do
		})
	}
}

// readmeCommands returns the blocks of commands that lead to the README's first box.
func readmeCommands(t *testing.T, arch string) (blocks []string) {
	t.Helper()
	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	chapter := regexp.MustCompile(`(?s)## Two minutes to the first box.*?\n## `).Find(readme)
	for _, block := range regexp.MustCompile("(?s)```\n(.*?)```").FindAllSubmatch(chapter, -1) {
		blocks = append(blocks, strings.ReplaceAll(string(block[1]), "_amd64.deb", "_"+arch+".deb"))
	}
	if len(blocks) == 0 {
		t.Fatal("the README's commands are not where they were")
	}
	return blocks
}

const showProcess = `tr '\0' ' ' </proc/"$(systemctl show -P MainPID hello.service)"/cmdline | sed 's/ $//'`

// wantOnly checks that what the box says, its links, the unit file, the process and the data are all of one build.
func (m *machine) wantOnly(b build) {
	m.t.Helper()
	hello := m.awaitHello("the box to be at rest", func(hello enroll.ComponentView) bool { return hello.Journal == nil })
	if hello.Running != b.version || hello.Good != b.version {
		m.t.Errorf("the box says that %s runs and %s is good, want %s", hello.Running, hello.Good, b.version)
	}
	set := "/opt/sluice/hello/sets/" + b.version
	m.wantOutput("realpath /opt/sluice/hello/{current,good}", set+"\n"+set)
	m.run("cmp {/etc/systemd/system," + set + "/units}/hello.service")
	m.await(b.version+" to run", showProcess, func(output string) bool { return output == b.process })
	m.wantOutput("cat "+table, b.table)
}

func (m *machine) wantOutput(script, want string) {
	m.t.Helper()
	if got := m.run(script); got != want {
		m.t.Fatalf("got %q, want %q", got, want)
	}
}

// awaitHello waits until `sluice box` says of hello what is wanted, and returns that.
func (m *machine) awaitHello(what string, wanted func(enroll.ComponentView) bool) (hello enroll.ComponentView) {
	m.t.Helper()
	m.await(what, "sluice box -json 2>/dev/null", func(output string) bool {
		var view enroll.BoxView
		if err := json.Unmarshal([]byte(output), &view); err != nil {
			m.t.Fatalf("decoding %q: %v", output, err)
		}
		hello = view.Components["hello"]
		return wanted(hello)
	})
	return hello
}

// awaitResult waits until the promote of the second build has ended in this way.
func (m *machine) awaitResult(want outcome.Outcome) contract.Result {
	m.t.Helper()
	return *m.awaitHello("the outcome "+string(want), func(hello enroll.ComponentView) bool {
		return hello.Result != nil && string(hello.Result.Version) == second.version && hello.Result.Outcome == want
	}).Result
}

// awaitStatus waits until the operator is told what matches the pattern.
func (m *machine) awaitStatus(pattern string) {
	m.t.Helper()
	m.await("`sluice status` to say "+pattern, "sluice status -all", regexp.MustCompile(pattern).MatchString)
}
