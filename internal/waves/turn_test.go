package waves

import (
	"errors"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/reason"
)

// decide returns what a box waits for that has downloaded the release; "" if it begins.
func decide(turn *Turn, s Situation, receipts Receipts, now time.Time) reason.Code {
	if wait := turn.Wait(s, receipts, now); wait.Code != "" {
		return wait.Code
	}
	return turn.Begin(s, receipts, now).Code
}

// Boxes 0 and 1 are the first wave, 2 and 3 the second, and the others the last.
func TestTurn(t *testing.T) {
	const passed, failed, baking = contract.StandingPassed, contract.StandingFailed, contract.StandingBaking
	type standings map[int]contract.Standing
	for name, c := range map[string]struct {
		box      int
		receipts standings
		change   func(s *Situation, store *shelf)
		want     reason.Code
	}{
		"the first wave begins":         {0, nil, nil, ""},
		"the second waits":              {2, nil, nil, reason.Wave},
		"also while the first bakes":    {2, standings{0: baking, 1: baking}, nil, reason.Wave},
		"one witness is off":            {2, standings{1: passed}, nil, ""},
		"one has failed":                {2, standings{0: failed, 1: passed}, nil, reason.Stopped},
		"a full disk stops nothing":     {2, standings{0: contract.StandingGaveUp, 1: passed}, nil, ""},
		"the last waits for the second": {5, standings{0: passed, 1: passed}, nil, reason.Wave},
		"and for the first":             {5, standings{2: passed}, nil, reason.Wave},
		"all have passed":               {5, standings{0: passed, 3: passed}, nil, ""},
		"an early wave fails later":     {5, standings{0: passed, 1: failed, 3: passed}, nil, reason.Stopped},
		"its own wave has failed":       {1, standings{0: failed}, nil, reason.Stopped},
		"a later wave has failed":       {1, standings{0: passed, 2: failed}, nil, reason.Stopped},
		"no witness has passed":         {2, standings{4: passed, 5: passed}, nil, reason.Wave},
		"a first install":               {5, nil, func(s *Situation, _ *shelf) { s.FirstInstall = true }, ""},
		"a first install, stopped": {5, standings{0: failed}, func(s *Situation, _ *shelf) { s.FirstInstall = true },
			reason.Stopped},
		"its service is down": {5, nil, func(s *Situation, _ *shelf) { s.Broken = true }, reason.Wave},
		"its owner waits":     {5, nil, func(s *Situation, _ *shelf) { s.Hurry = true }, reason.Wave},
		"the receipts of another promote": {2, standings{0: passed}, func(s *Situation, _ *shelf) {
			s.Pointer.PromotedAt = contract.At(promotedAt.Add(time.Nanosecond))
		}, reason.Wave},
		"of another component": {2, standings{0: passed}, func(s *Situation, _ *shelf) { s.Pointer.Component = "db" },
			reason.Wave},
		"of another channel": {2, standings{0: passed}, func(s *Situation, _ *shelf) { s.Pointer.Channel = "beta" },
			reason.Wave},
		"the store is away":  {1, nil, func(_ *Situation, store *shelf) { store.err = errors.New("away") }, reason.Store},
		"behind an old door": {0, nil, func(s *Situation, _ *shelf) { s.Deaf = errors.New("old") }, reason.Store},
		"paused": {0, nil, func(s *Situation, _ *shelf) { s.Pointer.Payload.Rollout.Pause = &contract.Pause{On: true} },
			reason.Paused},
		"complete": {5, nil, func(s *Situation, _ *shelf) { s.Pointer.Payload.Rollout.Waves = nil }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, store := Situation{Pointer: planned(t, "2,4", 8, 0), Label: labelOf(c.box)}, newShelf()
			for number, standing := range c.receipts {
				store.put(labelOf(number), s.Pointer, standing)
			}
			if c.change != nil {
				c.change(&s, store)
			}
			if got := decide(NewTurn(s.Pointer.Tuple(), nil), s, store, promotedAt); got != c.want {
				t.Errorf("it waits for %q, want %q", got, c.want)
			}
		})
	}
}

