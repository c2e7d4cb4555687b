package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/migrate"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/internal/ui/screen"
)

type migrateFlags struct {
	deployment, from, to, boxStore string
	keys                           list
	yes                            bool
	output
}

func migrateVerb() *ffcli.Command {
	var f migrateFlags
	set := flag.NewFlagSet("sluice migrate", flag.ContinueOnError)
	set.Var(&f.keys, "key",
		"`file` of a signing key; repeat it until there are enough for pointers and for trust documents")
	set.StringVar(&f.to, "to", "", "`URL` of the new store, which must be empty")
	set.StringVar(&f.from, "store", "", "`URL` of the old store; default: that of the old deployment file")
	set.StringVar(&f.boxStore, "box-store", "",
		"`URL` of the new store as boxes see it, if it is different, such as https://door.example.com")
	set.StringVar(&f.deployment, "deployment", "", "`name` that the deployment gets on this machine; default: default")
	set.BoolVar(&f.yes, "yes", false, "don't ask")
	f.planFlag(set)
	f.jsonFlag(set)
	return &ffcli.Command{Name: "migrate", ShortHelp: "write a deployment of the first format to a new store",
		ShortUsage: "sluice migrate OLD-DEPLOYMENT-FILE -key FILE -to URL [-yes]", FlagSet: set,
		LongHelp: "Checks the old store against the old deployment file, shows each pointer, and asks. The new store\n" +
			"gets the same keys, releases, history and audit, and today's programs for boxes. The old store is only\n" +
			"read. Then 'sluice enroll' converts each box. If it is interrupted, run it again.",
		Exec: program.Operand("give the old deployment file: sluice migrate FILE -key FILE -to URL", f.run)}
}

func (f *migrateFlags) run(ctx context.Context, file string) error {
	m, err := f.migration(file)
	if err != nil {
		return err
	}
	home, err := m.Committed(ctx)
	if err != nil {
		return err
	}
	if home != nil {
		f.say("%s was migrated before. What was promoted there since is not in the new store.\n", m.From)
		return f.showMigrated(m, home)
	}
	plan, err := m.Plan(ctx, program.Status)
	if err != nil {
		return err
	}
	page := screen.On(f.forPeople())
	showMigration(page, m, plan)
	if err := page.Print(f.forPeople()); err != nil {
		return err
	}
	if f.plan {
		targets := []contract.Target{}
		for _, pointer := range plan.Pointers {
			targets = append(targets, pointer.Target())
		}
		return f.result(map[string]any{"schema": contract.One, "from": m.From.String(), "to": m.To.String(),
			"migrates": targets})
	}
	if err := confirm(ctx, f.yes, fmt.Sprintf("Sign all of this again, and write it to %s?", m.To)); err != nil {
		return err
	}
	copied, end := progress("copying bundles")
	home, err = plan.Commit(ctx, copied)
	end()
	if err != nil {
		return fmt.Errorf("%w. The old store is as it was: run this again", err)
	}
	return f.showMigrated(m, home)
}

// migration reads all that the flags name.
func (f *migrateFlags) migration(file string) (migrate.Migration, error) {
	m := migrate.Migration{Name: cmp.Or(f.deployment, profile.DefaultName), Kind: verb.DefaultChannel, Now: time.Now()}
	var err error
	if m.File, err = migrate.ReadDeploymentFile(file); err != nil {
		return m, err
	}
	if f.to == "" {
		return m, outcome.Usage("no new store given: use -to URL")
	}
	if m.From, err = openStore(cmp.Or(f.from, m.File.Store)); err != nil {
		return m, fmt.Errorf("the old store: %w", err)
	}
	if m.To, err = openStore(f.to); err != nil {
		return m, fmt.Errorf("-to: %w", err)
	}
	if strings.HasPrefix(m.File.Store, "https://") && f.boxStore == "" {
		return m, outcome.Usage("boxes reach the old store through the door %s. Give -box-store the URL of a door for the "+
			"new store, or that of the new store itself", m.File.Store)
	}
	m.BoxStore = cmp.Or(f.boxStore, m.To.String())
	if _, err := store.Open(m.BoxStore); err != nil {
		return m, fmt.Errorf("-box-store: %w", err)
	}
	private, err := privateKeys(f.keys)
	if err != nil {
		return m, err
	}
	for i, key := range private {
		path, err := filepath.Abs(f.keys[i])
		if err != nil {
			return m, err
		}
		m.Keys = append(m.Keys, migrate.Key{File: path, Private: key})
	}
	bundles := enclosed()
	if len(bundles) == 0 {
		return m, outcome.Config("this command came without the programs that boxes need: install the package sluice, " +
			"or run 'make install', and use that command")
	}
	m.Pipeline, err = repo.ReadBundles(bundles, m.Now)
	return m, err
}

