package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/ui/change"
	"sluice/internal/ui/consolejob"
)

// maxNotices is how many notices a card or a result has. There may be one for each box.
const maxNotices = 50

// A dialog is the command's side of a change that a console's page or API has asked for: it reports a card, waits for a
// yes, and reports the result. Elsewhere there is none, and the methods of nil do nothing.
type dialog struct {
	job     *consolejob.Job
	replies *consolejob.Replies

	mu      sync.Mutex
	notices []string // since the card, or before it
	told    map[string]bool
	result  *change.Result
}

type dialogKey struct{}

func dialogOf(ctx context.Context) *dialog {
	d, _ := ctx.Value(dialogKey{}).(*dialog)
	return d
}

// runDialog runs a verb, and reports how it has ended.
func runDialog(ctx context.Context, job *consolejob.Job, run verbFunc, operands []string) error {
	d := &dialog{job: job, replies: consolejob.NewReplies(os.Stdin), told: map[string]bool{}}
	err := run(context.WithValue(ctx, dialogKey{}, d), operands)
	if errors.Is(err, errUnconfirmed) { // the console knows why
		return err
	}
	ended := consolejob.Event{Kind: consolejob.Ended}
	if err != nil {
		ended.Problem = change.ProblemOf(err)
		ended.Problem.Message = harmless(ended.Problem.Message)
	}
	if d.result != nil {
		warnings, others := d.takeNotices()
		ended.Result = d.result
		ended.Result.Text = harmless(d.result.Text)
		ended.Result.Notes = sentences(slices.Concat(d.result.Notes, warnings, others))
		ended.Result.Promoted = append([]contract.Target{}, d.result.Promoted...)
	}
	return errors.Join(err, job.Report(ended))
}

// hint returns words about flags and commands, for a reader who has a command line.
func hint(text string) string {
	if job := consoleJob(); job != nil && job.Purpose == consolejob.Change {
		return ""
	}
	return text
}

// harmless returns a text as a terminal would get it.
func harmless(text string) string {
	var plain strings.Builder
	program.Fprintf(&plain, "%s", text)
	return plain.String()
}

func sentences(texts []string) []string {
	all := []string{}
	for _, text := range texts[:min(len(texts), maxNotices)] {
		all = append(all, change.Sentence(harmless(text)))
	}
	if more := len(texts) - maxNotices; more > 0 {
		all = append(all, fmt.Sprintf("And %d more.", more))
	}
	return all
}

func (d *dialog) notice(text string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.told[text] {
		d.told[text] = true
		d.notices = append(d.notices, text)
	}
}

// takeNotices returns the notices that are new, by the level that they begin with.
func (d *dialog) takeNotices() (warnings, others []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, notice := range d.notices {
		if text, warns := strings.CutPrefix(notice, "warning: "); warns {
			warnings = append(warnings, text)
		} else {
			others = append(others, text)
		}
	}
	d.notices = nil
	return warnings, others
}

// agree reports a card, and returns nil once the user has said yes.
func (d *dialog) agree(ctx context.Context, card change.Card) error {
	if d == nil {
		return nil
	}
	warnings, others := d.takeNotices()
	card.Warnings = sentences(slices.Concat(card.Warnings, warnings))
	all := append(facts{}, card.Facts...)
	for _, text := range sentences(others) {
		all.add("note", "%s", text)
	}
	card.Facts = all
	if err := d.job.Report(consolejob.Event{Kind: consolejob.Planned, Card: &card}); err != nil {
		return err
	}
	if reply, err := d.replies.Next(ctx); err != nil || !reply.Yes {
		return errUnconfirmed
	}
	return nil
}

// secret returns the secret of the request.
func (d *dialog) secret(ctx context.Context) ([]byte, error) {
	reply, err := d.replies.Next(ctx)
	if err == nil && len(reply.Secret) == 0 {
		err = outcome.Usage("the console has sent no secret")
	}
	return reply.Secret, err
}

// done notes what the verb has done.
func (d *dialog) done(result change.Result) {
	if d != nil {
		d.result = &result
	}
}

// facts say what a change does. A terminal and a card show the same.
type facts []change.Fact

// add adds a line, to the last fact if that has the name.
func (f *facts) add(name, format string, args ...any) {
	var line strings.Builder
	program.Fprintf(&line, format, args...)
	if n := len(*f); n == 0 || (*f)[n-1].Name != name {
		*f = append(*f, change.Fact{Name: name})
	}
	last := &(*f)[len(*f)-1]
	last.Lines = append(last.Lines, line.String())
}
