package box

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// A System is how much of this machine's operating system a box starts.
type System int

const (
	// Stock has the distribution's units, and all mounts of a container. Figures are measured on it.
	Stock System = iota
	// Minimal has only the units and mounts that Sluice needs, which saves processor time in each roll: a
	// daemon-reload announces each loaded unit to each client, and systemd reads the whole mount table for each path
	// of a sandbox. Its apt knows of no mirror's packages.
	Minimal
)

// masked is what a host may have that a Stock box does not want.
var masked = strings.Fields(`
systemd-logind.service systemd-journal-flush.service systemd-udevd.service
systemd-udev-trigger.service systemd-update-utmp.service systemd-remount-fs.service
systemd-timesyncd.service dev-hugepages.mount dev-mqueue.mount sys-fs-fuse-connections.mount
systemd-pstore.service systemd-sysctl.service systemd-modules-load.service
systemd-random-seed.service systemd-firstboot.service systemd-machine-id-commit.service
systemd-binfmt.service systemd-hwdb-update.service systemd-ask-password-console.path
systemd-ask-password-wall.path getty.target`)

// minimalUnits is what a Minimal box has of the distribution's unit folder.
var minimalUnits = strings.Fields(`
local-fs.target sysinit.target sockets.target timers.target paths.target basic.target multi-user.target
network-pre.target network.target network-online.target
shutdown.target umount.target final.target halt.target systemd-halt.service poweroff.target systemd-poweroff.service
systemd-journald.service sysinit.target.wants/systemd-journald.service
systemd-journald.socket sockets.target.wants/systemd-journald.socket
systemd-journald-dev-log.socket sockets.target.wants/systemd-journald-dev-log.socket
systemd-sysusers.service sysinit.target.wants/systemd-sysusers.service
systemd-tmpfiles-setup.service sysinit.target.wants/systemd-tmpfiles-setup.service
systemd-tmpfiles-clean.service systemd-tmpfiles-clean.timer timers.target.wants/systemd-tmpfiles-clean.timer
dbus.service multi-user.target.wants/dbus.service dbus.socket sockets.target.wants/dbus.socket`)

// install writes what a box has in place of this machine's files into the upper layer of its overlay.
func (s System) install(upper string) error {
	lib, err := filepath.EvalSymlinks("/lib/systemd") // a layer hides a link, and does not follow it
	if err != nil {
		return err
	}
	enabled := filepath.Join(upper, "etc/systemd/system")
	if err := errors.Join(hide(enabled), hide(filepath.Join(upper, lib, "system-generators"))); err != nil {
		return err
	}
	if err := os.Symlink("/lib/systemd/system/multi-user.target", filepath.Join(enabled, "default.target")); err != nil {
		return err
	}
	if s == Minimal {
		// apt reads the lists of the mirrors anew each time, for seconds.
		return errors.Join(installMinimalUnits(filepath.Join(lib, "system"), upper),
			hide(filepath.Join(upper, "var/lib/apt/lists")))
	}
	return maskUnits(upper)
}

// maskUnits masks what a Stock box does not want.
func maskUnits(upper string) error {
	enabled := filepath.Join(upper, "etc/systemd/system")
	if err := os.MkdirAll(enabled, 0o755); err != nil {
		return err
	}
	for _, unit := range masked {
		if err := os.Symlink(os.DevNull, filepath.Join(enabled, unit)); err != nil {
			return err
		}
	}
	return nil
}

// hide makes a folder of the upper layer through which nothing of this machine's is seen.
func hide(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return unix.Setxattr(dir, "trusted.overlay.opaque", []byte("y"), 0)
}

func installMinimalUnits(units, upper string) error {
	if err := hide(filepath.Join(upper, units)); err != nil {
		return err
	}
	for _, name := range minimalUnits {
		err := copyUnit(filepath.Join(units, name), filepath.Join(upper, units, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // another systemd may do without it
			return err
		}
	}
	return nil
}

// copyUnit copies a unit file, or a link to one.
func copyUnit(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	if target, err := os.Readlink(from); err == nil {
		return os.Symlink(target, to)
	}
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, text, 0o644)
}

// nspawn returns how a container's command line begins. The container lives in the network namespace at a path, or
// in a new one if that is "", and may change it.
func (s System) nspawn(netns string) []string {
	if s == Stock {
		if netns == "" {
			return []string{"systemd-nspawn", "--private-network"}
		}
		return []string{"systemd-nspawn", "--network-namespace-path=" + netns, "--capability=CAP_NET_ADMIN"}
	}
	// If it sets up the network itself, nspawn makes /sys of seven mounts. The old control groups are ten more.
	network := []string{"unshare", "--net"}
	if netns != "" {
		network = []string{"nsenter", "--net=" + netns}
	}
	// The box's systemd would set this, and can't from there. With the kernel's 10, programs wait for journald.
	const script = `echo 512 >/proc/sys/net/unix/max_dgram_qlen &&
		SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --capability=CAP_NET_ADMIN "$@"`
	return append(network, "sh", "-c", script, "sh")
}
