package record

import (
	"errors"
	"fmt"
	"io/fs"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
)

// records are root's records of a component, except the trust documents.
var records = []layout.Place{layout.Seen, layout.Applied, layout.Result, layout.StagedRecord, layout.Versions,
	layout.Journal, layout.Drift, layout.Trial}

// Readable returns an error for the first record of the box that is newer than speaks. It ignores
// damaged records.
func Readable(root layout.Root, speaks contract.Speaks) error {
	names, err := Components(root)
	if err != nil {
		return err
	}
	for _, name := range names {
		state := State{Root: root, Name: name}
		for _, place := range records {
			data, err := durable.ReadFile(state.Path(place), contract.MaxRecord)
			if errors.Is(err, fs.ErrNotExist) || err != nil && damages(err) {
				continue
			}
			if err != nil {
				return err
			}
			if err := speaks.CheckRecord(trimPadding(data)); err != nil {
				return fmt.Errorf("%q: %w", state.Path(place), err)
			}
		}
	}
	return nil
}

// DecodeOwn returns an error if this build can't decode the trust and the records of the pipeline itself. A version
// number does not tell: documents of the first format have the same numbers, and other members.
//
// In a self-update, the running pipeline has just read or written these, so they are not damaged. Those of another
// component may be, and that must not keep a box from its update.
func DecodeOwn(root layout.Root) error {
	s := State{Root: root, Name: layout.Pipeline}
	number, err := s.TrustNumber()
	if number > 0 {
		_, err = s.Trust()
	}
	var damaged *DamagedError
	for _, err := range []error{
		decode[contract.Journal](s, layout.Journal),
		decode[contract.Staged](s, layout.StagedRecord),
		decode[contract.Applied](s, layout.Applied),
		decode[contract.Seen](s, layout.Seen),
		decode[contract.Result](s, layout.Result),
		err,
	} {
		if errors.As(err, &damaged) {
			return fmt.Errorf("%q: %w", damaged.Path, damaged.Err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func decode[T contract.Record](s State, p layout.Place) error {
	_, _, err := Load[T](s, p)
	return err
}
