package record

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
)

// A SelfCheck lists the units of the pipeline that are not as they should be. Package selfcheck writes it below /run,
// for fetch, which can't ask the service manager.
type SelfCheck struct {
	At     time.Time `json:"at"`
	Faults []Fault   `json:"faults" max:"maxListed"`
}

// A Fault is what is wrong with one unit of the pipeline.
type Fault struct {
	Component contract.Component `json:"component"` // that the unit works for
	Unit      string             `json:"unit"`
	Text      string             `json:"text"` // follows the name of the unit, in the service manager's words
	// BlockedSince is when it was first seen that the unit can't start or go on. If it is zero, only the last run has
	// not succeeded, as when it refuses a release.
	BlockedSince time.Time `json:"blocked_since,omitzero"`
	// Confirmed says that a later check has found the unit still blocked: it did not recover by itself.
	Confirmed bool      `json:"confirmed"`
	Started   time.Time `json:"started,omitzero"` // of the run that did not succeed
	Retry     string    `json:"retry,omitempty"`  // the invocation ID of a new run that has not ended yet
}

// SelfCheckTTL is how long a self-check is valid. heal, the slower of its writers, runs every 30 seconds.
const SelfCheckTTL = 45 * time.Second

// maxSelfCheck is the limit of the file in bytes: every unit of contract.MaxComponents components fits.
const maxSelfCheck = 512 << 10

// Valid reports whether the check is recent. One from the future is not: the clock has been set back.
func (c SelfCheck) Valid(now time.Time) bool { return now.Sub(c.At).Abs() <= SelfCheckTTL }

// LoadSelfCheck reads the self-check at a place. It ignores unknown members, because during a self-update its
// writer may be of another build.
func LoadSelfCheck(root layout.Root, at layout.Place) (SelfCheck, error) {
	path := root.Path(at, "")
	data, err := durable.ReadFile(path, maxSelfCheck)
	if err != nil {
		return SelfCheck{}, err
	}
	var check SelfCheck
	if err := contract.DecodeLenient(data, &check); err != nil {
		return SelfCheck{}, fmt.Errorf("reading %q: %w", path, err)
	}
	return check, nil
}

// CurrentSelfCheck reads the self-check of upkeep, or that of heal if upkeep has none.
func CurrentSelfCheck(root layout.Root) (SelfCheck, error) {
	check, err := LoadSelfCheck(root, layout.UpkeepCheck)
	if errors.Is(err, fs.ErrNotExist) {
		return LoadSelfCheck(root, layout.HealCheck)
	}
	return check, err
}

// Save writes the self-check to a place.
func (c SelfCheck) Save(root layout.Root, at layout.Place) error {
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	disk := durable.Disk{Scratch: true}
	if err := disk.Mkdir(filepath.Dir(root.Path(at, "")), 0o755); err != nil {
		return err
	}
	return disk.WriteFile(root.Path(at, ""), data, 0o644)
}
