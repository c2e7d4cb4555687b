package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"sluice/internal/operator/profile"
	"sluice/internal/outcome"
)

// takesAll are the verbs that take `-deployment all`.
var takesAll = []string{"update", "rollback", "set", "pause", "continue", "refresh", "status", "history"}

// everywhere runs a verb for each deployment that this machine knows, with `-deployment all`. Fleets that share a
// bucket are deployments, each with keys of its own: only this machine can tell whose they are, and not the bucket. So
// each gets a request of its own, and its own question.
func (c command) everywhere(one verbFunc) verbFunc {
	if !slices.Contains(takesAll, c.path) {
		return one
	}
	return func(ctx context.Context, operands []string) error {
		which := c.set.Lookup("deployment").Value
		if which.String() != profile.AllDeployments {
			return one(ctx, operands)
		}
		if watch := c.set.Lookup("watch"); watch != nil && watch.Value.String() == "true" {
			return outcome.Usage("-watch never ends, so it is for one deployment: name it")
		}
		names, failed := profile.Deployments()
		if len(names) > 1 {
			if c.set.Lookup("store").Value.String() != "" {
				return outcome.Usage("each deployment has a store of its own: leave out -store, and unset SLUICE_STORE")
			}
			ctx = context.WithValue(ctx, severalKey{}, true)
		}
		for _, name := range names {
			if ctx.Err() != nil {
				break
			}
			tell("Deployment " + name + ":")
			_ = which.Set(name) // any text is a name
			if err := one(ctx, operands); err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
			}
		}
		return failed
	}
}

type severalKey struct{}

// oneOfSeveral reports whether the verb runs for other deployments, too. Then each needs files of its own.
func oneOfSeveral(ctx context.Context) bool { return ctx.Value(severalKey{}) != nil }
