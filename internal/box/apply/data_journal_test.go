package apply

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/layout"
	"sluice/test/fault"
	"sluice/test/sample"
	"sluice/test/tree"
)

// A roll dies, and its journal is damaged. The build that the box ends on has its own data.
func TestDamagedJournalOfData(t *testing.T) {
	adopting := scenario{name: "adopted data", prepare: func(b *testbox) {
		b.byHand()
		b.firstOwning()
	}}
	for i, s := range append([]scenario{adopting}, scenarios...) {
		if !strings.Contains(s.name, "data") || s.variant && !sample.Exhaustive() {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			c := &crashes{t: t, s: s, dir: tree.InMemory(t)}
			base := newBox(t)
			s.prepare(base)
			counting, _ := c.fork(base, &fault.Points{}, s.bad)
			for n := range sample.Points(countPoints(counting, s), 13, i) {
				dead, gone := c.fork(base, &fault.Points{At: n}, s.bad)
				_ = s.act(dead)
				if dead.state.Open() {
					c.judge(dead.reborn().recoverWithoutJournal(), "died at %d", n)
				}
				gone()
			}
		})
	}
}

func (b *testbox) recoverWithoutJournal() error {
	b.must(os.Truncate(b.state.Path(layout.Journal), 0))
	if err := b.revive(scenario{}, false); err != nil {
		return err
	}
	version := ""
	if current, err := os.Readlink(b.state.Path(layout.Current)); err == nil {
		version = filepath.Base(current)
	}
	return b.ownData(version)
}
