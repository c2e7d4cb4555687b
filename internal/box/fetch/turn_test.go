package fetch

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/signed"
)

const (
	other    contract.Label = "box-2"
	testBake                = time.Minute
)

func publicKey(private ed25519.PrivateKey) []byte { return private.Public().(ed25519.PublicKey) }

func (b *testbox) put(name string, data []byte) {
	b.t.Helper()
	_, err := store.PutBytes(context.Background(), b.store.Store, name, data, store.Condition{})
	b.must(err)
}

// sign signs a promote again, and rings the bell.
func (b *testbox) sign(p contract.Pointer) {
	b.t.Helper()
	b.put(contract.PointerKey(p.Component, p.Channel, 1), trust.Sign(contract.PointerLadder, p.Encode(), key).Encode())
	b.put(contract.SerialKey, []byte(contract.Sum(p.Encode())))
}

// inWaves has the box run a release, and promotes the next with one witness.
func (b *testbox) inWaves(witness contract.Label, witnessKey ed25519.PrivateKey) contract.Pointer {
	b.t.Helper()
	b.follow(layout.Pipeline) // which has the ledger
	b.answers(b.promote("1", 0), outcome.Applied, "", 1)
	p := b.promote("2", 0)
	p.Payload.Rollout = &contract.Rollout{Bake: contract.Duration(testBake), Waves: []contract.Wave{
		{Witnesses: map[contract.Label][]byte{witness: publicKey(witnessKey)}, Need: 1, StopAfter: 1},
		{Share: contract.WholeShare}}}
	b.sign(p)
	return p
}

func receiptOf(label contract.Label, p contract.Pointer, standing contract.Standing) contract.Receipt {
	entry := contract.ReceiptEntry{Version: p.Payload.Current.Version, PromotedAt: p.PromotedAt, Standing: standing,
		Since: p.PromotedAt}
	return contract.Receipt{Schema: contract.One, Deployment: p.Deployment, Label: label,
		Promotes: map[contract.Target]contract.ReceiptEntry{p.Target(): entry}}
}

func sealed(r contract.Receipt, by ed25519.PrivateKey) []byte {
	return trust.Sign(contract.ReceiptLadder, r.Encode(), by).Encode()
}

func (b *testbox) waitsFor(code reason.Code) {
	b.t.Helper()
	if asked := b.raised(); asked || reason.Text(b.says()).Code() != code {
		b.t.Fatalf("it says %q and not %s, and has asked root: %t", b.says(), code, asked)
	}
}

func (b *testbox) hasAsked() {
	b.t.Helper()
	if !b.raised() {
		b.t.Fatalf("it has not asked root, and says %q", b.says())
	}
}

func (b *testbox) ownReceipt() contract.Receipt {
	b.t.Helper()
	object, err := b.store.Store.Get(context.Background(), contract.ReceiptKey("box-1"), contract.MaxReport, "")
	b.must(err)
	receipt, err := trust.Receipt(object.Data, signed.Deployment, "box-1", publicKey(key))
	b.must(err)
	return receipt
}

