package main

import (
	"testing"

	kept "sluice/test/golden"
)

func TestATemplateStandsForItsInstances(t *testing.T) {
	kept.Verbatim(t, unitList([]string{"till@.service", "till@front.service", "web.socket"}))
}
