package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	sd "github.com/coreos/go-systemd/v22/dbus"

	"sluice/internal/layout"
)

// A Release is the major version of systemd. The zero value: it is not known.
type Release int

// Oldest is the oldest release that Sluice runs on: the first that has credentials.
const Oldest Release = 247

// Before reports whether r is known to be older than another release.
func (r Release) Before(other Release) bool { return r != 0 && r < other }

var firstNumber = regexp.MustCompile(`[0-9]+`)

// ParseRelease finds the release in a version as systemd or a distribution writes it, such as "systemd 252 (252.39)",
// "v255.4-1.fc40" or "257~rc1".
func ParseRelease(version string) Release {
	number, err := strconv.Atoi(firstNumber.FindString(version))
	if err != nil {
		return 0
	}
	return Release(number)
}

// ErrNotBooted says that the service manager of this machine is not systemd.
var ErrNotBooted = errors.New("this machine was not booted with systemd")

// ReleaseOf returns the release of the manager that runs, which only root may ask. Of another tree it returns the one
// that is installed there.
func ReleaseOf(ctx context.Context, root layout.Root) (Release, error) {
	if !root.Live() {
		return installedRelease(root), nil
	}
	if _, err := os.Stat("/run/systemd/system"); err != nil { // as sd_booted(3)
		return 0, ErrNotBooted
	}
	manager := &Live{}
	defer manager.Close()
	var version string
	err := manager.talk(ctx, func(c *sd.Conn) (err error) {
		version, err = c.GetManagerPropertyContext(ctx, "Version")
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("asking for the version of systemd: %w", err)
	}
	return ParseRelease(version), nil
}

// installedRelease reads the name of systemd's private library: the programs of a tree may be for another processor.
func installedRelease(root layout.Root) Release {
	for _, folder := range []string{"/usr/lib*", "/usr/lib/*", "/lib"} {
		if found, _ := filepath.Glob(root.Join(folder + "/systemd/libsystemd-shared-*.so")); len(found) > 0 {
			return ParseRelease(filepath.Base(found[0]))
		}
	}
	return 0
}
