package verb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// shareSecrets encrypts the secrets of a kind for boxes that have just been accepted, and gives them their places in
// their groups. It reports whether they have all that now.
func shareSecrets(ctx context.Context, r *repo.Repo, kind contract.Channel, boxes []contract.Label) (bool, error) {
	s, err := r.Snapshot(ctx)
	if err != nil {
		return false, err
	}
	before, err := SetupScope{Channel: kind}.Read(ctx, s)
	if err != nil {
		return false, err
	}
	if !slices.ContainsFunc(boxes, func(label contract.Label) bool {
		return before.Lines.GroupOf(label) != "" || len(contract.Setup{"": before.Lines.For(label)}.Secrets()) > 0
	}) {
		return true, nil
	}
	if lasts, err := changeLasts(ctx, s, before, boxes); lasts || err != nil {
		return false, err
	}
	if err := s.MayAmend(before.Head); err != nil { // before the upload: a console tries again and again
		return false, err
	}
	upload, scratch, err := encryptAgain(ctx, s, before)
	defer os.RemoveAll(scratch)
	if err != nil {
		return false, err
	}
	if err := upload.Mirror(ctx, s.Store, func(int64, int64) {}); err != nil {
		return false, err
	}
	after, _, err := s.SetupOf(ctx, upload.Release)
	if err != nil {
		return false, err
	}
	head, err := s.Amend(ctx, before.Head, upload.Release, setupRollout(nil, before.Head, before.Lines, after, nil, ""))
	if head.Component == "" {
		return false, err
	}
	s.Notice(fmt.Sprintf("The secrets are encrypted for %s.", status.Some(boxes)))
	return true, errors.Join(err, upload.Keep(ctx, s.Store))
}

// encryptAgain packs the same setup for the boxes that are accepted now. The caller removes the scratch folder.
func encryptAgain(ctx context.Context, s *repo.Snapshot, before Setup) (_ repo.Upload, scratch string, _ error) {
	kind := before.Head.Channel
	after, err := setups.Edit(before.Lines, "", nil)
	if err == nil {
		err = setups.AddMembers(ctx, s, kind, after)
	}
	if err != nil {
		return repo.Upload{}, "", err
	}
	unreadable, err := setups.Unreadable(s, kind, after, before.secrets)
	if err == nil && len(unreadable) > 0 {
		err = &outcome.ConfigError{Err: &setups.UnreadableError{Secrets: unreadable}}
	}
	if err != nil {
		return repo.Upload{}, "", err
	}
	secrets, _, err := setups.Encrypt(ctx, s, kind, after, before.secrets, nil)
	if err != nil {
		return repo.Upload{}, "", err
	}
	if scratch, err = os.MkdirTemp("", "sluice-set-"); err != nil {
		return repo.Upload{}, "", err
	}
	upload, err := setups.Pack(after, secrets, scratch, s.Now())
	return upload, scratch, err
}

// changeLasts reports whether the last change of a setup has yet to reach some boxes, other than the newcomers, or to
// prove itself there. A promote in its place would bring it to all of them at once, and end its guard.
func changeLasts(ctx context.Context, s *repo.Snapshot, setup Setup, newcomers []contract.Label) (bool, error) {
	head := setup.Head
	if head.Rollout().Paused() || len(unfinishedParts(ctx, s, setup)) > 0 {
		return true, nil
	}
	if head.IsAmended() { // the change before had ended
		return false, nil
	}
	if lasts, err := rolloutLasts(ctx, s, head.Pointer); !lasts {
		return false, err
	}
	rows, err := s.Rows(ctx)
	if err != nil {
		return false, err
	}
	changes := status.Rolls(setupBefore(ctx, s, head), setup.Lines)
	// One that has failed counts, too: a guard may be about to roll the change back.
	trusted := status.Trusted(rows)
	for r, verdict := range status.Verdicts(rows, head.Pointer, changes) {
		if verdict.Progress >= status.Unfinished && r.State != status.Silent && trusted(*r) &&
			!slices.Contains(newcomers, contract.Label(r.Label)) {
			return true, nil
		}
	}
	return false, nil
}
