package status

import (
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/trust"
)

// ExpiryWarning is how long before the expiry of a pointer or trust document the
// operator is warned.
const ExpiryWarning = 3 * 24 * time.Hour

// An Expiry is a document that has expired or expires soon.
type Expiry struct {
	What string
	At   time.Time
	Do   string
}

// Expiring returns the documents that have expired or expire soon.
func Expiring(rows []Row, set trust.Set, now time.Time) []Expiry {
	var out []Expiry
	soon := func(at contract.Time) bool { return !at.IsZero() && !at.After(now.Add(ExpiryWarning)) }
	if at := set.Document.Payload.ExpiresAt; soon(at) {
		out = append(out, Expiry{fmt.Sprintf("trust document %d", set.Number), at.Time,
			"make the next one with 'sluice trust'"})
	}
	for _, r := range rows {
		if r.Pointer == nil || !soon(r.Pointer.Payload.ExpiresAt) {
			continue
		}
		e := Expiry{fmt.Sprintf("the pointer of %s on %s", r.Component, r.Channel), r.Pointer.Payload.ExpiresAt.Time,
			fmt.Sprintf("sluice refresh %s -channel %s", r.Component, r.Channel)}
		if !slices.Contains(out, e) {
			out = append(out, e)
		}
	}
	return out
}

// Expiries returns a line for each document that has expired or expires soon.
func Expiries(rows []Row, set trust.Set, now time.Time) []string {
	var out []string
	for _, e := range Expiring(rows, set, now) {
		at := e.At.Format(time.RFC3339)
		left := e.At.Sub(now).Round(time.Minute)
		line := fmt.Sprintf("%s expires in %s, at %s: %s", e.What, left, at, e.Do)
		if left <= 0 {
			line = fmt.Sprintf("%s expired at %s, boxes install nothing from it: %s", e.What, at, e.Do)
		}
		out = append(out, line)
	}
	return out
}
