package status

import (
	"maps"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/reason"
)

// LogLines returns the last lines of the services that failed, as far as the reason of a row carries them.
func (r Row) LogLines() []string { return r.Reason.LogLines() }

// WithoutLogs returns a row that has nothing of what services have logged, neither in its reason nor in its endings.
func (r Row) WithoutLogs() Row {
	r.Reason = r.Reason.WithoutLogs()
	r.Endings = editEndings(r.Endings, storedWithoutLogs)
	r.RejectedValues = editResult(r.RejectedValues, storedWithoutLogs)
	return r
}

// WithoutLogs returns a heartbeat that has log lines only of the targets for which readable reports true.
func (b Heartbeat) WithoutLogs(readable func(contract.Target) bool) Heartbeat {
	b.Components = maps.Clone(b.Components) // the next look may use the heartbeat again
	for name, c := range b.Components {
		reads := func(ch contract.Channel) bool { return readable(contract.Target{Component: name, Channel: ch}) }
		// A box that has changed its channel still tells how the promotes of the other have ended.
		edit := func(of contract.Channel, text reason.Text) reason.Text {
			if reads(of) && reads(contract.Channel(c.Channel)) {
				return text
			}
			return storedWithoutLogs(of, text)
		}
		b.Components[name] = editReasons(c, edit)
	}
	return b
}

// A reasonEdit changes a text that a box has stored about a promote of a channel.
type reasonEdit func(contract.Channel, reason.Text) reason.Text

func confined(_ contract.Channel, t reason.Text) reason.Text { return t.Confined() }

func storedWithoutLogs(_ contract.Channel, t reason.Text) reason.Text {
	return t.Confined().WithoutLogs()
}

// editReasons returns a copy of what a box says of a component, with each text edited that may carry log lines.
func editReasons(c contract.ComponentStatus, edit reasonEdit) contract.ComponentStatus {
	c.Pending = edit(contract.Channel(c.Channel), c.Pending)
	c.Result = editResult(c.Result, edit)
	if c.Front != nil {
		front := *c.Front
		front.Reason = edit(contract.Channel(c.Channel), front.Reason)
		c.Front = &front
	}
	return c
}

func editResult(result *contract.Result, edit reasonEdit) *contract.Result {
	if result == nil {
		return nil
	}
	edited := *result
	edited.Reason = edit(result.Channel, result.Reason)
	edited.Unfit = editResult(result.Unfit, edit)
	edited.Before = editEndings(result.Before, edit)
	return &edited
}

func editEndings(endings []contract.Ended, edit reasonEdit) []contract.Ended {
	endings = slices.Clone(endings)
	for i := range endings {
		endings[i].Reason = edit(endings[i].Channel, endings[i].Reason)
	}
	return endings
}
