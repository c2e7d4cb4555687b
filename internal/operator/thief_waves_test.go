package operator

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/signed"
)

// A falseReceipt is what the holder of the store shows as the receipt of a witness; nil: nothing.
type falseReceipt func(f *fleet, p contract.Pointer, standing contract.Standing, witness contract.Label) []byte

// about returns the true receipt that a witness has signed of something else than the promote.
func about(other func(*contract.Pointer)) falseReceipt {
	return func(f *fleet, p contract.Pointer, standing contract.Standing, witness contract.Label) []byte {
		other(&p)
		return sealed(f.receipt(p, standing, witness), witness)
	}
}

var falseReceipts = map[string]falseReceipt{
	"withheld": func(*fleet, contract.Pointer, contract.Standing, contract.Label) []byte { return nil },
	"rubbish":  func(*fleet, contract.Pointer, contract.Standing, contract.Label) []byte { return []byte("{}") },
	"too large": func(f *fleet, p contract.Pointer, standing contract.Standing, witness contract.Label) []byte {
		return append(sealed(f.receipt(p, standing, witness), witness), bytes.Repeat([]byte(" "), contract.MaxReport)...)
	},
	"unsigned": func(f *fleet, p contract.Pointer, standing contract.Standing, witness contract.Label) []byte {
		return trust.Sign(contract.ReceiptLadder, f.receipt(p, standing, witness).Encode()).Encode()
	},
	"forged, with an enrolment for the key": func(f *fleet, p contract.Pointer, standing contract.Standing,
		witness contract.Label) []byte {
		enrolment := contract.Enrolment{Envelope: contract.One, Deployment: p.Deployment, PromotedAt: p.PromotedAt,
			Payload: contract.EnrolmentPayload{Schema: contract.One, Label: witness, BoxKeys: signed.Keys("mallory")}}
		put(f.T, f.Snapshot, contract.EnrolmentKey(witness), trust.Sign(contract.EnrolmentLadder, enrolment.Encode(),
			ed25519.NewKeyFromSeed(f.Home.Deployment.Enrolment)).Encode())
		return sealed(f.receipt(p, standing, witness), "mallory")
	},
	"edited": func(f *fleet, p contract.Pointer, standing contract.Standing, witness contract.Label) []byte {
		envelope := trust.Sign(contract.ReceiptLadder, f.receipt(p, contract.StandingBaking, witness).Encode(),
			signed.Key(witness))
		envelope.Payload = f.receipt(p, standing, witness).Encode()
		return envelope.Encode()
	},
	"signed as a heartbeat": func(f *fleet, p contract.Pointer, standing contract.Standing,
		witness contract.Label) []byte {
		return trust.Sign(contract.HeartbeatLadder, f.receipt(p, standing, witness).Encode(), signed.Key(witness)).Encode()
	},
	"swapped": func(f *fleet, p contract.Pointer, standing contract.Standing, _ contract.Label) []byte {
		other := f.witnesses(p, 2)[0]
		return sealed(f.receipt(p, standing, other), other)
	},
	"signed by another witness": func(f *fleet, p contract.Pointer, standing contract.Standing,
		witness contract.Label) []byte {
		return sealed(f.receipt(p, standing, witness), f.witnesses(p, 2)[0])
	},
	"of a clone with another name": func(f *fleet, p contract.Pointer, standing contract.Standing,
		witness contract.Label) []byte {
		return sealed(f.receipt(p, standing, "box-9"), witness)
	},
	"of a box that nobody has accepted": func(f *fleet, p contract.Pointer, standing contract.Standing,
		_ contract.Label) []byte {
		f.enroll("box-9")
		f.signs(p, standing, "box-9")
		return sealed(f.receipt(p, standing, "box-9"), "box-9")
	},
	"of another promote":    about(func(p *contract.Pointer) { p.PromotedAt = contract.At(p.PromotedAt.Add(-1)) }),
	"of another release":    about(func(p *contract.Pointer) { p.Payload.Current.Version = "1" }),
	"of another component":  about(func(p *contract.Pointer) { p.Component = "db" }),
	"of another channel":    about(func(p *contract.Pointer) { p.Channel = "canary" }),
	"of another deployment": about(func(p *contract.Pointer) { p.Deployment = contract.NewDeploymentID() }),
}

