package verb

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/userfile"
	"sluice/internal/status"
	"sluice/internal/waves"
)

// Status shows what boxes run, and which of them need a person.
type Status struct {
	Words   []string // that a row must have; see status.Find
	Channel string   // "": all
	Remote  bool     // the files of this machine are not the reader's
	Suggest bool     // a person reads it, and may be told once of what they don't use
}

// A StatusResult is what there is to see.
type StatusResult struct {
	Rows     []status.Row
	Streams  []status.Stream
	PastDays int              // how far the streams go back
	Rollouts []status.Rollout // of the promotes that have waves, or are paused
	Unjudged error            // why some of them are missing
	Advice   []string
	Expiries []string
	Tries    []string // of machines that have found their invitations used
}

// Read looks at the boxes.
func (request Status) Read(ctx context.Context, s *repo.Snapshot) (StatusResult, error) {
	all, err := s.Rows(ctx)
	if err != nil {
		return StatusResult{}, err
	}
	rows, err := status.Find(all, request.Words)
	if err != nil {
		return StatusResult{}, err
	}
	if request.Channel != "" {
		rows = slices.DeleteFunc(slices.Clone(rows), func(r status.Row) bool { return r.Channel != request.Channel })
	}
	result := StatusResult{Rows: rows, Advice: Advice(s, all, request.Remote),
		Expiries: status.Expiries(rows, s.Trust, s.Now())}
	result.Rollouts, result.Unjudged = s.Rollouts(ctx, rows, all)
	result.Advice = append(result.Advice, groupAdvice(ctx, s, all)...)
	var reading sync.WaitGroup // beside the listing of the pointers, which saves a round trip
	reading.Go(func() { _, _ = s.Invitations(ctx) })
	result.Streams, result.PastDays = status.Streams(rows, s.Now())
	if len(request.Words) == 0 && request.Channel == "" {
		result.Streams = append(result.Streams, Unfollowed(ctx, s, result.Streams)...)
	}
	reading.Wait()
	result.Advice = append(result.Advice, arrivalAdvice(ctx, s)...)
	result.Tries = TryWarnings(ctx, s)
	if request.Suggest {
		result.Advice = append(result.Advice, suggestWaves(s, all)...)
	}
	return result, nil
}

// Problem returns an error if a box or a rollout needs a person, or a document has expired or expires soon.
func (r StatusResult) Problem() error {
	needy := 0
	for _, row := range r.Rows {
		if row.NeedsPerson() {
			needy++
		}
	}
	for _, rollout := range r.Rollouts {
		if rollout.NeedsPerson() && needy+len(r.Expiries) == 0 {
			return fmt.Errorf("the rollout of %s has %s", status.PromoteName(rollout.Target(), string(rollout.Version)),
				rollout.State)
		}
	}
	if needy+len(r.Expiries) == 0 {
		return r.Unjudged
	}
	return fmt.Errorf("%d of %d rows need attention; documents that have expired or expire soon: %d", needy, len(r.Rows),
		len(r.Expiries))
}

// Advice returns what the operator should do for the deployment itself, a line each. rows are
// those of all its boxes. remote says that the files of this machine are not the reader's.
func Advice(s *repo.Snapshot, rows []status.Row, remote bool) []string {
	out := kindAdvice(rows)
	fresh := map[string]bool{}
	for _, r := range rows {
		if r.New {
			fresh[r.Label] = true
		}
	}
	if len(rows) == 0 {
		file := "the deployment file"
		if own := s.Home.File(); own != "" && !remote {
			file = own
		}
		out = append(out, "No box has reported yet. Run 'sluice invite LABEL' here, and 'sluice enroll' there. Or enroll it "+
			"with a copy of "+file)
	}
	if len(fresh) > 0 {
		out = append(out, fmt.Sprintf("Boxes that nobody has accepted yet: %d. If you know them, run 'sluice trust accept'",
			len(fresh)))
	}
	if warning := rotate.NoSpare(s.Trust.Document); warning != "" {
		out = append(out, warning)
	}
	if _, err := os.Lstat(s.Home.Recovery()); s.Home.Dir != "" && err == nil && !remote {
		out = append(out, fmt.Sprintf("The recovery key is still on this machine: print %q, and move it away",
			s.Home.Recovery()))
	}
	return out
}

// Upkeep is the advice for a reader who has the new boxes before their eyes, and none of this machine's files.
func Upkeep(ctx context.Context, s *repo.Snapshot, rows []status.Row) []string {
	advice := slices.Concat(kindAdvice(rows), groupAdvice(ctx, s, rows))
	if warning := rotate.NoSpare(s.Trust.Document); warning != "" {
		advice = append(advice, warning)
	}
	return advice
}

