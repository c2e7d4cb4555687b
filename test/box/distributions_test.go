package box

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/layout"
	"sluice/test/suite"
)

// The releases of Debian whose roots test/run makes.
const (
	debian11 = "bullseye" // with a bus
	debian13 = "trixie"   // without
)

func distribution(t *testing.T, name string) string {
	t.Helper()
	roots := os.Getenv("DISTRIBUTIONS")
	if roots == "" {
		t.Skip("DISTRIBUTIONS does not name the folder of the roots: `make test` does")
	}
	return filepath.Join(roots, name)
}

// openDistribution boots a release of Debian, with the package of the command in root's home.
func openDistribution(t *testing.T, name string) *Box {
	t.Helper()
	parallel(t)
	b := bootWith(t, t.Name(), Options{Distribution: distribution(t, name)})
	copyPackage(t, b, "sluice")
	return b
}

// awaits waits until a line of shell succeeds in a box.
func awaits(t *testing.T, b *Box, condition string) {
	t.Helper()
	must[bool](t)(true, Until(t.Context(), condition, RollTime, func() (bool, error) {
		_, err := b.Exec(t.Context(), "sh", "-ec", condition)
		return err == nil, err
	}))
}

// says types lines at a box, and checks what they print.
func says(t *testing.T, b *Box, lines string, want ...string) {
	t.Helper()
	out := typed(t, b, lines)
	for _, text := range want {
		if !strings.Contains(out, text) {
			t.Errorf("%s\nprints no %q:\n%s", lines, text, out)
		}
	}
}

// packLedger makes ledger.tar.zst: a service with data and a secret, which notes each start and then runs a command.
func packLedger(t *testing.T, b *Box, version int, then string) {
	t.Helper()
	for path, text := range map[string]string{
		"bin/ledger": fmt.Sprintf(`#!/bin/sh
[ "$1" != version ] || exec echo %d
echo "%[1]d $(cat "$CREDENTIALS_DIRECTORY/PASSWORD")" >>"$STATE_DIRECTORY/starts"
%s
`, version, then),
		"units/ledger.service": `[Service]
Type=exec
ExecStart=/opt/sluice/ledger/current/bin/ledger
LoadCredential=PASSWORD:/opt/sluice/ledger/secrets/PASSWORD
DynamicUser=yes
StateDirectory=ledger
[Install]
WantedBy=multi-user.target
`,
		"manifest.json": fmt.Sprintf(`{"component": "ledger", "version": "%d", "version_command": ["bin/ledger", "version"],
			"units": {"enable": ["ledger.service"], "restart": [{"unit": "ledger.service"}]}, "data": true,
			"values": {"PASSWORD": {"secret": true}}, "gate": {"pass_within": "5m", "soak": "%s"}}`, version, soakOf(then)),
	} {
		must[bool](t)(true, b.Write("/root/ledger/"+path, text, modeInBundle(path)))
	}
	typed(t, b, "sluice bundle ledger -o ledger.tar.zst")
}

// staysUp ends a service that works.
const staysUp = "exec sleep infinity"

// soakOf gives a service that fails all the time that it needs for that on a busy machine.
func soakOf(then string) string {
	if then == staysUp {
		return "1s"
	}
	return "4m"
}

