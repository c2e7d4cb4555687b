package pages

import (
	"fmt"
	"html/template"
	"net/url"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/phrase"
	"sluice/internal/status"
	"sluice/internal/ui/fleet"

	"github.com/dustin/go-humanize"
)

var functions = template.FuncMap{
	"hint": withHint, "example": withExample, "type": withType, "preset": withPreset, "option": withOption,
	"options": withOptions, "required": required, "compact": compact, "style": withStyle,

	"in":       func(d *drawing, value any) scope { return scope{d, value} },
	"boxes":    fleet.Boxes,
	"number":   func(n int) string { return humanize.Comma(int64(n)) },
	"add":      func(a, b int) int { return a + b },
	"plain":    func(text any) string { return phrase.Plain(fmt.Sprint(text)) },
	"lines":    plainLines,
	"sentence": sentence,
	"words":    func(name any) string { return sentence(strings.ReplaceAll(fmt.Sprint(name), "-", " ")) },
	"health":   func(h fleet.Health) string { return healthNames[h] },
	"healths":  func() []fleet.Health { return fleet.Healths },
	"exact":    func(d contract.Duration) string { return phrase.Exact(time.Duration(d)) },
	"renewal":  renewal,
	"ending":   endingHealth,
	"wave":     waveLook,
	"counts":   countsBar,
	"progress": progressBar,
}

// A scope hands a shared template the page, beside the value that it is to draw.
type scope struct {
	*drawing
	It any
}

// A moment is a time as people read it, and as they look it up.
type moment struct{ Exact, Relative string }

// When returns a moment.
func (d *drawing) When(at contract.Time) moment {
	relative := phrase.When(at.Time, d.Now)
	if d.Now.Sub(at.Time).Abs() < time.Minute { // seconds would make each row flicker
		relative = "just now"
	}
	return moment{at.UTC().Format(time.RFC3339), relative}
}

// Path returns the address of a page of the deployment.
func (d *drawing) Path(parts ...any) string {
	address := "/" + url.PathEscape(d.Fleet)
	for _, part := range parts {
		address += "/" + url.PathEscape(fmt.Sprint(part))
	}
	return address
}

// sentence begins a text with a capital letter. It is not for names, which are what people type.
func sentence(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	if size == 0 {
		return ""
	}
	return string(unicode.ToUpper(first)) + text[size:]
}

// plainLines keeps the lines of a text, and makes each harmless.
func plainLines(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	for i, line := range lines {
		lines[i] = phrase.Plain(line)
	}
	return strings.Join(lines, "\n")
}

var healthNames = map[fleet.Health]string{fleet.Trouble: "Needs you", fleet.Updating: "Updating",
	fleet.Waiting: "Waiting", fleet.Held: "On hold", fleet.Well: "Well"}

// renewal returns the lifetime of the token that follows another: as long as that was, and no shorter than usual.
func renewal(since, until contract.Time) string {
	life := max(until.Sub(since.Time), verb.Token{}.Lifetime())
	return fmt.Sprintf("%dd", life.Round(phrase.Day)/phrase.Day)
}

func endingHealth(e contract.Ended) fleet.Health {
	switch {
	case status.EndedBadly(e):
		return fleet.Trouble
	case status.EndedWell(e):
		return fleet.Well
	}
	return fleet.Waiting
}

// A look is a mark with its word.
type look struct {
	Health fleet.Health
	Text   string
}

var waveLooks = map[fleet.WaveState]look{fleet.WaveClosed: {fleet.Empty, "Not begun"},
	fleet.WaveOpen: {fleet.Updating, "Under way"}, fleet.WavePassed: {fleet.Well, "Passed"},
	fleet.WaveFailed: {fleet.Trouble, "Failed"}}

func waveLook(state fleet.WaveState, paused bool) look {
	if paused && state == fleet.WaveOpen {
		return look{fleet.Held, "Paused"}
	}
	return waveLooks[state]
}
