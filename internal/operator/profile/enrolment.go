package profile

import (
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"io/fs"
	"slices"
	"strconv"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/trust"
)

// draftSeeds is the folder of the enrolment keys that were made for drafts of trust documents. Each file has a seed,
// and is named by the number of its document. A seed is there before any draft names it, and is never removed: a
// command that has read the deployment file earlier may write the old key into it again.
const draftSeeds = "enrolment"

// ErrEnrolmentReplaced says that a machine has only an enrolment key that was replaced.
var ErrEnrolmentReplaced = &outcome.ConfigError{Err: errors.New("the enrolment key was replaced, so this machine's " +
	"deployment file enrolls no box. Get the new file from whoever replaced the key, and run 'sluice join FILE'. If " +
	"nobody has it, replace the key again, with 'sluice trust rekey'")}

// DraftSeed returns the seed of a new enrolment key for trust document n, which is not published yet. It is the same
// each time: an earlier draft may be on its way to those who sign.
func (h *Home) DraftSeed(n int) ([]byte, error) {
	if h.Dir == "" {
		return nil, outcome.Config("only a machine that has joined the deployment can keep a new enrolment key: run " +
			"'sluice join' first")
	}
	seed, err := h.readDraftSeed(n)
	if !errors.Is(err, fs.ErrNotExist) {
		return seed, err
	}
	seed = make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // never fails
	if err := h.mkdir(draftSeeds); err != nil {
		return nil, err
	}
	return seed, userfile.Disk.WriteFile(h.draftSeedFile(n), seed, 0o600)
}

func (h *Home) draftSeedFile(n int) string { return h.Path(draftSeeds, strconv.Itoa(n)) }

func (h *Home) readDraftSeed(n int) ([]byte, error) {
	seed, err := durable.ReadFile(h.draftSeedFile(n), ed25519.SeedSize)
	if err == nil && len(seed) != ed25519.SeedSize {
		return nil, outcome.Config("%q is no enrolment key: remove it, and run 'sluice trust rekey' again",
			h.draftSeedFile(n))
	}
	return seed, err
}

// EnrolmentSeed returns the seed of the enrolment key that a trust document names, or ErrEnrolmentReplaced.
func (h *Home) EnrolmentSeed(set trust.Set) ([]byte, error) {
	if set.Enrols(h.Deployment.Enrolment) {
		return h.Deployment.Enrolment, nil
	}
	for n := set.Number; n > 1 && h.Dir != ""; n-- {
		seed, err := h.readDraftSeed(n)
		if set.Enrols(seed) || err != nil && !errors.Is(err, fs.ErrNotExist) {
			return seed, err
		}
	}
	return nil, ErrEnrolmentReplaced
}

// TakeEnrolment writes an enrolment key into the deployment file, with the newest trust document, which must name it.
func (h *Home) TakeEnrolment(seed []byte) error {
	set, data, err := h.NewestTrust()
	if err != nil {
		return err
	}
	if !set.Enrols(seed) {
		return outcome.Config("trust document %d does not name this enrolment key: it was replaced. Nothing was changed",
			set.Number)
	}
	d := h.Deployment
	d.Enrolment = seed
	if d.Trust, err = contract.Spoken.DecodeEnvelope(data); err != nil {
		return err
	}
	return h.Save(d)
}

// SameDeployment reports whether two files are of one deployment. Their enrolment keys may differ.
func SameDeployment(a, b contract.Deployment) bool {
	first, firstErr := trust.Accepted(a.Trust.Encode())
	second, secondErr := trust.Accepted(b.Trust.Encode())
	return firstErr == nil && secondErr == nil && first.Document.Deployment == second.Document.Deployment
}

// HomesFor returns the homes that this machine has of the deployment of a file.
func HomesFor(d contract.Deployment) ([]*Home, error) {
	all, err := homes()
	return slices.DeleteFunc(all, func(h *Home) bool { return !SameDeployment(h.Deployment, d) }), err
}
