package fleet

import (
	"cmp"
	"fmt"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// A Cause is trouble that some boxes have in common.
type Cause struct {
	Sentence  string           `json:"sentence"`
	Health    Health           `json:"health"`
	Code      reason.Code      `json:"code"`
	State     status.State     `json:"state"`
	Component string           `json:"component"` // "" if it is about whole boxes
	Channel   string           `json:"channel"`
	Count     int              `json:"count"`
	Boxes     []contract.Label `json:"boxes"`  // the first few
	Detail    string           `json:"detail"` // what the first of them says
	Log       []string         `json:"log"`    // the same; empty for a reader who may not see it
	Do        string           `json:"do"`
	Remedy    Remedy           `json:"remedy,omitzero"`

	Kind contract.Channel `json:"kind"` // of the first of them
}

// A Remedy is what an operator can do about a cause without leaving the console.
type Remedy string

// The remedies.
const (
	RollBack  Remedy = "rollback"
	SetValues Remedy = "set"
)

const (
	maxCauses = 20 // of an overview. The list of boxes has the others
	fewBoxes  = 8  // that a cause names
)

// Target returns the component and channel.
func (c Cause) Target() contract.Target {
	return contract.Target{Component: contract.Component(c.Component), Channel: contract.Channel(c.Channel)}
}

// addCauses groups the rows that need a person, or wait for what only an operator can give them.
func (r *Reading) addCauses(rows []status.Row) {
	var needy []status.Row
	for i := range rows {
		if rows[i].NeedsPerson() || rows[i].Blocked() && rows[i].Code() == reason.Needs {
			needy = append(needy, rows[i])
		}
	}
	groups := status.Troubles(status.ByBox(needy))
	for _, group := range groups[:min(len(groups), maxCauses)] {
		r.causes = append(r.causes, r.causeOf(group))
	}
}

func (r *Reading) causeOf(rows []status.Row) Cause {
	first := rows[0]
	why := first.Why()
	cause := Cause{Health: healths[first.Verdict().Health], Code: first.Code(), State: first.State,
		Component: first.Component, Channel: first.Channel, Count: len(rows), Detail: detailOf(first, why), Do: why.Do,
		Kind: first.Kind}
	for _, row := range rows[:min(len(rows), fewBoxes)] {
		cause.Boxes = append(cause.Boxes, contract.Label(row.Label))
	}
	who := Boxes(len(rows))
	if len(rows) == 1 {
		who = first.Label
	}
	cause.Sentence = sentenceOf(first, who, why)
	channel, _ := r.Channel(cause.Target())
	switch {
	case first.RejectedValues != nil, cause.Code == reason.Values, cause.Code == reason.Needs:
		cause.Remedy = SetValues
	case first.Verdict().Blames && channel.BackTo != "":
		cause.Remedy = RollBack
	}
	return cause
}

// sentenceOf says what is wrong with some boxes, of which this is a row.
func sentenceOf(row status.Row, who string, why status.Explanation) string {
	promoted := releaseName(contract.Component(row.Component), contract.Channel(row.Channel), row.Target)
	running := strings.TrimSpace(row.Component + " " + row.Running)
	switch {
	case row.State == status.Silent:
		return "Nothing is heard from " + who
	case row.State == status.Cloned:
		return "Two machines report under the name of " + who
	case row.State == status.RolledBack:
		return fmt.Sprintf("%s failed on %s: %s", promoted, who, why.Means)
	case row.State == status.RollbackFailed:
		return fmt.Sprintf("%s failed on %s, and so did going back", promoted, who)
	case row.State == status.Refused:
		return fmt.Sprintf("%s was refused by %s: %s", promoted, who, why.Means)
	case row.State == status.Down:
		return fmt.Sprintf("%s is down on %s", running, who)
	case row.State == status.Looping:
		return fmt.Sprintf("%s keeps restarting on %s", running, who)
	case row.Code() == reason.Needs:
		return fmt.Sprintf("%s waits on %s for a value, a secret or another component", promoted, who)
	case row.Component == "":
		return fmt.Sprintf("%s: %s", who, why.Means)
	}
	return fmt.Sprintf("%s on %s: %s", cmp.Or(promoted, running), who, why.Means)
}

// detailOf returns what a box says beside what its codes mean.
func detailOf(row status.Row, why status.Explanation) string {
	var details []string
	for _, one := range row.Reason.List() {
		if one.Detail != "" && one.Detail != why.Means {
			details = append(details, one.Detail)
		}
	}
	return strings.Join(details, "; ")
}

// withLog returns a cause with the log of its first box, if the reader may see that.
func (r *Reading) withLog(cause Cause, reader contract.Token) Cause {
	cause.Log = []string{}
	if reader.ReadsLogs(cause.Target()) {
		cause.Log = append(cause.Log, r.logs[installation{cause.Boxes[0], cause.Target()}]...)
	}
	return cause
}