// showMigration shows what the operator is about to sign. A signature does not show that a pointer is the newest: only
// the operator can tell if somebody has put an older one back.
func showMigration(page *screen.Page, m migrate.Migration, plan *migrate.Plan) {
	table := screen.Table{Columns: []screen.Column{{Title: "COMPONENT"}, {Title: "CHANNEL"}, {Title: "VERSION"},
		{Title: "EARLIER"}, {Title: "PROMOTED"}, {Title: "BY", Gives: true}}}
	for _, pointer := range plan.Pointers {
		var actor string
		if audit := pointer.Payload.Audit; len(audit) > 0 {
			actor = audit[0].Actor
		}
		table.Rows = append(table.Rows, screen.Row{Cells: []string{string(pointer.Component), string(pointer.Channel),
			string(pointer.Payload.Current.Version), strconv.Itoa(len(pointer.Payload.History)),
			phrase.When(pointer.PromotedAt.Time, m.Now), actor}})
	}
	page.Line(screen.Plain, "%s promotes this. Check that each is what you promoted last:", m.From)
	page.Table(table)
	page.Line(screen.Plain, "%s becomes %s, without earlier releases: none of them reads the new store.", layout.Pipeline,
		m.Pipeline.Release.Version)
	page.Line(screen.Plain, "Boxes follow %s.", setups.Followed(contract.Setup{"": plan.Follow}))
	page.Line(screen.Plain, "The keys are those of trust document %d, of %s. Check that you published none since.",
		plan.OldTrust, plan.Trust.PromotedAt.Format(time.DateOnly))
	for _, family := range rotate.Families {
		keys := plan.Trust.Payload.Families[family]
		page.Line(screen.Plain, "A %s document needs %d of these keys:", family, keys.Threshold)
		for _, id := range keys.Keys {
			page.Line(screen.Plain, "  %s", id)
		}
	}
	if len(plan.Tokens) > 0 { // nobody signs these
		page.Line(screen.Plain, "A door lets in the tokens of %s.", strings.Trim(fmt.Sprint(plan.Tokens), "[]"))
	}
	if len(plan.Boxes) > 0 {
		page.Line(screen.Plain, "Boxes that have reported to it: %d. Each reads it until you enroll the box again.",
			len(plan.Boxes))
	}
	for _, warning := range plan.Warnings {
		page.Line(screen.Bad, "warning: %s", warning)
	}
}

func (f *migrateFlags) showMigrated(m migrate.Migration, home *profile.Home) error {
	line := "sluice enroll " + home.File()
	if !strings.HasPrefix(home.Deployment.Store, "file:") { // the box keeps its name and credentials
		line = "ssh root@BOX /usr/bin/sluice enroll - <" + home.File() // its own, old command comes first in PATH
	}
	f.say("%s is ready. To convert a box, install this sluice there and run:\n\n    %s\n\n", m.To, line)
	f.say("%s is a secret: whoever has it can report as a box that you don't know yet.\n", home.File())
	if os.Getenv("SLUICE_STORE") != "" {
		f.say("Unset SLUICE_STORE: this machine knows the new store without it.\n")
	}
	return f.result(map[string]any{"schema": contract.One, "from": m.From.String(), "to": m.To.String(),
		"deployment_file": home.File()})
}
