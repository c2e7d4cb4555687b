package record

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/go-json-experiment/json/jsontext"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/trust"
)

// records are root's records of a component, except the trust documents. Each comes with a way to decode it.
var records = []struct {
	place  layout.Place
	decode func(data []byte) error
}{
	{layout.Seen, decode[contract.Seen]},
	{layout.Applied, decode[contract.Applied]},
	{layout.Result, decode[contract.Result]},
	{layout.StagedRecord, decode[contract.Staged]},
	{layout.Versions, decode[contract.Versions]},
	{layout.Journal, decode[contract.Journal]},
	{layout.Drift, decode[contract.Drift]},
	{layout.Trial, decode[contract.Trial]},
}

func decode[T contract.Record](data []byte) error { return contract.Spoken.DecodeRecord(data, new(T)) }

// Readable returns an error for the first record of the box that is newer than speaks. It ignores
// damaged records.
func Readable(root layout.Root, speaks contract.Speaks) error {
	names, err := Components(root)
	if err != nil {
		return err
	}
	for _, name := range names {
		for _, r := range records {
			if err := checkIfWhole(root.Path(r.place, string(name)), speaks.CheckRecord); err != nil {
				return err
			}
		}
	}
	return nil
}

// Decodable returns an error for the first trust document or record of the box that this build can't decode. A
// version number is not enough to tell: documents of the first format have the same numbers, and other members.
func Decodable(root layout.Root) error {
	names, err := Components(root)
	if err != nil {
		return err
	}
	for _, name := range names {
		state := State{Root: root, Name: name}
		newest, err := state.TrustNumber()
		if err != nil {
			return err
		}
		if err := checkIfWhole(root.TrustFile(string(name), newest), decodeTrust); err != nil {
			return err
		}
		for _, r := range records {
			if err := checkIfWhole(state.Path(r.place), r.decode); err != nil {
				return err
			}
		}
	}
	return nil
}

func decodeTrust(data []byte) error {
	_, err := trust.Accepted(data)
	return err
}

// checkIfWhole checks a file that is well-formed JSON. Anything else is damage, which no build can read. It must not
// keep a box from the update that may repair it.
func checkIfWhole(path string, check func(data []byte) error) error {
	data, err := durable.ReadFile(path, max(contract.MaxRecord, contract.MaxEnvelope))
	if errors.Is(err, fs.ErrNotExist) || err != nil && damages(err) {
		return nil
	}
	if err != nil {
		return err
	}
	if !jsontext.Value(data).IsValid() {
		return nil
	}
	if err := check(trimPadding(data)); err != nil {
		return fmt.Errorf("%q: %w", path, err)
	}
	return nil
}
