package status

import (
	"testing"
	"time"

	"sluice/internal/contract"
)

func release(v contract.Version) contract.Release {
	return contract.Release{Version: v, Artifacts: map[contract.Platform]contract.Artifact{}, Source: "file",
		ReleasedAt: contract.At(time.Unix(1, 0))}
}

// Every state is explained.
func TestEveryStateIsExplained(t *testing.T) {
	for _, s := range []State{Current, Waiting, Rolling, Held, Behind, Ahead, Refused, RolledBack, RollbackFailed, Silent,
		Unreadable} {
		if e := (Row{State: s}).Why(); e.Means == "" || e.Do == "" {
			t.Errorf("state %s without a reason is not explained", s)
		}
	}
}

// What `sluice update -wait` prints.
func TestTallyInWords(t *testing.T) {
	for want, states := range map[string][]State{
		"0 of 0 boxes updated":                                   {},
		"2 of 2 boxes updated":                                   {Current, Current},
		"1 of 5 boxes updated, 2 rolling, 1 silent, 1 waiting":   {Waiting, Rolling, Current, Silent, Rolling},
		"0 of 3 boxes updated, 1 held, 1 refused, 1 rolled-back": {RolledBack, Held, Refused},
	} {
		t.Run(want, func(t *testing.T) {
			var n Tally
			for _, s := range states {
				n.Rows = append(n.Rows, Row{State: s})
				if s == Current {
					n.Done++
				}
			}
			if got := n.String(); got != want {
				t.Error(got)
			}
		})
	}
}
