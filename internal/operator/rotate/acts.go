package rotate

import (
	"context"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
)

// recordPublication adds the publication to the history, and so has the new keys sign the earlier acts.
func (p *Publication) recordPublication(ctx context.Context) {
	quiet := p.WithNotice(func(string) {}) // one of the two documents may not trust the list
	published := contract.Act{Kind: contract.ActTrustPublished, Trust: p.Set.Number}
	if p.published {
		recorded, _ := quiet.Under(p.Set).Acts(ctx)
		if slices.ContainsFunc(recorded, func(act contract.Act) bool { return act.Trust == published.Trust }) {
			return
		}
	}
	earlier, err := quiet.Under(p.before).Acts(ctx)
	if err != nil { // to record it now would drop them
		p.Notice(repo.Unrecorded(err))
		return
	}
	if p.removesSigner() { // a thief's acts of next year would push out all that are real
		latest := p.Now().Add(repo.SignAhead)
		earlier = slices.DeleteFunc(earlier, func(act contract.Act) bool { return act.At.After(latest) })
	}
	acts := []contract.Act{published}
	if len(p.Withdrawn) > 0 {
		withdrawn := contract.Act{Kind: contract.ActInvitationWithdrawn}
		for _, terms := range p.Withdrawn {
			withdrawn.Names = append(withdrawn.Names, terms.Name)
		}
		acts = append(acts, withdrawn)
	}
	p.RecordAfter(ctx, earlier, acts...)
}