// kindAdvice names the boxes that are not of the kind any more as which they were accepted.
func kindAdvice(rows []status.Row) (advice []string) {
	for i := range rows {
		if r := &rows[i]; r.ChangedKind() {
			advice = append(advice, fmt.Sprintf("%s follows channel %s of component box, and was accepted on %s: it can't "+
				"read the secrets there. If that is right, run 'sluice trust accept %[1]s'", r.Label, r.Channel,
				cmp.Or(r.AcceptedKind, "none")))
		}
	}
	return advice
}

// groupAdvice names the boxes whose place in a group is out of date.
func groupAdvice(ctx context.Context, s *repo.Snapshot, rows []status.Row) (advice []string) {
	for _, p := range (status.Survey{Rows: rows}).Pointers() {
		if p.Component != layout.Box || p.Payload.Rollout == nil { // a setup with groups always has one
			continue
		}
		setup, _, err := s.SetupOf(ctx, p.Payload.Current)
		roster, rosterErr := s.Roster(ctx)
		if text := setups.GroupAdvice(p.Channel, setup, roster.Boxes); err == nil && rosterErr == nil && text != "" {
			advice = append(advice, text)
		}
	}
	return advice
}

// suggestedFile is there once this machine has suggested waves.
const suggestedFile = "suggested-waves"

// suggestWaves tells the operator of an earlier deployment once that a channel could have waves.
func suggestWaves(s *repo.Snapshot, rows []status.Row) []string {
	if s.Trust.Document.Deployment.HasWaves() || s.Home.Dir == "" || userfile.Exists(s.Home.Path(suggestedFile)) {
		return nil
	}
	able := map[contract.Target]int{}
	var found contract.Target
	for i := range rows {
		r := &rows[i]
		if r.Pointer == nil || r.New || !forecast.WritesReceipts(r) {
			continue
		}
		if r.Pointer.Payload.Policy != nil {
			return nil
		}
		target := r.Pointer.Target()
		if able[target]++; able[target] == waves.DefaultFrom && r.Component != layout.Box && r.Component != layout.Pipeline {
			found = target
		}
	}
	if found.Component == "" || userfile.Disk.WriteFile(s.Home.Path(suggestedFile), nil, 0o600) != nil {
		return nil
	}
	return []string{fmt.Sprintf("A bad release of %s would reach all boxes of channel %s. To let it stop by itself, add "+
		"-waves %s to its next promote: later ones inherit that", found.Component, found.Channel,
		waves.DefaultPolicy().Waves)}
}

// Unfollowed returns what is promoted where no box follows it.
func Unfollowed(ctx context.Context, snapshot *repo.Snapshot, followed []status.Stream) (out []status.Stream) {
	all, err := snapshot.Targets(ctx)
	if err != nil { // the caller has reported it already
		return nil
	}
	all = slices.DeleteFunc(all, func(t contract.Target) bool {
		return t.Component == layout.Box || slices.ContainsFunc(followed, func(s status.Stream) bool { return s.Target == t })
	})
	heads, errs := snapshot.Heads(ctx, all...)
	for i, p := range heads {
		if errs[i] == nil && !p.PromotedAt.IsZero() {
			out = append(out, status.Stream{Target: all[i], Release: p.Payload.Current.Version, Since: p.PromotedAt.Time})
		}
	}
	return out
}

// Survey looks at all boxes.
func Survey(ctx context.Context, snapshot *repo.Snapshot) status.Survey {
	s := status.Survey{Deployment: snapshot.Trust.Document.Deployment, Store: snapshot.Store.String(), At: snapshot.Now()}
	rows, err := snapshot.Rows(ctx)
	if s.Err = cmp.Or(err, ctx.Err()); s.Err != nil { // a look that is cut short has rows, which can't be read
		return s
	}
	if s.Rollouts, err = snapshot.Rollouts(ctx, rows, rows); err != nil { // what the boxes say is still worth telling
		s.Unjudged = true
		snapshot.Notice(fmt.Sprintf("warning: %s", err))
	}
	s.Trust = snapshot.Trust
	return s.WithRows(rows)
}

// FailedSurvey returns the survey of a deployment whose store could not even be opened.
func FailedSurvey(h *profile.Home, store string, at time.Time, why error) (status.Survey, error) {
	set, _, err := h.NewestTrust()
	return status.Survey{Deployment: set.Document.Deployment, Store: store, At: at, Err: why}, err
}
