package phrase

import (
	"fmt"
	"strings"
	"time"
)

// When says how far a time is from now: "2m ago", "in 3h". A time that is zero is "never".
func When(at, now time.Time) string {
	switch d := at.Sub(now); {
	case at.IsZero():
		return "never"
	case d >= time.Second:
		return "in " + Short(d)
	case d <= -time.Second:
		return Short(-d) + " ago"
	}
	return "now"
}

// Short returns about how long something takes, in one unit: "50s", "5m", "3h", "12d".
func Short(d time.Duration) string {
	for _, u := range []struct {
		length, part time.Duration
		name         string
	}{{24 * time.Hour, time.Hour, "d"}, {time.Hour, time.Minute, "h"}, {time.Minute, time.Second, "m"}} {
		if d.Round(u.part) >= u.length {
			return fmt.Sprint(int(d.Round(u.length)/u.length), u.name)
		}
	}
	return fmt.Sprint(int(d.Round(time.Second)/time.Second), "s")
}

// Exact returns a duration as people write it: "5m" and "1h30m", not "5m0s" and "1h30m0s".
func Exact(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
