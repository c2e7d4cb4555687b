package reason

import "strings"

// A box that has given a build up adds the last lines of the service that failed to the end of its reason. A heartbeat
// can't get a member for them, because released commands decode it strictly. So these marks are part of the stored
// form, like the punctuation of a Text, and never change.
const (
	logsOfUnit       = "last lines of "   // then the unit, afterCode and the lines
	firstReleaseLogs = "its last lines: " // then the lines
	betweenLines     = " / "
)

// Logged returns the stored form of the last lines of a unit, with which a Text is amended.
func Logged(unit string, lines []string) string {
	return logsOfUnit + unit + afterCode + strings.Join(lines, betweenLines)
}

// logsAt returns where the first log lines of a text are marked, or the length of the text.
func logsAt(text string) int {
	for _, mark := range []string{separator + logsOfUnit, separator + firstReleaseLogs} {
		text, _, _ = strings.Cut(text, mark)
	}
	return len(text)
}

// Confined returns a text that a box has stored, in which no reason begins among the log lines. Released boxes don't
// escape those, so "…; down: x" in a log would pass for a reason of its own.
func (t Text) Confined() Text {
	at := logsAt(string(t))
	return t[:at] + Text(escape(string(t[at:])))
}

// WithoutLogs returns all reasons without their log lines. What a box has stored must be Confined first.
func (t Text) WithoutLogs() Text {
	if logsAt(string(t)) == len(t) {
		return t
	}
	list := t.List()
	for i, r := range list {
		list[i].Detail = r.Detail[:logsAt(r.Detail)]
	}
	return list.Text()
}

// LogLines returns the lines that WithoutLogs takes out. One that has " / " in it comes as two.
func (t Text) LogLines() (lines []string) {
	for _, r := range t.List() {
		for rest := r.Detail[logsAt(r.Detail):]; rest != ""; {
			rest = strings.TrimPrefix(rest, separator)
			end := logsAt(rest)
			_, logged, _ := strings.Cut(rest[:end], afterCode) // both marks end so
			if logged != "" {
				lines = append(lines, strings.Split(logged, betweenLines)...)
			}
			rest = rest[end:]
		}
	}
	return lines
}
