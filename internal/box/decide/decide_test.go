package decide

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

var t0 = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func at(s int) contract.Time { return contract.At(t0.Add(time.Duration(s) * time.Second)) }
func digest(c string) contract.Digest {
	return contract.Digest(strings.Repeat(c, 64))
}

func pointer(v contract.Version, s int) *contract.Pointer {
	return &contract.Pointer{Component: "edge", Channel: "stable", PromotedAt: at(s), Payload: contract.PointerPayload{
		Current: contract.Release{Version: v,
			Artifacts: map[contract.Platform]contract.Artifact{"linux-amd64": {ManifestSHA256: digest("a")}}}}}
}

func seen(s int) *contract.Seen {
	return &contract.Seen{Channels: map[contract.Channel]contract.Water{"stable": {PromotedAt: at(s)}}}
}

func applied(v contract.Version, d string) *contract.Applied {
	return &contract.Applied{Build: contract.Build{Tuple: contract.Tuple{Channel: "stable", Version: v, PromotedAt: at(1)},
		ManifestSHA256: digest(d)}}
}

func result(o outcome.Outcome, why string, v contract.Version, s, attempt int) *contract.Result {
	return &contract.Result{Tuple: contract.Tuple{Channel: "stable", Version: v, PromotedAt: at(s)}, Outcome: o,
		Reason: reason.Text(why), Attempt: attempt, Config: digest("c")}
}

// with is a pointer whose history has a release.
func with(p *contract.Pointer, old *contract.Pointer) *contract.Pointer {
	p.Payload.History = append(p.Payload.History, old.Payload.Current)
	return p
}

// bytes is a pointer whose release has other bytes.
func bytes(p *contract.Pointer, d string) *contract.Pointer {
	p.Payload.Current.Artifacts = map[contract.Platform]contract.Artifact{"linux-amd64": {ManifestSHA256: digest(d)}}
	return p
}

// journal is an open roll to a promote.
func journal(p *contract.Pointer) *contract.Journal {
	return &contract.Journal{Target: contract.Build{Tuple: p.Tuple()}}
}

