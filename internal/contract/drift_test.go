package contract

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A drift record can always be read again, and keeps a ref of each state.
func TestDriftFits(t *testing.T) {
	for name, c := range map[string]struct {
		many  NodeState
		count int
		text  string
		all   bool
	}{
		"repaired":           {NodeUp, 200, "", true},
		"long texts":         {NodeDown, 100, strings.Repeat("x", MaxReason), true},
		"texts that escape":  {NodeChanged, 30, strings.Repeat("\x01", MaxReason), true},
		"very many repaired": {NodeUp, 2000, "", false},
		"very many down":     {NodeDown, 2000, "it ended", false},
	} {
		t.Run(name, func(t *testing.T) {
			d := Drift{Schema: One}
			for i := range c.count {
				d.Refs = append(d.Refs, DriftRef{Ref: fmt.Sprintf("service:s%d.service", i), State: c.many, Text: c.text, Tries: 1})
			}
			last := []DriftRef{{Ref: "file:a", State: NodeDrifted, Text: "missing"}, {Ref: "service:z", State: NodeLooping}}
			d.Refs = append(d.Refs, last...)
			var got Drift
			if err := Spoken.DecodeRecord(EncodeRecord(d.Fit()), &got); err != nil {
				t.Fatal(err)
			}
			if end := got.Refs[len(got.Refs)-len(last):]; !slices.Equal(end, last) || got.Refs[0].State != c.many {
				t.Errorf("it begins with %+v, and ends with %+v", got.Refs[0], end)
			}
			if (len(got.Refs) == len(d.Refs)) != c.all {
				t.Errorf("%d of %d refs stay", len(got.Refs), len(d.Refs))
			}
		})
	}
}