// Whoever holds the store can keep a wave shut, and can't open it.
func TestTheStoreOpensNoWave(t *testing.T) {
	witnessKey, stranger := signed.Key(other), signed.Key("stranger")
	passed := func(p contract.Pointer) contract.Receipt { return receiptOf(other, p, contract.StandingPassed) }
	for name, forge := range map[string]func(p contract.Pointer) []byte{
		"withheld":                          func(contract.Pointer) []byte { return nil },
		"unsigned":                          func(p contract.Pointer) []byte { return passed(p).Encode() },
		"too long":                          func(contract.Pointer) []byte { return make([]byte, contract.MaxReport+1) },
		"by a box that nobody has accepted": func(p contract.Pointer) []byte { return sealed(passed(p), stranger) },
		"by the operator":                   func(p contract.Pointer) []byte { return sealed(passed(p), key) },
		"altered": func(p contract.Pointer) []byte {
			envelope := trust.Sign(contract.ReceiptLadder, receiptOf(other, p, contract.StandingBaking).Encode(), witnessKey)
			envelope.Payload = passed(p).Encode()
			return envelope.Encode()
		},
		"swapped with that of another box": func(p contract.Pointer) []byte {
			return sealed(receiptOf("box-3", p, contract.StandingPassed), signed.Key("box-3"))
		},
		"of a clone with another name": func(p contract.Pointer) []byte {
			return sealed(receiptOf("box-3", p, contract.StandingPassed), witnessKey)
		},
		"signed as something else": func(p contract.Pointer) []byte {
			return trust.Sign(contract.LogsLadder, passed(p).Encode(), witnessKey).Encode()
		},
		"of another promote of the release": func(p contract.Pointer) []byte {
			p.PromotedAt = contract.At(p.PromotedAt.Add(-time.Nanosecond))
			return sealed(passed(p), witnessKey)
		},
		"of another component": func(p contract.Pointer) []byte {
			p.Component = "other"
			return sealed(passed(p), witnessKey)
		},
		"of another channel": func(p contract.Pointer) []byte {
			p.Channel = "canary"
			return sealed(passed(p), witnessKey)
		},
		"of another deployment": func(p contract.Pointer) []byte {
			p.Deployment = contract.NewDeploymentID()
			return sealed(passed(p), witnessKey)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBox(t, func(b *testbox) {
				p := b.inWaves(other, witnessKey)
				if forged := forge(p); forged != nil {
					b.put(contract.ReceiptKey(other), forged)
				}
				defer b.watch()()
				b.passes(10 * time.Second)
				b.waitsFor(reason.Wave)
				if b.store.got(p.Payload.Current.Artifacts[contract.Here()].Key) > 0 {
					b.t.Error("it has downloaded a release that may never be for it")
				}
				b.put(contract.ReceiptKey(other), sealed(passed(p), witnessKey))
				b.passes(10 * time.Second)
				b.hasAsked()
			})
		})
	}
}

// A pause or a failure may come while a box downloads.
func TestLastLookBeforeRootIsAsked(t *testing.T) {
	for _, want := range []reason.Code{reason.Paused, reason.Stopped} {
		t.Run(string(want), func(t *testing.T) {
			onBox(t, func(b *testbox) {
				p := b.inWaves(other, signed.Key(other))
				b.put(contract.ReceiptKey(other), sealed(receiptOf(other, p, contract.StandingPassed), signed.Key(other)))
				b.store.opens = func() { time.Sleep(20 * time.Second) }
				defer b.watch()()
				b.passes(10 * time.Second)
				if want == reason.Paused {
					p.Payload.Rollout.Pause = &contract.Pause{On: true, At: contract.At(time.Now()), By: "ann"}
					b.sign(p)
				} else {
					b.put(contract.ReceiptKey(other), sealed(receiptOf(other, p, contract.StandingFailed), signed.Key(other)))
				}
				b.passes(time.Minute)
				b.waitsFor(want)
			})
		})
	}
}

// Root has put a promote off, so fetch will ask again. Then comes a pause, and the store shows the first signature
// again.
func TestAPauseSurvivesARestart(t *testing.T) {
	for name, hasWaves := range map[string]bool{"with waves": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			onBox(t, func(b *testbox) {
				first := b.inWaves("box-1", key)
				if !hasWaves {
					first.Payload.Rollout = nil
				}
				paused := func(on bool) contract.Pointer {
					p, rollout := first, first.Rollout()
					rollout.Pause = &contract.Pause{On: on, At: contract.At(time.Now()), By: "ann"}
					p.Payload.Rollout = &rollout
					return p
				}
				b.sign(first)
				stop := b.watch()
				b.passes(time.Second)
				b.hasAsked()
				b.answers(first, outcome.Deferred, "no-space: x", 5)
				b.sign(paused(true))
				b.passes(5 * time.Second)
				stop()
				b.raised()
				b.sign(first)
				b.Fetcher = b.restarted()
				defer b.watch()()
				b.passes(5 * time.Minute)
				if b.raised() || !reason.Text(b.says()).List().Has(reason.Paused) {
					b.t.Fatalf("it has asked root, or says %q", b.says())
				}
				b.sign(paused(false))
				b.passes(5 * time.Second)
				b.hasAsked()
			})
		})
	}
}

func TestAForgedPauseCanBeEnded(t *testing.T) {
	onBox(t, func(b *testbox) {
		p := b.inWaves("box-1", key)
		b.must(b.state.Save(layout.Turn, contract.Turn{Tuple: p.Tuple(),
			Pause: &contract.Pause{On: true, At: contract.At(time.Now().AddDate(1, 0, 0))}}))
		defer b.watch()()
		b.passes(5 * time.Second)
		b.hasAsked()
	})
}

