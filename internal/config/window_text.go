package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"sluice/internal/phrase"
)

// Parts of a window, in lower case and with single spaces.
const (
	clockForm = `\d{1,2}:\d\d(?::00)?(?: ?[ap]m)?|\d{1,2} ?[ap]m`
	untilForm = ` ?(?:-|–|—|\.\.) ?| to `
)

var (
	// windowForm captures the days, the start, and either the end or the length.
	windowForm = regexp.MustCompile(`^(?:(\D*[a-z]),? )?(` + clockForm + `)(?:(?:` + untilForm + `)(` + clockForm +
		`)| (?:for )?([\d.].*))$`)
	until        = regexp.MustCompile(untilForm)
	daySeparator = regexp.MustCompile(`, ?| `)
)

// dayGroups are the words for several days, as ranges.
var dayGroups = map[string]string{"daily": "mon..sun", "weekdays": "mon..fri", "weekend": "sat..sun",
	"weekends": "sat..sun"}

// Set reads a window as people write it: `Sun 02:00 3h`, `mon-fri 2:00 90min`, `Sunday 02:00-05:00`.
func (w *Window) Set(text string) error {
	m := windowForm.FindStringSubmatch(strings.ToLower(strings.Join(strings.Fields(text), " ")))
	if m == nil {
		return fmt.Errorf("%q is no window: it must be days, start, and length or end, as in 'Sun 02:00 3h', "+
			"'Mon-Fri 22:30-00:00', or '02:00 3h' for every day. The time is that of the box, without a zone", text)
	}
	var read Window
	days, err := read.setDays(m[1])
	if err != nil {
		return err
	}
	if read.at, err = minuteOfDay(m[2]); err != nil {
		return err
	}
	if read.at == day {
		return fmt.Errorf("%q can't be the start of a window: write 00:00, and the next day", m[2])
	}
	length := phrase.PortableDuration(m[4])
	if m[3] != "" {
		if length, err = read.lengthUntil(m[3]); err != nil {
			return err
		}
	}
	if length, err = read.setLength(length); err != nil {
		return err
	}
	read.text = strings.TrimSpace(fmt.Sprintf("%s %02d:%02d %s", days, read.at/60, read.at%60, length))
	*w = read
	return nil
}

// String returns the window in the one form that all releases read.
func (w *Window) String() string { return w.text }

// setDays reads days and ranges of them, and returns them as systemd.time(7) has them.
func (w *Window) setDays(text string) (string, error) {
	if text == "" {
		w.days = [7]bool{true, true, true, true, true, true, true}
		return "", nil
	}
	var ranges []string
	for _, word := range daySeparator.Split(until.ReplaceAllString(text, ".."), -1) {
		if group, is := dayGroups[word]; is {
			word = group
		}
		from, to, isRange := strings.Cut(word, "..")
		if !isRange {
			to = from
		}
		first, knowsFirst := weekday(from)
		last, knowsLast := weekday(to)
		if !knowsFirst || !knowsLast {
			return "", fmt.Errorf("%q is no day of a window: it must be like Sun, Sat,Sun or Mon-Fri", word)
		}
		for d := first; d != last; d = (d + 1) % 7 {
			w.days[d] = true
		}
		w.days[last] = true
		spelled := first.String()[:3]
		if isRange {
			spelled += ".." + last.String()[:3]
		}
		ranges = append(ranges, spelled)
	}
	return strings.Join(ranges, ","), nil
}

// weekday reads the English name of a day, its plural, or at least three letters of it.
func weekday(name string) (_ time.Weekday, known bool) {
	for d := time.Sunday; d <= time.Saturday; d++ {
		if len(name) >= 3 && strings.HasPrefix(strings.ToLower(d.String())+"s", name) {
			return d, true
		}
	}
	return 0, false
}

// minuteOfDay reads what clockForm matches. 24:00 is the end of the day.
func minuteOfDay(text string) (int, error) {
	numbers := strings.Split(strings.TrimRight(text, " apm")+":00", ":")
	hour, _ := strconv.Atoi(numbers[0])
	minute, _ := strconv.Atoi(numbers[1])
	twelveHours := strings.HasSuffix(text, "m")
	if minute > 59 || hour*60+minute > day || twelveHours && (hour < 1 || hour > 12) {
		return 0, fmt.Errorf("%q is no time of day: it must be like 02:00 or 22:30", text)
	}
	if twelveHours {
		hour %= 12
	}
	if strings.HasSuffix(text, "pm") {
		hour += 12
	}
	return hour*60 + minute, nil
}

// lengthUntil returns how long it is from the start to an end, which may be on the next day.
func (w *Window) lengthUntil(text string) (string, error) {
	end, err := minuteOfDay(text)
	if err != nil {
		return "", err
	}
	if end == w.at {
		return "", fmt.Errorf("the window ends at %s, when it begins: for a whole day, give 24h as its length", text)
	}
	if end < w.at {
		end += day
	}
	return phrase.Exact(time.Duration(end-w.at) * time.Minute), nil
}

// setLength reads a length in the spelling of package time, and returns it without a fraction, which no release reads.
func (w *Window) setLength(text string) (string, error) {
	length, err := time.ParseDuration(text)
	if err != nil || length < time.Minute || length > phrase.Day || length%time.Minute != 0 {
		return "", fmt.Errorf("%q is no length of a window: it must be whole minutes, from 1m to 24h", text)
	}
	w.length = int(length / time.Minute)
	if strings.ContainsAny(text, ".µμ") {
		return phrase.Exact(length), nil
	}
	return text, nil
}
