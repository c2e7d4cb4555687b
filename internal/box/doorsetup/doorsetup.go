// Package doorsetup makes this machine run the door of the package sluice-door: its settings, a drop-in, the parts of
// a folder that it writes, and the start. It is for root.
//
// The door's certificate is not its job. Every step is safe to run twice.
package doorsetup

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/systemd"
)

// What the package has, and the drop-in. Its name comes before the override.conf of `systemctl edit`, which so wins.
const (
	Unit         = "sluice-door.service"
	Folder       = "/etc/sluice-door"
	SettingsFile = Folder + "/door.conf"
	dropInFolder = "/etc/systemd/system/" + Unit + ".d"
	dropInFile   = dropInFolder + "/10-sluice-init.conf"
	packageUser  = "sluice-door"
)

// A Request says which door this machine is to run.
type Request struct {
	Store string         // the URL of what it serves
	Fleet contract.Label // below which the deployment is in that store; "": at the top
	Host  string         // by which boxes know it
	Port  uint16
}

// A Plan is a Request that nothing is in the way of.
type Plan struct {
	Request
	settings settings
	folder   *folder // nil: the store is a bucket
}

// Plan checks the machine, and changes nothing. The folder of a store may still be missing.
func (r Request) Plan(ctx context.Context) (*Plan, error) {
	unit, err := installedUnit(ctx)
	if err != nil {
		return nil, err
	}
	p := &Plan{Request: r}
	current, err := durable.ReadFile(SettingsFile, maxSettings)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, outcome.Config("%w", err)
	}
	if p.settings, err = r.newSettings(current); err != nil {
		return nil, err
	}
	if p.settings.newPort || !unit.Wanted() { // otherwise the door itself has it
		if err := p.settings.checkPortFree(); err != nil {
			return nil, err
		}
	}
	if path, isFolder := strings.CutPrefix(r.Store, "file://"); isFolder {
		if p.folder, err = inspectFolder(path); err != nil {
			return nil, err
		}
	}
	return p, nil
}

const elsewhere = "For a door on another server, add -door-files DIR"

// installedUnit returns the door's unit, or why this process can't start one.
func installedUnit(ctx context.Context) (unit systemd.Unit, _ error) {
	if os.Geteuid() != 0 {
		return unit, outcome.Config("only root can set up a door on this machine: run this as root. %s", elsewhere)
	}
	if _, err := systemd.ReleaseOf(ctx, "/"); errors.Is(err, systemd.ErrNotBooted) {
		return unit, outcome.Config("the door is a service, and %w. %s", err, elsewhere)
	} else if err != nil {
		return unit, err
	}
	manager := &systemd.Live{}
	defer manager.Close()
	unit, err := manager.Unit(ctx, Unit)
	switch {
	case err != nil:
		return unit, err
	case unit.LoadState == "not-found":
		return unit, outcome.Config("this machine has no door: install the package sluice-door first. %s", elsewhere)
	case unit.LoadState != "loaded":
		return unit, outcome.Config("%s can't be started, it is %s: see 'systemctl status %[1]s'", Unit, unit.LoadState)
	}
	return unit, nil
}

// Commit sets the door up and starts it anew. Its certificate must be in Folder, and the store must be there. It
// returns when the door has answered with a certificate of the authority, which is DER.
func (p *Plan) Commit(ctx context.Context, authority []byte) error {
	if p.folder != nil {
		if err := p.folder.share(p.Fleet); err != nil {
			return fmt.Errorf("letting the door write into %q: %w. Root follows no link there: remove what is in the way, "+
				"and run this again", p.folder.path, err)
		}
	}
	if err := p.settings.write(); err != nil {
		return err
	}
	if err := writeDropIn(p.dropIn()); err != nil {
		return err
	}
	if err := start(ctx); err != nil {
		return err
	}
	return p.await(ctx, authority)
}

// logLines is how many lines of its log explain why the door does not start.
const logLines = 5

func start(ctx context.Context) error {
	manager := &systemd.Live{}
	defer manager.Close()
	if _, err := manager.Enable(ctx, []string{Unit}); err != nil {
		return fmt.Errorf("enabling %s: %w", Unit, err)
	}
	if err := manager.Reload(ctx); err != nil {
		return err
	}
	// Earlier tries may have used up the limit of starts. If this fails, the start says why.
	_ = manager.ResetFailed(ctx, Unit)
	jobs, err := manager.Restart(ctx, []string{Unit})
	if err = systemd.Done("starting", Unit, jobs[Unit], err); err == nil || ctx.Err() != nil {
		return err
	}
	var log string
	if unit, err := manager.Unit(ctx, Unit); err == nil {
		log, _ = manager.Tail(ctx, unit, logLines)
	}
	return fmt.Errorf("%w. See 'journalctl -u %s', and then run this again:\n%s", err, Unit, log)
}

// answerTime is how long the door may take for a handshake. It listens before it tells systemd that it has started.
const answerTime = 30 * time.Second

// await connects as a box would, but on this machine: the host's name may not lead here yet.
func (p *Plan) await(ctx context.Context, authority []byte) error {
	certificate, err := x509.ParseCertificate(authority)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AddCert(certificate)
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: answerTime},
		Config: &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots, ServerName: p.Host}}
	connection, err := dialer.DialContext(ctx, "tcp", p.settings.address)
	if err != nil {
		return fmt.Errorf("the door has started, but does not answer at %s as boxes expect: %w. A drop-in may give it "+
			"another address or certificate: see 'systemctl cat %s'", p.settings.address, err, Unit)
	}
	return connection.Close()
}
