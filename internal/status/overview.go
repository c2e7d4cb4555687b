package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/reason"
)

// Name is how `sluice why` knows the box.
func (r Row) Name() string { return strings.TrimPrefix(r.Fleet+"/"+r.Label, "/") }

// Names returns the names of the boxes that rows are of.
func Names(rows []Row) []string {
	names := []string{}
	for _, r := range rows {
		names = append(names, r.Name())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// fewNames is how many things a sentence names.
const fewNames = 5

// Some names a few things, and counts the others.
func Some[T ~string](names []T) string { return phrase.Some(names, fewNames) }

// UnknownBox returns the error for the name of a box that is in no row.
func UnknownBox(name string, rows []Row) error {
	var labels []string
	for _, r := range rows {
		labels = append(labels, r.Label)
		if r.Fleet != "" {
			labels = append(labels, r.Fleet+"/"+r.Label)
		}
	}
	slices.Sort(labels)
	return outcome.Unknown("box", name, slices.Compact(labels), "sluice status")
}

// ByHealth sorts rows: first those that need a person.
func ByHealth(rows []Row) []Row {
	var places [Healthy + 1][]int
	for i := range rows {
		m := rows[i].Verdict().Health
		places[m] = append(places[m], i)
	}
	sorted := make([]Row, 0, len(rows))
	for _, i := range slices.Concat(places[:]...) {
		sorted = append(sorted, rows[i])
	}
	return sorted
}

// IsAbout reports whether a word is a row's component, channel, version, state, code or platform, or a part of the name
// of its box.
func (r *Row) IsAbout(word string) bool {
	// The code comes last, and only if it can be one: to parse the reasons of a large fleet takes a while.
	return word != "" && (strings.Contains(r.Label, word) || slices.Contains(r.plainWords(), word) ||
		(r.Reason != "" && word == string(r.Code())))
}

func (r *Row) plainWords() []string {
	return []string{r.Label, r.Fleet, r.Component, r.Channel, r.Running, string(r.State), r.Platform}
}

// Find returns the rows that all words are about.
func Find(rows []Row, words []string) ([]Row, error) {
	rest := rows
	for _, word := range words {
		is := func(r Row) bool { return r.IsAbout(word) }
		if !slices.ContainsFunc(rows, is) && len(rows) > 0 {
			var known []string
			for _, r := range rows {
				known = append(append(known, r.plainWords()...), string(r.Code()))
			}
			return nil, outcome.Unknown("box, component, channel, version or state", word, known, "sluice status -all")
		}
		rest = slices.DeleteFunc(slices.Clone(rest), func(r Row) bool { return !is(r) })
	}
	if len(rest) == 0 && len(rows) > 0 {
		return nil, outcome.Usage("no box is all of this: %s", strings.Join(words, ", "))
	}
	return rest, nil
}

// ByBox makes one row of all those of a box if what they say is about the box itself: it is silent, or there are two.
func ByBox(rows []Row) []Row {
	var out []Row
	told := map[string]bool{}
	for _, r := range rows {
		if r.State == Silent || r.State == Cloned {
			if told[r.Label] {
				continue
			}
			told[r.Label] = true
			r.Component = ""
			r.Channel = ""
			r.Running = ""
			r.Target = ""
		}
		out = append(out, r)
	}
	return out
}

// Troubles puts rows together for which a person likely has to do the same. The most are first.
func Troubles(rows []Row) [][]Row {
	type trouble struct {
		component, channel, running, target string
		code                                reason.Code
		state                               State
		turn                                reason.Text // each wave, and each group, waits for something else
	}
	found := [][]Row{}
	at := map[trouble]int{}
	for _, r := range rows {
		t := trouble{r.Component, r.Channel, r.Running, r.Target, r.Code(), r.State, ""}
		if t.code.AwaitsOthers() {
			t.turn = r.Reason
		}
		i, known := at[t]
		if !known {
			i = len(found)
			found = append(found, nil)
			at[t] = i
		}
		found[i] = append(found[i], r)
	}
	slices.SortStableFunc(found, func(a, b []Row) int { return cmp.Compare(len(b), len(a)) })
	return found
}

// Counts says how many boxes there are, each counted once: for the row of it that matters most.
type Counts struct {
	Boxes int
	Of    [Healthy + 1]int
}

// Count counts boxes.
func Count(rows []Row) Counts {
	boxes := map[string]Health{}
	for _, r := range rows {
		if m, known := boxes[r.Label]; !known || r.Verdict().Health < m {
			boxes[r.Label] = r.Verdict().Health
		}
	}
	c := Counts{Boxes: len(boxes)}
	for _, m := range boxes {
		c.Of[m]++
	}
	return c
}

// Worst returns what matters most of all boxes.
func (c Counts) Worst() Health {
	for m, n := range c.Of {
		if n > 0 {
			return Health(m)
		}
	}
	return Healthy
}

func comma(n int) string { return humanize.Comma(int64(n)) }

// String is one line: "1,204 of 1,210 current, 4 rolling, 2 need you".
func (c Counts) String() string {
	said := []string{fmt.Sprintf("%s of %s current", comma(c.Of[Healthy]), comma(c.Boxes))}
	for _, m := range []struct {
		of   Health
		name string
	}{{Updating, "rolling"}, {Pending, "waiting"}, {OnHold, "held"}, {NeedsPerson, "need you"}} {
		if n := c.Of[m.of]; n > 0 {
			said = append(said, comma(n)+" "+m.name)
		}
	}
	if c.Of[NeedsPerson] == 1 {
		said[len(said)-1] = "1 needs you"
	}
	return strings.Join(said, ", ")
}

// Note is what a person reads below a row: the reason, without a code that only repeats the state.
func (r Row) Note() string {
	// That code only keeps a box from counting as late.
	reasons := slices.DeleteFunc(r.Reason.List(), func(why reason.Reason) bool { return why.Code == reason.Turn })
	switch {
	case r.State == Silent && r.At != "": // Seen says the same
		return ""
	case len(reasons) == 0 && !r.NeedsPerson():
		return ""
	case len(reasons) == 0:
		reasons = reason.List{{Code: r.Code()}}
	}
	first := &reasons[0]
	redundant := first.Code == reason.Code(r.State) || first.Code == reason.Unseen && first.Detail != ""
	if first.Detail == "" {
		first.Detail = r.Explain(first.Code).Means
	}
	if redundant {
		first.Code = ""
	}
	return string(reasons.Text())
}

// Seen says when the box was last heard.
func (r Row) Seen(now time.Time) string {
	if r.At == "" {
		return phrase.When(time.Time{}, now)
	}
	return phrase.When(now.Add(-time.Duration(r.AgeS)*time.Second), now)
}

// KindOf returns the channel of component box that a box follows; "" if that is not known.
func KindOf(rows []Row, label contract.Label) contract.Channel {
	for _, r := range rows {
		if r.Label == string(label) && r.Component == layout.Box {
			return contract.Channel(r.Channel)
		}
	}
	return ""
}

// PromoteName names a release that is promoted. The versions of setups mean nothing to a reader.
func PromoteName(t contract.Target, version string) string {
	if t.Component == layout.Box {
		return "setup of " + string(t.Channel)
	}
	return fmt.Sprintf("%s %s on %s", t.Component, version, t.Channel)
}

// ReleaseName names what a pointer promotes.
func ReleaseName(p contract.Pointer) string {
	return PromoteName(p.Target(), string(p.Payload.Current.Version))
}
