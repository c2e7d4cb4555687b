//go:build !linux

package main

import (
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// openBox refuses: only a Linux machine can be a box.
func openBox(verb string, _ layout.Root, _ []string) (localBox, error) {
	return nil, outcome.Config("'sluice %s' works on a box, and only a Linux machine can be one. Run it there: "+
		"ssh root@BOX sluice %[1]s", verb)
}
