package heartbeats

import (
	"sluice/internal/contract"
)

// A Roster is the list of accepted boxes that this machine trusts.
type Roster struct {
	contract.Boxes
	ETag     string           // of the store's list
	Sum      contract.Digest  // the same
	Returned []contract.Label // boxes that were forgotten, and are in the store's list again
}
