package record

import (
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"sluice/internal/box/intake"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/trust"
)

// AnswerName is the file in which sluice-pointer@ brings a pointer.
var AnswerName = filepath.Base(string(layout.PointerAnswer))

// Fresh is how long an answer may be used. What is promoted later must not be overlooked.
const Fresh = 10 * time.Second

// Answers opens the folder of this component in which sluice-pointer@ puts what it brings for
// root. run is the one above, which only root can change.
func (s State) Answers(run string) (*intake.Folder, error) {
	top, err := intake.OpenFolder(run)
	if err != nil {
		return nil, s.noPointer(err)
	}
	defer top.Close()
	in, err := top.Sub(string(s.Name))
	if err != nil {
		return nil, s.noPointer(err)
	}
	return in, nil
}

// Answer reads the pointer that sluice-pointer@ has brought, and what vouched for it. step gets
// each trust document that came with it and is newer than root's, before it counts; it may be nil.
func (s State) Answer(in *intake.Folder, ch contract.Channel, step func(next trust.Set, raw []byte) error) (
	p trust.Pointer, set trust.Set, _ error) {
	uid, err := s.Root.UID(layout.UserPointer)
	if err != nil {
		return p, set, err
	}
	if set, err = s.Trust(); err != nil {
		return p, set, err
	}
	// First, and whether or not there is an answer: a long chain that takes several
	// runs gets there too.
	set, err = set.Walk(func(n int) ([]byte, error) {
		raw, err := in.Read(layout.StepName(n), uid, contract.MaxEnvelope)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			err = outcome.Defer(reason.Store, "%w", err)
		}
		return raw, err
	}, step)
	if err != nil {
		return p, set, err
	}
	raw, err := in.Read(AnswerName, uid, contract.MaxEnvelope)
	if err != nil {
		return p, set, s.noPointer(err)
	}
	p, err = set.Pointer(raw, s.Name, ch)
	return p, set, err
}

func (s State) noPointer(err error) error {
	return outcome.Defer(reason.Store,
		"root has no pointer of %s (does sluice-pointer@%[1]s.service reach the store?): %w", s.Name, err)
}
