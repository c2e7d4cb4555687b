package contract

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Limits of a rollout. They keep a pointer small at any size of a fleet.
const (
	MaxWaves     = 6  // that a policy names. One more has all other boxes
	MaxWitnesses = 16 // of a wave
	MaxBake      = Duration(7 * 24 * time.Hour)
)

// A WavePolicy says in which waves the promotes of a channel reach its boxes. Later promotes inherit it.
type WavePolicy struct {
	Waves WaveSizes `json:"waves" max:"MaxWaves"` // none: the channel does without
	Bake  Duration  `json:"bake"`                 // how long a wave must be healthy before the next begins
}

// A WaveSize says how many boxes have a promote once a wave is over, those of earlier waves included. As text it is 3
// or 10%.
type WaveSize struct {
	Number  int
	Percent bool
}

// maxWaveBoxes is more boxes than a list of accepted ones has room for.
const maxWaveBoxes = 1_000_000

// UnmarshalText reads a size.
func (s *WaveSize) UnmarshalText(text []byte) error {
	digits, percent := strings.CutSuffix(string(text), "%")
	number, err := strconv.Atoi(digits)
	size := WaveSize{number, percent}
	if err != nil || number < 1 || number > maxWaveBoxes || percent && number > 100 || size.String() != string(text) {
		return fmt.Errorf("%q is no size of a wave: it must be a number of boxes, or a share from 1%% to 100%%",
			clip(string(text)))
	}
	*s = size
	return nil
}

// MarshalText writes a size.
func (s WaveSize) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

func (s WaveSize) String() string {
	if s.Percent {
		return strconv.Itoa(s.Number) + "%"
	}
	return strconv.Itoa(s.Number)
}

// Of returns how many of some boxes that is. A share is rounded up.
func (s WaveSize) Of(boxes int) int {
	if s.Percent {
		return (boxes*s.Number + 99) / 100
	}
	return s.Number
}

// WaveSizes are the sizes of waves, in their order.
type WaveSizes []WaveSize

// NoWaves is how people write that there are none.
const NoWaves = "none"

// ParseWaveSizes reads sizes as people write them: 1,10%,50%.
func ParseWaveSizes(text string) (WaveSizes, error) {
	sizes := WaveSizes{}
	if text == NoWaves {
		return sizes, nil
	}
	for field := range strings.SplitSeq(text, ",") {
		size, err := Parse[WaveSize](strings.TrimSpace(field))
		if err != nil {
			return nil, err
		}
		sizes = append(sizes, size)
	}
	return sizes, sizes.check()
}

func (sizes WaveSizes) String() string {
	if len(sizes) == 0 {
		return NoWaves
	}
	var fields []string
	for _, size := range sizes {
		fields = append(fields, size.String())
	}
	return strings.Join(fields, ",")
}

func (sizes WaveSizes) check() error {
	if len(sizes) > MaxWaves {
		return fmt.Errorf("these are %d waves, and the limit is %d", len(sizes), MaxWaves)
	}
	for i, size := range sizes {
		for _, earlier := range sizes[:i] {
			if earlier.Percent == size.Percent && earlier.Number >= size.Number || earlier == (WaveSize{100, true}) {
				return fmt.Errorf("%s can't come after %s: each size includes the waves before it, as in 1,10%%,50%%", size,
					earlier)
			}
		}
	}
	return nil
}

// A Rollout says when each box may begin with one promote. It can be signed again without a new promote.
type Rollout struct {
	Waves []Wave   `json:"waves,omitzero" max:"MaxWaves+1"` // none: there were none, or the rollout is complete
	Bake  Duration `json:"bake,omitzero"`
	Pause *Pause   `json:"pause,omitzero"` // the last time that an operator has paused or continued it

	// Of a setup. A box can't tell these before it has installed it.

	// Changes has the components that it restarts, installs or removes.
	Changes map[Component]Change `json:"changes,omitzero" max:"maxListed"`
	Only    Label                `json:"only,omitzero"` // the one box on which it does; "": any
	// Ungrouped are boxes that have left their groups: none waits for them.
	Ungrouped []Label `json:"ungrouped,omitzero" max:"MaxGroup"`
}

// A Wave is a part of the boxes of a channel.
type Wave struct {
	// Witnesses belong to it by name. Each has the key that signs its heartbeats and receipts.
	Witnesses map[Label][]byte `json:"witnesses,omitzero" max:"MaxWitnesses"`
	Need      int              `json:"need"`       // witnesses that must pass before the next wave begins
	StopAfter int              `json:"stop_after"` // witnesses whose failure stops the rollout; 0: there are none
	// Share is the part of all other boxes that belongs to this wave or an earlier one, of WholeShare.
	Share  int      `json:"share"`
	Spread Duration `json:"spread"` // within which its boxes begin, from its opening
}

// WholeShare is the share of the last wave.
const WholeShare = 1_000_000

// A Pause is an operator's last word on whether boxes may begin. Boxes remember its time, so that the store can't undo
// it with an earlier signature of the same promote.
type Pause struct {
	On bool   `json:"on"`
	At Time   `json:"at"`
	By string `json:"by"`
	// Failed is the witness that had stopped the rollout, if it is paused because that box is forgotten.
	Failed Label `json:"failed,omitzero"`
}

// A Change is what a setup changes of a component.
type Change string

// The changes. If both change, it is the channel that counts.
const (
	ChangeValues  Change = "values"
	ChangeChannel Change = "channel"
)

// Paused reports whether no box may begin.
func (r Rollout) Paused() bool { return r.Pause != nil && r.Pause.On }

// ChangesOn returns what a setup changes on one box.
func (r Rollout) ChangesOn(label Label) map[Component]Change {
	if r.Only != "" && r.Only != label {
		return nil
	}
	return r.Changes
}

// Rollout returns that of the promote; the zero value if it has none.
func (p Pointer) Rollout() Rollout {
	if p.Payload.Rollout == nil {
		return Rollout{}
	}
	return *p.Payload.Rollout
}

func (p *WavePolicy) check() error {
	if p == nil {
		return nil
	}
	return errors.Join(p.Waves.check(), checkBake(p.Bake))
}

func checkBake(bake Duration) error {
	if bake > MaxBake {
		return fmt.Errorf("its bake is over %s", time.Duration(MaxBake))
	}
	return nil
}

func (r Rollout) check() error {
	share := 0
	named := map[Label]bool{}
	for i, wave := range r.Waves {
		if wave.Share < share || wave.Share > WholeShare || i == len(r.Waves)-1 && wave.Share != WholeShare {
			return fmt.Errorf("the shares of its waves must grow to %d", WholeShare)
		}
		share = wave.Share
		if min(wave.Need, wave.StopAfter) < 0 || wave.Spread > MaxSpread {
			return fmt.Errorf("wave %d has a negative number, or too long a spread", i+1)
		}
		for label, key := range wave.Witnesses {
			if named[label] || len(key) != keySize {
				return fmt.Errorf("witness %s is named twice, or has no key of %d bytes", label, keySize)
			}
			named[label] = true
		}
	}
	return checkBake(r.Bake)
}
