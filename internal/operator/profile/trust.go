package profile

import (
	"fmt"
	"os"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/trust"
)

func (h *Home) trustFile(n int) string { return h.Path("trust", fmt.Sprintf("%d.json", n)) }

// AcceptTrust remembers a trust document.
func (h *Home) AcceptTrust(set trust.Set, data []byte) error {
	if h.Dir == "" {
		return nil
	}
	return userfile.Disk.WriteFile(h.trustFile(set.Number), data, 0o600)
}

// NewestTrust returns the newest trust document that this machine has accepted. The deployment file may be newer than
// what was accepted since.
func (h *Home) NewestTrust() (trust.Set, []byte, error) {
	data := h.Deployment.Trust.Encode()
	set, err := trust.Accepted(data)
	if err != nil || h.Dir == "" {
		return set, data, err
	}
	newest, err := durable.HighestNumber(h.Path("trust"))
	if err != nil || newest <= set.Number {
		return set, data, err
	}
	return h.TrustDocument(newest)
}

// TrustDocument returns a trust document that was accepted earlier.
func (h *Home) TrustDocument(n int) (trust.Set, []byte, error) {
	if h.Dir == "" {
		return trust.Set{}, nil, outcome.Config("only a machine that has joined the deployment knows its trust document %d",
			n)
	}
	data, err := durable.ReadFile(h.trustFile(n), contract.MaxEnvelope)
	if err != nil {
		return trust.Set{}, nil, err
	}
	set, err := trust.Accepted(data)
	if err != nil {
		err = outcome.Config("%q: %w. Remove the file, and join the deployment again", h.trustFile(n), err)
	}
	return set, data, err
}

// HowToRestoreTrust says how a trust document comes back to the store.
func (h *Home) HowToRestoreTrust(n int) string {
	if _, err := os.Lstat(h.trustFile(n)); h.Dir == "" || err != nil {
		return "Put it back from a copy"
	}
	return fmt.Sprintf("Copy %q back there, as %s", h.trustFile(n), contract.TrustKey(n))
}
