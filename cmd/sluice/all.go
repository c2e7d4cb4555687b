package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

// everywhere lets a verb work on each deployment that this machine knows, with `-deployment all`. Fleets that
// share a bucket are deployments, each with keys of its own: only this machine can tell whose they are, and not the
// bucket. So each is a run of its own, with its own question.
func everywhere(verb *ffcli.Command) *ffcli.Command {
	one := verb.Exec
	verb.Exec = func(ctx context.Context, operands []string) error {
		if verb.FlagSet.Lookup("deployment").Value.String() != fleet.AllDeployments {
			return one(ctx, operands)
		}
		if watch := verb.FlagSet.Lookup("watch"); watch != nil && watch.Value.String() == "true" {
			return outcome.Usage("-watch never ends, so it is for one deployment: name it")
		}
		names, err := fleet.Deployments()
		for _, name := range names {
			if ctx.Err() != nil {
				break
			}
			args := slices.Clone(os.Args[1:])
			end := slices.Index(append(args, "--"), "--") // flags can't stand behind that
			tell("Deployment " + name + ":")
			if e := program.Run(ctx, root(), slices.Insert(args, end, "-deployment", name), os.Stdout); e != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", name, e))
			}
		}
		return err
	}
	return verb
}
