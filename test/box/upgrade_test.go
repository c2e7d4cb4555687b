package box

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/reason"
	"sluice/test/released"
)

// upgradeSteps returns the commands of each numbered step in a section of docs/upgrading.md.
func upgradeSteps(t *testing.T, heading string) []string {
	t.Helper()
	page := string(must[[]byte](t)(os.ReadFile("../../docs/upgrading.md")))
	_, section, found := strings.Cut(page, "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	var steps []string
	for _, block := range regexp.MustCompile(`(?m)(^ {7}\S.*\n)+`).FindAllString(section, -1) {
		steps = append(steps, strings.ReplaceAll(block, "_amd64.deb", "_"+runtime.GOARCH+".deb"))
	}
	if !found || len(steps) < 3 {
		t.Fatalf("docs/upgrading.md has %d steps under %q", len(steps), heading)
	}
	return steps
}

// An upgrader is root at a terminal of a machine that plays all parts, as in the README.
type upgrader struct {
	t *testing.T
	*Fleet
}

// try runs commands. Each `sluice` has a terminal, at which somebody answers yes.
func (u upgrader) try(commands string) (string, error) {
	const terminal = `set -euo pipefail; export HOME=/root; cd
		sluice() { script -qec "sluice ${*@Q}" /dev/null <<<y; }
`
	return u.Exec(u.t.Context(), "bash", "-c", terminal+commands)
}

func (u upgrader) run(commands string) string {
	u.t.Helper()
	return must[string](u.t)(u.try(commands))
}

func (u upgrader) pid() string {
	u.t.Helper()
	pid := strings.TrimSpace(u.run("systemctl show --value -p MainPID hello"))
	if pid == "0" {
		u.t.Fatal("hello does not run")
	}
	return pid
}

// await waits until a shell condition holds.
func (u upgrader) await(condition string) {
	u.t.Helper()
	must[bool](u.t)(true, Until(u.t.Context(), condition, RollTime, func() (bool, error) {
		_, err := u.try(condition)
		return err == nil, err
	}))
}

// awaitGood waits until a roll of a component has ended on a version.
func (u upgrader) awaitGood(component contract.Component, version string) {
	u.t.Helper()
	must[bool](u.t)(true, Until(u.t.Context(), fmt.Sprint(component, " ", version), RollTime, func() (bool, error) {
		good, err := os.Readlink(filepath.Join(u.Root, "opt/sluice", string(component), "good"))
		return filepath.Base(good) == version && !u.State(component).Open(), err
	}))
}

// promoteHello has the command in PATH promote two releases, and waits for each.
func (u upgrader) promoteHello() {
	u.t.Helper()
	for _, version := range []string{"1.0", "1.1"} {
		for path, text := range sleeper("hello", version, "1s") {
			must[bool](u.t)(true, u.Write("/root/hello/"+path, text, 0o644))
		}
		u.run("[ ! -e env ] || . ./env; sluice bundle hello -o hello.tar.zst; sluice update -file hello.tar.zst -yes")
		u.awaitGood("hello", version)
	}
}

// checkUpgraded checks that the box runs today's programs and the same service, and can go back to a release from
// before the upgrade.
func (u upgrader) checkUpgraded(pid string) {
	u.t.Helper()
	version := builtVersion(u.t)
	u.awaitGood("sluice", version)
	u.await("command sluice status -check")
	if now := u.pid(); now != pid {
		u.t.Errorf("the service was restarted: process %s, and %s before", now, pid)
	}
	if out := u.run("sluice version"); !strings.Contains(out, version) {
		u.t.Errorf("the command in PATH is %s", out)
	}
	u.run("sluice rollback hello")
	u.awaitGood("hello", "1.0")
	if u.pid() == pid {
		u.t.Error("after the rollback, the service has the same process")
	}
	if failed := u.run("systemctl list-units --failed --no-legend 'sluice-*'"); failed != "" {
		u.t.Errorf("units have failed: %s", failed)
	}
}

func TestUpgradeFromSecondFormat(t *testing.T) {
	u := upgrader{t, &Fleet{Box: open(t)}}
	packages := must[[]string](t)(filepath.Glob(released.SecondFormat.Tree(t).Bin("packages/*.deb")))
	for _, file := range packages {
		must[bool](t)(true, u.Copy(file, "/root/old/"+filepath.Base(file)))
	}
	u.run(`dpkg -i old/*.deb
		mkdir -p /srv/sluice
		sluice init -store file:///srv/sluice -components hello=stable
		sluice enroll ~/.config/sluice/default/deployment.json || [ $? = 69 ] # on a busy machine, it reports late`)
	u.promoteHello()
	pid := u.pid()
	for _, name := range []string{"sluice", "sluice-console", "sluice-door"} {
		copyPackage(t, u.Box, name)
	}
	u.run(strings.Join(upgradeSteps(t, "From a235723 or later"), ""))
	for _, program := range []string{"sluice-console", "sluice-door"} {
		if out := u.run(program + " version"); !strings.Contains(out, builtVersion(t)) {
			t.Errorf("%s is %s", program, out)
		}
	}
	u.checkUpgraded(pid)
}

func TestUpgradeFromFirstFormat(t *testing.T) {
	u := upgrader{t, &Fleet{Box: open(t)}}
	old := released.FirstFormat.Tree(t)
	must[bool](t)(true, u.Copy(old.Bin("sluice"), "/usr/local/bin/sluice"))
	must[bool](t)(true, u.Copy(old.Bin("sluice_0.1.0_"+string(contract.Here())+".tar.zst"), "/root/old.tar.zst"))
	must[bool](t)(true, u.Copy(builtBundle(t), "/root/new.tar.zst"))
	const environment = "export SLUICE_STORE=file:///srv/bucket SLUICE_KEY=$PWD/operator.key\n"
	must[bool](t)(true, u.Write("/root/env", environment, 0o644))
	u.run(environment + `mkdir -p /srv/bucket
		sluice keygen -o operator
		sluice init -key operator.pub -components hello=stable -o deployment.json
		sluice update -file old.tar.zst -yes
		sluice enroll deployment.json`)

	// Today's pipeline, promoted to the old store, is put back. The box goes on updating.
	pointer := u.run(environment + "command sluice update -file new.tar.zst -yes")
	u.await(`grep -q '"rolled-back"' /opt/sluice/sluice/result.json && [ ! -e /opt/sluice/sluice/journal.json ]`)
	if result := u.run("cat /opt/sluice/sluice/result.json"); !strings.Contains(result, "'sluice migrate'") ||
		!strings.Contains(result, string(reason.Gate)+": ") {
		t.Errorf("after %s the result is %s", pointer, result)
	}
	u.promoteHello()
	pid := u.pid()

	copyPackage(t, u.Box, "sluice")
	steps := upgradeSteps(t, "From 8adb328")
	u.run(environment + steps[0] + steps[1])

	// An enroll that fails at its very end: root can read this store, and fetch in its sandbox can't.
	const state = `cd /; { find etc/sluice etc/systemd/system opt/sluice ! -type d ! -name '*lock' ! -name '*.next' \
		! -name drift.json -printf '%p %l %s\n'; cat etc/sluice/*.conf opt/sluice/*/trust/*
		systemctl list-units --plain --no-legend --state=active 'sluice-*.path' 'sluice-*.timer' sluice-fetch.service |
		cut -d' ' -f1; } | sort`
	before := u.run(state)
	out, err := u.try(`cp -a /srv/sluice /root/hidden
		sed 's|/srv/sluice|/root/hidden|' .config/sluice/default/deployment.json | command sluice enroll -`)
	if err == nil || !strings.Contains(err.Error(), "has no heartbeat") || !strings.Contains(err.Error(), "as it was") {
		t.Fatalf("enroll with a store that the box can't read: %v: %s", err, out)
	}
	if after := u.run(state); after != before {
		t.Errorf("the box was\n%s\nand is\n%s", before, after)
	}
	if reports := u.run("find /root/hidden/status -type f"); reports != "" {
		t.Errorf("the store takes the box for enrolled: %s", reports)
	}
	u.run("rm /srv/bucket/status/boxes/*; systemctl restart sluice-fetch")
	u.await(environment + "sluice-old status | grep 'hello.*current'")

	u.run(strings.Join(steps[2:], ""))
	if out, err := u.try("sluice rollback sluice"); err == nil {
		t.Errorf("a rollback leads to the old pipeline: %s", out)
	}
	u.checkUpgraded(pid)
}