// The store can't take back what a box has seen: neither a pause, also after a restart, nor a failure.
func TestStoreGoesBack(t *testing.T) {
	s, store := Situation{Pointer: planned(t, "1", 3, 0), Label: labelOf(2)}, newShelf()
	store.put(labelOf(0), s.Pointer, contract.StandingPassed)
	with := func(pause *contract.Pause) Situation {
		rollout := s.Pointer.Rollout()
		rollout.Pause = pause
		other := s
		other.Pointer.Payload.Rollout = &rollout
		return other
	}
	at := func(seconds time.Duration) contract.Time { return contract.At(promotedAt.Add(seconds * time.Second)) }
	turn := NewTurn(s.Pointer.Tuple(), nil)
	for i, step := range []struct {
		pause *contract.Pause
		want  reason.Code
	}{{&contract.Pause{On: true, At: at(2)}, reason.Paused}, {nil, reason.Paused},
		{&contract.Pause{At: at(1)}, reason.Paused}, {&contract.Pause{At: at(3)}, ""}} {
		turn = NewTurn(s.Pointer.Tuple(), &turn.Record)
		if got := decide(turn, with(step.pause), store, promotedAt); got != step.want {
			t.Errorf("step %d: it waits for %q, want %q", i, got, step.want)
		}
	}
	for i, standing := range []contract.Standing{contract.StandingFailed, contract.StandingPassed} {
		store.put(labelOf(0), s.Pointer, standing)
		if got := decide(turn, s, store, promotedAt.Add(time.Duration(i)*time.Hour)); got != reason.Stopped {
			t.Errorf("the store shows %s, and it waits for %q", standing, got)
		}
	}
}

// begins returns how long a box waits from a time on.
func begins(turn *Turn, s Situation, from time.Time) time.Duration {
	for waited := time.Duration(0); ; waited += time.Second {
		if decide(turn, s, newShelf(), from.Add(waited)) == "" {
			return waited
		}
	}
}

func TestSpreadCountsFromTheOpening(t *testing.T) {
	for name, c := range map[string]struct{ spread, window, scale time.Duration }{
		"a long window":  {time.Hour, 3 * time.Hour, 1},
		"a short window": {time.Hour, 30 * time.Minute, 4},
	} {
		t.Run(name, func(t *testing.T) {
			p := pointerWith(nil, 0)
			p.Payload.Spread = contract.Duration(c.spread)
			for number := range 5 {
				s := Situation{Pointer: p, Label: labelOf(number), Window: c.window, Closed: reason.Reason{Code: reason.Window}}
				turn, opening := NewTurn(p.Tuple(), nil), promotedAt.Add(48*time.Hour)
				for _, now := range []time.Time{promotedAt, opening} {
					if got := decide(turn, s, newShelf(), now); got != reason.Window {
						t.Fatalf("it waits for %q", got)
					}
				}
				s.Closed = reason.Reason{}
				want := PlaceOf(p, s.Label).Offset / c.scale
				if got := begins(turn, s, opening); (got - want).Abs() > time.Second {
					t.Errorf("%s begins after %s, want %s", s.Label, got, want)
				}
			}
		})
	}
}

// A door tells a box which receipt is new, and it reads that at once, however long it has waited.
func TestNewsEndsTheBackoff(t *testing.T) {
	s, store := Situation{Pointer: planned(t, "16", 40, 0), Label: labelOf(39), Poll: time.Second}, newShelf()
	turn, now := NewTurn(s.Pointer.Tuple(), nil), promotedAt.Add(time.Hour)
	decide(turn, s, store, promotedAt)
	decide(turn, s, store, now)
	for _, label := range turn.Watched()[:8] {
		store.put(label, s.Pointer, contract.StandingPassed)
		turn.Changed([]contract.Label{label})
	}
	if got := decide(turn, s, store, now.Add(time.Millisecond)); got != "" {
		t.Errorf("it waits for %q", got)
	}
}

