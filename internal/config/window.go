package config

import (
	"errors"
	"io/fs"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A Window says when rolls may begin, by the clock on the wall of the box: `Sun 02:00 3h`. Without days
// it is every day. The zero value is always open.
type Window struct {
	text       string
	days       [7]bool // by time.Weekday
	at, length int     // in minutes
}

// Minutes.
const (
	day  = 24 * 60
	week = 7 * day
)

// Length returns how long the window is open each time; 0 if it always is.
func (w Window) Length() time.Duration { return time.Duration(w.length) * time.Minute }

// Open reports whether the window is open, and when it is next. The zone of now is that of the box.
// What counts is what the clock on the wall shows: a window within the hour that it skips when
// summer time begins does not open on that day.
func (w Window) Open(now time.Time) (bool, time.Time) {
	for t := now; ; {
		ahead := w.ahead(t)
		if ahead == 0 {
			return t.Equal(now), t
		}
		next := t.Add(ahead)
		// Until then the clock runs evenly, unless the zone changes before.
		if _, change := t.ZoneBounds(); !change.IsZero() && change.Before(next) {
			next = change
		}
		t = next
	}
}

// ahead returns how long it is from t until the window is open, by a clock that runs evenly.
func (w Window) ahead(t time.Time) time.Duration {
	if w.length == 0 {
		return 0
	}
	now, least := int(t.Weekday())*day+t.Hour()*60+t.Minute(), week
	for d, chosen := range w.days {
		if !chosen {
			continue
		}
		since := (now - d*day - w.at + week) % week // it opened on this day
		if since < w.length {
			return 0
		}
		least = min(least, week-since)
	}
	return time.Duration(least)*time.Minute - time.Duration(t.Second())*time.Second - time.Duration(t.Nanosecond())
}

// MayRoll returns nil if a roll of a component may begin. Otherwise the error says what it waits
// for: the owner of the box, or its window. An urgent one waits for no window; nor does component
// box, which restarts nothing, and has to be able to correct a wrong window.
func MayRoll(root layout.Root, name contract.Component, urgent bool, now time.Time) error {
	if Held(root, name, now) {
		return outcome.Defer(reason.Held, "the owner of this box has stopped updates: 'sluice resume' allows them")
	}
	if urgent || name == layout.Box {
		return nil
	}
	return InWindow(root, now)
}

// InWindow returns nil if the window of the box is open. Otherwise the error says when it opens.
func InWindow(root layout.Root, now time.Time) error {
	b, err := LoadBox(root)
	if err != nil {
		return err
	}
	local, err := zone(root)
	if err != nil {
		return err
	}
	if open, next := b.Window.Open(now.In(local)); !open {
		return outcome.Defer(reason.Window, "it waits for %s", next.Format("Monday 15:04 MST"))
	}
	return nil
}

// localtime is the time zone of the machine.
const localtime = "/etc/localtime"

// zone returns the time zone of the box, as localtime(5) has it. Package time reads it only once in
// the life of a process.
func zone(root layout.Root) (*time.Location, error) {
	data, err := readLimited(root.Join(localtime), maxConf)
	if errors.Is(err, fs.ErrNotExist) {
		return time.UTC, nil
	}
	if err != nil {
		return nil, err
	}
	local, err := time.LoadLocationFromTZData("Local", data)
	if err != nil {
		return nil, outcome.Config("%q: %w", localtime, err)
	}
	return local, nil
}
