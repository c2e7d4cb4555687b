package notify

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/test/golden"
)

// A paperFleet has a clock, pointers and rows, and a notifier that restarts before each look.
type paperFleet struct {
	t        *testing.T
	now      time.Time
	pointers map[string]*contract.Pointer
	rows     map[[2]string]status.Row // by box and component
	lost     error
	told     []byte
	last     []Event
}

// newPaperFleet returns boxes b1, b2, … which run release 1 of api and db.
func newPaperFleet(t *testing.T, boxes int) *paperFleet {
	f := &paperFleet{t: t, now: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), pointers: map[string]*contract.Pointer{},
		rows: map[[2]string]status.Row{}}
	for _, component := range []string{"api", "db"} {
		f.pointers[component] = &contract.Pointer{Component: contract.Component(component), Channel: "beta"}
		f.sign(component, contract.ActionPromote, "1")
		for i := range boxes {
			f.set(fmt.Sprint("b", i+1), component, status.Current, "")
		}
	}
	return f
}

func (f *paperFleet) sign(component, action string, version contract.Version) {
	f.now = f.now.Add(time.Second)
	p := f.pointers[component]
	p.PromotedAt = contract.At(f.now)
	p.Payload.Audit = slices.Insert(p.Payload.Audit, 0, contract.Audit{Action: action, Actor: "ci@build",
		From: string(p.Payload.Current.Version), To: string(version), At: p.PromotedAt})
	p.Payload.Current.Version = version
}

func (f *paperFleet) set(box, component string, state status.State, why reason.Text) {
	r := f.rows[[2]string{box, component}]
	r.Label, r.Component, r.Channel = box, component, "beta"
	r.State, r.Reason, r.Pointer = state, why, f.pointers[component]
	f.rows[[2]string{box, component}] = r
}

// end lets the current promote end on a box.
func (f *paperFleet) end(box, component string, how outcome.Outcome, why reason.Text) {
	state := status.State(how)
	if how == outcome.Applied {
		state = status.Current
	}
	f.set(box, component, state, why)
	r := f.rows[[2]string{box, component}]
	r.Endings = append([]contract.Ended{{Tuple: r.Pointer.Tuple(), Outcome: how, Reason: why}}, r.Endings...)
	f.rows[[2]string{box, component}] = r
}

func (f *paperFleet) setBox(box string, state status.State, why reason.Text) {
	f.set(box, "api", state, why)
	f.set(box, "db", state, why)
}

func (f *paperFleet) survey() status.Survey {
	s := status.Survey{Deployment: "d", At: f.now, Err: f.lost}
	if f.lost != nil {
		return s
	}
	var rows []status.Row
	for _, r := range f.rows {
		rows = append(rows, r)
	}
	slices.SortFunc(rows, func(a, b status.Row) int {
		return strings.Compare(a.Label+" "+a.Component, b.Label+" "+b.Component)
	})
	return s.WithRows(rows)
}

// look returns the events of the next look, each as its kind and the names in it.
func (f *paperFleet) look() (heard []string) {
	f.now = f.now.Add(30 * time.Second)
	var told Told
	f.last, told = News(decodeTold(f.told), f.survey())
	f.told = told.encode()
	for _, e := range f.last {
		if e.Event == EventWell {
			e.Names = nil
		}
		heard = append(heard, strings.Join(append([]string{string(e.Event)}, e.Names...), " "))
	}
	return heard
}

func (f *paperFleet) hears(want ...string) {
	f.t.Helper()
	if heard := f.look(); !slices.Equal(heard, want) {
		f.t.Fatalf("heard %q, want %q\n%+v\n%s", heard, want, f.last, f.told)
	}
}

// reads compares the text of the first event of the last look.
func (f *paperFleet) reads() {
	f.t.Helper()
	golden.Verbatim(f.t, f.last[0].Text)
}

func (f *paperFleet) pass(d time.Duration) { f.now = f.now.Add(d) }

