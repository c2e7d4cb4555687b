package phrase

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Day is a day without a change of the clock.
const Day = 24 * time.Hour

// A timeUnit is a multiple of a unit of package time, and what people call it.
type timeUnit struct {
	base  string
	times time.Duration
	names []string
}

// timeUnits are those of package time and of systemd.time(7), except the month: nobody expects its 30.44 days.
var timeUnits = []timeUnit{
	{"ns", 1, []string{"ns", "nsec"}},
	{"us", 1, []string{"us", "µs", "μs", "usec"}},
	{"ms", 1, []string{"ms", "msec", "millisecond", "milliseconds"}},
	{"s", 1, []string{"s", "sec", "secs", "second", "seconds"}},
	{"m", 1, []string{"m", "min", "mins", "minute", "minutes"}},
	{"h", 1, []string{"h", "hr", "hrs", "hour", "hours"}},
	{"h", 24, []string{"d", "day", "days"}},
	{"h", 7 * 24, []string{"w", "week", "weeks"}},
	{"h", 365 * 24, []string{"y", "year", "years"}},
}

// term matches a number and its unit at the start of a text, and what parts them from the next.
var term = regexp.MustCompile(`^(\d+\.?\d*|\.\d+) ?(\pL*)(?:,? and |, | )?`)

// maxDurationText is how many bytes a duration may have that package time does not read.
const maxDurationText = 80

// ParseDuration reads a duration as people write it: "90s", "1d", "30min", "1h 30m", "2 days". Whatever
// time.ParseDuration takes means the same here, so the result can be negative.
func ParseDuration(text string) (time.Duration, error) {
	rest := strings.Join(strings.Fields(text), " ")
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	if rest == "" || len(text) > maxDurationText {
		return 0, notDuration(text)
	}
	var sum time.Duration
	for rest != "" {
		m := term.FindStringSubmatch(rest)
		if m == nil {
			return 0, notDuration(text)
		}
		rest = rest[len(m[0]):]
		number, name := m[1], strings.ToLower(m[2])
		if m[2] == "M" || strings.HasPrefix(name, "month") { // M is a month to systemd, and a minute to others
			return 0, fmt.Errorf("%q: months differ in length: give days, as in 30d, or minutes, as in 30m", text)
		}
		i := slices.IndexFunc(timeUnits, func(u timeUnit) bool { return slices.Contains(u.names, name) })
		if i < 0 {
			return 0, notDuration(text)
		}
		d, err := time.ParseDuration(number + timeUnits[i].base)
		if err != nil || d > (math.MaxInt64-sum)/timeUnits[i].times {
			return 0, fmt.Errorf("%q is too long a time", text)
		}
		sum += d * timeUnits[i].times
	}
	return sum, nil
}

func notDuration(text string) error {
	return fmt.Errorf("%.*q must be a time with its unit, such as 90s, 5m, 2h or 1d", maxDurationText, text)
}

// PortableDuration spells a duration so that time.ParseDuration reads it, as all releases and all signed documents
// do. A text that it reads already stays as it is, and so does one that is no duration.
func PortableDuration(text string) string {
	if _, err := time.ParseDuration(text); err == nil {
		return text
	}
	if d, err := ParseDuration(text); err == nil {
		return Exact(d)
	}
	return text
}
