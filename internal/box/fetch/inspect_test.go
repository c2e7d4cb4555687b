package fetch

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// soon is how long an idle fetch may take to see a change on the box.
const soon = restful + time.Second

func (b *testbox) configure(at layout.Place, text string) {
	b.t.Helper()
	b.must(os.WriteFile(b.Root.Path(at, "edge"), []byte(text), 0o644))
}

// reasons returns what the heartbeat says of a component, if it has one of the codes.
func (b *testbox) reasons(name contract.Component, codes ...reason.Code) reason.List {
	b.t.Helper()
	return slices.DeleteFunc(b.heart.of(name).Pending.List(), func(r reason.Reason) bool {
		return !slices.Contains(codes, r.Code)
	})
}

// checks has a self-check with these faults written again and again, for some time.
func (b *testbox) checks(at layout.Place, d time.Duration, faults ...record.Fault) {
	b.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); b.passes(10 * time.Second) {
		b.must(record.SelfCheck{At: time.Now(), Faults: faults}.Save(b.Root, at))
	}
}

// supervised starts a fetch as systemd does.
func (b *testbox) supervised() (stop func()) {
	b.Supervised = true
	b.Box.Poll = 10 * time.Second
	b.follow(layout.Pipeline)
	return b.watch()
}

func (b *testbox) callsForHelp() bool {
	_, err := os.Lstat(b.state.Path(layout.Stuck))
	return err == nil
}

func TestMistakesAreReported(t *testing.T) {
	for _, c := range []struct {
		at          layout.Place
		text, names string
	}{
		{layout.BoxConf, "# limits\nSLUICE_RAET=100\n", "line 2"},
		{layout.BoxConf, "SLUICE_POLL=1ms\n", "box.conf"},
		{layout.BoxConf, "SLUICE_FLEET=North Pole\n", "SLUICE_FLEET"},
		{layout.ComponentConf, "SLUICE_CHANNEL=stable\nadopt it\n", "edge.conf"},
	} {
		t.Run(c.names, func(t *testing.T) {
			onBox(t, func(b *testbox) {
				b.Box.Poll = 10 * time.Second
				defer b.watch()()
				b.passes(soon)
				b.configure(c.at, c.text)
				b.passes(soon)
				said := reason.Text(b.says())
				if said.Code() != reason.Configuration || !strings.Contains(string(said), c.names) {
					t.Errorf("while nothing is promoted it says %q", said)
				}
				b.promote("1", 0)
				b.passes(soon)
				shown := record.Optional[contract.Contact](b.state, layout.Contact)
				if b.raised() || shown.Waits["edge"] != said {
					t.Errorf("it has gone on, or tells the owner %q", shown.Waits["edge"])
				}
				b.configure(c.at, "SLUICE_CHANNEL=stable\n")
				b.passes(soon)
				if said := reason.Text(b.says()); !b.raised() || said.Code() != reason.Asked {
					t.Errorf("once it is right, it says %q", said)
				}
			})
		})
	}
}

// Without box.conf nobody knows what the box follows. That is no reason to fall silent.
func TestUnreadableSettingsAreReported(t *testing.T) {
	onBox(t, func(b *testbox) {
		defer b.watch()()
		b.passes(time.Second)
		b.must(os.Mkdir(b.Root.Path(layout.BoxConf, ""), 0o755))
		b.passes(5 * time.Second)
		if said := reason.Text(b.says()).List(); len(said) != 1 || said[0].Code != reason.Configuration {
			t.Errorf("it says %q", said)
		}
	})
}

func TestSalvagedFetchEndsWithTheMistake(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.configure(layout.BoxConf, "SLUICE_MIN_SOAK=long\n")
		b.Salvaged = true
		ended := make(chan error, 1)
		go func() { ended <- b.Watch(context.Background()) }()
		b.passes(5 * time.Second)
		if said := reason.Text(b.says()); len(ended) > 0 || said.Code() != reason.Configuration {
			t.Errorf("it has ended, or says %q", said)
		}
		b.configure(layout.BoxConf, "SLUICE_MIN_SOAK=1m\n")
		b.passes(5 * time.Second)
		if len(ended) == 0 {
			t.Fatal("it goes on with the defaults")
		}
		b.must(<-ended)
	})
}

func TestBlockedUnitIsReported(t *testing.T) {
	onBox(t, func(b *testbox) {
		defer b.supervised()()
		fault := record.Fault{Component: "edge", Unit: "sluice-stage@edge.path", Text: "is masked; held: x"}
		b.checks(layout.UpkeepCheck, 2*soon, fault)
		if b.says() != "" || b.callsForHelp() {
			t.Errorf("before it is confirmed: %q", b.says())
		}
		fault.Confirmed = true
		b.configure(layout.BoxConf, "rate\n")
		b.checks(layout.UpkeepCheck, 2*soon, fault)
		said := reason.Text(b.says()).List()
		if len(said) != 2 || said[0].Code != reason.Configuration || said[1].Code != reason.Pipeline ||
			!strings.HasPrefix(said[1].Detail, "sluice-stage@edge.path is masked") || !b.callsForHelp() {
			t.Errorf("it says %q, and calls heal: %t", said, b.callsForHelp())
		}
		if other := b.reasons(layout.Pipeline, reason.Pipeline); len(other) > 0 {
			t.Errorf("of another component it says %q", other)
		}
		b.configure(layout.BoxConf, "")
		b.checks(layout.UpkeepCheck, 2*soon)
		if b.says() != "" || b.callsForHelp() {
			t.Errorf("when it is over: %q, and it calls heal: %t", b.says(), b.callsForHelp())
		}
	})
}