func TestPointer(t *testing.T) {
	elsewhere := result(outcome.RolledBack, "gate: x", "2", 5, 1)
	elsewhere.Channel = "canary"
	for name, c := range map[string]struct {
		in   In
		want Action
	}{
		"no pointer":                  {In{}, Nothing},
		"other platform":              {In{Pointer: pointer("2", 5), Platform: "linux-arm64"}, Nothing},
		"first pointer ever":          {In{Pointer: pointer("2", 5)}, Update},
		"older than the watermark":    {In{Pointer: pointer("2", 5), Seen: seen(6)}, Ignore},
		"at the watermark":            {In{Pointer: pointer("2", 5), Seen: seen(5), Applied: applied("1", "b")}, Update},
		"runs already, newer promote": {In{Pointer: pointer("1", 5), Seen: seen(4), Applied: applied("1", "a")}, Noop},
		"runs by this promote":        {In{Pointer: pointer("1", 1), Seen: seen(1), Applied: applied("1", "a")}, Nothing},
		"runs already, and that was noted": {In{Pointer: pointer("1", 5), Seen: seen(5), Applied: applied("1", "a"),
			Result: result(outcome.Noted, "", "1", 5, 1)}, Nothing},
		"runs already, cut before that was noted": {In{Pointer: pointer("1", 5), Seen: seen(5), Applied: applied("1", "a"),
			Result: result(outcome.Applied, "", "1", 1, 1)}, Noop},
		"same version, other bytes": {In{Pointer: pointer("1", 5), Seen: seen(4), Applied: applied("1", "b")}, Update},
		"rolled back": {In{Pointer: pointer("2", 5),
			Result: result(outcome.RolledBack, "gate: x", "2", 5, 1)}, Nothing},
		"rolled back, promoted again": {In{Pointer: pointer("2", 6),
			Result: result(outcome.RolledBack, "gate: x", "2", 5, 1)}, Update},
		"interrupted once": {In{Pointer: pointer("2", 5),
			Result: result(outcome.RolledBack, "interrupted: x", "2", 5, 1)}, Update},
		"interrupted three times": {In{Pointer: pointer("2", 5),
			Result: result(outcome.RolledBack, "interrupted: x", "2", 5, 3)}, Nothing},
		"deferred": {In{Pointer: pointer("2", 5),
			Result: result(outcome.Deferred, "needs: x", "2", 5, 9)}, Update},
		"refused": {In{Pointer: pointer("2", 5),
			Result: result(outcome.Refused, "version-lie: x", "2", 5, 1)}, Nothing},
		"foreign file, same conf": {In{Pointer: pointer("2", 5), Config: digest("c"),
			Result: result(outcome.Refused, "foreign-file: x", "2", 5, 1)}, Nothing},
		"foreign file, conf changed": {In{Pointer: pointer("2", 5), Config: digest("d"),
			Result: result(outcome.Refused, "foreign-file: x", "2", 5, 1)}, Update},
		"applied never suppresses": {In{Pointer: pointer("2", 5), Result: result(outcome.Applied, "", "2", 5, 1),
			Applied: applied("1", "b")}, Update},
		"journal open for it":      {In{Pointer: pointer("2", 5), Journal: journal(pointer("2", 5))}, Wait},
		"journal open for another": {In{Pointer: pointer("3", 6), Journal: journal(pointer("2", 5))}, Update},
		"tried again by hand, and cut": {In{Pointer: pointer("2", 5), Journal: journal(pointer("2", 5)),
			Result: result(outcome.RolledBack, "gate: x", "2", 5, 1)}, Wait},
		"rollback failed": {In{Pointer: pointer("2", 5),
			Result: result(outcome.RollbackFailed, "gate: x", "2", 5, 1)}, Nothing},
		"terminal for another channel": {In{Pointer: pointer("2", 5), Result: elsewhere}, Update},
		"watermark of another channel": {In{Pointer: pointer("2", 5),
			Seen: &contract.Seen{Channels: map[contract.Channel]contract.Water{"canary": {PromotedAt: at(9)}}}}, Update},
		"runs by this promote, trust has moved": {In{Pointer: pointer("1", 1), Seen: seen(1), Applied: applied("1", "a"),
			Ahead: true}, Noop},
		"refused, trust has moved": {In{Pointer: pointer("2", 5), Ahead: true,
			Result: result(outcome.Refused, "version-lie: x", "2", 5, 1)}, Noop},
		"another build, trust has moved": {In{Pointer: pointer("2", 5), Seen: seen(5), Applied: applied("1", "b"),
			Ahead: true}, Update},
		"a replay, trust has moved": {In{Pointer: pointer("2", 5), Seen: seen(6), Ahead: true}, Ignore},
		"runs already, damaged": {In{Pointer: pointer("1", 5), Seen: seen(5), Applied: applied("1", "a"),
			Damaged: true}, Mend},
		"another build, and the good one is damaged": {In{Pointer: with(bytes(pointer("2", 5), "b"), pointer("1", 1)),
			Applied: applied("1", "a"), Damaged: true}, Mend},
		"rolled back to one that is damaged": {In{Pointer: with(bytes(pointer("2", 5), "b"), pointer("1", 1)),
			Applied: applied("1", "a"), Damaged: true, Result: result(outcome.RolledBack, "gate: x", "2", 5, 1)}, Mend},
		"damaged, and the history has other bytes": {In{Pointer: with(pointer("2", 5), bytes(pointer("1", 1), "b")),
			Applied: applied("1", "a"), Damaged: true}, Update},
		"damaged, and nobody has it any more": {In{Pointer: pointer("2", 5), Applied: applied("1", "b"),
			Damaged: true}, Update},
		"runs already, never seen before": {In{Pointer: pointer("1", 5), Applied: applied("1", "a")}, Noop},
	} {
		t.Run(name, func(t *testing.T) {
			c.in.Channel = "stable"
			c.in.Platform = cmp.Or(c.in.Platform, "linux-amd64")
			if got, why := Pointer(c.in); got != c.want {
				t.Errorf("%s (%s), want %s", got, why, c.want)
			}
		})
	}
}

