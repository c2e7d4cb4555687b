package upkeep

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/graph"
	"sluice/internal/box/record"
)

// news returns a fingerprint of how the nodes that were seen differ from what root has told; "" if they don't, and
// nothing is due. Root is asked about the same news with exponential backoff, and about other news at once.
func news(seen []graph.Memory, told map[graph.Ref]graph.Memory, due bool) string {
	var out strings.Builder
	gone := maps.Clone(told)
	for _, s := range seen {
		if graph.News(s, told[graph.Ref(s.Ref)]) || due {
			fmt.Fprintln(&out, s.Ref, s.State, s.Tries, due)
		}
		delete(gone, graph.Ref(s.Ref))
	}
	for _, ref := range slices.Sorted(maps.Keys(gone)) {
		fmt.Fprintln(&out, ref)
	}
	return out.String()
}

// A loss is how often root was told that part of a component's folder is gone.
type loss struct {
	whole bool // it was once; the folders of a new component are yet to be made
	asked time.Time
	asks  int
}

// tellLoss has root look if part of a component's folder is gone, with exponential backoff.
func (k *Keeper) tellLoss(state record.State, l *loss) {
	if !state.Incomplete() {
		*l = loss{whole: true}
		return
	}
	if !l.whole || time.Since(l.asked) < decide.Backoff(l.asks) {
		return
	}
	l.asked = time.Now()
	l.asks++
	k.askRoot(state)
}
