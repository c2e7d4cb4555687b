package outcome

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"

	"sluice/internal/reason"
)

func TestTerminal(t *testing.T) {
	for _, c := range []struct {
		outcome Outcome
		word    reason.Code
		attempt int
		want    bool
	}{
		{Applied, "", 1, false}, {Noted, "", 1, false},
		{Deferred, reason.Needs, 99, false},
		{Refused, reason.VersionLie, 1, true}, {Refused, reason.ForeignFile, 1, true},
		{RolledBack, reason.Gate, 1, true}, {RolledBack, reason.Soak, 1, true}, {RolledBack, reason.Converge, 1, true},
		{RolledBack, reason.Interrupted, 1, false}, {RolledBack, reason.Interrupted, 2, false},
		{RolledBack, reason.Interrupted, 3, true},
		{RolledBack, reason.NoSpace, 2, false}, {RolledBack, reason.IO, 3, true},
		{RolledBack, reason.Store, 2, false}, {RolledBack, reason.Store, 3, true},
		{RollbackFailed, reason.Gate, 1, true},
	} {
		t.Run(fmt.Sprintf("%s %s %d", c.outcome, c.word, c.attempt), func(t *testing.T) {
			if got := Terminal(c.outcome, c.word, c.attempt); got != c.want {
				t.Error(got)
			}
		})
	}
}

func TestExit(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		want int
	}{
		"done": {nil, 0}, "any error": {errors.New("x"), 1}, "usage": {Usage("x"), 2}, "config": {Config("x"), 78},
		"deferred": {fmt.Errorf("ctx: %w", Defer(reason.Store, "x")), 69}, "refused": {Refuse(reason.Replay, "x"), 1},
		"rolled back": {Rollback(reason.Gate, "x"), 1},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Exit(c.err); got != c.want {
				t.Errorf("%d, want %d", got, c.want)
			}
		})
	}
}

func TestReason(t *testing.T) {
	err := Refuse(reason.ForeignFile, "%q is not ours: %w", "/etc/x", fs.ErrExist)
	if got := err.Error(); got != `foreign-file: "/etc/x" is not ours: file already exists` {
		t.Error(got)
	}
	if !errors.Is(err, fs.ErrExist) {
		t.Error("the cause is lost")
	}
}
