package apply

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/fault"
	"sluice/test/sample"
	"sluice/test/tree"
)

// A disk that is full, broken or read-only fails one durable operation, or that
// one and every later one, until somebody puts it right. The box ends on
// exactly one build, what is told says whose fault it was, and the next try
// succeeds.
//
// `make test` fails each operation of each scenario in one of the ways, in turn.
// Scenarios share most operations, and each begins with another way.
func TestDiskErrors(t *testing.T) {
	ways := []struct {
		errno   unix.Errno
		word    reason.Code
		lasting bool
	}{
		{unix.ENOSPC, reason.NoSpace, false},
		{unix.ENOSPC, reason.NoSpace, true},
		{unix.EIO, reason.IO, false},
		{unix.EROFS, reason.IO, true},
	}
	for i, s := range scenarios {
		if !s.isWhole() {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			c := &crashes{t: t, s: s, dir: tree.InMemory(t)}
			base := newBoxOf(t, s.component)
			s.prepare(base)
			counter := &fault.Points{}
			counting, gone := c.fork(base, counter, s.bad)
			_ = s.act(counting)
			gone()
			for way, e := range ways {
				t.Run(fmt.Sprintf("%s, lasting %v", e.word, e.lasting), func(t *testing.T) {
					c.t, base.t = t, t
					stride := len(ways)
					if testing.Short() {
						stride = shortStep
					}
					for n := range sample.Points(counter.Count(), stride, i+way) {
						c.diskError(base, n, e.errno, e.word, e.lasting)
					}
				})
			}
			t.Logf("SHOW disk errors, %s: %d of %d end on exactly one build, and the next try succeeds", s.name,
				c.ends-c.failed, c.ends)
		})
	}
}

func (c *crashes) diskError(base *testbox, n int, errno unix.Errno, word reason.Code, lasting bool) {
	points := &fault.Points{}
	where, broken, at := "", false, 0
	points.Refuse = func(op, object string) error {
		at++
		if strings.HasPrefix(op, "manager: ") || at < n || at > n && !lasting {
			return nil
		}
		if where == "" {
			where = op + " " + filepath.Base(object)
		}
		broken = true
		return &os.PathError{Op: op, Path: object, Err: errno}
	}
	b, gone := c.fork(base, points, c.s.bad)
	defer gone()
	target := c.s.target(b)
	_ = c.s.act(b)
	if !broken {
		return // a call of the manager's
	}
	c.ends++
	what := fmt.Sprintf("%s at %d, %s, lasting %v", errno, n, where, lasting)
	c.judge(b.instant(), "%s", what)
	b.faults().Refuse = nil
	wasOpen := b.state.Open()
	if r := record.Optional[contract.Result](b.state, layout.Result); !wasOpen && r != nil &&
		string(r.Version) == target && !c.s.heal {
		blamed := r.Reason.Code() == word || c.s.bad && r.Reason.Code() == reason.Gate
		if r.Outcome != outcome.Applied && !blamed || r.Terminal("") && !(c.s.bad && r.Reason.Code() == reason.Gate) {
			c.judge(fmt.Errorf("it ended as %s: %s", r.Outcome, r.Reason), "%s", what)
		}
	}
	committed := !c.s.heal && b.committed(target)
	if wasOpen { // as OnFailure= does
		err := b.revive(c.s, false)
		if err == nil {
			err = b.after(c.s.old, target, committed)
		}
		c.judge(err, "%s, recovered", what)
	}
	if _, err := b.oneBuild(); err != nil && (wasOpen || !c.s.heal) { // heal comes again
		c.judge(err, "%s, recovered", what)
		return
	}
	if b.state.Removed() {
		return
	}
	// The disk is right again, and fetch asks again.
	want := c.s.old
	if !c.s.bad {
		want = target
	}
	if !c.s.heal {
		b.must(intake.Raise(b.state.Path(layout.Staged)))
	}
	_ = c.s.act(b)
	version, err := b.oneBuild()
	if err == nil && version != want {
		err = fmt.Errorf("the next try ends on %q", version)
	}
	c.judge(err, "%s, again", what)
}
