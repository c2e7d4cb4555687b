package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/migrate"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// howToMigrate ends the message of every verb that meets the first format.
const howToMigrate = "'sluice migrate OLD-DEPLOYMENT-FILE -key FILE -to URL' writes the deployment to a new store, " +
	"with a new deployment file. See 'Upgrading' in the guide"

// explainFirstFormat has a verb name `sluice migrate` when it is given anything of the first format. It does not know
// that format itself, and would call it damaged or forged.
func (c command) explainFirstFormat(run verbFunc) verbFunc {
	if c.path == "migrate" {
		return run
	}
	return func(ctx context.Context, operands []string) error {
		if err := refuseOldPipeline(c.set); err != nil {
			return err
		}
		err := run(ctx, operands)
		if err == nil || ctx.Err() != nil {
			return err
		}
		return cmp.Or(firstFormatCause(ctx, err, c.set, operands), err)
	}
}

// refuseOldPipeline returns an error if -file names programs that could not read the store they are promoted to.
func refuseOldPipeline(set *flag.FlagSet) error {
	files := set.Lookup("file")
	if files == nil {
		return nil
	}
	for file := range strings.SplitSeq(files.Value.String(), ",") {
		in, err := durable.Open(file)
		if err != nil {
			continue // the verb says what is wrong with it
		}
		manifest, err := bundle.Manifest(in, "")
		in.Close()
		if err == nil && migrate.IsOldPipeline(manifest) {
			return outcome.Config("%q has programs of the first format, which can't read today's stores. 'sluice update "+
				"sluice' promotes today's. For a store of the first format, see 'sluice migrate'", file)
		}
	}
	return nil
}

// firstFormatCause returns the error for a verb that has failed on something of the first format, and nil for any
// other.
func firstFormatCause(ctx context.Context, err error, set *flag.FlagSet, operands []string) error {
	var bad *profile.BadDeployment
	if errors.As(err, &bad) && migrate.IsOldDeploymentFile(bad.Data) {
		return outcome.Config("this deployment file is of the first format. %s", howToMigrate)
	}
	for _, file := range operands {
		if data, err := durable.ReadFile(file, contract.MaxEnvelope); err == nil && migrate.IsOldTrustDocument(data) {
			return outcome.Config("%q is a trust document of the first format. %s", file, howToMigrate)
		}
	}
	if which := set.Lookup("deployment"); which != nil && errors.Is(err, repo.ErrNoDeployment) {
		if home, err := profile.FindHome(which.Value.String(), ""); err == nil && migrate.Interrupted(home) {
			return outcome.Config("'sluice migrate' was interrupted before it had written the new store: run it again")
		}
	}
	url := set.Lookup("store")
	if url == nil || url.Value.String() == "" || errors.Is(err, store.ErrTransient) {
		return nil
	}
	s, err := openStore(url.Value.String())
	if err != nil || !migrate.IsOldStore(ctx, s) {
		return nil
	}
	return outcome.Config("%s is a store of the first format. %s. If you have done that, leave out -store and unset "+
		"SLUICE_STORE", s, howToMigrate)
}