// Every fault of the table is told, whatever the state, and so is every state that the verdict does not call well.
func TestWhateverNeedsAPersonIsAnEvent(t *testing.T) {
	for _, state := range []status.State{status.Current, status.Changed, status.Held, status.Waiting, status.Rolling,
		status.Behind, status.Ahead, status.Unreadable, status.Cloned, status.Down,
		status.Looping, status.Drifted, status.Silent, status.Refused, status.RolledBack, status.RollbackFailed,
		"unheard-of"} {
		t.Run(string(state), func(t *testing.T) {
			for _, entry := range append(reason.Table(), reason.Entry{}) {
				f := newPaperFleet(t, 2)
				f.set("b2", "db", state, reason.Of(entry.Code, "so it is").Text())
				needs, heard := f.rows[[2]string{"b2", "db"}].NeedsPerson(), f.look()
				if needs != (len(heard) > 0) || slices.Contains(heard, "well") {
					t.Fatalf("%q needs a person: %t, and the events are %q", entry.Code, needs, heard)
				}
				f.hears()
				if f.set("b2", "db", status.Current, ""); needs {
					f.hears("well")
				}
				f.hears()
			}
		})
	}
}

func TestNews(t *testing.T) {
	const gate, down, hung = "gate: it did not come up", "down: api.service: it exited 3", "hung: no answer"
	for name, story := range map[string]func(f *paperFleet){
		"a promote fails on one box, then on all": func(f *paperFleet) {
			f.sign("api", contract.ActionPromote, "2")
			f.end("b3", "api", outcome.RolledBack, gate)
			f.hears("failed b3")
			f.reads()
			f.hears()
			f.end("b1", "api", outcome.Refused, "bad-bundle: x")
			f.hears("failed b1 b3")
			f.end("b2", "api", outcome.RolledBack, gate)
			f.hears()
			f.sign("api", contract.ActionPromote, "3")
			f.end("b1", "api", outcome.Applied, "")
			f.set("b2", "api", status.Rolling, "rolling")
			f.set("b3", "api", status.Waiting, "spread")
			f.hears()
			f.end("b2", "api", outcome.Applied, "")
			f.hears()
			f.set("b3", "api", status.Waiting, "window: until Sunday")
			f.hears("well")
		},
		"a release is halted between two looks": func(f *paperFleet) {
			f.sign("db", contract.ActionPromote, "2")
			f.end("b2", "db", outcome.RolledBack, gate)
			f.sign("db", contract.ActionRollback, "1")
			f.end("b2", "db", outcome.Applied, "")
			f.hears("failed b2", "well")
			f.reads()
			f.hears()
		},
		"it is halted after it was told": func(f *paperFleet) {
			f.sign("db", contract.ActionPromote, "2")
			f.end("b2", "db", outcome.RolledBack, gate)
			f.hears("failed b2")
			f.sign("db", contract.ActionRollback, "1")
			f.end("b2", "db", outcome.Applied, "")
			f.hears("rollback", "well")
			f.hears()
		},
		"it is halted after its gate": func(f *paperFleet) {
			f.sign("db", contract.ActionPromote, "2")
			f.end("b2", "db", outcome.Applied, "")
			f.sign("db", contract.ActionRollback, "1")
			f.hears("rollback")
			f.reads()
			f.hears()
		},
		"two releases fail and are replaced between two looks": func(f *paperFleet) {
			f.sign("db", contract.ActionPromote, "2")
			f.end("b3", "db", outcome.Refused, "version-lie: x")
			f.sign("db", contract.ActionPromote, "3")
			f.end("b1", "db", outcome.RolledBack, gate)
			f.sign("db", contract.ActionPromote, "4")
			f.set("b3", "db", status.Rolling, "rolling")
			f.end("b1", "db", outcome.Applied, "")
			f.hears("failed b3", "failed b1")
			f.reads()
		},
		"a second try has worked": func(f *paperFleet) {
			f.sign("db", contract.ActionPromote, "2")
			f.end("b1", "db", outcome.RolledBack, "interrupted: x")
			f.end("b1", "db", outcome.Applied, "")
			f.sign("db", contract.ActionPromote, "3")
			f.hears()
		},
		"a box makes up promotes that it has failed": func(f *paperFleet) {
			f.sign("db", contract.ActionPromote, "2")
			r := f.rows[[2]string{"b1", "db"}]
			for range 3 {
				r.Endings = []contract.Ended{{Outcome: outcome.RolledBack,
					Tuple: contract.Tuple{Channel: "beta", Version: "1", PromotedAt: contract.At(f.now.Add(time.Hour))}}}
				f.rows[[2]string{"b1", "db"}] = r
				f.hears()
			}
		},
		"a box fails the same promote again after all was well": func(f *paperFleet) {
			f.end("b1", "api", outcome.RolledBack, gate)
			f.hears("failed b1")
			f.set("b1", "api", status.Current, "")
			f.hears("well")
			f.set("b1", "api", status.RolledBack, gate)
			f.hears("attention b1")
			f.hears()
		},
		"one box gets over a promote, and the next fails it": func(f *paperFleet) {
			f.set("b2", "api", status.Waiting, "spread")
			f.end("b1", "api", outcome.RolledBack, "interrupted: x")
			f.hears("failed b1")
			f.end("b1", "api", outcome.Applied, "")
			f.hears()
			f.end("b2", "api", outcome.RolledBack, gate)
			f.hears("attention b2")
			f.hears()
			f.end("b3", "api", outcome.RolledBack, gate)
			f.hears("failed b2 b3")
		},
		"a box fails a promote that was well, while another is silent": func(f *paperFleet) {
			f.end("b1", "api", outcome.RolledBack, "no-space: x")
			f.end("b2", "api", outcome.RolledBack, "no-space: x")
			f.hears("failed b1 b2")
			f.end("b1", "api", outcome.Applied, "")
			f.end("b2", "api", outcome.Applied, "")
			f.hears("well")
			f.setBox("b4", status.Silent, "silent: x")
			f.hears("silent b4")
			f.end("b3", "api", outcome.RolledBack, gate)
			f.hears("attention b3")
		},
		"one box gets over a promote as the next fails it": func(f *paperFleet) {
			f.end("b1", "api", outcome.RolledBack, "interrupted: x")
			f.hears("failed b1")
			f.end("b1", "api", outcome.Applied, "")
			f.end("b2", "api", outcome.RolledBack, gate)
			f.hears("attention b2")
		},
		"the old build goes down after a failed promote": func(f *paperFleet) {
			f.end("b1", "api", outcome.RolledBack, gate)
			f.hears("failed b1")
			f.set("b1", "api", status.RolledBack, gate+"; "+down)
			f.hears("attention b1")
			f.reads()
		},
		"a cause spreads": func(f *paperFleet) {
			f.set("b1", "api", status.Down, down)
			f.hears("attention b1")
			f.set("b2", "api", status.Down, down)
			f.hears("attention b2")
			f.set("b3", "api", status.Down, down)
			f.hears()
			f.set("b4", "api", status.Down, down)
			f.set("b1", "db", status.Down, down)
			f.set("b2", "db", status.Down, hung)
			f.hears("attention b1", "attention b2")
			f.pass(spreadPause)
			f.hears("attention b3 b4")
			f.pass(30 * 24 * time.Hour)
			f.hears()
		},
		"it comes back soon after all was well": func(f *paperFleet) {
			for range 2 {
				f.set("b1", "api", status.Down, down)
				f.set("b2", "api", status.Down, down)
				f.hears("attention b1 b2")
				f.set("b1", "api", status.Current, "")
				f.set("b2", "api", status.Current, "")
				f.hears("well")
			}
		},
		"what is wrong with a whole box is one event": func(f *paperFleet) {
			f.setBox("b4", status.Current, "clock: its clock is 2h ahead")
			f.hears("attention b4")
			f.reads()
		},
		"a trouble that lasts hides no other of its component": func(f *paperFleet) {
			f.set("b1", "api", status.Current, "arm: x")
			f.hears("attention b1")
			for range 2 {
				f.set("b1", "api", status.Down, "arm: x; "+down)
				f.hears("attention b1")
				f.set("b1", "api", status.Current, "arm: x")
				f.hears()
			}
		},
		"a network is cut": func(f *paperFleet) {
			f.setBox("b1", status.Silent, "silent: x")
			f.setBox("b2", status.Silent, "silent: x")
			f.hears("silent b1 b2")
			f.reads()
			f.setBox("b3", status.Silent, "silent: x")
			f.hears()
			f.setBox("b4", status.Silent, "silent: x")
			f.pass(spreadPause)
			f.hears("silent b3 b4")
		},
		"a box that is not heard has not recovered": func(f *paperFleet) {
			f.set("b1", "api", status.Down, down)
			f.hears("attention b1")
			f.setBox("b1", status.Silent, "silent: x")
			f.hears("silent b1")
			f.setBox("b1", status.Unreadable, "store: timeout")
			f.hears("attention b1")
			f.setBox("b1", status.Silent, "silent: x")
			f.hears()
			f.setBox("b1", status.Current, "")
			f.set("b1", "api", status.Down, down)
			f.hears()
		},
		"a service flaps, and then stays down": func(f *paperFleet) {
			for range flappingAt {
				f.set("b1", "api", status.Current, "")
				f.look()
				f.set("b1", "api", status.Down, down)
				f.hears("attention b1")
			}
			f.reads()
			f.set("b1", "api", status.Current, "")
			f.hears()
			f.set("b1", "api", status.Down, down)
			f.hears()
			f.pass(firstDamping)
			f.hears("attention b1")
			f.pass(maxDamping)
			f.hears()
		},
		"a rollback fails, too": func(f *paperFleet) {
			f.sign("db", contract.ActionPromote, "2")
			f.end("b1", "db", outcome.RollbackFailed, gate)
			f.hears("failed b1")
		},
		"a hang is cured by a promote": func(f *paperFleet) {
			f.set("b1", "db", status.Down, hung)
			f.hears("attention b1")
			for _, box := range []string{"b1", "b2"} { // b2 has hung since that look
				f.end(box, "db", outcome.Applied, hung)
			}
			f.sign("db", contract.ActionPromote, "2")
			f.end("b1", "db", outcome.Applied, "")
			f.end("b2", "db", outcome.Applied, "")
			f.hears("failed b2", "well")
		},
		"a service flaps": func(f *paperFleet) {
			var heard []string
			for range 15 { // a quarter of an hour
				f.set("b1", "api", status.Down, down)
				heard = append(heard, f.look()...)
				f.set("b1", "api", status.Current, "")
				heard = append(heard, f.look()...)
			}
			if want := []string{"attention b1", "well", "attention b1", "well", "attention b1"}; !slices.Equal(heard, want) {
				f.t.Fatalf("heard %q", heard)
			}
			f.set("b2", "api", status.Down, down)
			f.hears("attention b2")
			f.set("b1", "db", status.Down, down)
			f.hears("attention b1")
			f.setBox("b1", status.Current, "")
			f.setBox("b2", status.Current, "")
			f.hears()
			f.pass(firstDamping)
			f.hears("well")
			f.set("b1", "api", status.Down, down)
			f.hears("attention b1")
			f.set("b1", "api", status.Current, "")
			f.hears()
			f.pass(firstDamping)
			f.hears()
			f.pass(firstDamping)
			f.hears("well")
			f.pass(forgetAfter)
			if f.hears(); strings.Contains(string(f.told), "b1") {
				f.t.Errorf("it remembers %s", f.told)
			}
		},
		"a captured box says something else at each look, for a day": func(f *paperFleet) {
			heard, table := 0, reason.Table()
			for i := range 24 * 30 {
				invented := fmt.Sprint("c", i)
				f.setBox("b1", status.Down, reason.Of(table[i%len(table)].Code, "%d", i).Text())
				f.set("b1", invented, status.Down, reason.Of(table[(i+9)%len(table)].Code, "%d", i).Text())
				f.pass(90 * time.Second)
				heard += len(f.look())
				delete(f.rows, [2]string{"b1", invented})
			}
			if heard > 20 || len(f.told) > 2000 {
				f.t.Errorf("%d events, and it remembers %s", heard, f.told)
			}
			f.set("b2", "api", status.Down, down)
			if heard := f.look(); !slices.Contains(heard, "attention b2") {
				f.t.Errorf("heard %q", heard)
			}
		},
		"boxes that somebody made up": func(f *paperFleet) {
			f.rows[[2]string{"x", "api"}] = status.Row{Label: "x", Component: "api", State: status.Down, New: true}
			f.hears()
		},
		"nobody has accepted any yet": func(f *paperFleet) {
			f.rows = map[[2]string]status.Row{{"x", "api"}: {Label: "x", Component: "api", State: status.Down, New: true}}
			f.hears("attention x")
		},
		"the store is lost while a service is down": func(f *paperFleet) {
			f.set("b1", "api", status.Down, down)
			f.hears("attention b1")
			f.lost = errors.New("s3.example.com answers 503")
			f.hears("store-lost")
			f.reads()
			f.pass(48 * time.Hour)
			f.hears()
			f.lost = nil
			f.hears("store-back")
			f.set("b1", "api", status.Current, "")
			f.hears("well")
		},
		"the store comes and goes": func(f *paperFleet) {
			heard := 0
			for range 15 {
				f.lost = errors.New("timeout")
				heard += len(f.look())
				f.lost = nil
				heard += len(f.look())
			}
			if heard != 7 {
				f.t.Errorf("%d events", heard)
			}
			f.pass(firstDamping)
			f.hears("store-back", "well")
		},
		"the store has no boxes any more": func(f *paperFleet) {
			f.set("b1", "api", status.Down, down)
			f.hears("attention b1")
			clear(f.rows)
			f.hears("store-lost")
			f.hears()
		},
		"documents expire": func(f *paperFleet) {
			f.pointers["db"].Payload.ExpiresAt = contract.At(time.Date(2026, 1, 3, 0, 0, 0, 0, time.UTC))
			f.hears("expires the pointer of db on beta")
			f.reads()
			f.hears()
			f.pointers["db"].Payload.ExpiresAt = contract.At(f.now.Add(2 * time.Hour * 24))
			f.pointers["api"].Payload.ExpiresAt = contract.At(time.Date(2026, 1, 4, 0, 0, 0, 0, time.UTC))
			f.look()
			f.reads()
			f.pointers["db"].Payload.ExpiresAt = contract.Time{}
			f.hears()
			f.pointers["api"].Payload.ExpiresAt = contract.Time{}
			f.hears("well")
		},
		"the clock of the notifier was a year ahead": func(f *paperFleet) {
			f.told = nil
			f.pass(365 * 24 * time.Hour)
			f.set("b1", "api", status.Down, down)
			f.set("b2", "api", status.Down, down)
			f.hears("attention b1 b2")
			f.pass(-365 * 24 * time.Hour)
			f.set("b3", "api", status.Down, down)
			f.hears("attention b3")
			f.sign("db", contract.ActionRollback, "0")
			f.hears("rollback")
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newPaperFleet(t, 4)
			f.hears()
			story(f)
		})
	}
}

