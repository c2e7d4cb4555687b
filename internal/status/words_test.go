package status

import (
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/test/golden"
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
	for name, states := range map[string][]State{
		"no box":    {},
		"all done":  {Current, Current},
		"under way": {Waiting, Rolling, Current, Silent, Rolling},
		"none done": {RolledBack, Held, Refused},
	} {
		t.Run(name, func(t *testing.T) {
			var n Tally
			for _, s := range states {
				n.Rows = append(n.Rows, &Row{State: s})
				if s == Current {
					n.Done++
				}
			}
			golden.Verbatim(t, n.String())
		})
	}
}
