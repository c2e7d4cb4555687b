package main

import (
	"context"

	"sluice/internal/contract"
	"sluice/internal/migrate"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

// A restoreDocument is what `sluice init -restore -json` prints, with -plan and without.
type restoreDocument struct {
	Schema         contract.Step           `json:"schema"`
	Store          string                  `json:"store"`
	Written        bool                    `json:"written"`
	Objects        int                     `json:"objects"`
	TrustDocument  int                     `json:"trust_document"`
	AcceptedBoxes  int                     `json:"accepted_boxes"`
	Pointers       []contract.Target       `json:"pointers"`
	MissingBundles []missingBundleDocument `json:"missing_bundles"`
	LostPointers   []contract.Target       `json:"lost_pointers"`
	LostSetups     []contract.Channel      `json:"lost_setups"`
	LostTrust      []int                   `json:"lost_trust_documents"`
	LostTokens     bool                    `json:"lost_tokens"`
	LostBoxes      []contract.Label        `json:"lost_boxes"`
}

type missingBundleDocument struct {
	Target   contract.Target   `json:"target"`
	Version  contract.Version  `json:"version"`
	Platform contract.Platform `json:"platform"`
	SHA256   contract.Digest   `json:"sha256"`
}

func (f *initFlags) restoreFlag() {
	f.set.BoolVar(&f.restore, "restore", false, "restore a store that was lost, from what this machine keeps of it")
	program.IgnoreVariable(f.set, "restore")
}

// runRestore is `sluice init -restore`.
func (f *initFlags) runRestore(ctx context.Context) error {
	for _, name := range []string{"box-store", "components", "door", "door-files", "fleet", "o", "recovery"} {
		if program.Typed(f.set, name) {
			return outcome.Usage("-restore puts back what there was: leave out -%s, and run 'sluice init' with it "+
				"afterwards", name)
		}
	}
	warnUnused(f.set, "with -restore", "key")
	home, err := f.home(ctx)
	if err != nil {
		return err
	}
	if migrate.Interrupted(home) {
		return outcome.Config("'sluice migrate' was interrupted, so there is no store to restore: run it again")
	}
	s, err := openStore(f.storeURL(home))
	if err != nil {
		return err
	}
	plan, err := verb.Restore{Home: home, Store: s, Pipeline: enclosed()}.Plan(ctx)
	if err != nil {
		return err
	}
	if !f.plan {
		if err := plan.Commit(ctx, terminalProgress{}); err != nil {
			return err
		}
	}
	f.showRestored(s.String(), plan)
	f.showLosses(plan)
	if usual := home.Settings["store"]; usual != "" && usual != f.storeURL(home) {
		f.say("\nThis machine still uses %s, and boxes read %s: see 'Moving to another bucket' in the guide.\n", usual,
			home.Deployment.Store)
	}
	document := restoreDocument{Schema: contract.One, Store: s.String(), Written: !f.plan && plan.Objects() > 0,
		Objects: plan.Objects(), TrustDocument: plan.Trust, AcceptedBoxes: plan.Boxes, Pointers: plan.Pointers,
		LostPointers: plan.LostPointers, LostSetups: plan.LostSetups, LostTrust: plan.LostTrust,
		LostTokens: plan.LostTokens, LostBoxes: plan.LostBoxes}
	for _, bundle := range plan.MissingBundles {
		document.MissingBundles = append(document.MissingBundles, missingBundleDocument(bundle))
	}
	return f.result(document)
}

func (f *initFlags) showRestored(store string, plan *verb.RestorePlan) {
	if plan.Objects() == 0 {
		f.say("Nothing to restore: %s has all that this machine keeps.\n", store)
		return
	}
	done := "Restored"
	if f.plan {
		done = "To restore"
	}
	f.say("%s: %s, under trust document %d. Accepted boxes: %d.\n", done, store, plan.Trust, plan.Boxes)
	for _, target := range plan.Pointers {
		f.say("  %s on %s\n", target.Component, target.Channel)
	}
}

// showLosses says what the operator has to give again, in the order in which it works: a setup needs its releases.
func (f *initFlags) showLosses(plan *verb.RestorePlan) {
	if len(plan.MissingBundles) > 0 {
		f.say("\nThese bundles must be given again. Boxes that have them go on; the others wait:\n")
	}
	for _, bundle := range plan.MissingBundles {
		f.say("  %s %s for %s, sha256 %s\n    sluice update -file FILE -channel %s\n", bundle.Target.Component,
			bundle.Version, bundle.Platform, bundle.SHA256, bundle.Target.Channel)
	}
	if len(plan.LostPointers) > 0 {
		f.say("\nThis machine has no copy of these pointers. Promote what their boxes run again:\n")
	}
	for _, target := range plan.LostPointers {
		f.say("  sluice update %s -file FILE -channel %s -replace\n", target.Component, target.Channel)
	}
	for _, channel := range plan.LostSetups {
		f.say("\nThis machine has no copy of the setup on channel %s. Name ALL that its boxes run, with all\n"+
			"values: they remove what you leave out. Then give each of their secrets again:\n"+
			"  sluice set -replace -channel %[1]s COMPONENT=CHANNEL COMPONENT.NAME=VALUE …\n"+
			"  sluice set COMPONENT.NAME -secret -channel %[1]s\n", channel)
	}
	if len(plan.LostSetups) == 0 {
		f.say("\nNo secret has to be given again.\n")
	}
	if len(plan.LostTrust) > 0 {
		f.say("\nThis machine has no copy of the earlier trust documents %v. A box that has yet to get one of\n"+
			"them can't follow: run this on a machine that joined earlier, too. Otherwise that box must leave,\n"+
			"and be enrolled with a new deployment file.\n",
			plan.LostTrust)
	}
	if len(plan.LostBoxes) > 0 {
		f.say("\nThe enrolment key was replaced, so this machine can't restore the boxes that nobody has accepted:\n"+
			"%v. Run 'sluice join' with the new deployment file, and then this again.\n", plan.LostBoxes)
	}
	if plan.LostTokens {
		f.say("\nThis machine has no copy of the door's tokens. Run this on the machine that made them, too, or\n" +
			"give those boxes new ones, with 'sluice token'. Deny again the boxes that were denied.\n")
	}
}
