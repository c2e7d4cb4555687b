package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/reason"
)

// Told is what a notifier remembers. The zero value is that of one which has never looked.
type Told struct {
	// marks have a time each, and what they stand for is told again only with a later one. So a box that says now
	// this and now that is told of once.
	marks    map[mark]contract.Time
	episodes map[subject]episode
}

// A mark is a word, and what it is about:
//
//	failed edge@stable     when it was promoted
//	again edge@stable      the same, once severalBoxes have failed it
//	only edge@stable LABEL the same, while this box alone has given it up
//	over edge@stable       the same, once the boxes of event failed have got over it
//	rollback edge@stable   when it was rolled back
//	stopped edge@stable    when it was promoted
//	stalled edge@stable    when the wave began that has stalled
//	expires WHAT           when it expires
//	spread down edge       when this cause was told last, if severalBoxes had it then
type mark struct {
	word  markWord
	about string
}

type markWord string

const (
	markFailed   markWord = "failed"
	markAgain    markWord = "again"
	markOnly     markWord = "only"
	markOver     markWord = "over"
	markRollback markWord = "rollback"
	markStopped  markWord = "stopped"
	markStalled  markWord = "stalled"
	markExpires  markWord = "expires"
	markSpread   markWord = "spread"

	// The lines that are episodes. Release a235723 writes the second for each silent box.
	lineEpisode markWord = "episode"
	lineSilent  markWord = "silent"
)

// The marks that are about the whole deployment.
var (
	markSince   = mark{word: "since"}   // the first look: what had ended by then is no news
	markBoxes   = mark{word: "boxes"}   // the first look that saw a box
	markTrouble = mark{word: "trouble"} // since when a notice of recovery is pending
)

func (t Told) clone() Told {
	c := Told{marks: map[mark]contract.Time{}, episodes: map[subject]episode{}}
	maps.Copy(c.marks, t.marks)
	maps.Copy(c.episodes, t.episodes)
	return c
}

// emptyField stands for a field of an episode that has no value.
const emptyField = "-"

// encode writes a line for each thing, which begins with its time. Every release keeps the lines that it does not
// know. An episode is "TOLD episode LABEL COMPONENT TIMES CALM CAUSE...".
func (t Told) encode() []byte {
	var lines []string
	for m, at := range t.marks {
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("%s %s %s", at, m.word, m.about))+"\n")
	}
	for s, e := range t.episodes {
		calm := emptyField
		if !e.calm.IsZero() {
			calm = e.calm.String()
		}
		line := fmt.Sprintf("%s %s %s %s %d %s", e.told, lineEpisode, cmp.Or(s.label, emptyField),
			cmp.Or(s.component, emptyField), e.times, calm)
		for _, code := range e.causes {
			line += " " + string(code)
		}
		lines = append(lines, line+"\n")
	}
	slices.Sort(lines)
	return []byte(strings.Join(lines, ""))
}

// decodeTold leaves out the lines that it can't read. At worst, something is told again.
func decodeTold(data []byte) Told {
	t := Told{}.clone()
	for line := range strings.Lines(string(data)) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		at, err := contract.Parse[contract.Time](fields[0])
		if err != nil {
			continue
		}
		word := markWord(fields[1])
		rest := fields[2:]
		switch {
		case word == lineEpisode:
			if s, e, ok := decodeEpisode(at, rest); ok {
				t.episodes[s] = e
			}
		case word == lineSilent && len(rest) == 1:
			t.episodes[subject{label: fieldValue(rest[0])}] = episode{told: at, times: 1, causes: []reason.Code{reason.Silent}}
		default:
			t.marks[mark{word, strings.Join(rest, " ")}] = at
		}
	}
	return t
}

func decodeEpisode(told contract.Time, fields []string) (_ subject, e episode, ok bool) {
	const fixed = 4
	if len(fields) < fixed {
		return subject{}, e, false
	}
	times, err := strconv.Atoi(fields[2])
	if err == nil && fields[3] != emptyField {
		e.calm, err = contract.Parse[contract.Time](fields[3])
	}
	e.told = told
	e.times = times
	for _, code := range fields[fixed:] {
		e.causes = append(e.causes, reason.Code(code))
	}
	return subject{fieldValue(fields[0]), contract.Component(fieldValue(fields[1]))}, e, err == nil
}

func fieldValue(field string) string {
	if field == emptyField {
		return ""
	}
	return field
}
