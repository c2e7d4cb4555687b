package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// loggedEverywhere returns a heartbeat of a released box with log lines in each text, and the pointer that it gave up.
func loggedEverywhere() (Heartbeat, contract.Pointer) {
	now := time.Now()
	p := contract.Pointer{Component: "shop", Channel: "stable", PromotedAt: contract.At(now)}
	p.Payload.Current.Version = "2"
	p.Payload.Schema = contract.One
	logged := func(line string) reason.Text {
		return reason.Text("gate: no; last lines of shop.service: " + line + "; down: " + line)
	}
	result := contract.Result{Tuple: p.Tuple(), Outcome: outcome.RolledBack, Reason: logged("STABLE"),
		Unfit:  &contract.Result{Tuple: p.Tuple(), Outcome: outcome.RolledBack, Reason: logged("STABLE")},
		Before: []contract.Ended{{Tuple: contract.Tuple{Channel: "canary"}, Reason: logged("CANARY")}}}
	return Heartbeat{Written: now, Heartbeat: contract.Heartbeat{At: contract.At(now), Speaks: contract.Spoken,
		Components: map[contract.Component]contract.ComponentStatus{"shop": {Channel: "stable", Running: "1",
			Result: &result, Drift: &contract.Drift{Refs: []contract.DriftRef{{Ref: "service:shop.service",
				State: contract.NodeDown}}}}}}}, p
}

func TestRowWithoutLogs(t *testing.T) {
	beat, p := loggedEverywhere()
	row := Rows([]Heartbeat{beat}, PointerStates{p.Target(): {Pointer: &p}}, time.Now())[0]
	all := func(r Row) string { return fmt.Sprint(r.Reason, r.Endings, r.RejectedValues.Reason) }
	before := all(row)
	without := row.WithoutLogs()
	if text := all(without); strings.Contains(text, "STABLE") || strings.Contains(text, "CANARY") {
		t.Errorf("lines are left: %s", text)
	}
	if all(row) != before {
		t.Error("the row itself has changed")
	}
	sameCode := func(a, b reason.Reason) bool { return a.Code == b.Code }
	if !slices.EqualFunc(without.Reason.List(), row.Reason.List(), sameCode) || len(row.Reason.List()) != 3 {
		t.Errorf("%q has other reasons than %q", without.Reason, row.Reason)
	}
	if len(row.LogLines()) == 0 || len(without.LogLines()) > 0 {
		t.Errorf("lines: %q, and then %q", row.LogLines(), without.LogLines())
	}
}

func TestWhoReadsLogs(t *testing.T) {
	only := func(c contract.Component, channels ...contract.Channel) contract.Token {
		user := contract.Token{Role: contract.RoleBuild}
		for _, channel := range channels {
			user.Only = append(user.Only, contract.Target{Component: c, Channel: channel})
		}
		return user
	}
	for name, c := range map[string]struct {
		user           contract.Token
		stable, canary bool
	}{
		"owner":                      {contract.Token{Role: contract.RoleOwner}, true, true},
		"viewer":                     {contract.Token{Role: contract.RoleViewer}, false, false},
		"no role":                    {contract.Token{}, false, false},
		"build of all":               {only("shop"), true, true},
		"build of both":              {only("shop", "stable", "canary"), true, true},
		"build of its channel":       {only("shop", "stable"), true, false},
		"build of the one it left":   {only("shop", "canary"), false, false},
		"build of another component": {only("edge", "stable"), false, false},
	} {
		t.Run(name, func(t *testing.T) {
			beat, _ := loggedEverywhere()
			before := string(beat.Encode())
			text := string(beat.WithoutLogs(c.user.ReadsLogs).Encode())
			if strings.Contains(text, "STABLE") != c.stable || strings.Contains(text, "CANARY") != c.canary {
				t.Error(text)
			}
			if string(beat.Encode()) != before {
				t.Error("the heartbeat itself has changed")
			}
		})
	}
}