// What root does for a hint: the pointer that it got by itself names 2 as current and 1
// in its history, and 1 runs.
func TestRequest(t *testing.T) {
	for name, c := range map[string]struct {
		version contract.Version // of the hint
		at      int
		change  func(*In)
		want    Action
	}{
		"the current release":             {"2", 5, nil, Update},
		"an older promote":                {"2", 4, nil, Nothing},
		"a newer promote":                 {"2", 6, nil, Wait},
		"a version that nobody promoted":  {"3", 5, nil, Nothing},
		"an old pointer":                  {"2", 5, func(in *In) { in.Seen = seen(6) }, Ignore},
		"the good release, and it is fit": {"1", 5, nil, Nothing},
		"the good release, damaged":       {"1", 5, func(in *In) { in.Damaged = true }, Mend},
		"the good release, by another promote": {"1", 4, func(in *In) { in.Damaged = true },
			Nothing},
		"its version with other bytes": {"1", 5, func(in *In) { in.Damaged, in.Applied = true, applied("1", "c") },
			Nothing},
		"the current release, with a damaged way back": {"2", 5, func(in *In) { in.Damaged = true }, Update},
		"what was refused": {"2", 5, func(in *In) {
			in.Result = result(outcome.Refused, "version-lie: x", "2", 5, 1)
		}, Nothing},
		"what was applied": {"2", 5, func(in *In) {
			in.Applied, in.Result = applied("2", "b"), result(outcome.Applied, "", "2", 5, 1)
			in.Applied.PromotedAt, in.Seen = at(5), seen(5)
		}, Nothing},
		"a self-update that is to prove itself": {"2", 5, func(in *In) {
			in.Applied, in.Trial, in.Seen = applied("2", "b"), &contract.Trial{Version: "2"}, seen(5)
			in.Applied.PromotedAt = at(5)
		}, Noop},
	} {
		t.Run(name, func(t *testing.T) {
			in := In{Pointer: with(bytes(pointer("2", 5), "b"), pointer("1", 1)), Platform: "linux-amd64", Channel: "stable",
				Config: digest("c"), Seen: seen(1), Applied: applied("1", "a")}
			if c.change != nil {
				c.change(&in)
			}
			if got, why := Request(in, contract.Hint{Version: c.version, PromotedAt: at(c.at)}); got != c.want {
				t.Errorf("%s (%s), want %s", got, why, c.want)
			}
		})
	}
}

// Whether apply rolls to what is staged: 2, promoted at 5.
func TestPromote(t *testing.T) {
	target := contract.Build{Tuple: pointer("2", 5).Tuple(), ManifestSHA256: digest("a")}
	again := applied("2", "a")
	again.PromotedAt = at(5)
	for name, c := range map[string]struct {
		in   In
		want Action
	}{
		"a first install":              {In{Channel: "stable"}, Update},
		"another build runs":           {In{Channel: "stable", Applied: applied("1", "b"), Seen: seen(5)}, Update},
		"the box has left the channel": {In{Channel: "canary"}, Ignore},
		"a newer promote was seen":     {In{Channel: "stable", Seen: seen(6)}, Ignore},
		"it is applied":                {In{Channel: "stable", Applied: again, Seen: seen(5)}, Nothing},
		"it has ended here": {In{Channel: "stable", Seen: seen(5),
			Result: result(outcome.RolledBack, "gate: x", "2", 5, 1)}, Nothing},
		"it was put off": {In{Channel: "stable", Seen: seen(5),
			Result: result(outcome.Deferred, "io: x", "2", 5, 1)}, Update},
	} {
		t.Run(name, func(t *testing.T) {
			if got, why := Promote(c.in, target); got != c.want {
				t.Errorf("%s (%s), want %s", got, why, c.want)
			}
		})
	}
}

// valued is a result with which values the promote, or the good build, ended so.
func valued(r *contract.Result, values string) *contract.Result {
	r.Values = digest(values)
	return r
}

