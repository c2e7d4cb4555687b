package verb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// Set changes what boxes run, and with which values. It promotes a release of component box.
type Set struct {
	Scope   SetupScope
	Lines   []string // KEY=VALUE; an empty value takes a line away
	Secret  *Secret
	Again   bool // the secrets are encrypted again
	Rollout Rollout
	Brief   bool // only the plan's warnings are shown: see forecast.Request
}

// A SetupScope says whose setup a request is about.
type SetupScope struct {
	Channel contract.Channel // of component box; "": that of Box, or else DefaultChannel
	Box     contract.Label   // "": all boxes of the channel
	New     bool             // nothing needs to be promoted there yet
	Replace bool             // a setup that is gone or damaged is replaced by an empty one
}

// DefaultChannel is the channel of a request that names none.
const DefaultChannel contract.Channel = "stable"

// A Secret is a value that only its boxes and the operators can read.
type Secret struct {
	Name string // COMPONENT.NAME
	// Read is called once all else is known to be in order, so that nobody types a secret in vain.
	Read func() ([]byte, error)
}

// A Setup is what a channel of component box promotes.
type Setup struct {
	Head  repo.Head
	Lines contract.Setup

	secrets repo.Secrets
}

// Shown returns the lines that operators have set: all, or those that one box gets.
func (s Setup) Shown(box contract.Label) contract.Setup {
	lines := contract.Setup{}
	for label, section := range s.Lines {
		section = maps.Clone(section)
		maps.DeleteFunc(section, func(key, _ string) bool { return contract.IsDerived(key) })
		if label == "" || len(section) > 0 {
			lines[label] = section
		}
	}
	if box != "" {
		return contract.Setup{"": lines.For(box)}
	}
	return lines
}

// Read returns the setup that is promoted now.
func (scope SetupScope) Read(ctx context.Context, s *repo.Snapshot) (Setup, error) {
	if scope.Replace {
		s = s.Replacing()
	}
	channel, err := scope.channel(ctx, s)
	if err != nil {
		return Setup{}, err
	}
	var setup Setup
	if setup.Lines, setup.secrets, setup.Head, err = s.Setup(ctx, channel); err != nil {
		return setup, err
	}
	if setup.Head.PromotedAt.IsZero() && !scope.New && !scope.Replace {
		err := outcome.Usage("nothing is promoted on channel %s of component box. For a new kind of boxes, add -new. "+
			"If there was something, somebody has removed it from %s: find out who, and use -replace", channel, s.Store)
		return setup, outcome.Explain(err, outcome.InputChannel, "there is no kind of boxes %q", channel)
	}
	return setup, nil
}

func (scope SetupScope) channel(ctx context.Context, s *repo.Snapshot) (contract.Channel, error) {
	if scope.Box == "" {
		return cmp.Or(scope.Channel, DefaultChannel), nil
	}
	rows, err := s.Rows(ctx)
	if err != nil {
		return "", err
	}
	follows := status.KindOf(rows, scope.Box)
	switch {
	case follows == "" && scope.Channel == "":
		return "", outcome.About(outcome.InputBox, outcome.Usage("%w. For a box that is yet to come, add -channel",
			status.UnknownBox(string(scope.Box), rows)))
	case scope.Channel != "" && scope.Channel != follows:
		s.Notice(fmt.Sprintf("warning: no box %q follows channel %s", scope.Box, scope.Channel))
	}
	return cmp.Or(scope.Channel, follows), nil
}

// Check returns what is wrong with the request, without looking at the store.
func (set Set) Check() error { return set.Rollout.check() }

