package main

import (
	"context"
	"crypto/ed25519"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/waves"
	"sluice/test/bucket"
	"sluice/test/signed"
)

// populateRolling begins a deployment in which edge is on its way to the next release, and some boxes are in trouble.
func populateRolling(ctx context.Context, b *bucket.Bucket, home, url string) error {
	fleet, err := populate(ctx, b, home, url, consoleBoxes)
	if err != nil {
		return err
	}
	policy := waves.DefaultPolicy()
	plan := waves.Request{Sizes: policy.Waves, Boxes: consoleBoxes}
	for i := range consoleBoxes {
		plan.Candidates = append(plan.Candidates, waves.Candidate{Label: label(i), Platform: "linux-amd64",
			Key: signed.Key(label(i)).Public().(ed25519.PublicKey), Reserve: i%troubleEvery == 0})
	}
	rollout := &contract.Rollout{Bake: policy.Bake}
	rollout.Waves, _ = plan.Plan()
	operator, err := fleet.operator.Snapshot(ctx) // the first one has not seen its own promotes
	if err != nil {
		return err
	}
	head, err := operator.Head(ctx, contract.Target{Component: "edge", Channel: "stable"})
	if err != nil {
		return err
	}
	next := head.Payload.Current
	next.Version = "1.1"
	next.Artifacts = map[contract.Platform]contract.Artifact{"linux-amd64": {Size: 1,
		Key: contract.BootstrapKey("edge", "1.1", "x"), SHA256: contract.Sum(nil), TarSize: 1,
		ManifestSHA256: contract.Sum(nil)}}
	if head, err = operator.Promote(ctx, head, repo.Promotion{Release: next, Rollout: rollout}); err != nil {
		return err
	}
	for i := 0; i < consoleBoxes; i += troubleEvery {
		edge := fleet.runs["edge"]
		if i%(2*troubleEvery) == 0 {
			edge.Drift = &contract.Drift{Schema: contract.One, Refs: []contract.DriftRef{{Ref: "service:edge.service",
				State: contract.NodeDown, Text: "it ended with exit status 1"}}}
		} else {
			edge.Target = "1.1"
			edge.Result = &contract.Result{Schema: contract.One, Tuple: head.Tuple(), Outcome: outcome.RolledBack,
				At: contract.At(time.Now()), Config: contract.Sum(nil),
				Reason: "gate: edge.service ended with exit status 3; last lines of edge.service: no database"}
		}
		fleet.report(label(i), map[contract.Component]contract.ComponentStatus{"edge": edge,
			"sluice": fleet.runs["sluice"], "box": fleet.runs["box"]})
	}
	return nil
}