// A promote that has ended is tried again with other values. fetch, verify and stage know none, and
// leave that to apply.
func TestPromoteWithOtherValues(t *testing.T) {
	failed := valued(result(outcome.RolledBack, "gate: x", "2", 5, 1), "1")
	in := In{Pointer: pointer("2", 5), Platform: "linux-amd64", Channel: "stable", Config: digest("c"), Seen: seen(5),
		Applied: applied("1", "b"), Result: failed}
	target := contract.Build{Tuple: pointer("2", 5).Tuple(), ManifestSHA256: digest("a")}
	for values, want := range map[string]Action{"1": Nothing, "2": Update} {
		target.Values = digest(values)
		if got, why := Promote(in, target); got != want {
			t.Errorf("apply, with values %s: %s (%s), want %s", values, got, why, want)
		}
	}
	if got, why := Pointer(in); got != Nothing {
		t.Errorf("fetch: %s (%s)", got, why)
	}
	in.Applied = applied("2", "a")
	in.Applied.PromotedAt, in.Applied.Values, in.Result = at(5), digest("1"), nil
	if got, why := Promote(in, target); got != Nothing {
		t.Errorf("it runs, with other values: %s (%s)", got, why)
	}
	if got, why := Pointer(in); got != Nothing {
		t.Errorf("fetch, of what runs: %s (%s)", got, why)
	}
}

// Whether the good build, which has values 1, is to get values 2.
func TestRevalue(t *testing.T) {
	good := applied("1", "a")
	good.Values = digest("1")
	unfit := func(o outcome.Outcome, reason, values string, attempt int) *contract.Result {
		r := result(outcome.Applied, "", "1", 1, 1)
		r.Unfit = valued(result(o, reason+": x", "1", 1, attempt), values)
		return r
	}
	for name, c := range map[string]struct {
		in     In
		values string
		want   Action
	}{
		"nothing runs":          {In{}, "2", Nothing},
		"it has them":           {In{Applied: good}, "1", Nothing},
		"it has others":         {In{Applied: good, Result: result(outcome.Applied, "", "1", 1, 1)}, "2", Update},
		"it failed with them":   {In{Applied: good, Result: unfit(outcome.RolledBack, "gate", "2", 1)}, "2", Nothing},
		"it failed with others": {In{Applied: good, Result: unfit(outcome.RolledBack, "gate", "3", 1)}, "2", Update},
		"it was cut":            {In{Applied: good, Result: unfit(outcome.RolledBack, "interrupted", "2", 1)}, "2", Update},
		"it was cut too often":  {In{Applied: good, Result: unfit(outcome.RolledBack, "interrupted", "2", 3)}, "2", Nothing},
		"it was put off":        {In{Applied: good, Result: unfit(outcome.Deferred, "io", "2", 9)}, "2", Update},
	} {
		t.Run(name, func(t *testing.T) {
			if got, why := Revalue(c.in, digest(c.values)); got != c.want {
				t.Errorf("%s (%s), want %s", got, why, c.want)
			}
		})
	}
}

// What result.json says of the good build's values, beside how the last promote ended.
func TestRevalued(t *testing.T) {
	last := result(outcome.RolledBack, "gate: x", "2", 5, 1)
	bad := *valued(result(outcome.RolledBack, "interrupted: y", "1", 1, 0), "2")
	for attempt := 1; attempt <= 2; attempt++ {
		got := Revalued(last, bad)
		if got.Unfit == nil || got.Unfit.Attempt != attempt || got.Version != "2" || got.Reason != "gate: x" ||
			got.Attempt != 1 {
			t.Fatalf("%d: %+v, %+v", attempt, got, got.Unfit)
		}
		last = &got
	}
	if got := Revalued(last, *valued(&bad, "3")); got.Unfit.Attempt != 1 {
		t.Errorf("other values: %+v", got.Unfit)
	}
	if got := Conclude(last, *result(outcome.Refused, "version-lie: x", "3", 6, 0)); got.Unfit == nil {
		t.Error("a promote that ended badly hides it")
	}
	if got := Conclude(last, *result(outcome.Applied, "", "3", 6, 0)); got.Unfit != nil {
		t.Errorf("another build runs: %+v", got.Unfit)
	}
	if got := Revalued(last, *result(outcome.Applied, "", "1", 1, 0)); got.Unfit != nil || got.Reason != "gate: x" {
		t.Errorf("it has them now: %+v", got)
	}
	good := result(outcome.Applied, "unproved: x", "1", 1, 1)
	if got := Revalued(good, *result(outcome.Applied, "", "1", 1, 0)); got.Reason != "" {
		t.Errorf("what was said of it before: %+v", got)
	}
	if got := Revalued(nil, bad); got.Unfit == nil || got.Outcome != outcome.Applied || got.Version != "1" {
		t.Errorf("without a result: %+v", got)
	}
}