// Plan makes the new setup, and finds out what its promote does. The caller closes the plan.
func (set Set) Plan(ctx context.Context, s *repo.Snapshot) (*Plan, error) {
	if err := set.Check(); err != nil {
		return nil, err
	}
	if set.Scope.Replace {
		s = s.Replacing()
	}
	before, err := set.Scope.Read(ctx, s)
	if err != nil {
		return nil, err
	}
	lines, fresh, err := set.lines()
	if err != nil {
		return nil, err
	}
	if set.Secret != nil { // a person may have taken long, and a box that was forgotten meanwhile must not get it
		if s, err = s.Again(ctx); err != nil {
			return nil, err
		}
	}
	after, err := setups.Edit(before.Lines, set.Scope.Box, lines)
	if err != nil {
		return nil, err
	}
	warnOfDuplicates(s, lines)
	if err := setups.AddMembers(ctx, s, before.Head.Channel, after); err != nil {
		return nil, err
	}
	p := newPlan(s, set.Rollout)
	p.parts = status.Rolls(before.Lines, after)
	changes := setups.Differences(before.Lines, after)
	same := len(changes) == 0 && !before.Head.PromotedAt.IsZero()
	if same && len(lines) > 0 {
		p.repeats = true
		p.parts = status.PartsOf(lines)
	}
	if p.Unreadable, err = setups.Unreadable(s, before.Head.Channel, after, before.secrets); err != nil {
		return nil, err
	}
	switch {
	case set.Again && len(p.Unreadable) > 0: // it would seem to have worked, and new boxes would still lack them
		return nil, &outcome.ConfigError{Err: &setups.UnreadableError{Secrets: p.Unreadable}}
	case set.Again && len(after.Secrets()) > 0:
		changes = append(changes, "the secrets are encrypted again, for the boxes that are accepted now")
	case set.Rollout.changesNothing(before.Head, same, s.Now()):
		p.skip(before.Head, Unchanged, "Nothing changes: this is promoted on channel %s already.", before.Head.Channel)
		return p, nil
	case same && set.Rollout.changesPolicy(before.Head):
		changes = append(changes, "the setup stays the same, but later changes get other waves")
	case same && set.Rollout.Urgent:
		changes = append(changes, "the setup stays the same, but values that wait for a window take effect now")
	}
	if err := set.propose(ctx, p, before, after, fresh, changes); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// lines returns the lines of the request, with one that stands for its secret.
func (set Set) lines() ([]string, repo.Secrets, error) {
	if set.Secret == nil {
		return set.Lines, nil, nil
	}
	text, err := set.Secret.Read()
	if err != nil {
		return nil, nil, err
	}
	id := contract.NewSecretID()
	return append(slices.Clone(set.Lines), set.Secret.Name+"="+id.Value()), repo.Secrets{id: text}, nil
}

// warnOfDuplicates tells of keys that the lines give more than one value.
func warnOfDuplicates(s *repo.Snapshot, lines []string) {
	values := map[string]string{}
	for _, line := range lines {
		key, value, _ := strings.Cut(line, "=")
		if earlier, there := values[key]; there && earlier != value {
			s.Notice(fmt.Sprintf("warning: %s is given more than once, and the last one is used", key))
		}
		values[key] = value
	}
}

// propose packs the new setup, and adds its step to the plan.
func (set Set) propose(ctx context.Context, p *Plan, before Setup, after contract.Setup, fresh repo.Secrets,
	changes []string) error {
	s := p.snapshot
	channel := before.Head.Channel
	err := errors.Join(setups.CheckValues(ctx, s, before.Lines, after), setups.AddFloors(ctx, s, before.Lines, after))
	if err != nil {
		return err
	}
	secrets, readers, err := setups.Encrypt(ctx, s, channel, after, before.secrets, fresh)
	if err != nil {
		return err
	}
	if p.scratch, err = os.MkdirTemp("", "sluice-set-"); err != nil {
		return err
	}
	upload, err := setups.Pack(after, secrets, p.scratch, s.Now())
	if err != nil {
		return err
	}
	if err := p.useRows(s.Rows(ctx)); err != nil {
		return err
	}
	if err := p.checkGroups(ctx, channel, before.Lines, after); err != nil {
		return err
	}
	rows := set.affected(p.rows, before.Head, after)
	only := set.Scope.Box
	exposed := exposedBy(after, before.Lines)
	if len(p.parts) == 0 || p.repeats {
		exposed = anyBox
	}
	unfinished := unfinishedParts(ctx, s, before)
	carried := "some boxes have not taken the last change yet, and get it with this one"
	if failed := stoppedOn(ctx, s, before.Head, p.rows); len(failed) > 0 {
		carried = fmt.Sprintf("the last change has failed on %s. What this one does not undo of it is tried again",
			status.Some(failed))
		if set.Rollout.withoutWaves() && len(withParts(unfinished, p.parts)) > len(p.parts) {
			err := outcome.Usage("the last change has failed on %s, and this one would bring it to all boxes at once. "+
				"First run 'sluice rollback box -channel %s', or 'sluice continue box -channel %[2]s -now'",
				status.Some(failed), channel)
			return outcome.Explain(err, outcome.NoInput, "the last change has failed on %s, and this one would bring it to "+
				"all boxes at once. First roll it back, or skip its waves", status.Some(failed))
		}
	}
	if len(unfinished) > 0 {
		p.parts = withParts(unfinished, p.parts)
		p.carries = true
		rows = p.rows
		only = ""
		exposed = exposedBy(after, setupBefore(ctx, s, before.Head))
	}
	step, err := p.propose(ctx, before.Head, rows, exposed,
		forecast.Request{Upload: upload, Setup: after, Brief: set.Brief})
	if err != nil {
		return err
	}
	step.Rollout = setupRollout(step.Rollout, before.Head, before.Lines, after, p.parts, only)
	if err := p.checkReaders(ctx, step); err != nil {
		return err
	}
	if len(unfinished) > 0 {
		step.Warnings = append(step.Warnings, carried)
	}
	if !maps.EqualFunc(before.Lines, after, func(a, b contract.Section) bool {
		return a[contract.GroupKey] == b[contract.GroupKey]
	}) {
		step.Warnings = append(step.Warnings, setups.GroupWarnings(after)...)
	}
	if joining := setups.Joining(before.Lines, after); len(joining) > 1 && len(p.parts) > 0 {
		step.Warnings = append(step.Warnings, fmt.Sprintf("a group applies from the next promote on, so this one may "+
			"restart %s at the same time. Form the group in a 'sluice set' of its own", status.Some(joining)))
	}
	step.Readers = readers
	step.Changes = append(changes, set.thenFollowed(after))
	step.Warnings = slices.Concat(setups.UnreadableWarnings(p.Unreadable),
		setups.UnacceptedWarnings(channel, after, p.rows),
		forecast.Retries(ctx, s, channel, before.Lines, after, p.rows), step.Warnings)
	// All boxes of the channel take a setup, so all of them are followed.
	return p.checkGuard(forecast.Propose(ctx, s, before.Head, upload.Release, upload.ManifestVersion, p.rows))
}

// thenFollowed says what the boxes of the request follow with a setup.
func (set Set) thenFollowed(setup contract.Setup) string {
	if box := set.Scope.Box; box != "" {
		return fmt.Sprintf("Then %s follows %s.", box, setups.Followed(contract.Setup{"": setup.For(box)}))
	}
	return "All of them then follow " + setups.Followed(setup) + "."
}

// affected returns the rows of the boxes on which the new setup does something. The others of its channel take it, too,
// and find nothing new in it, unless they were accepted after the last one: then it brings them their secrets.
func (set Set) affected(rows []status.Row, last repo.Head, setup contract.Setup) []status.Row {
	if set.Scope.Box == "" || set.Again || set.Rollout.Urgent {
		return rows
	}
	hasSecrets := len(setup.Secrets()) > 0
	return slices.DeleteFunc(slices.Clone(rows), func(r status.Row) bool {
		return r.Label != string(set.Scope.Box) && !(hasSecrets && r.AcceptedAt.After(last.PromotedAt.Time))
	})
}
