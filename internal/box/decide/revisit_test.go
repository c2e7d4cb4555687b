package decide

import (
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// ended is how the promote of release 2 has ended at second 10, with some values and the configuration "c".
func ended(o outcome.Outcome, code reason.Code, values string) *contract.Result {
	r := valued(result(o, string(code)+": x", "2", 5, 1), values)
	r.At = at(10)
	return r
}

// The good build has values 1.
func TestRevisitValues(t *testing.T) {
	good := applied("1", "a")
	good.Values = digest("1")
	for name, c := range map[string]struct {
		unfit          *contract.Result
		values, config string
		now, hourly    bool
	}{
		"nothing has changed":        {nil, "1", "c", false, false},
		"others are promoted":        {nil, "2", "d", true, true},
		"one is missing now":         {nil, "", "d", true, true},
		"it does not work with them": {ended(outcome.RolledBack, reason.Gate, "2"), "2", "c", false, false},
		"they are encrypted anew":    {ended(outcome.RolledBack, reason.Gate, "2"), "2", "d", false, false},
		"the old ones are back":      {ended(outcome.RolledBack, reason.Gate, "2"), "1", "d", true, true},
		"it was cut with them":       {ended(outcome.RolledBack, reason.Interrupted, "2"), "2", "c", false, true},
		"recovery saw the next ones": {ended(outcome.RolledBack, reason.Interrupted, "2"), "3", "c", true, true},
		"one is still missing":       {ended(outcome.Deferred, reason.Needs, ""), "", "c", false, false},
		"another wrong one":          {ended(outcome.Deferred, reason.Values, ""), "", "d", true, true},
		"a secret can't be read":     {ended(outcome.Deferred, reason.Needs, ""), "2", "c", false, true},
		"it may be readable now":     {ended(outcome.Deferred, reason.Needs, ""), "2", "d", true, true},
		"they wait for the window":   {ended(outcome.Deferred, reason.Window, "2"), "2", "c", true, true},
	} {
		t.Run(name, func(t *testing.T) {
			in := In{Applied: good, Result: result(outcome.Applied, "", "1", 1, 1), Config: digest(c.config)}
			in.Result.Unfit = c.unfit
			values := valued(&contract.Result{}, c.values).Values
			if now, hourly := RevisitValues(in, values, false), RevisitValues(in, values, true); now != c.now ||
				hourly != c.hourly {
				t.Errorf("now: %t, with retry: %t", now, hourly)
			}
		})
	}
}

// Release 2 is staged.
func TestRevisitStaged(t *testing.T) {
	good := applied("1", "a")
	newer := ended(outcome.Refused, reason.BadBundle, "")
	newer.PromotedAt = at(6)
	for name, c := range map[string]struct {
		applied        *contract.Applied
		result         *contract.Result
		values, config string
		seen, removal  int
		want           bool
	}{
		"its first look is to come":      {good, nil, "2", "c", 5, 0, false},
		"another promote has ended":      {good, newer, "2", "d", 5, 0, false},
		"it failed with these values":    {good, ended(outcome.RolledBack, reason.Gate, "1"), "1", "d", 5, 0, false},
		"it failed with others":          {good, ended(outcome.RolledBack, reason.Gate, "1"), "2", "d", 5, 0, true},
		"a first install did":            {nil, ended(outcome.RolledBack, reason.Gate, "1"), "2", "d", 5, 0, true},
		"a newer promote has been seen":  {nil, ended(outcome.RolledBack, reason.Gate, "1"), "2", "d", 6, 0, false},
		"a secret can't be read":         {nil, ended(outcome.Deferred, reason.Needs, ""), "2", "c", 5, 0, false},
		"it may be readable now":         {nil, ended(outcome.Deferred, reason.Needs, ""), "2", "d", 5, 0, true},
		"it waits for the window":        {good, ended(outcome.Deferred, reason.Window, "1"), "1", "c", 5, 0, true},
		"refused after a removal":        {good, ended(outcome.Refused, reason.ForeignFile, ""), "", "c", 5, 9, false},
		"refused before a removal":       {good, ended(outcome.Refused, reason.ForeignFile, ""), "", "c", 5, 11, true},
		"refused for what stays wrong":   {nil, ended(outcome.Refused, reason.VersionLie, ""), "", "c", 5, 11, false},
		"what it waited for is gone":     {nil, ended(outcome.Deferred, reason.Replacing, ""), "", "c", 5, 11, true},
		"its port may be free now":       {nil, ended(outcome.RolledBack, reason.Gate, ""), "", "c", 5, 11, true},
		"an update stays failed as ever": {good, ended(outcome.RolledBack, reason.Gate, ""), "", "c", 5, 11, false},
	} {
		t.Run(name, func(t *testing.T) {
			in := In{Channel: "stable", Applied: c.applied, Result: c.result, Config: digest(c.config), Seen: seen(c.seen)}
			staged := contract.Build{Tuple: pointer("2", 5).Tuple(), Values: valued(&contract.Result{}, c.values).Values}
			if got := RevisitStaged(in, staged, at(c.removal)); got != c.want {
				t.Error(got)
			}
		})
	}
}

// Release 2 runs, and is staged once more.
func TestRepromoted(t *testing.T) {
	for name, c := range map[string]struct {
		result *contract.Result
		second int // of the promote that is staged
		want   bool
	}{
		"it has not ended":         {result(outcome.Applied, "", "2", 1, 1), 5, true},
		"its roll was cut":         {ended(outcome.RolledBack, reason.Interrupted, ""), 5, true},
		"it is noted":              {result(outcome.Noted, "", "2", 5, 1), 5, false},
		"it has failed":            {ended(outcome.RollbackFailed, reason.Interrupted, ""), 5, false},
		"a newer one was seen":     {nil, 4, false},
		"the promote it came with": {nil, 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			in := In{Channel: "stable", Applied: applied("2", "a"), Result: c.result, Config: digest("c"), Seen: seen(5)}
			staged := contract.Build{Tuple: pointer("2", c.second).Tuple(), ManifestSHA256: digest("a")}
			if got := Repromoted(in, staged); got != c.want {
				t.Error(got)
			}
		})
	}
}

// A release that had failed for good is wanted again, and has to wait. It must not look as if it had failed again.
func TestDeferralAfterTheEnd(t *testing.T) {
	r := Conclude(ended(outcome.RolledBack, reason.Gate, "1"), *ended(outcome.Deferred, reason.Window, "2"))
	if r.Terminal(r.Config) {
		t.Errorf("%+v", r)
	}
}