// A witness has passed once a probe has, a whole bake after it became healthy.
func TestWitness(t *testing.T) {
	for name, c := range map[string]struct {
		ends       outcome.Outcome
		why        string
		probeUntil time.Duration
		then       contract.ProbeState
		want       contract.Standing
	}{
		"healthy":          {outcome.Applied, "", 2 * testBake, contract.ProbePassing, contract.StandingPassed},
		"no probe since":   {outcome.Applied, "", testBake / 2, contract.ProbePassing, contract.StandingBaking},
		"hangs":            {outcome.Applied, "", testBake / 2, contract.ProbeFailing, contract.StandingFailed},
		"fails its gate":   {outcome.RolledBack, "gate: x", 0, contract.ProbePassing, contract.StandingFailed},
		"has no room left": {outcome.RolledBack, "no-space: x", 0, contract.ProbePassing, contract.StandingGaveUp},
	} {
		t.Run(name, func(t *testing.T) {
			onBox(t, func(b *testbox) {
				p, began := b.inWaves("box-1", key), time.Now()
				b.uptime = func() time.Duration { return time.Since(began) }
				b.must(os.MkdirAll(b.state.Path(layout.ProbeRun), 0o755))
				defer b.watch()()
				b.passes(time.Second)
				b.hasAsked()
				b.answers(p, c.ends, c.why, reason.MaxAttempts)
				applied := record.Optional[contract.Applied](b.state, layout.Applied).At
				for b.uptime() < 2*testBake {
					probe := contract.ProbeStatus{Probe: "tcp [::1]:25", State: contract.ProbePassing, Since: applied,
						PassedUptimeMS: min(b.uptime(), c.probeUntil).Milliseconds()}
					if b.uptime() > c.probeUntil {
						probe.State = c.then
					}
					b.must(b.state.Save(layout.ProbeReport, contract.ProbeReport{Applied: applied,
						UptimeMS: record.Uptime().Milliseconds(), Probes: []contract.ProbeStatus{probe}}))
					b.passes(5 * time.Second)
					if b.uptime() < testBake && b.ownReceipt().About(p).Standing == contract.StandingPassed {
						b.t.Fatalf("it has passed after %s", b.uptime())
					}
				}
				if got := b.ownReceipt().About(p).Standing; got != c.want {
					b.t.Errorf("it is %q, want %s", got, c.want)
				}
			})
		})
	}
}

// receiptStore counts the requests for receipts, and may refuse them as an old door does.
type receiptStore struct {
	store.Store
	requests atomic.Int64
	refuses  atomic.Bool
}

func (s *receiptStore) refusal(name string) error {
	if !strings.HasPrefix(name, contract.ReceiptsPrefix) {
		return nil
	}
	if s.requests.Add(1); s.refuses.Load() {
		return os.ErrNotExist
	}
	return nil
}

func (s *receiptStore) Get(ctx context.Context, name string, limit int64, unless string) (store.Object, error) {
	if err := s.refusal(name); err != nil {
		return store.Object{}, err
	}
	return s.Store.Get(ctx, name, limit, unless)
}

func (s *receiptStore) Put(ctx context.Context, name string, body io.ReadSeeker, size int64,
	condition store.Condition) (string, error) {
	if err := s.refusal(name); err != nil {
		return "", err
	}
	return s.Store.Put(ctx, name, body, size, condition)
}

func (b *testbox) speaksReceipts() bool {
	b.t.Helper()
	object, err := b.store.Store.Get(context.Background(), contract.StatusKey("box-1"), contract.MaxReport, "")
	b.must(err)
	beat, err := signed.Heartbeat(object.Data)
	b.must(err)
	return beat.Speaks.Check(contract.ReceiptLadder, contract.One) == nil
}

// A box says that it can take part once it has written and read a receipt. Outside a rollout it then asks for none.
func TestReceiptsOutsideARollout(t *testing.T) {
	onBox(t, func(b *testbox) {
		receipts := &receiptStore{Store: b.Store}
		receipts.refuses.Store(true)
		b.Store = receipts
		b.Box.Poll = time.Minute
		b.answers(b.promote("1", 0), outcome.Applied, "", 1)
		defer b.watch()()
		if b.passes(30 * time.Minute); b.speaksReceipts() || receipts.requests.Load() > 2 {
			b.t.Fatalf("it speaks receipts: %t, after %d requests", b.speaksReceipts(), receipts.requests.Load())
		}
		receipts.refuses.Store(false)
		if b.passes(retryReceipts); !b.speaksReceipts() {
			b.t.Fatal("it has not found out that it can")
		}
		before := receipts.requests.Load()
		for version := range 3 {
			b.answers(b.promote(fmt.Sprint(version+2), 0), outcome.Applied, "", 1)
			b.passes(time.Hour)
		}
		if more := receipts.requests.Load() - before; more > 0 {
			b.t.Errorf("%d more requests", more)
		}
	})
}

