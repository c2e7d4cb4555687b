package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/node"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// failedLines is how many lines of a service that failed the operator can read.
const failedLines = 200

// maxLogged is of how many services the log is kept at once: as many as a reason names. To read one takes a while.
const maxLogged = 3

// tellLogs keeps the logs of the first services among some nodes of the good build, with all their lives since it was
// applied: the life that runs may have said nothing yet.
func (a *Applier) tellLogs(ctx context.Context, applied contract.Applied, refs []string) {
	if a.Box.LogLines == 0 { // the owner of the box keeps them
		return
	}
	var logs []unitLog
	for _, ref := range refs {
		name, is := node.Service(ref)
		if !is || len(logs) == maxLogged {
			continue
		}
		lives := systemd.Unit{Name: name, Began: uint64(applied.At.UnixMicro())}
		if u, err := a.Manager.Unit(ctx, name); err == nil && u.Began != 0 { // the roll has started it
			lives.Began = min(lives.Began, u.Began)
		}
		lines, err := a.tail(ctx, lives)
		logs = append(logs, unitLog{name, lines, err})
	}
	if len(logs) > 0 {
		slices.Reverse(logs) // where there is no room for all, the end is kept
		a.saveLogs(logs...)
	}
}

// A unitLog is the end of what a unit has logged, or why that is not known.
type unitLog struct {
	unit, lines string
	err         error
}

// saveLogs keeps logs for the operator, each with an equal share of the room. If a unit has none, it keeps that: nobody
// should take the log of an earlier failure for this one's.
func (a *Applier) saveLogs(logs ...unitLog) {
	var text strings.Builder
	for _, l := range logs {
		kept := l.lines
		switch {
		case l.err != nil:
			kept = "(its log can't be read: " + l.err.Error() + ")"
		case kept == "":
			kept = "(it logged nothing)"
		}
		head := fmt.Sprintf("%s, at %s:\n", l.unit, contract.At(a.Now()).Format(time.RFC3339))
		if over := len(head) + len(kept) + 1 - contract.MaxLog/len(logs); over > 0 {
			kept = strings.ToValidUTF8(kept[over:], "")
		}
		text.WriteString(head + kept + "\n")
	}
	// No part of a roll or a repair: without it all goes on, also on a full disk.
	if err := (&durable.Disk{}).WriteFile(a.State.Path(layout.FailedLog), []byte(text.String()), 0o640); err != nil {
		a.Log.Warn(err.Error(), "component", a.State.Name)
	}
}
