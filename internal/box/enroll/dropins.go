package enroll

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// loadsIdentity is the first release of systemd with which the units get the identity by themselves. LoadCredential=
// takes a folder since 251, and ExecStartPre= has credentials since 252.
const loadsIdentity systemd.Release = 252

// identityDropIn does what LoadCredential=identity:FOLDER does, with any release of systemd. It names no file of the
// folder, so a build that reads a new one needs no other. Root copies from one folder of its own into another; the
// sandbox of the service stays as it is.
const identityDropIn = `# Written by sluice enroll for a systemd before %[1]d, which can't hand over the identity.
# It also works with a newer one. There, sluice enroll removes it.
[Service]
LoadCredential=
Environment=CREDENTIALS_DIRECTORY=%[3]s
ExecStopPost=+rm -rf %[3]s
ExecStartPre=
ExecStartPre=+sh -ec 'umask 022; rm -rf %[3]s; mkdir -p %[3]s; cd %[2]s; \
	for f in *; do [ ! -f "$$f" ] || install -o %[4]s -m 0400 -- "$$f" "%[3]s/identity_$$f"; done'
%[5]s`

// identityReaders are the services that get the identity.
var identityReaders = []struct {
	dropIn layout.Place
	user   string
	before string // the unit's own ExecStartPre=: a drop-in can only come first by saying it again
}{
	{layout.FetchIdentityDropIn, layout.UserFetch, ""},
	{layout.PointerIdentityDropIn, layout.UserPointer,
		"ExecStartPre=/opt/sluice/sluice/current/bin/fetch pointer -component %i\n"},
}

// handOverIdentity gives the box the drop-ins for the identity if its systemd needs them, and takes them away if not.
func (e *Enroller) handOverIdentity(ctx context.Context, release systemd.Release) error {
	reload := false
	for _, reader := range identityReaders {
		var changed bool
		var err error
		switch path := e.Root.Path(reader.dropIn, ""); {
		case release.Before(loadsIdentity):
			copies := filepath.Join(string(layout.IdentityCopies), "%n")
			changed, err = e.writeDropIn(reader.dropIn,
				fmt.Sprintf(identityDropIn, loadsIdentity, layout.Identity, copies, reader.user, reader.before))
		case release >= loadsIdentity && there(path):
			changed = true
			// Its folder stays: a failed enrolment puts the file back.
			err = e.Disk.Remove(path)
		}
		if err != nil {
			return err
		}
		reload = reload || changed
	}
	if !reload {
		return nil
	}
	if err := e.Manager.Reload(ctx); err != nil || release.Before(loadsIdentity) {
		return err
	}
	return e.Disk.RemoveTree(e.Root.Path(layout.IdentityCopies, "")) // only now: until then, each start makes copies
}

// writeDropIn writes a drop-in, unless it is there as it should be.
func (e *Enroller) writeDropIn(dropIn layout.Place, text string) (changed bool, _ error) {
	path := e.Root.Path(dropIn, "")
	if had, err := durable.ReadFile(path, contract.MaxRecord); err == nil && string(had) == text {
		return false, nil
	}
	if err := e.Disk.Mkdir(filepath.Dir(path), 0o755); err != nil {
		return false, err
	}
	return true, e.Disk.WriteFile(path, []byte(text), 0o644)
}

// removeDropIn removes a drop-in, and its folder unless the owner of the box has others there.
func removeDropIn(disk *durable.Disk, path string) error {
	if err := disk.Remove(path); err != nil {
		return err
	}
	if left, err := os.ReadDir(filepath.Dir(path)); err != nil || len(left) > 0 {
		return nil
	}
	return disk.Remove(filepath.Dir(path))
}