// live takes a fresh machine through the README's walk, a bad release, a secret, data that goes back and a repair.
func live(t *testing.T, b *Box) {
	t.Helper()
	_, walk := readmeWalk(t)
	if out := typed(t, b, "("+walk+") </dev/null"); !regexp.MustCompile(`hello +1\.0 +current`).MatchString(out) {
		t.Fatalf("the box does not run hello 1.0: %s", out)
	}

	says(t, b, `sed -i 's/1\.0/1.1/; s/^exec sleep.*/echo my last words; exit 3/' hello-bundle/{manifest.json,bin/hello}
		sed -i '1s/{/{"gate": {"soak": "4m"},/' hello-bundle/manifest.json # see soakOf
		echo y | script -qec 'sluice trust accept' /dev/null
		sluice bundle hello-bundle -o hello.tar.zst
		sluice update -file hello.tar.zst -yes -wait || echo it has failed
		sluice why "$(uname -n | tr A-Z a-z)" 2>&1 || true
		systemctl is-active hello; readlink /opt/sluice/hello/current`,
		"it has failed", "exit status 3", "my last words", "sets/1.0")

	packLedger(t, b, 1, staysUp)
	typed(t, b, `sluice update -file ledger.tar.zst -yes
		sluice set ledger=stable -yes
		printf secret | sluice set ledger.PASSWORD -secret -yes`)
	awaits(t, b, "test -e /opt/sluice/ledger/good && grep -x '1 secret' /var/lib/ledger/starts")

	packLedger(t, b, 2, "exit 3")
	says(t, b, "sluice update -file ledger.tar.zst -yes -wait || echo it has failed", "it has failed")
	awaits(t, b, `test "$(cat /var/lib/ledger/starts)" = "$(printf '1 secret\n1 secret')"
		grep -x '2 secret' /var/lib/private/.ledger.sluice-data/*.failed/starts`)

	typed(t, b, "rm /etc/systemd/system/hello.service")
	awaits(t, b, "test -e /etc/systemd/system/hello.service && systemctl is-active hello")
}

// hasNoFaults checks that systemd has been able to set up every unit of Sluice.
func hasNoFaults(t *testing.T, b *Box) {
	t.Helper()
	// SD_MESSAGE_SPAWN_FAILED of sd-messages.h.
	const spawnFailed = "MESSAGE_ID=641257651c1b4ec9a8624d7a40a9e1e7"
	if out := typed(t, b, "journalctl --sync; journalctl -q -b -o cat "+spawnFailed); out != "" {
		t.Error(out)
	}
}

// fetchGetsAnyIdentityFile checks that fetch can read a file of the identity that no unit names, and verify, which is
// in its group, can't.
func fetchGetsAnyIdentityFile(t *testing.T, b *Box) {
	t.Helper()
	says(t, b, `install -m 0600 <(echo any text) '/etc/sluice/identity/any file'; systemctl restart sluice-fetch
		pid=$(systemctl show -p MainPID --value sluice-fetch)
		file="$(tr '\0' '\n' </proc/$pid/environ | sed -n 's/^CREDENTIALS_DIRECTORY=//p')/identity_any file"
		as() { nsenter -m -t $pid -S $(id -u $1) -G $(id -g sluice-fetch) /opt/sluice/sluice/cat "$file"; }
		cp /bin/cat /opt/sluice/sluice/ # fetch can run nothing from elsewhere
		as sluice-fetch; as sluice-verify || echo verify may not
		rm /opt/sluice/sluice/cat '/etc/sluice/identity/any file'`, "any text\nverify may not")
}

const fetchDropIns = "systemctl show -p DropInPaths --value sluice-fetch"

func TestDebian13WithoutBus(t *testing.T) {
	b := openDistribution(t, debian13)
	says(t, b, "systemctl --version; test ! -e /run/dbus/system_bus_socket", "systemd 257")
	live(t, b)
	hasNoFaults(t, b)
	fetchGetsAnyIdentityFile(t, b)
	if out := typed(t, b, fetchDropIns); strings.Contains(out, string(layout.FetchIdentityDropIn)) {
		t.Errorf("fetch has a drop-in that this systemd does not need: %s", out)
	}
	// It ignores no line of a sandbox: it would say so with the file and the line.
	if out := typed(t, b, `journalctl -q -o cat _PID=1 >log; sed -nE '/\/sluice-.*:[0-9]+: /p' log`); out != "" {
		t.Error(out)
	}
}