// The holder of the store can stall a rollout. No receipt that it makes up opens a wave, completes the rollout, or
// stops it, not even if all heartbeats look well.
func TestFalseReceipts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	p := f.release("2", verb.Rollout{})
	f.everywhere(p)
	f.wait(time.Hour)
	witness := f.witnesses(p, 1)[0]
	for name, lie := range falseReceipts {
		t.Run(name, func(subtest *testing.T) {
			f.T = subtest
			defer func() { f.T = t }()
			for _, standing := range []contract.Standing{contract.StandingFailed, contract.StandingPassed} {
				f.must(f.Store.Delete(t.Context(), contract.ReceiptKey(witness)))
				if data := lie(f, p, standing, witness); data != nil {
					put(subtest, f.Snapshot, contract.ReceiptKey(witness), data)
				}
				f.expectEqual("mute", f.expectRollout(status.RolloutStalled, 1).Mute, []contract.Label{witness})
			}
			f.expectEqual("refresh completes it", f.refreshes(), false)
		})
	}
	f.signs(p, contract.StandingPassed, witness)
	f.expectEqual("the true receipt completes it", f.refreshes(), true)
}

// unlisted is a store that does not tell which heartbeats it has.
type unlisted struct{ store.Store }

func (unlisted) Entries(context.Context, string, func(store.Entry)) error { return store.ErrDenied }

func TestReceiptsThatCannotBeRead(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	life := 24 * time.Hour
	p := f.release("2", verb.Rollout{Life: &life})
	f.everywhere(p)
	f.Store = withoutReads{f.Store, contract.ReceiptsPrefix}
	f.wait(time.Hour)
	f.expectEqual("refresh completes it", f.refreshes(), false)
	f.expectEqual("it renews it", f.pointer(shopTarget).Payload.ExpiresAt.After(p.Payload.ExpiresAt.Time), true)
	f.expectNotices(1)
}

// Whatever heartbeats the holder of the store shows while a promote is planned, that does not reach all boxes at once.
func TestFalseHeartbeatsTakeNoWavesAway(t *testing.T) {
	t.Parallel()
	lies := map[string]func(f *fleet, label contract.Label){
		"hidden": func(f *fleet, label contract.Label) { f.must(f.Store.Delete(f.Context(), contract.StatusKey(label))) },
		"damaged": func(f *fleet, label contract.Label) {
			put(f.T, f.Snapshot, contract.StatusKey(label), []byte("{}"))
		},
	}
	for name, lie := range lies {
		for policy, prepare := range map[string]func(*fleet){
			"inherited":  func(f *fleet) { f.everywhere(f.release("2", verb.Rollout{})) },
			"by default": func(*fleet) {},
		} {
			t.Run(name+", "+policy, func(t *testing.T) {
				f := newFleet(t, 4)
				prepare(f)
				for _, label := range f.except("box-1") {
					lie(f, label)
				}
				plan, err := f.planUpdate("3", verb.Rollout{})
				f.must(err)
				if planned := plan.Steps[0].Waves(); len(planned) != 2 {
					t.Fatalf("the waves are %+v, and it warns of %q", planned, plan.Steps[0].Warnings)
				}
				f.expectEqual("the witnesses", plan.Steps[0].Waves()[0].Witnesses, "[box-1]")
				lie(f, "box-1")
				f.refusesUpdate(outcome.ExitConfig, verb.Rollout{})
			})
		}
	}
}

// Nor does it help to show the heartbeats from before the first install, when the boxes had nothing to lose.
func TestEarlyHeartbeatsTakeNoWavesAway(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.says("shop", func(c *contract.ComponentStatus) { *c = contract.ComponentStatus{Channel: "stable"} }, f.labels()...)
	f.expectEqual("the promote", shape(f.release("2", verb.Rollout{})), defaultPolicy+", [1 1 0] for 1m0s")
}

// The store shows the pointer from before a pause. Nothing that the operator signs without deciding so ends the pause
// on the boxes that have seen it, and `continue` still does.
func TestAHiddenPause(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	life := 24 * time.Hour
	p := f.release("2", verb.Rollout{Life: &life})
	key := contract.PointerKey("shop", "stable", 1)
	before, err := f.Store.Get(t.Context(), key, contract.MaxEnvelope, "")
	f.must(err)
	paused := f.steered(verb.Pause).Rollout().Pause
	f.awaits(p, reason.Paused, f.labels()...)
	put(t, f.Snapshot, key, before.Data)

	f.refreshes()
	witness := f.witnesses(p, 1)[0]
	f.must(forget(t.Context(), f.Snapshot, witness))
	if pause := f.pointer(shopTarget).Rollout().Pause; pause != nil && !pause.On {
		t.Errorf("it is continued: %+v", pause)
	}
	if pause := f.steered(verb.Continue).Rollout().Pause; pause.On || !pause.At.After(paused.At.Time) {
		t.Errorf("%+v does not end %+v", pause, paused)
	}
}