// Box 1 is the middle one of a group of three.
func TestGroup(t *testing.T) {
	first, own, last := labelOf(0), labelOf(1), labelOf(2)
	type members map[contract.Label]*contract.Receipt
	set := func(r *contract.Receipt, change func(*contract.ReceiptEntry)) {
		for target, entry := range r.Promotes {
			change(&entry)
			r.Promotes[target] = entry
		}
	}
	stands := func(r *contract.Receipt, standing contract.Standing) {
		set(r, func(e *contract.ReceiptEntry) { e.Standing = standing })
	}
	app := []contract.Component{"app"}
	for name, c := range map[string]struct {
		change func(s *Situation, m members)
		begins bool
	}{
		"its turn":             {func(*Situation, members) {}, true},
		"the first has not":    {func(_ *Situation, m members) { stands(m[first], contract.StandingWaiting) }, false},
		"the first bakes":      {func(_ *Situation, m members) { stands(m[first], contract.StandingBaking) }, false},
		"the first is held":    {func(_ *Situation, m members) { stands(m[first], contract.StandingHeld) }, true},
		"the first went back":  {func(_ *Situation, m members) { stands(m[first], contract.StandingFailed) }, true},
		"the last rolls":       {func(_ *Situation, m members) { m[last].Rolling = true }, false},
		"the last is down":     {func(_ *Situation, m members) { m[last].Down = app }, false},
		"the last has no word": {func(_ *Situation, m members) { *m[last] = contract.Receipt{} }, false},
		"the last died before the promote": {func(_ *Situation, m members) {
			set(m[last], func(e *contract.ReceiptEntry) { e.PromotedAt = contract.At(promotedAt.Add(-time.Hour)) })
		}, false},
		"the last died after it had seen the promote": {func(_ *Situation, m members) {
			m[last].At = contract.At(promotedAt.Add(-time.Hour))
		}, false},
		"the first follows another channel": {func(_ *Situation, m members) { m[first].Promotes = nil }, true},
		"another component is down on all": {func(s *Situation, m members) {
			s.Down = []contract.Component{"db"}
			m[last].Down = s.Down
		}, true},
		"the first waits until this one is up": {func(s *Situation, m members) {
			s.Down = []contract.Component{"db"}
			stands(m[first], contract.StandingWaiting)
		}, true},
		"its own service is down": {func(s *Situation, m members) {
			s.Broken = true
			*m[first] = contract.Receipt{}
		}, true},
		"the dead one is taken out": {func(s *Situation, m members) {
			*m[first] = contract.Receipt{}
			s.Pointer.Payload.Rollout.Ungrouped = []contract.Label{first}
		}, true},
		"an earlier wave comes first": {func(s *Situation, m members) {
			stands(m[first], contract.StandingWaiting)
			s.Pointer.Payload.Rollout.Waves = []contract.Wave{{Witnesses: map[contract.Label][]byte{own: {0}}, Need: 1},
				{Share: contract.WholeShare}}
		}, true},
		"without a key it comes last": {func(s *Situation, _ members) { delete(s.Group.Members, own) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, store := groupOfThree()
			a, b := store.receipts[first], store.receipts[last]
			c.change(&s, members{first: &a, last: &b})
			store.receipts[first] = a
			store.receipts[last] = b
			got := decide(NewTurn(s.Pointer.Tuple(), nil), s, store, promotedAt)
			if (got == "") != c.begins || got != "" && got != reason.Group || store.claimed != c.begins {
				t.Errorf("it waits for %q, and has a claim: %t", got, store.claimed)
			}
		})
	}
}

func groupOfThree() (Situation, *shelf) {
	s := Situation{Pointer: pointerWith(nil, 0), Label: labelOf(1),
		Group: contract.Group{Name: "db", Members: map[contract.Label][]byte{}}}
	store := newShelf()
	for number, standing := range []contract.Standing{contract.StandingPassed, "", contract.StandingWaiting} {
		label := labelOf(number)
		s.Group.Members[label] = []byte{0}
		store.put(label, s.Pointer, standing)
		receipt := store.receipts[label]
		receipt.Group = s.Group.Name
		receipt.At = contract.At(promotedAt)
		store.receipts[label] = receipt
	}
	return s, store
}

// Another member begins with another component, or with the promote before, between this one's look and its claim.
func TestClaimsAtTheSameMoment(t *testing.T) {
	s, store := groupOfThree()
	store.onClaim = func() {
		other := store.receipts[labelOf(2)]
		other.Rolling = true
		store.receipts[labelOf(2)] = other
	}
	if got := decide(NewTurn(s.Pointer.Tuple(), nil), s, store, promotedAt); got != reason.Group || store.claimed {
		t.Errorf("it waits for %q, and has a claim: %t", got, store.claimed)
	}
}