// A run may fail, as when it refuses a release. It is trouble if the same request is dropped again.
func TestFailedRunCountsWithoutAnAnswer(t *testing.T) {
	onBox(t, func(b *testbox) {
		defer b.supervised()()
		p := b.promote("1", 0)
		fault := record.Fault{Component: "edge", Unit: "sluice-verify@edge.service", Text: "failed",
			Started: time.Now().Add(time.Second)}
		b.checks(layout.UpkeepCheck, decide.AskAgain+soon, fault)
		if said := reason.Text(b.says()); said.Code() != reason.Asked {
			t.Errorf("after one failure it says %q", said)
		}
		fault.Started = time.Now()
		b.checks(layout.UpkeepCheck, soon, fault)
		if said := reason.Text(b.says()); said.Code() != reason.Pipeline {
			t.Errorf("after two it says %q", said)
		}
		b.answers(p, outcome.Refused, "bad-bundle: no", 1)
		b.checks(layout.UpkeepCheck, soon, fault)
		if said := reason.Text(b.says()); said.List().Has(reason.Pipeline) {
			t.Errorf("after the answer it says %q", said)
		}
	})
}

// No promote of the component is under way, so fetch asks nobody: it has heal wake apply again.
func TestFailedRunCountsWhileValuesWait(t *testing.T) {
	onBox(t, func(b *testbox) {
		m := contract.Manifest{Component: "edge", Version: "1", Platform: contract.Here(), Files: []contract.File{}}
		b.must(os.MkdirAll(b.state.Set(m.Version), 0o755))
		b.must(os.WriteFile(filepath.Join(b.state.Set(m.Version), contract.ManifestName), m.Encode(), 0o644))
		b.answers(b.promote("1", 0), outcome.Applied, "", 1)
		applied := *record.Optional[contract.Applied](b.state, layout.Applied)
		runsWith := func(values contract.Digest) {
			applied.Values = values
			b.must(b.state.Save(layout.Applied, applied))
		}
		defer b.supervised()()
		fault := record.Fault{Component: "edge", Unit: "sluice-apply@edge.service", Text: "failed"}
		fails := func(when string, reported, callsForHelp bool) {
			t.Helper()
			fault.Started = time.Now()
			b.checks(layout.UpkeepCheck, 2*soon, fault)
			if said := reason.Text(b.says()); said.List().Has(reason.Pipeline) != reported || b.callsForHelp() != callsForHelp {
				t.Errorf("%s it says %q, and calls heal: %t", when, said, b.callsForHelp())
			}
		}
		fails("while no values wait", false, false)
		runsWith(contract.Sum([]byte("values that are promoted no more")))
		fails("after one failure", false, true)
		fails("after two", true, true)
		runsWith("")
		fails("once it has them", false, false)
	})
}

func TestMissingSelfCheckIsReported(t *testing.T) {
	onBox(t, func(b *testbox) {
		defer b.supervised()()
		expect := func(when string, want int) {
			t.Helper()
			if said := b.reasons(layout.Pipeline, reason.Pipeline); len(said) != want {
				t.Errorf("%s it says %q", when, said)
			}
		}
		b.passes(soon)
		expect("just after a boot", 0)
		b.checks(layout.HealCheck, 3*soon)
		expect("while heal checks", 0)
		b.passes(2 * time.Minute)
		expect("when the check is old", 1)
		b.checks(layout.UpkeepCheck, soon)
		expect("when upkeep is back", 0)
		b.configure(layout.UpkeepCheck, "{")
		b.passes(2 * time.Minute)
		expect("when the check is damaged", 1)
	})
}

func TestLongReasonHidesNoOther(t *testing.T) {
	long := reason.Of(reason.Configuration, "%s", strings.Repeat("é", contract.MaxReason)).Text()
	short := reason.Of(reason.Pipeline, "sluice-heal.timer is masked")
	got := join(long, short.Text(), long, reason.Text(reason.NewValues))
	if list := got.List(); len(got) > contract.MaxReason || len(list) != 3 || list[1] != short {
		t.Errorf("%d bytes: %q", len(got), list)
	}
}

// No file of root's changes when a service hangs.
func TestAHangIsReportedSoon(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.answers(b.promote("1", 0), outcome.Applied, "", 1)
		b.Box.Poll = 10 * time.Second
		defer b.watch()()
		b.passes(2 * soon)
		b.must(os.MkdirAll(b.state.Path(layout.ProbeRun), 0o755))
		at := record.Optional[contract.Applied](b.state, layout.Applied).At
		b.must(b.state.Save(layout.ProbeReport, contract.ProbeReport{Applied: at,
			Probes: []contract.ProbeStatus{{Probe: "tcp [::1]:25", State: contract.ProbeFailing, Since: at}}}))
		b.passes(soon)
		if drift := b.heart.of("edge").Drift; drift == nil || drift.Refs[0].Code() != reason.Hung {
			t.Errorf("it tells %+v", drift)
		}
	})
}

func TestANewComponentIsNoTroubleWithTheStore(t *testing.T) {
	b := newBox(t)
	b.must(os.RemoveAll(b.state.Path(layout.Incoming)))
	b.promote("1", 0)
	_ = b.Once(t.Context())
	if said := reason.Text(b.says()); said.Code() != reason.Waiting {
		t.Errorf("it says %q", said)
	}
}

// The operator sees such a box as silent, and asks its owner.
func TestTheOwnerHearsOfADeniedHeartbeat(t *testing.T) {
	onBox(t, func(b *testbox) {
		b.promote("1", 0)
		b.store.noPut = true // from the first one on
		defer b.watch()()
		for _, want := range []bool{true, false} {
			b.store.noPut = want
			b.passes(2 * heartRetry)
			if got := record.Optional[contract.Contact](b.state, layout.Contact).Trouble; (got != "") != want {
				t.Errorf("denied: %t, and the trouble is %q", want, got)
			}
		}
	})
}