// What result.json says after another end of the same promote, or of another one.
func TestConclude(t *testing.T) {
	for name, c := range map[string]struct {
		last, now *contract.Result
		want      outcome.Outcome
		attempt   int
		reason    string
	}{
		"the first end": {nil, result(outcome.Deferred, "io: a", "2", 5, 0), outcome.Deferred, 1, "io: a"},
		"put off again": {result(outcome.Deferred, "io: a", "2", 5, 3), result(outcome.Deferred, "needs: b", "2", 5, 0),
			outcome.Deferred, 4, "needs: b"},
		"cut, after it was put off": {result(outcome.Deferred, "io: a", "2", 5, 3),
			result(outcome.RolledBack, "interrupted: b", "2", 5, 0), outcome.RolledBack, 1, "interrupted: b"},
		"put off, after it was cut": {result(outcome.RolledBack, "interrupted: a", "2", 5, 2),
			result(outcome.Deferred, "io: b", "2", 5, 0), outcome.RolledBack, 2,
			"interrupted: a; io: b"},
		"put off twice, after it was cut": {
			result(outcome.RolledBack, "interrupted: a; io: b", "2", 5, 2),
			result(outcome.Deferred, "io: c", "2", 5, 0), outcome.RolledBack, 2,
			"interrupted: a; io: c"},
		"applied, and asked for again": {result(outcome.Applied, "arm: a", "2", 5, 1), result(outcome.Noted, "", "2", 5, 0),
			outcome.Applied, 1, "arm: a"},
		"applied, and put back": {result(outcome.Applied, "", "2", 5, 1), result(outcome.RolledBack, "gate: b", "2", 5, 0),
			outcome.RolledBack, 1, "gate: b"},
		"another promote": {result(outcome.Applied, "", "2", 5, 1), result(outcome.Noted, "", "2", 6, 0), outcome.Noted, 1,
			""},
	} {
		t.Run(name, func(t *testing.T) {
			got := Conclude(c.last, *c.now)
			if got.Outcome != c.want || got.Attempt != c.attempt || string(got.Reason) != c.reason {
				t.Errorf("%+v", got)
			}
		})
	}
}

// A box remembers its last ten promotes, each by how it ended in the end.
func TestEarlierEndings(t *testing.T) {
	var last *contract.Result
	for i := range 13 {
		v := contract.Version(fmt.Sprint(i))
		for _, next := range []*contract.Result{result(outcome.Deferred, "window: wait", v, i, 0),
			result(outcome.Applied, "", v, i, 0), result(outcome.Noted, "", v, i, 0)} {
			r := Conclude(last, *next)
			last = &r
		}
	}
	var got []string
	for _, e := range last.Endings() {
		got = append(got, fmt.Sprint(e.Version, " ", e.Outcome))
	}
	want := "12 applied, 11 applied, 10 applied, 9 applied, 8 applied, 7 applied, 6 applied, 5 applied, 4 applied, " +
		"3 applied"
	if strings.Join(got, ", ") != want {
		t.Errorf("%q", got)
	}
}

func TestFloor(t *testing.T) {
	floor := Floor(3, pointer("1", 4).Tuple(), pointer("2", 6).Tuple(), pointer("3", 5).Tuple(),
		contract.Tuple{Channel: "canary", PromotedAt: at(9)})
	if w := floor.Channels["stable"]; !w.PromotedAt.Equal(at(6).Time) || w.Trust != 3 || len(floor.Channels) != 2 {
		t.Errorf("%+v", floor)
	}
	if none := Floor(3); len(none.Channels) > 0 {
		t.Errorf("%+v", none)
	}
}