func TestManyBoxesMakeOneEvent(t *testing.T) {
	f := newPaperFleet(t, 400)
	for i := range 400 {
		f.end(fmt.Sprint("b", i+1), "api", outcome.RolledBack, "soak: it ended")
		f.set(fmt.Sprint("b", i+1), "db", status.Looping, reason.Of(reason.Looping, "pid %d", i).Text())
	}
	f.hears("failed b1 b10 b100 b101 b102", "attention b1 b10 b100 b101 b102")
	want := Event{Schema: contract.One, Event: EventAttention, At: contract.At(f.now), Do: "sluice why b1", Count: 400,
		Text: f.last[1].Text, Names: f.last[0].Names, Component: "db", Reason: "looping: pid 0"}
	if !reflect.DeepEqual(f.last[1], want) {
		t.Errorf("%+v", f.last[1])
	}
	golden.Verbatim(t, f.last[1].Text)
}

// What release a235723 has stored is not told again, and neither is what had ended before.
func TestToldOfARelease(t *testing.T) {
	f := newPaperFleet(t, 3)
	f.sign("db", contract.ActionPromote, "2")
	f.end("b3", "db", outcome.RolledBack, "gate: long ago")
	f.sign("db", contract.ActionRollback, "1")
	f.end("b3", "db", outcome.Applied, "")
	f.end("b1", "api", outcome.Refused, "mutated: x")
	f.end("b3", "api", outcome.Refused, "mutated: x")
	f.setBox("b2", status.Silent, "silent: x")
	f.pointers["db"].Payload.ExpiresAt = contract.At(time.Date(2026, 1, 3, 0, 0, 0, 0, time.UTC))
	f.told = fmt.Appendf(nil, `%s again api@beta
2026-01-03T00:00:00.000000000Z expires the pointer of db on beta
%[1]s failed api@beta
%[1]s silent b2
%[1]s trouble
`, f.pointers["api"].PromotedAt)
	f.hears()
	f.pointers["db"].Payload.ExpiresAt = contract.Time{}
	for _, box := range []string{"b1", "b2", "b3"} {
		f.setBox(box, status.Current, "")
	}
	f.hears("well")
}

func FuzzTold(f *testing.F) {
	const at = "2026-01-02T03:04:05.000000000Z"
	f.Add([]byte(at + " episode b1 api 4 " + at + " down hung\n" + at + " episode - - 1 - store\n" + at + " silent b2\n" +
		at + " spread down api\n" + at + " trouble\n" + at + " episode b1\nx\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		once := decodeTold(data).encode()
		if twice := decodeTold(once).encode(); string(once) != string(twice) {
			t.Errorf("%q became %q", once, twice)
		}
		News(decodeTold(data), newPaperFleet(t, 1).survey())
	})
}
