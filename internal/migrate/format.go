// Package migrate brings a deployment of the first format, that of release 8adb328, to today's: its store with
// `sluice migrate`, and each of its boxes with `sluice enroll`. Only the command imports it, and no other package
// knows that format.
//
// A signed document of the first format is one of today's without the members that name its deployment and its
// trust document. Nobody can add them without the keys, so a store is signed anew, and a box gets a new root of trust.
//
// The files named *_linux.go convert a box. All others are the operator's side, which also runs on macOS.
//
// It does not keep two stores in step: what is promoted to the old one afterwards is not in the new one.
package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// A DeploymentFile is a deployment file of the first format. Its components are strings, because some names that it
// may have are reserved today.
type DeploymentFile struct {
	Schema     contract.Step             `json:"schema"`
	Store      string                    `json:"store"`
	Fleet      string                    `json:"fleet"`
	Label      contract.Label            `json:"label,omitzero"`
	Trust      contract.Envelope         `json:"trust"`
	Components map[string]string         `json:"components" max:"maxListed"`
	Watermarks map[string]contract.Water `json:"watermarks,omitzero" max:"maxListed"`
}

// ReadDeploymentFile reads a deployment file of the first format.
func ReadDeploymentFile(path string) (DeploymentFile, error) {
	data, err := durable.ReadFile(path, contract.MaxEnvelope)
	if err != nil {
		return DeploymentFile{}, outcome.Config("%w. Give the deployment file that the old 'sluice init -o' wrote", err)
	}
	if _, err := contract.Spoken.DecodeDeployment(data); err == nil {
		return DeploymentFile{}, outcome.Config("%q is of today's format, and needs no migration", path)
	}
	file, err := decodeDeploymentFile(data)
	if err != nil {
		return file, outcome.Config("%q is not the deployment file that the old 'sluice init -o' wrote: %w", path, err)
	}
	return file, nil
}

func decodeDeploymentFile(data []byte) (DeploymentFile, error) {
	var file DeploymentFile
	// The file was meant to be edited, and editors on Windows begin it with a byte-order mark.
	data = bytes.TrimPrefix(data, []byte("\xef\xbb\xbf"))
	if err := contract.DecodeKnown(data, &file); err != nil {
		return file, err
	}
	_, err := decodeTrust(file.Trust)
	return file, err
}

// unnamed stands in for the deployment of a document that names none.
const unnamed contract.DeploymentID = "aaaaaaaaaaaaaaaaaaaaaaaaaa"

// withMembers returns a payload of the first format with members that today's format requires, so that today's
// decoder can check all the rest.
func withMembers(payload []byte, more map[string]jsontext.Value) ([]byte, error) {
	var members map[string]jsontext.Value
	if err := json.Unmarshal(payload, &members); err != nil || members == nil {
		return nil, errors.New("it has no signed document")
	}
	if _, named := members["deployment"]; named {
		return nil, errors.New("it is not of the first format")
	}
	members["deployment"] = jsontext.Value(`"` + unnamed + `"`)
	maps.Copy(members, more)
	return json.Marshal(members)
}

// decodeTrust returns the keys that a trust document of the first format names. It checks no signature.
func decodeTrust(envelope contract.Envelope) (trust.Set, error) {
	var err error
	if envelope.Payload, err = withMembers(envelope.Payload, nil); err != nil {
		return trust.Set{}, err
	}
	return trust.Accepted(envelope.Encode())
}

// decodeStoredTrust is decodeTrust for a document as a store or a box has it.
func decodeStoredTrust(data []byte) (contract.Envelope, trust.Set, error) {
	envelope, err := contract.Spoken.DecodeEnvelope(data)
	if err != nil {
		return envelope, trust.Set{}, err
	}
	set, err := decodeTrust(envelope)
	return envelope, set, err
}

// verifyPointer checks a pointer of the first format as a box of that format does.
func verifyPointer(set trust.Set, target contract.Target, data []byte) (contract.Pointer, error) {
	envelope, err := contract.Spoken.DecodeEnvelope(data)
	if err != nil {
		return contract.Pointer{}, err
	}
	if _, err := set.Vouches(target, envelope); err != nil {
		return contract.Pointer{}, err
	}
	pointer, err := decodePointer(envelope.Payload)
	if err == nil && pointer.Target() != target {
		err = fmt.Errorf("it was signed for %s on %s", pointer.Component, pointer.Channel)
	}
	return pointer, err
}

func decodePointer(payload []byte) (contract.Pointer, error) {
	payload, err := withMembers(payload, map[string]jsontext.Value{"trust": jsontext.Value("1")})
	if err != nil {
		return contract.Pointer{}, err
	}
	return contract.Spoken.DecodePointer(payload)
}

// IsOldDeploymentFile reports whether data is a deployment file of the first format.
func IsOldDeploymentFile(data []byte) bool {
	_, err := decodeDeploymentFile(data)
	return err == nil
}

// IsOldTrustDocument reports whether data is a trust document of the first format, or a draft of one.
func IsOldTrustDocument(data []byte) bool {
	_, _, err := decodeStoredTrust(data)
	return err == nil
}

// IsOldStore reports whether a store says that it holds a deployment of the first format. Nothing of that is proven.
func IsOldStore(ctx context.Context, s store.Store) bool {
	data, err := store.TrustDocument(ctx, s, 1)
	return err == nil && IsOldTrustDocument(data)
}

// IsOldPipeline reports whether a build has the programs of a box of the first format. Its version does not tell:
// both releases call themselves 0.1.0.
func IsOldPipeline(m contract.Manifest) bool {
	return m.Component == layout.Pipeline && m.Reads[contract.RecordsLadder] == contract.One &&
		m.Ships(fetchService) && !m.Ships(upkeepService)
}

// Units by which the formats are told apart.
const (
	fetchService  = "sluice-fetch.service"  // both have it
	upkeepService = "sluice-upkeep.service" // came with the second
)
