package rollout

import (
	"fmt"
	"path/filepath"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// shortBake is for a rollout whose test does not depend on how long that is.
const shortBake = time.Second

// A good release reaches all boxes, and none before the witness has been healthy on it for the bake.
func goodRelease(s *scene, witness contract.Label, traits ...trait) {
	const bake = 3 * time.Second
	s.install()
	p := s.promoteWith(with(s.pack("v2", append(traits, cued)...), inWaves("1", bake)...), witness)
	s.wait(p, reason.Wave, allBut(witness)...)
	s.rolloutIs(p, status.RolloutRunning, 1)

	s.cue("v2")
	s.arrives(p, everyBox...)
	s.serve("v2 hello", everyBox...)
	s.rolloutIs(p, status.RolloutOpen, 2)
	baked := s.ends(p, witness, outcome.Applied).At.Add(bake)
	for _, label := range allBut(witness) {
		if began := s.ends(p, label, outcome.Applied).Began(); began.Before(baked) {
			s.Errorf("%s began %s before the end of the bake", label, baked.Sub(began.Time))
		}
	}
}

// A release that does not come up stops at its witness, and a rollback ends that.
func failedGate(s *scene, witness contract.Label) {
	s.install()
	p := s.promoteWith(with(s.pack("v2", fails), inWaves("1", shortBake)...), witness)
	s.ends(p, witness, outcome.RolledBack)
	s.stops(p, witness, reason.Gate)
	s.rollBack()
}

// A release passes its gate, and then goes wrong before any probe of its bake has passed. It takes far longer than the
// bake until the box calls that a failure, and the next wave must not begin meanwhile.
func failedBake(s *scene, witness contract.Label, fault trait, code reason.Code) {
	s.install()
	p := s.promoteWith(with(s.pack("v2", fault, watched), inWaves("1", shortBake)...), witness)
	s.ends(p, witness, outcome.Applied)
	s.stops(p, witness, code)
	s.rollBack()
}

// A service without a probe begins to loop in a bake that is still far from over.
func loopWithoutProbe(s *scene, witness contract.Label) {
	s.install()
	p := s.promoteWith(with(s.pack("v2", loops), inWaves("1", time.Hour)...), witness)
	s.ends(p, witness, outcome.Applied)
	s.stops(p, witness, reason.Looping)
	s.rollBack()
}

// -halt-after holds although its command is killed before any box has failed.
func killedGuard(s *scene, witness contract.Label) {
	s.install()
	args, planned := s.planWith(with(s.pack("v2", cued, fails), "-halt-after", "1", "-spread", "1s"), witness)
	p := planned.pointer()
	guard := s.command(filepath.Join(s.bin, "sluice"), with(args, "-yes")...)
	s.check(guard.Start())
	s.wait(p, reason.Wave, allBut(witness)...)
	s.check(guard.Process.Kill())
	if err := guard.Wait(); guard.ProcessState.Exited() {
		s.Fatalf("the command has ended by itself: %v", err)
	}

	s.cue("v2")
	s.wait(p, reason.Stopped, planned.Waves[1].Witnesses...) // a box need only ask the wave before its own
	s.stoppedBy(p, witness, reason.Gate)
	s.rollBack()
}

// A release cuts its witness off from the store. The gate notices, so the box goes back and can tell the others.
func cutOff(s *scene, witness contract.Label) {
	s.install(reconnects)
	p := s.promoteWith(with(s.pack("v2", cutsOff, needsStore), inWaves("1", shortBake)...), witness)
	s.ends(p, witness, outcome.RolledBack)
	s.stops(p, witness, reason.Gate)
	s.rollBack()
}

// Without a probe of the store, such a release stays, and is healthy as far as its box can tell. But nobody hears that.
func cutOffUnnoticed(s *scene, witness contract.Label) {
	s.install()
	p := s.promoteWith(with(s.pack("v2", cutsOff), inWaves("1", shortBake)...), witness)
	s.ends(p, witness, outcome.Applied)
	s.until("the bake to be over", func() error {
		bakes := record.Optional[contract.Bakes](s.machines[witness].state(layout.Pipeline), layout.Bakes)
		if bakes == nil || !bakes.Bakes[p.Target()].Of(p) || bakes.Bakes[p.Target()].Standing != contract.StandingPassed {
			return fmt.Errorf("the witness has noted %+v", bakes)
		}
		return nil
	})
	s.wait(p, reason.Wave, allBut(witness)...)
	s.rolloutIs(p, status.RolloutRunning, 1)

	// In this order: with its way back, the witness would vouch for the release.
	back := s.promote("rollback", string(s.component))
	s.arrives(back, allBut(witness)...)
	s.serve("v1 hello", allBut(witness)...)
	s.shell(witness, connect)
	s.arrives(back, witness)
}

// Values that the witness refuses reach no other box. Those that replace them reach all.
func refusedValues(s *scene, witness contract.Label) {
	s.install()
	set := func(greeting string) []string {
		return with([]string{"set", string(s.component) + ".GREETING=" + greeting}, inWaves("1", shortBake)...)
	}
	p := s.promoteWith(set("refused"), witness)
	s.stops(p, witness, reason.Values)
	s.serve("v1 hello", witness)

	s.arrives(s.promote(set("welcome")...), everyBox...)
	s.comeToServe("v1 welcome", everyBox...)
}

// A pause holds the next wave back, although its witness passes meanwhile.
func pauseAndContinue(s *scene, witness contract.Label) {
	s.install()
	p := s.promoteWith(with(s.pack("v2", cued), inWaves("1", shortBake)...), witness)
	s.rowsAre(p, string(status.Rolling), []contract.Label{witness}, func(r status.Row) bool {
		return r.State == status.Rolling
	})
	s.sluice("pause", string(s.component))
	s.wait(p, reason.Paused, allBut(witness)...)

	s.cue("v2")
	s.arrives(p, witness)
	s.rolloutIs(p, status.RolloutPaused, 2)
	s.wait(p, reason.Paused, allBut(witness)...)

	continued := time.Now()
	s.sluice("continue", string(s.component))
	s.arrives(p, everyBox...)
	for _, label := range allBut(witness) {
		if s.ends(p, label, outcome.Applied).Began().Before(continued) {
			s.Errorf("%s began during the pause", label)
		}
	}
}

// One of two witnesses is switched off, which stalls nothing. It gets the release when it is back.
func witnessOff(s *scene, witness, off contract.Label) {
	s.install()
	s.check(s.machines[off].Halt())
	p := s.promoteWith(with(s.pack("v2"), inWaves("2", shortBake)...), witness, off)
	s.arrives(p, allBut(off)...)
	s.rolloutIs(p, status.RolloutOpen, 2)

	s.check(s.machines[off].Boot(s.Context()))
	s.arrives(p, off)
}

// A box misses a rollout. When it returns, the only witness is switched off, and perhaps forgotten.
func lateBox(s *scene, witness, late contract.Label, forgotten bool) {
	s.install()
	s.check(s.machines[late].Halt())
	p := s.promoteWith(with(s.pack("v2"), inWaves("1", shortBake)...), witness)
	s.arrives(p, allBut(late)...)
	s.check(s.machines[witness].Halt())
	if forgotten {
		s.sluice("forget", string(witness), "-yes")
	}

	s.check(s.machines[late].Boot(s.Context()))
	s.arrives(p, late)
	s.serve("v2 hello", late)
	if !forgotten {
		s.check(s.machines[witness].Boot(s.Context()))
	}
}
