package main

import "testing"

func TestATemplateStandsForItsInstances(t *testing.T) {
	got := unitList([]string{"till@.service", "till@front.service", "web.socket"})
	if got != "the running instances of till@.service, till@front.service, web.socket" {
		t.Error(got)
	}
}
