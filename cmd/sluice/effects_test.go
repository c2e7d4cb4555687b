package main

import (
	"testing"

	"sluice/test/golden"
)

func TestATemplateStandsForItsInstances(t *testing.T) {
	golden.Verbatim(t, unitList([]string{"till@.service", "till@front.service", "web.socket"}))
}
