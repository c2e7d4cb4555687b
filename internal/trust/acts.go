package trust

import "sluice/internal/contract"

// Acts checks the list of acts. Whoever may accept a box may sign it.
func (s Set) Acts(data []byte) (contract.Acts, error) {
	e, err := envelope(contract.MaxActsSize, data)
	if err != nil {
		return contract.Acts{}, err
	}
	if _, err := s.verify(contract.ActsLadder, contract.PointerLadder, e); err != nil {
		return contract.Acts{}, err
	}
	return s.actsIn(e)
}

// AcceptedActs reads a list that this machine has checked before, by keys that may have been removed since.
func (s Set) AcceptedActs(data []byte) (contract.Acts, error) {
	e, err := envelope(contract.MaxActsSize, data)
	if err != nil {
		return contract.Acts{}, err
	}
	return s.actsIn(e)
}

func (s Set) actsIn(e contract.Envelope) (contract.Acts, error) {
	list, err := contract.Spoken.DecodeActs(e.Payload)
	if err != nil {
		return contract.Acts{}, documentError(err)
	}
	if err := s.here(list.Deployment); err != nil {
		return contract.Acts{}, err
	}
	return list, nil
}