func TestSpreadBeginsWhenTheWindowOpens(t *testing.T) {
	onBox(t, func(b *testbox) {
		opening := time.Now().UTC().Add(2 * time.Hour)
		b.configure(layout.BoxConf, "SLUICE_WINDOW="+opening.Format("15:04")+" 3h\n")
		b.Box.Poll = 10 * time.Second
		b.answers(b.promote("1", 0), outcome.Applied, "", 1)
		p := b.promote("2", time.Hour)
		offset := contract.SpreadOffset(time.Hour, "box-1", "edge", p.PromotedAt)
		defer b.watch()()
		b.passes(time.Until(opening) - time.Minute)
		if b.waitsFor(reason.Window); b.store.got(p.Payload.Current.Artifacts[contract.Here()].Key) != 1 {
			b.t.Error("it has not downloaded the release before its window")
		}
		b.passes(offset)
		if b.waitsFor(reason.Spread); !reason.Text(b.says()).List().Has(reason.Turn) {
			b.t.Errorf("it will be taken for late: %q", b.says())
		}
		b.passes(2 * time.Minute)
		b.hasAsked()
	})
}

// inGroup has the box run a release beside another member, and promotes the next. It returns a receipt of the other.
func (b *testbox) inGroup() (contract.Pointer, contract.Receipt) {
	b.t.Helper()
	b.follow(layout.Pipeline)
	setup := contract.Setup{"": {contract.GroupKey: "db"},
		"box-1": {contract.MemberKey: contract.MemberValue(publicKey(key))},
		other:   {contract.MemberKey: contract.MemberValue(publicKey(signed.Key(other)))}}
	b.must(os.MkdirAll(b.Root.Path(layout.Good, layout.Box), 0o755))
	b.must(os.WriteFile(filepath.Join(b.Root.Path(layout.Good, layout.Box), contract.SetupName), setup.Encode(), 0o644))
	b.answers(b.promote("1", 0), outcome.Applied, "", 1)
	p := b.promote("2", 0)
	member := receiptOf(other, p, contract.StandingWaiting)
	member.Group = "db"
	member.At = contract.At(time.Now())
	return p, member
}

// The box says that it is about to roll before it asks root, and until that has ended.
func TestMemberOfAGroup(t *testing.T) {
	onBox(t, func(b *testbox) {
		p, member := b.inGroup()
		defer b.watch()()
		member.Rolling = true
		b.put(contract.ReceiptKey(other), sealed(member, signed.Key(other)))
		b.passes(10 * time.Second)
		if b.waitsFor(reason.Group); b.ownReceipt().Rolling || b.ownReceipt().About(p).Standing != contract.StandingWaiting {
			b.t.Fatalf("%+v", b.ownReceipt())
		}
		member.Rolling = false
		b.put(contract.ReceiptKey(other), sealed(member, signed.Key(other)))
		b.passes(10 * time.Second)
		if b.hasAsked(); !b.ownReceipt().Rolling {
			b.t.Fatal("it has asked root without a claim")
		}
		b.answers(p, outcome.Applied, "", 1)
		b.passes(5 * time.Second)
		if own := b.ownReceipt(); own.Rolling || own.About(p).Standing != contract.StandingPassed {
			b.t.Errorf("%+v", own)
		}
	})
}

func TestMembersShowThatTheyLive(t *testing.T) {
	onBox(t, func(b *testbox) {
		_, member := b.inGroup()
		b.put(contract.ReceiptKey(other), sealed(member, signed.Key(other)))
		b.Box.Poll = time.Minute
		time.Sleep(time.Hour) // the other has died meanwhile
		defer b.watch()()
		for range 12 {
			b.passes(3 * time.Minute)
			if b.waitsFor(reason.Group); time.Since(b.ownReceipt().At.Time) > heartInterval {
				b.t.Fatalf("its own receipt is of %s", b.ownReceipt().At)
			}
		}
	})
}

