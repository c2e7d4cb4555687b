package fleet

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/phrase"
	"sluice/internal/ui/change"
)

// A Query chooses boxes. Its zero value has the first page of all, the worst first.
type Query struct {
	Words  string // each must be about the box: a part of its name, a component, a version, a state, a reason
	Health Health
	Kind   contract.Channel
	New    bool
	Sort   Order
	Page   int // from 1 on
}

// An Order is that of a list of boxes.
type Order string

// The orders.
const (
	ByHealth Order = "health"
	ByName   Order = "name"
	ByKind   Order = "kind"
	BySeen   Order = "seen" // the longest ago first
)

// Orders are all of them.
var Orders = []Order{ByHealth, ByName, ByKind, BySeen}

// PageSize is how many boxes or events a page of a list has.
const PageSize = 50

// ParseQuery reads the parameters of an address: q, health, kind, new, sort and page.
func ParseQuery(parameters url.Values) (Query, error) {
	q := Query{Words: strings.TrimSpace(parameters.Get("q")), Health: Health(parameters.Get("health")),
		Kind: contract.Channel(parameters.Get("kind")), Sort: Order(parameters.Get("sort"))}
	var err error
	switch q.New, err = strconv.ParseBool(cmp.Or(parameters.Get("new"), "false")); {
	case err != nil:
		return q, invalid("new", "Give true or false.")
	case len(q.Words) > maxWords:
		return q, invalid("q", "A search has at most %d bytes.", maxWords)
	case q.Health != "" && !slices.Contains(Healths, q.Health):
		return q, invalid("health", "A health is one of %s.", phrase.Some(Healths, len(Healths)))
	case q.Sort != "" && !slices.Contains(Orders, q.Sort):
		return q, invalid("sort", "An order is one of %s.", phrase.Some(Orders, len(Orders)))
	}
	q.Page, err = ParsePage(parameters)
	return q, err
}

// maxWords is the most bytes of a search. Each word is compared with each box.
const maxWords = 200

// ParsePage reads the parameter page.
func ParsePage(parameters url.Values) (int, error) {
	page, err := strconv.Atoi(cmp.Or(parameters.Get("page"), "1"))
	if err != nil || page < 1 {
		return 1, invalid("page", "Pages have numbers, from 1 on.")
	}
	return page, nil
}

// Values returns the parameters of the first page of a query.
func (q Query) Values() url.Values {
	values := url.Values{"q": {q.Words}, "health": {string(q.Health)}, "kind": {string(q.Kind)}, "sort": {string(q.Sort)}}
	if q.New {
		values.Set("new", "true")
	}
	return values
}

func invalid(parameter, format string, args ...any) error {
	return &change.Problem{Code: change.Invalid, Field: parameter, Message: fmt.Sprintf(format, args...)}
}
