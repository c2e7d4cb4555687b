package rollout

import (
	"context"
	"sync"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
)

// A pair never restarts at once, so a client that asks both is always answered: in a roll, in a rollback, and with a
// release that fails on each. No promote has waves or a spread, which would keep the two apart by themselves.
func pair(s *scene, first, second contract.Label) {
	s.install(slow)
	s.setGroup("pair", first, second)
	good := with(s.pack("v2", slow), "-spread", "0s")
	bad := with(s.pack("v3", slow, fails), "-spread", "0s")
	for _, step := range []struct {
		name   string
		args   []string
		ends   outcome.Outcome
		serves string
	}{
		{"the roll", good, outcome.Applied, "v2 hello"},
		{"the rollback", []string{"rollback", string(s.component)}, outcome.Applied, "v1 hello"},
		{"the bad release", bad, outcome.RolledBack, "v1 hello"},
	} {
		stop := s.askBoth(first, second)
		p := s.promote(step.args...)
		one := s.ends(p, first, step.ends)
		other := s.ends(p, second, step.ends)
		if lost := stop(); lost > 0 {
			s.Errorf("in %s, the client got no answer %d times", step.name, lost)
		}
		if one.Began().Before(other.At.Time) && other.Began().Before(one.At.Time) {
			s.Errorf("in %s, both were at work at once: %+v, %+v", step.name, one, other)
		}
		s.serve(step.serves, first, second)
	}
	s.setGroup("", first, second)
}

// setGroup puts boxes into a group, or with "" into none, and waits until they know.
func (s *scene) setGroup(name string, labels ...contract.Label) {
	s.Helper()
	var p contract.Pointer
	for _, label := range labels {
		p = s.promote("set", "SLUICE_GROUP="+name, "-box", string(label), "-spread", "0s")
	}
	s.arrives(p, everyBox...)
}

// askBoth starts a client of two boxes. stop ends it, and returns how often neither has answered.
func (s *scene) askBoth(first, second contract.Label) (stop func() (lost int)) {
	answers := func(label contract.Label) bool {
		_, err := s.ask(label)
		return err == nil
	}
	ctx, cancel := context.WithCancel(s.Context())
	var client sync.WaitGroup
	lost := 0
	client.Go(func() {
		for ctx.Err() == nil {
			// On a busy machine, one may be back and the other away between two requests. Then the third is answered.
			if !answers(first) && !answers(second) && !answers(first) {
				lost++
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
	return func() int {
		cancel()
		client.Wait()
		return lost
	}
}
