//go:build !linux

package main

import (
	"context"

	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
)

// openBox refuses: only a Linux machine can be a box.
func openBox(verb string, _ layout.Root, _ []string) (localBox, error) {
	return nil, outcome.Config("'sluice %s' works on a box, and only a Linux machine can be one. Run it there: "+
		"ssh root@BOX sluice %[1]s", verb)
}

// planLocalDoor refuses: only a Linux machine can run a door.
func planLocalDoor(context.Context, verb.Init) (_ localDoor, files string, _ error) {
	return nil, "", outcome.Config("only a Linux machine can run a door. For one on another server, add -door-files DIR")
}