// A box of the oldest systemd also updates Sluice, and goes on when its distribution is upgraded.
func TestDebian11(t *testing.T) {
	b := openDistribution(t, debian11)
	says(t, b, "systemctl --version; systemctl start dbus", "systemd 247")
	live(t, b)
	fetchGetsAnyIdentityFile(t, b)

	// This systemd-analyze does not know all directives of Sluice's own units. It only works in a control group of
	// the box, hence systemd-run.
	for path, text := range must[map[string]string](t)(nextPipeline()) {
		must[bool](t)(true, b.Write("/root/next/"+path, text, modeInBundle(path)))
	}
	says(t, b, fmt.Sprintf(`sed -i 's/"version": %q/"version": "next", "version_text": %[1]q/' next/manifest.json
		systemd-run --quiet --pipe --same-dir sluice bundle next -o next.tar.zst 2>&1
		sluice update -file next.tar.zst -yes -wait %s`, builtVersion(t), noDeltas), "has systemd 247", "ExecPaths")
	awaits(t, b, "test $(readlink /opt/sluice/sluice/good) = sets/next")
	hasNoFaults(t, b)

	typed(t, b, "dpkg --purge sluice") // in the overlay, its folders would hide those of the next release
	upgraded := bootWith(t, t.Name()+"-upgraded", Options{Distribution: distribution(t, debian13),
		Image: must[*Image](t)(b.Save(t.Context()))})
	packLedger(t, upgraded, 3, staysUp)
	says(t, upgraded, "systemctl --version; sluice update -file ledger.tar.zst -yes -wait; "+fetchDropIns,
		"systemd 257", string(layout.FetchIdentityDropIn))
	says(t, upgraded, `sluice enroll ~/.config/sluice/default/deployment.json
		find /etc/systemd/system /run -name identity.conf -o -name sluice-identity | wc -l | sed 's/$/ left/'`, "\n0 left")
	hasNoFaults(t, upgraded)
}

// Door, console and notifier serve on the oldest systemd, and a box gets in with a token that both fetch and root's
// pointer need.
func TestServersOnDebian11(t *testing.T) {
	b := openDistribution(t, debian11)
	authority := suite.NewAuthority(t)
	cert, key := authority.Write(t.TempDir(), "server", authority.Pair("127.0.0.1"))
	for _, server := range []string{"door", "console"} {
		copyPackage(t, b, "sluice-"+server)
		at := fmt.Sprintf("/etc/sluice-%s/%[1]s", server)
		must[bool](t)(true, errors.Join(b.Copy(cert, at+".crt"), b.Copy(key, at+".key")))
	}
	must[bool](t)(true, b.Write("/root/ca.crt", string(authority.PEM), 0o644))
	url, env, _ := startS3(t, b)
	credentials := "export " + strings.Join(env, " ") + "\n"
	settings := fmt.Sprintf("printf '%%s\\n' 'SLUICE_STORE=%s' %s", url, strings.Join(env, " "))
	packs := "dpkg --install sluice*.deb\n"
	typed(t, b, packs+credentials+fmt.Sprintf(`
		sluice init -store '%s' -box-store https://127.0.0.1:8443 -components hello=stable </dev/null
		%s | tee -a /etc/sluice-door/door.conf >>/etc/sluice-notify/notify.conf
		sluice token box-1 >token
		systemctl start sluice-door
		sluice enroll ~/.config/sluice/default/deployment.json -label box-1 -token-file token -ca ca.crt`, url, settings))
	for path, text := range sleeper("hello", "1", "1s") {
		must[bool](t)(true, b.Write("/root/hello/"+path, text, modeInBundle(path)))
	}
	says(t, b, credentials+`sluice bundle hello -o hello.tar.zst; sluice update -file hello.tar.zst -yes -wait
		readlink /opt/sluice/hello/good`, "sets/1")

	says(t, b, credentials+`cp ~/.config/sluice/default/deployment.json /etc/sluice-notify/
		systemctl start sluice-notify || systemctl show -p ExecMainStatus sluice-notify
		echo 'SLUICE_EXEC="cat >>$XDG_CACHE_HOME/events"' >>/etc/sluice-notify/notify.conf
		sluice refresh hello -expires 24h
		systemctl restart sluice-notify`, "ExecMainStatus=78")
	awaits(t, b, "grep expires /var/cache/private/sluice-notify/events")

	says(t, b, `su -s /bin/sh - sluice-console -c 'mkdir store; sluice init -store file://$HOME/store </dev/null'
		systemctl start sluice-console
		curl -sSL --cacert ca.crt https://127.0.0.1:8444/`, "<html")

	hasNoFaults(t, b)
	says(t, b, `sluice leave -yes
		find /etc/systemd/system /run -name 'sluice-*.service.d' -o -name sluice-identity | wc -l | sed 's/$/ left/'`,
		"\n0 left")
}
