package images

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/test/box"
	"sluice/test/golden"
	"sluice/test/sample"
)

const (
	static       = "static"
	staticVolume = "/var/lib/static-volumes/data"
	staticStarts = "curl -fsS 127.0.0.1:8081/starts"
)

func staticFolder(t *testing.T) *folder {
	f := newFolder(t, static)
	f.begin(dockerArchive(f, first))
	return f
}

// The program gets what its image and its operator say, and has it again after a reboot.
func TestSettings(t *testing.T) {
	parallel(t)
	f := staticFolder(t)
	f.edit(manifest, `"data": true,`, `"data": true, "values": {"GREETING": {"default": "hello"},
		"PASSWORD": {"secret": true}, "TOKEN": {"secret": true}},`)
	f.edit(f.unit(), " run\n", ` run -env-secret PASSWORD
LoadCredential=PASSWORD:/opt/sluice/static/secrets/PASSWORD
LoadCredential=TOKEN:/opt/sluice/static/secrets/TOKEN
`)
	bundle := f.pack("")
	for _, system := range systems[:sample.Size(1, len(systems))] {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			m := enroll(t, system, static)
			m.prints(`echo y | script -qec "$sluice trust accept $signed" /dev/null >/dev/null
				$sluice status -store `+m.Store+` -json >status; grep -q box-1 status; ! grep '"new"' status`, "")
			p := m.promote(bundle)
			m.run(`$sluice set static.GREETING='from the operator' $signed -yes
				printf 'a password' | $sluice set static.PASSWORD -secret $signed -yes
				printf 'a token' | $sluice set static.TOKEN -secret $signed -yes`)
			must[contract.Result](t)(m.Ended(t.Context(), p, outcome.Applied))
			hasSettings(m)
			m.logs(static, "1.0 opens stderr")

			check(t, m.Halt())
			check(t, m.Boot(t.Context()))
			m.prints(staticStarts, "1.0\n1.0")
			hasSettings(m)
			m.hasNoDrift(static)
		})
	}
}

func hasSettings(m machine) {
	t := m.t
	t.Helper()
	program := m.program(static)
	if got := program.list("cmdline"); !slices.Equal(got, []string{"/busybox", "sh", "/serve", "8081"}) {
		t.Errorf("it runs %q", got)
	}
	program.hasVariables("KEPT=two words", "GREETING=from the operator", "PASSWORD=a password")
	for _, variable := range program.list("environ") {
		name, _, _ := strings.Cut(variable, "=")
		if !slices.Contains([]string{"PATH", "HOME", "HOSTNAME", "KEPT", "GREETING", "PASSWORD"}, name) {
			t.Errorf("it has %s", variable)
		}
	}
	if seed := program.read("cwd/seed"); seed != "from the image\n" {
		t.Errorf("its folder has the seed %q", seed)
	}
	m.prints("nsenter -m -r -S 4321 -G 8765 -t "+filepath.Base(program.dir)+" /busybox cat /run/secrets/TOKEN", "a token")

	// On the box, the image's user gets neither at its volume nor at its secrets.
	m.run("test -f " + staticVolume + "/seed")
	const asUser = "setpriv --reuid 4321 --regid 8765 --clear-groups "
	m.prints(asUser+"ls /etc/passwd; "+asUser+"find /var/lib /run -name seed -o -name TOKEN 2>/dev/null || true",
		"/etc/passwd")
}

// A box without systemd-nspawn says so before anything changes, and takes the same release once it has that.
func TestABoxWithoutNspawn(t *testing.T) {
	parallel(t)
	bundle := staticFolder(t).pack("")
	m := enroll(t, debian13, static)
	m.run("mv /usr/bin/systemd-nspawn /root/")
	result := m.ends(m.promote(bundle), outcome.Refused)
	golden.Wording(t, result.Reason)
	m.run("test ! -e /etc/systemd/system/static.service -a ! -e /opt/sluice/static/current -a ! -e " + staticVolume)
	m.run("mv /root/systemd-nspawn /usr/bin/")
	m.ends(m.promote(bundle), outcome.Applied)
}

// An image is kept to loopback, until its operator opens it.
func TestNetwork(t *testing.T) {
	parallel(t)
	f := staticFolder(t)
	closed := f.pack("")
	open := f.pack("-network host -from " + dockerArchive(f, first))
	for _, system := range systems[:sample.Size(1, len(systems))] {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			m := enroll(t, system, static)
			const address = "192.0.2.1" // in the box's own network, which leads nowhere
			network := "--net=" + m.Proc("1") + "/ns/net"
			check(t, exec.Command("nsenter", network, "ip", "address", "add", address+"/32", "dev", "lo").Run())
			m.ends(m.promote(closed), outcome.Applied)
			m.prints(staticStarts, first)
			// Packets are dropped, so there is no answer to wait for. 28 is curl's status for that.
			m.prints("curl -s --connect-timeout 2 "+address+":8081 || echo $?", "28")
			m.ends(m.promote(open, noDeltas), outcome.Applied)
			m.prints("curl -fsS "+address+":8081", first)
		})
	}
}

// Where systemd can't keep an image to loopback, it does not start.
func TestABoxThatCannotConfine(t *testing.T) {
	parallel(t)
	bundle := staticFolder(t).pack("")
	m := enrollOn(t, box.Options{System: box.Minimal}, static)
	m.ends(m.promote(bundle), outcome.RolledBack)
	m.logs(static, "-network host")
	if _, err := os.Stat(filepath.Join(m.Root, staticVolume)); err == nil {
		t.Error("it has run")
	}
}

// A container runs from the set of its release, which the box removes later. So equal files restart it, too.
func TestAVersionWithEqualFiles(t *testing.T) {
	parallel(t)
	f := staticFolder(t)
	m := enroll(t, native, static)
	starts := []string{}
	for _, version := range []string{"1.0", "1.1", "1.2"} {
		m.ends(m.promote(f.pack("-version "+version), noDeltas), outcome.Applied)
		starts = append(starts, first)
		if got := m.run(staticStarts); got != strings.Join(starts, "\n") {
			t.Fatalf("at %s it has noted the starts %q", version, got)
		}
	}
}

// After the gate, a HEALTHCHECK that fails is told to the operator, and restarts nothing.
func TestHealthAfterTheGate(t *testing.T) {
	parallel(t)
	bundle := staticFolder(t).pack("")
	m := enroll(t, native, static)
	m.ends(m.promote(bundle), outcome.Applied)
	m.shows(static, "current", isCurrent)
	m.run("touch " + staticVolume + "/ill")
	m.shows(static, "failing", func(row status.Row) bool { return strings.Contains(string(row.Reason), "HEALTHCHECK") })
	m.run("rm " + staticVolume + "/ill")
	m.shows(static, "current", isCurrent)
	m.prints(staticStarts, first)
}

// The health check does not start a program in its own place, so it keeps all of its threads.
func TestNoThreadHasMoreCapabilities(t *testing.T) {
	parallel(t)
	bundle := staticFolder(t).pack("")
	m := enroll(t, native, static)
	m.ends(m.promote(bundle), outcome.Applied)
	m.prints(`awk '/^CapBnd/ {print $2}' /proc/$(pgrep -f 'enter [i]nside-health')/task/*/status | sort -u`,
		"00000000a00405fb")
}
