package status

import (
	"fmt"
	"strings"

	"sluice/internal/reason"
)

// An Explanation says what a reason code means for a box, and what to do.
type Explanation struct{ Means, Do string }

// unread has the codes that differ for an unreadable row. There the operator's machine has failed or refused, not the
// box.
var unread = map[reason.Code]Explanation{
	reason.Store: {"this machine could not read the store, so it can't tell how the box is",
		"look again. If this lasts, check your own connection to the store, and your credentials"},
	reason.Replay: {"the store shows something older than this machine has seen",
		"what the reason says. If this lasts, find out who restored an old state of the store"},
}

// Code is that of a row's most important reason. The reason for a rollback that failed says why the new build was given
// up, which is not what needs attention now.
func (r Row) Code() reason.Code {
	if code := r.Reason.Code(); code != "" && r.State != RollbackFailed {
		return code
	}
	return reason.Code(r.State) // every state that may have no reason is a code itself
}

// Why explains a row by its most important reason.
func (r Row) Why() Explanation { return r.Explain(r.Code()) }

// Explain says what one of a row's codes means there.
func (r Row) Explain(code reason.Code) Explanation {
	if e, other := unread[code]; other && r.State == Unreadable {
		return e
	}
	e := Explanation{code.Entry().Means, code.Entry().Do}
	ran := code == reason.Gate || code == reason.Soak || code == reason.RollbackFailed
	switch p := r.Pointer; {
	case r.State == RolledBack && code == reason.Store:
		e = Explanation{"the box could not reach its store, neither with the new build nor without it",
			"check the store. The box tries again by itself, three times"}
	case ran && p != nil && len(Undone(p.Payload)) > 0 && len(p.Payload.WithData) == 0:
		e.Do = fmt.Sprintf("read its last log lines in the reason. If %s can't read newer data, and its manifest has "+
			`"data": run 'sluice rollback %s -channel %s -with-data'`, r.Target, p.Component, p.Channel)
	case code.AwaitsOthers() && p != nil:
		e.Do = strings.NewReplacer("COMPONENT", string(p.Component), "CHANNEL", string(p.Channel)).Replace(e.Do)
	case len(r.WaitsFor) > 0 && r.State == Rolling && code == r.Code():
		e.Do = fmt.Sprintf("if this lasts, run 'systemctl status %[1]s' on the box. If a service does not stop, end it "+
			"with 'systemctl kill -s KILL %[1]s'", strings.Join(r.WaitsFor, " "))
	}
	return e
}
