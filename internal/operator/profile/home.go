// Package profile is what an operator's machine keeps of each deployment: its home, or the address of its console.
package profile

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/trust"
)

// A Home is what an operator's machine knows of one deployment, whatever the store says: which keys are trusted, and
// what was promoted last. An attacker who can write to the store could otherwise show anything, and have it signed.
//
//	deployment.json    what boxes are enrolled with; a secret
//	settings           SLUICE_KEY=VALUE: the store, the signing key, the vendor's releases
//	trust/<n>.json     the trust documents accepted so far
//	seen/<c>.json      the newest promotes of a component
//	seen/<c>/<ch>/<p>  what each of its versions on a channel is made of, for a platform
//	boxes.json         the newest list of accepted boxes
//	forgotten.json     the keys of boxes that were ever forgotten
//	enrolment/<n>      the enrolment key that was made here for trust document n; a secret
//	door-*             the authority of its doors: see package authority
//	copies/            what else it takes to restore the store: see copies.go
//	looks              a cache of the last heartbeats
type Home struct {
	Dir        string // "" if only the deployment file is there, and nothing is remembered
	Deployment contract.Deployment
	Settings   map[string]string // of its file settings, by the names of their flags
}

// Names of files in a home.
const (
	DeploymentFile = "deployment.json"
	recoveryFile   = "recovery.key"
	SettingsFile   = "settings"
	homeLock       = "lock"
)

func Open(dir string) (*Home, error) {
	d, err := ReadDeployment(filepath.Join(dir, DeploymentFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, outcome.Config("%q: %w", filepath.Base(dir), ErrUnknown)
	}
	if err != nil {
		return nil, err
	}
	settings, err := config.Operator(filepath.Join(dir, SettingsFile))
	for _, name := range []string{"key", "vendor-key"} {
		if file := settings[name]; file != "" && !filepath.IsAbs(file) {
			settings[name] = filepath.Join(dir, file)
		}
	}
	if key := keyfile.Credential(filepath.Base(dir) + ".key"); settings != nil && key != "" {
		settings["key"] = key
	}
	return &Home{Dir: dir, Deployment: d, Settings: settings}, err
}

// NewHome makes the home of a deployment. settings are its SLUICE_ keys.
func NewHome(dir string, d contract.Deployment, settings map[string]string) (*Home, error) {
	h := &Home{Dir: dir, Deployment: d, Settings: settings}
	first, err := trust.Accepted(d.Trust.Encode())
	if err != nil {
		return nil, outcome.Config("the deployment's trust document: %w", err)
	}
	var lines strings.Builder
	for _, key := range config.OperatorKeys {
		if v := settings[key]; v != "" {
			if filepath.Dir(v) == dir { // so that the home can be copied to another machine
				v = filepath.Base(v)
			}
			fmt.Fprintf(&lines, "%s\n", config.Line(key, v))
		}
	}
	if err := errors.Join(h.mkdir(""), h.mkdir("trust"), h.mkdir("seen"), h.AcceptTrust(first, d.Trust.Encode()),
		userfile.Disk.WriteFile(h.Path(SettingsFile), []byte(lines.String()), 0o600)); err != nil {
		return nil, err
	}
	return h, h.Save(d) // last: this file makes the home valid
}

// Save writes the deployment file.
func (h *Home) Save(d contract.Deployment) error {
	h.Deployment = d
	return userfile.Disk.WriteFile(h.Path(DeploymentFile), d.Encode(), 0o600)
}

// File is the path of the deployment file, "" if nothing is remembered.
func (h *Home) File() string {
	if h.Dir == "" {
		return ""
	}
	return h.Path(DeploymentFile)
}

// Recovery is where the recovery key lies until the operator has moved it away.
func (h *Home) Recovery() string { return h.Path(recoveryFile) }

func (h *Home) Path(parts ...string) string {
	return filepath.Join(append([]string{h.Dir}, parts...)...)
}

func (h *Home) mkdir(name string) error { return userfile.Disk.Mkdir(h.Path(name), 0o700) }

// Lock keeps other commands out of what this machine remembers, until it is released.
func (h *Home) Lock(ctx context.Context) (release func(), _ error) {
	if h.Dir == "" {
		return func() {}, nil
	}
	if err := h.mkdir(""); err != nil {
		return nil, err
	}
	lock, err := durable.Acquire(ctx, h.Path(homeLock))
	if err != nil {
		return nil, err
	}
	return lock.Release, nil
}