// What time it is, when the box's clock may be wrong.
func TestNow(t *testing.T) {
	day := 24 * time.Hour
	built := t0.Add(-100 * day)
	for name, c := range map[string]struct {
		clock  time.Time
		signed []time.Duration // past t0
		want   time.Time
	}{
		"nothing signed":                      {t0, nil, t0},
		"all signed is older":                 {t0, []time.Duration{-time.Hour, -30 * day}, t0},
		"an hour behind":                      {t0, []time.Duration{time.Hour}, t0.Add(time.Hour)},
		"the newest counts":                   {t0, []time.Duration{time.Hour, 3 * day, -day}, t0.Add(3 * day)},
		"exactly seven days behind":           {t0, []time.Duration{7 * day}, t0.Add(7 * day)},
		"a time from the far future":          {t0, []time.Duration{5000 * day}, t0.Add(7 * day)},
		"a clock before the build":            {built.Add(-1), []time.Duration{0}, t0},
		"a clock exactly at the build":        {built, []time.Duration{0}, built.Add(7 * day)},
		"a clock before the build, far ahead": {time.Unix(0, 0), []time.Duration{5000 * day}, t0.Add(5000 * day)},
	} {
		t.Run(name, func(t *testing.T) {
			var signed []contract.Time
			for _, d := range c.signed {
				signed = append(signed, contract.At(t0.Add(d)))
			}
			if got := Now(c.clock, built, signed...); !got.Equal(c.want) {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
	if got := Now(time.Unix(0, 0), time.Time{}, contract.At(t0)); !got.Equal(time.Unix(0, 0).Add(MaxAhead)) {
		t.Errorf("a build without a date: %s", got)
	}
}

func TestBackoff(t *testing.T) {
	for attempts, want := range map[int]time.Duration{0: FirstRetry, 1: FirstRetry, 2: 2 * FirstRetry, 4: 8 * FirstRetry,
		50: MaxRetry} {
		t.Run(fmt.Sprint(attempts), func(t *testing.T) {
			if got := Backoff(attempts); got != want {
				t.Error(got)
			}
		})
	}
}

func TestRest(t *testing.T) {
	two := contract.Tuple{Channel: "stable", Version: "2", PromotedAt: at(5)}
	last := func(word string, attempt int) *contract.Result {
		return &contract.Result{Tuple: two, Outcome: outcome.Deferred, Reason: reason.Text(word + ": x"), Attempt: attempt,
			At: at(0)}
	}
	for name, c := range map[string]struct {
		last    *contract.Result
		promote contract.Tuple
		after   time.Duration
		want    time.Duration
	}{
		"nothing is known":     {nil, two, 0, 0},
		"at once":              {last("digest-mismatch", 1), two, 0, FirstRetry},
		"no tree":              {last("stale-hint", 1), two, 0, FirstRetry},
		"a bit later":          {last("digest-mismatch", 2), two, time.Second, 2*FirstRetry - time.Second},
		"when fetch asks":      {last("digest-mismatch", 1), two, FirstRetry, 0},
		"another promote":      {last("digest-mismatch", 9), contract.Tuple{Version: "3"}, 0, 0},
		"it waits for another": {last("needs", 9), two, 0, 0},
		"the clock moved back": {last("digest-mismatch", 9), two, -time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Rest(c.last, c.promote, t0.Add(c.after)); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
}

// A failure stays known if the next try has to wait, for a window or for a new signature. It is listed once.
func TestFailureOutlastsADeferral(t *testing.T) {
	last := result(outcome.RolledBack, "gate: a", "2", 5, 1)
	for _, next := range []outcome.Outcome{outcome.Deferred, outcome.RolledBack, outcome.Deferred, outcome.RolledBack} {
		*last = Conclude(last, *result(next, "gate: b", "2", 5, 0))
		if len(last.Before) != 1 || last.Before[0].Outcome != outcome.RolledBack || !last.Before[0].Equal(last.Tuple) {
			t.Fatalf("after it was %s: %+v", next, last.Before)
		}
	}
}