// Only a service that has failed has nothing to lose.
func TestWhoSkipsTheGroup(t *testing.T) {
	for state, skips := range map[contract.NodeState]bool{contract.NodeDown: true, contract.NodeStarting: false} {
		t.Run(string(state), func(t *testing.T) {
			onBox(t, func(b *testbox) {
				_, member := b.inGroup()
				member.Rolling = true
				b.put(contract.ReceiptKey(other), sealed(member, signed.Key(other)))
				applied := record.Optional[contract.Applied](b.state, layout.Applied)
				b.must(b.state.NoteDrift(*applied, nil, []contract.DriftRef{{Ref: "service:a.service", State: state}}, applied.At))
				defer b.watch()()
				if b.passes(10 * time.Second); b.raised() != skips {
					b.t.Errorf("it says %q", b.says())
				}
			})
		})
	}
}

func TestWhatRootHasCountsAsRolling(t *testing.T) {
	onBox(t, func(b *testbox) {
		p, _ := b.inGroup()
		expect := func(what string, looked, want bool) {
			b.t.Helper()
			now := time.Now()
			if file, err := os.Lstat(b.state.Path(layout.StagedRecord)); err == nil {
				now = file.ModTime() // the test has a clock of its own
			}
			if handedOver(b.state, looked, now) != want {
				b.t.Errorf("%s: it is not %t", what, want)
			}
		}
		expect("at rest", false, false)
		b.must(b.state.Save(layout.Pending, contract.Pending{Tuple: p.Tuple(), Asked: true}))
		expect("asked before a restart", false, true)
		expect("the component has its claim again, or none", true, false)
		staged := record.Optional[contract.Applied](b.state, layout.Applied).Build
		staged.Tuple = p.Tuple()
		b.must(b.state.Save(layout.StagedRecord, contract.Staged{Build: staged}))
		expect("staged", true, true)
		b.answers(p, outcome.Applied, "", 1)
		expect("ended", true, false)
		result := *record.Optional[contract.Result](b.state, layout.Result)
		result.Before = []contract.Ended{result.Ended()}
		result.PromotedAt = contract.At(result.PromotedAt.Add(time.Second))
		b.must(b.state.Save(layout.Result, result))
		expect("the same release was promoted again", true, false)
	})
}

// Root can't reach the store, so it does not answer. A witness fails before it can again.
func TestLastLookBeforeRootIsAskedAgain(t *testing.T) {
	onBox(t, func(b *testbox) {
		p := b.inWaves(other, signed.Key(other))
		b.put(contract.ReceiptKey(other), sealed(receiptOf(other, p, contract.StandingPassed), signed.Key(other)))
		defer b.watch()()
		for range 2 {
			b.passes(70 * time.Second)
			b.hasAsked()
		}
		b.put(contract.ReceiptKey(other), sealed(receiptOf(other, p, contract.StandingFailed), signed.Key(other)))
		if b.passes(5 * time.Minute); b.raised() {
			b.t.Errorf("it has asked again, and says %q", b.says())
		}
	})
}

// A store that refuses a witness for a moment must not keep its failure from the others. While it does, the box can't
// tell whether another has failed.
func TestARefusedReceiptIsSoonWrittenAgain(t *testing.T) {
	onBox(t, func(b *testbox) {
		receipts := &receiptStore{Store: b.Store}
		receipts.refuses.Store(true)
		b.Store = receipts
		b.store.opens = func() { time.Sleep(time.Second) }
		p := b.inWaves("box-1", key)
		defer b.watch()()
		b.passes(10 * time.Second)
		b.waitsFor(reason.Store)
		b.answers(p, outcome.RolledBack, "gate: x", reason.MaxAttempts)
		b.passes(10 * time.Second)
		receipts.refuses.Store(false)
		if b.passes(time.Minute); b.ownReceipt().About(p).Standing != contract.StandingFailed {
			b.t.Errorf("%+v", b.ownReceipt())
		}
	})
}

func TestADamagedRecordIsNoFirstInstall(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.inWaves(other, signed.Key(other))
		b.must(os.MkdirAll(b.state.Path(layout.Good), 0o755))
		b.must(os.WriteFile(b.state.Path(layout.Applied), []byte("{"), 0o644))
		defer b.watch()()
		b.passes(10 * time.Second)
		b.waitsFor(reason.Wave)
	})
}
