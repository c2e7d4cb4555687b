package box

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// lacks returns an error unless a command has failed, and said all of these texts.
func lacks(failure error, want []string) error {
	if failure == nil {
		return fmt.Errorf("it has succeeded, and should have said %q", want)
	}
	said := strings.Join(strings.Fields(failure.Error()), " ") // its lines may be wrapped
	for _, text := range want {
		if !strings.Contains(said, text) {
			return fmt.Errorf("no %q in: %s", text, said)
		}
	}
	return nil
}

// tells checks that a command of Sluice has failed, and what it has said.
func tells(t *testing.T, failure error, want ...string) {
	t.Helper()
	must[bool](t)(true, lacks(failure, want))
}

// boxTells waits until `sluice box` tells a user something. The box starts its units again now and then, and for that
// moment they have not failed.
func boxTells(t *testing.T, b *Box, user string, want ...string) {
	t.Helper()
	must[bool](t)(true, Until(t.Context(), "sluice box to explain", RollTime, func() (bool, error) {
		_, failure := b.Exec(t.Context(), "setpriv", "--reuid="+user, "--regid=nogroup", "--clear-groups",
			Operator+"/sluice", "box")
		err := lacks(failure, want)
		return err == nil, err
	}))
}

// What keeps a machine from being a box, or a unit from starting, is told in words that its owner can act on.
func TestUnitsThatCantStartAreExplained(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *Box{
		"this machine": open,
		debian11:       func(t *testing.T) *Box { return openDistribution(t, debian11) },
	} {
		t.Run(strings.ReplaceAll(name, " ", "-"), func(t *testing.T) {
			b, ctx := open(t), t.Context()
			f := must[*Fleet](t)(NewFleet(ctx, b, os.Getenv("BIN"), Bucket, usualComponents))
			dropIn := func(unit, line string) {
				t.Helper()
				typed(t, b, "d=/run/systemd/system/"+unit+".service.d; mkdir -p $d; printf '[Service]\\n"+line+
					"\\n' >$d/owner.conf; systemctl daemon-reload")
			}

			_, err := b.Exec(ctx, "systemd-run", "--quiet", "--pipe", "--wait", "-p", "SystemCallFilter=~renameat2", "-p",
				"SystemCallErrorNumber=ENOSYS", Operator+"/sluice", "enroll", Operator+"/deployment.json")
			tells(t, err, "renameat2", "Linux 3.15", "Linux "+strings.TrimSpace(typed(t, b, "uname -r")))
			typed(t, b, "test ! -e /etc/sluice -a ! -e /opt/sluice")

			dropIn("sluice-fetch", "ReadWritePaths=/srv/later")
			tells(t, f.Enroll(ctx, "-label", "box-1"), "sluice-fetch.service", "226/NAMESPACE",
				"Failed to set up mount namespacing", "ReadWritePaths=/srv/later")
			typed(t, b, "mkdir /srv/later")
			must[bool](t)(true, f.Enroll(ctx, "-label", "box-1"))

			dropIn("sluice-pointer@", "User=later")
			dropIn("sluice-verify@", "EnvironmentFile=/srv/later/environment")
			dropIn("sluice-upkeep", `RestartSec=1h\nLoadCredential=more:/srv/later/more`)
			dropIn("sluice-fetch", `RestartSec=1h\nWorkingDirectory=/srv/later/folder`)
			typed(t, b, "for u in verify@edge pointer@edge upkeep fetch; do systemctl restart sluice-$u || true; done")
			boxTells(t, b, "root", "sluice-upkeep.service", "243/CREDENTIALS", "Failed to set up credentials",
				"LoadCredential=more:/srv/later/more", "sluice-pointer@edge.service", "217/USER", "User=later",
				"sluice-verify@edge.service", "Failed to load environment files",
				"EnvironmentFile=/srv/later/environment")
			boxTells(t, b, "nobody", "243/CREDENTIALS", "LoadCredential=more:/srv/later/more",
				"journalctl -u sluice-upkeep.service")
			tells(t, f.Enroll(ctx), "sluice-fetch.service", "Changing to the requested working directory failed",
				"WorkingDirectory=/srv/later/folder")
			typed(t, b, "mkdir /srv/later/folder")
			must[bool](t)(true, f.Enroll(ctx))
		})
	}
}
