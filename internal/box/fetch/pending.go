package fetch

import (
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/reason"
)

// pending returns all that holds up the component, or else what it waits for.
func (c *component) pending() reason.Text {
	causes := join(c.state.Full(), c.trouble, c.faults, c.errand.Cause)
	switch {
	case causes == "" && c.turn != nil:
		return c.turn.pending(c.haul != nil, c.errand.Waits)
	case causes == "":
		return reason.Text(c.errand.Waits)
	case c.turn != nil && c.turn.wait.Code != "":
		return join(causes, c.turn.wait.Text())
	}
	return causes
}

// join returns the reasons of all texts, each once, within the limit of a heartbeat.
func join(texts ...reason.Text) reason.Text {
	var all reason.List
	for _, text := range texts {
		for _, r := range text.List() {
			if !slices.Contains(all, r) {
				all = append(all, r)
			}
		}
	}
	return contract.Clip(shorten(all.Text(), contract.MaxReason))
}

// shorten cuts the longest details of a text until it has at most so many bytes. Every code stays, so that a long
// reason hides no other; if the codes alone are longer, so is the result.
func shorten(text reason.Text, most int) reason.Text {
	reasons := text.List()
	for limit := most; len(text) > most && limit > 0; {
		limit = limit * 7 / 8
		for i, r := range reasons {
			reasons[i].Detail = strings.ToValidUTF8(r.Detail[:min(len(r.Detail), limit)], "")
		}
		text = reasons.Text()
	}
	return text
}
