package contract

import "time"

// ReceiptsPrefix begins the keys of receipts.
const ReceiptsPrefix = "status/receipts/"

// ReceiptKey is the key of a box's receipt.
func ReceiptKey(l Label) string { return ReceiptsPrefix + string(l) + ".json" }

// MaxReceiptEntries is how many promotes a receipt tells of: all that a box follows, and as many that it has left.
const MaxReceiptEntries = 2 * MaxComponents

// ReceiptCacheTime is how long a door may answer with a receipt that it has read before.
const ReceiptCacheTime = time.Second

// SilentAfter is how long it takes until a box counts as gone whose heartbeat, or receipt in a group, is not renewed.
// That is due every five minutes.
const SilentAfter = 15 * time.Minute

// A Receipt is what a box tells other boxes, signed by the key of its heartbeats. It has no text.
type Receipt struct {
	Schema     Step                    `json:"schema"`
	Deployment DeploymentID            `json:"deployment"`
	Label      Label                   `json:"label"`
	Promotes   map[Target]ReceiptEntry `json:"promotes" max:"MaxReceiptEntries"`

	// For the other members of its group.
	Group   GroupName   `json:"group,omitzero"`
	Rolling bool        `json:"rolling,omitzero"` // it restarts something, or is about to
	Down    []Component `json:"down,omitzero" max:"MaxComponents"`
	At      Time        `json:"at,omitzero"` // renewed with each heartbeat: a box that dies can't say so
}

// A ReceiptEntry says how far a box is with one promote.
type ReceiptEntry struct {
	Version    Version  `json:"version"`
	PromotedAt Time     `json:"promoted_at"`
	Standing   Standing `json:"standing"`
	Since      Time     `json:"since"`         // by the clock of the box; only for people
	Left       bool     `json:"left,omitzero"` // the box does not follow that channel any more
}

// Of reports whether the entry is about the promote of a pointer.
func (e ReceiptEntry) Of(p Pointer) bool {
	return e.Version == p.Payload.Current.Version && e.PromotedAt.Equal(p.PromotedAt.Time)
}

// About returns what the receipt says of the promote of a pointer; the zero value if nothing.
func (r Receipt) About(p Pointer) ReceiptEntry {
	if entry := r.Promotes[p.Target()]; entry.Of(p) {
		return entry
	}
	return ReceiptEntry{}
}

// A Standing is how far a box is with a promote.
type Standing string

// The standings.
const (
	StandingWaiting Standing = "waiting" // it has seen the promote, and is not healthy on it yet
	StandingHeld    Standing = "held"    // its owner has stopped updates
	StandingBaking  Standing = "baking"  // it is healthy on it, but not for long enough
	StandingPassed  Standing = "passed"
	StandingFailed  Standing = "failed"  // by the fault of what was promoted. That is final
	StandingGaveUp  Standing = "gave-up" // by the fault of the box, its disk or its store
)

// DecodeReceipt reads a receipt from the payload of an envelope.
func (s Speaks) DecodeReceipt(data []byte) (Receipt, error) {
	return plain[Receipt](s, ReceiptLadder, data, MaxHeartbeat)
}

// Encode writes a receipt.
func (r Receipt) Encode() []byte { return dense(r) }

// Bakes is what fetch remembers of the promotes that its receipt tells of.
type Bakes struct {
	Schema Step            `json:"schema"`
	Bakes  map[Target]Bake `json:"bakes" max:"maxListed"`
}

// A Bake is one of those promotes.
type Bake struct {
	ReceiptEntry
	HealthyMS int64 `json:"healthy_ms"` // by the monotonic clock, summed over boots
}

// Turn is what fetch remembers of its wait for one promote.
type Turn struct {
	Schema Step `json:"schema"`
	Tuple
	SpreadMS int64  `json:"spread_ms"`      // how long it has waited while its wave and its window were open
	Pause    *Pause `json:"pause,omitzero"` // the newest that it has seen
}

func (Bakes) record() {}
func (Turn) record()  {}
