package waves

import (
	"fmt"
	"testing"
	"time"

	"sluice/internal/contract"
)

func TestBake(t *testing.T) {
	const (
		waiting, baking, passed = contract.StandingWaiting, contract.StandingBaking, contract.StandingPassed
		failed, gaveUp          = contract.StandingFailed, contract.StandingGaveUp
		reboot                  = contract.Standing("reboot")
	)
	type look struct {
		is             contract.Standing
		uptime, probed int // seconds
	}
	for name, c := range map[string]struct {
		looks []look
		want  contract.Standing
	}{
		"not yet":                   {[]look{{baking, 10, 10}, {baking, 69, 69}}, baking},
		"for long enough":           {[]look{{baking, 10, 10}, {baking, 70, 70}}, passed},
		"only up to the last probe": {[]look{{baking, 10, 10}, {baking, 500, 69}}, baking},
		"no probe has passed":       {[]look{{baking, 10, 0}, {baking, 500, 0}}, baking},
		"a break does not count": {[]look{{baking, 0, 0}, {baking, 30, 30}, {waiting, 31, 31}, {baking, 90, 90}},
			baking},
		"over a reboot": {[]look{{baking, 0, 0}, {baking, 30, 30}, {is: reboot}, {baking, 5, 5},
			{baking, 35, 35}}, passed},
		"a reboot does not count":     {[]look{{baking, 0, 0}, {baking, 30, 30}, {is: reboot}, {baking, 90, 90}}, baking},
		"a failure is final":          {[]look{{failed, 0, 0}, {is: reboot}, {baking, 1, 1}, {baking, 99, 99}}, failed},
		"a full disk is not":          {[]look{{gaveUp, 0, 0}, {baking, 1, 1}, {baking, 99, 99}}, passed},
		"a failure soon after":        {[]look{{baking, 0, 0}, {baking, 60, 60}, {failed, 3000, 0}}, failed},
		"a restart after it passed":   {[]look{{baking, 0, 0}, {baking, 60, 60}, {waiting, 70, 0}}, passed},
		"an outage on the second day": {[]look{{baking, 0, 0}, {baking, 60, 60}, {failed, 90000, 0}}, passed},
	} {
		t.Run(name, func(t *testing.T) {
			p, ledger := planned(t, "1", 3, 0), NewLedger(nil)
			for _, l := range c.looks {
				if l.is == reboot {
					ledger = NewLedger(ledger.Bakes)
					continue
				}
				uptime := time.Duration(l.uptime) * time.Second
				ledger.Observe(p, Observation{Standing: l.is, Now: promotedAt.Add(uptime), Uptime: uptime,
					Probed: time.Duration(l.probed) * time.Second})
			}
			if got := ledger.Entries(true)[p.Target()].Standing; got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

func TestNextPromoteBakesAgain(t *testing.T) {
	p, ledger := planned(t, "1", 3, 0), NewLedger(nil)
	for _, uptime := range []time.Duration{0, time.Hour} {
		ledger.Observe(p, Observation{Standing: contract.StandingBaking, Uptime: uptime, Probed: uptime, Now: promotedAt})
	}
	p.PromotedAt = contract.At(promotedAt.Add(time.Second))
	ledger.Observe(p, Observation{Standing: contract.StandingBaking, Uptime: time.Hour, Probed: time.Hour,
		Now: promotedAt})
	if ledger.HasPassed(p) {
		t.Error("it has passed by the bake of the promote before")
	}
}

// A witness that follows another channel now goes on saying what it has found, within the limit of a receipt.
func TestWitnessThatHasLeft(t *testing.T) {
	p, ledger := planned(t, "1", 3, 0), NewLedger(nil)
	p.Payload.Rollout.Bake = 0
	for number := range contract.MaxReceiptEntries + 1 {
		p.Channel = contract.Channel(fmt.Sprint("channel-", number))
		ledger.Observe(p, Observation{Standing: contract.StandingBaking, Now: promotedAt.Add(time.Duration(number))})
	}
	ledger.Keep(func(contract.Target) bool { return false })
	entries := ledger.Entries(false)
	_, oldest := entries[contract.Target{Component: p.Component, Channel: "channel-0"}]
	if newest := entries[p.Target()]; len(entries) != contract.MaxReceiptEntries || oldest || !newest.Left ||
		newest.Standing != contract.StandingPassed {
		t.Errorf("%d entries, the oldest among them: %t, the newest: %+v", len(entries), oldest, newest)
	}
}
