package verb

import (
	"cmp"
	"context"
	"maps"
	"os"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/outcome"
)

// Bootstrap makes the promotes without which no machine can be enrolled, unless they are made already.
type Bootstrap struct {
	Follow   contract.Section // what boxes run
	Pipeline []string         // the bundles of Sluice's own programs; there may be none
}

// A BootstrapPlan has up to two steps: the first setup, and Sluice's programs.
type BootstrapPlan struct {
	*Plan
	Setup       contract.Setup // that boxes get
	HasPipeline bool           // the store has Sluice's programs, once this is committed
}

// Plan finds what is missing. The caller closes the plan.
func (b Bootstrap) Plan(ctx context.Context, s *repo.Snapshot) (BootstrapPlan, error) {
	p := BootstrapPlan{Plan: &Plan{snapshot: s}}
	setup, _, box, err := s.Setup(ctx, DefaultChannel)
	if err != nil {
		return p, err
	}
	begun := !box.PromotedAt.IsZero()
	if begun && len(b.Follow) > 0 && !maps.Equal(withPipeline(b.Follow), withPipeline(setup.For(""))) {
		return p, outcome.Guide("boxes follow something else already: change that with 'sluice set'")
	}
	pipeline, err := s.Head(ctx, contract.Target{Component: layout.Pipeline, Channel: DefaultChannel})
	if err != nil {
		return p, err
	}
	p.Setup = setup
	p.HasPipeline = len(b.Pipeline) > 0 || !pipeline.PromotedAt.IsZero()
	if !begun {
		p.Setup = contract.Setup{"": {}}
		maps.Copy(p.Setup[""], b.Follow)
		if err := p.addSetup(ctx, box); err != nil {
			return p, err
		}
	}
	if len(b.Pipeline) == 0 || !pipeline.PromotedAt.IsZero() {
		return p, nil
	}
	upload, err := repo.ReadBundles(b.Pipeline, s.Now())
	p.add(pipeline, upload)
	return p, err
}

func (p BootstrapPlan) addSetup(ctx context.Context, head repo.Head) (err error) {
	if err := setups.AddFloors(ctx, p.snapshot, nil, p.Setup); err != nil {
		return err
	}
	if p.scratch, err = os.MkdirTemp("", "sluice-setup-"); err != nil {
		return err
	}
	upload, err := setups.Pack(p.Setup, nil, p.scratch, p.snapshot.Now())
	p.add(head, upload)
	return err
}

// add adds the first promote of a channel. It has no forecast: there are no boxes yet.
func (p BootstrapPlan) add(head repo.Head, upload repo.Upload) {
	proposal := forecast.Proposal{Target: head.Target(), To: upload.Release.Version}
	p.Steps = append(p.Steps, Step{Proposal: proposal, head: head, upload: upload})
}

// withPipeline returns the channel of each component of a section. All boxes follow the pipeline, named or not.
func withPipeline(section contract.Section) map[contract.Component]contract.Channel {
	channels := section.Components()
	channels[layout.Pipeline] = cmp.Or(channels[layout.Pipeline], DefaultChannel)
	return channels
}
