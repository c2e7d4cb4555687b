package operator

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/trust"
	"sluice/test/golden"
	"sluice/test/signed"
)

// later returns a snapshot that has read nothing yet, under the same trust document.
func later(s *repo.Snapshot) *repo.Snapshot { return s.Under(s.Trust) }

// apart is later with a repo of its own, so that its store, keys, actor and clock can be changed alone.
func apart(s *repo.Snapshot) *repo.Snapshot {
	r := *s.Repo
	return r.Under(s.Trust)
}

func forget(ctx context.Context, o *repo.Snapshot, label contract.Label) error {
	plan, err := verb.Forget{Label: label}.Plan(ctx, later(o))
	if err != nil {
		return err
	}
	return plan.Commit(ctx)
}

// fromCanary plans to give edge on stable what canary has. It returns the version that would be promoted, or why none
// would.
func fromCanary(t *testing.T, o *repo.Snapshot, minAge *time.Duration) (contract.Version, verb.Skip, error) {
	t.Helper()
	plan, err := verb.Update{Source: verb.OtherChannel{Channel: "canary", MinAge: minAge}, Component: "edge",
		Channel: "stable"}.Plan(t.Context(), later(o), verb.NoProgress{})
	switch {
	case err != nil:
		return "", verb.Skip{}, err
	case len(plan.Steps)+len(plan.Skips) != 1:
		t.Fatalf("it plans %+v, and skips %+v", plan.Steps, plan.Skips)
	case len(plan.Skips) == 1:
		return "", plan.Skips[0], nil
	}
	return plan.Steps[0].To, verb.Skip{}, nil
}

// reportNow publishes a heartbeat at the operator's time, which a test may have moved.
func reportNow(t *testing.T, o *repo.Snapshot, beat contract.Heartbeat) {
	t.Helper()
	now := o.Now()
	beat.Schema = contract.One
	beat.Deployment = o.Trust.Document.Deployment
	beat.Platform = cmp.Or(beat.Platform, "linux-amd64")
	beat.At = contract.At(now)
	folder := strings.TrimPrefix(o.Store.String(), "file://")
	enrolment := contract.EnrolmentKey(beat.Label)
	if _, err := os.Stat(filepath.Join(folder, enrolment)); err != nil {
		put(t, o, enrolment, signed.Report(o.Home.Deployment.Enrolment, beat)[enrolment])
	}
	file := filepath.Join(folder, contract.StatusKey(beat.Label))
	data := trust.Sign(contract.HeartbeatLadder, beat.Encode(), signed.Key(beat.Label)).Encode()
	err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, data, 0o644), os.Chtimes(file, now, now))
	if err != nil {
		t.Fatal(err)
	}
}

// healthyCanary has an accepted box report that it runs what canary has of edge.
func healthyCanary(t *testing.T, o *repo.Snapshot) {
	t.Helper()
	head, err := later(o).Head(t.Context(), canary)
	if err != nil {
		t.Fatal(err)
	}
	reportNow(t, o, contract.Heartbeat{Label: "canary-1", Speaks: contract.Spoken,
		Components: statuses{"edge": {Channel: "canary", Running: string(head.Payload.Current.Version)}}})
	fresh, err := verb.NewBoxes(t.Context(), later(o))
	if err == nil && len(fresh) > 0 {
		err = verb.Accept(t.Context(), later(o), fresh)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// patient is a rollout whose timeout no test reaches.
var patient = verb.Rollout{Guard: verb.Guard{Wait: true, Timeout: time.Hour}}

func unobserved([]*verb.Followed, string) {}

// commit writes a plan, which has come with err.
func commit(t *testing.T, plan *verb.Plan, err error) verb.Result {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	defer plan.Close()
	result, err := plan.Commit(t.Context(), verb.NoProgress{})
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// fails checks the exit status that an error leads to, and its wording.
func fails(t *testing.T, err error, status int) {
	t.Helper()
	if got := outcome.Exit(err); got != status {
		t.Errorf("exit status %d, want %d: %v", got, status, err)
	}
	worded(t, err)
}

// failsWith checks the code of an error, and its wording.
func failsWith(t *testing.T, err error, code reason.Code) {
	t.Helper()
	if got := outcome.CodeOf(err); got != code {
		t.Errorf("code %q, want %q: %v", got, code, err)
	}
	worded(t, err)
}

// worded compares with the golden file, whoever runs the test.
func worded(t *testing.T, said any) {
	t.Helper()
	golden.Wording(t, said, repo.Actor(), "ACTOR")
}
