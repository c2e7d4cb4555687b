package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/enroll"
	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/ui/screen"
	"sluice/test/golden"
)

// The moment of all screens.
var moment = time.Date(2030, 5, 6, 7, 8, 9, 0, time.UTC)

// shop is a row of a box that runs what is promoted, and was heard a minute ago.
func shop(n int, component, version string) status.Row {
	return status.Row{Label: fmt.Sprintf("shop-%04d", n), Platform: "linux-amd64", Component: component, Channel: "stable",
		Running: version, Target: version, State: status.Current, At: "x", AgeS: 60, Speaks: contract.Spoken}
}

// in puts a row into another state.
func in(r status.Row, state status.State, running string, why reason.Text) status.Row {
	r.State, r.Running, r.Reason = state, running, why
	return r
}

const crash = "gate: hello.service ended with exit status 3; its last lines: config: DATABASE_URL is not set; " +
	"see https://hello.example.com/docs/configuration for all that it needs to know"

// fleetOf returns the rows of many boxes: most run what is promoted.
func fleetOf(boxes int, change func(n int, r status.Row) status.Row) []status.Row {
	var rows []status.Row
	for n := 1; n <= boxes; n++ {
		rows = append(rows, change(n, shop(n, "hello", "1.5.0")), shop(n, "sluice", "0.9.2"),
			shop(n, "box", "2030-05-01.0907.k3xq7a"))
	}
	return rows
}

func well(_ int, r status.Row) status.Row { return r }

func oneFailed(n int, r status.Row) status.Row {
	if n == 2 {
		return in(r, status.RolledBack, "1.4.1", crash)
	}
	return r
}

func fortyInTrouble(n int, r status.Row) status.Row {
	switch {
	case n%280 == 17:
		return in(r, status.RolledBack, "1.4.1", crash)
	case n == 4711 || n == 815:
		r.AgeS = 3 * 3600
		return in(r, status.Silent, "1.4.1", "silent: no heartbeat for 3h")
	case n == 9000:
		r.Late = true
		return in(r, status.Waiting, "1.4.1", "no-space: the disk has 12 MB left, and this needs 80 MB")
	case n == 9001:
		return in(r, status.Refused, "1.4.1", "foreign-file: /etc/systemd/system/hello.service is there already")
	case n%500 == 3:
		return in(r, status.Rolling, "1.4.1", "rolling: proving itself, begun 12s ago")
	}
	return r
}

func status10k(p *screen.Page) { lookingAt(p, fleetOf(10_000, fortyInTrouble)) }

func lookingAt(p *screen.Page, rows []status.Row, advice ...string) {
	result := verb.StatusResult{Rows: rows, Advice: advice, Streams: streamsOf(rows), PastDays: 30}
	statusView{StatusResult: result, now: moment}.show(p)
}

// streamsOf returns what status.Streams would of boxes that were on 1.4.1 before 1.5.0.
func streamsOf(rows []status.Row) (out []status.Stream) {
	for _, c := range []contract.Component{"hello", "sluice"} {
		s := status.Stream{Target: contract.Target{Component: c, Channel: "stable"}, Release: "0.9.2",
			Since: moment.Add(-12 * 24 * time.Hour)}
		counts := map[string]int{}
		for _, r := range rows {
			if r.Component != string(c) {
				continue
			}
			s.Release = contract.Version(r.Target)
			s.Tally.Rows = append(s.Tally.Rows, &r)
			counts[r.Running]++
			if r.State == status.Current {
				s.Tally.Done++
			}
		}
		if len(s.Tally.Rows) == 0 {
			continue
		}
		for _, v := range []string{string(s.Release), "1.4.1", "1.4.0"} {
			past := make([]int, 60)
			for i := range past {
				switch all := len(s.Tally.Rows); {
				case i == 59 || c == "sluice":
					past[i] = counts[v]
				case v == "1.4.0":
					past[i] = max(0, all-all*i/12)
				case v == "1.4.1":
					past[i] = min(all*i/12, all) - max(0, all*(i-50)/12)
				default:
					past[i] = max(0, all*(i-50)/12)
				}
			}
			if c != "sluice" || counts[v] > 0 {
				s.Versions = append(s.Versions, status.Version{Name: v, Boxes: counts[v], Past: past})
			}
		}
		s.Left = 4 * time.Minute
		out = append(out, s)
	}
	return out
}

// rolling shows how far nine boxes have come with a promote, some time after it.
func rolling(after time.Duration, change func(n int, r status.Row) status.Row) func(p *screen.Page) {
	pointer := contract.Pointer{Component: "hello", Channel: "stable", PromotedAt: contract.At(moment),
		Payload: contract.PointerPayload{Spread: contract.Duration(4 * time.Minute)}}
	pointer.Payload.Current.Version = "1.5.0"
	n := status.Tally{}
	for i := range 9 {
		r := change(i, shop(i, "hello", "1.5.0"))
		if n.Rows = append(n.Rows, &r); r.State == status.Current {
			n.Done++
		}
	}
	return func(p *screen.Page) {
		showFollowed(p, &verb.Followed{Head: repo.Head{Pointer: pointer}, Tally: n}, moment.Add(after))
	}
}

// screens are what people see.
var screens = map[string]func(p *screen.Page){
	"status-well":    func(p *screen.Page) { lookingAt(p, fleetOf(3, well)) },
	"status-failed":  func(p *screen.Page) { lookingAt(p, fleetOf(3, oneFailed)) },
	"status-trouble": status10k,
	"status-rolls": func(p *screen.Page) {
		lookingAt(p, fleetOf(12, func(n int, r status.Row) status.Row {
			if n > 7 {
				return in(r, status.Waiting, "1.4.1", "spread")
			}
			return r
		}))
	},
	"status-begin": func(p *screen.Page) {
		lookingAt(p, nil, "No box has reported yet. On each box, run 'sluice enroll' with a copy of deployment.json")
	},
	"why": func(p *screen.Page) {
		rows := fleetOf(2, oneFailed)[3:]
		story := slices.Clone(endings)
		story[len(story)-1].Downloaded = 84 << 10
		explain(p, rows, story, moment)
	},
	"question-update": func(p *screen.Page) {
		says := []forecast.Proposal{proposal()}
		showProposal(p, says[0], verb.Rollout{}, moment)
		p.Line(screen.Plain, "%s [y/N]", promoteQuestion(bytes.NewBufferString("s3://bucket/shops"))(says))
	},
	"question-back": func(p *screen.Page) {
		says := proposal()
		says.From, says.To, says.Spread, says.Warnings = says.To, says.From, 0, nil
		says.Data = &forecast.DataLeft{Boxes: says.Reaches[:2], Oldest: moment.Add(-50 * time.Hour)}
		showProposal(p, says, verb.Rollout{}, moment)
		says.Data.Returns = true
		showProposal(p, says, verb.Rollout{}, moment)
		for _, returns := range []bool{false, true} {
			says.Data = &forecast.DataLeft{Returns: returns}
			showProposal(p, says, verb.Rollout{}, moment)
		}
	},
	"question-nobody": func(p *screen.Page) {
		showProposal(p, forecast.Proposal{Target: contract.Target{Component: "hello", Channel: "stabel"}, To: "1.5.0",
			Followed: []contract.Channel{"canary", "stable"}}, verb.Rollout{}, moment)
	},
	"question-set": func(p *screen.Page) {
		says := proposal()
		says.Changes = []string{"hello.PORT: 8080 → 8081", "All of them then follow hello=stable."}
		says.Warnings = nil
		says.Effects = effects(says.Reaches, forecast.Effect{To: "1.4.1", Restarts: []string{"hello.service"}})
		says.Readers = []contract.Label{"shop-0001", "shop-0002", "shop-0003", "shop-0004", "till-0001", "till-0002"}
		showProposal(p, says, verb.Rollout{}, moment)
	},
	"wait-value": rolling(2*time.Second, func(n int, r status.Row) status.Row {
		if n < 2 {
			return in(r, status.Waiting, "1.4.1", "needs: hello 1.5.0 needs a value for PASSWORD: run 'sluice set "+
				"hello.PASSWORD -secret'")
		}
		return in(r, status.Waiting, "1.4.1", "spread")
	}),
	"question-remove": func(p *screen.Page) {
		says := proposal()
		says.Changes = []string{"hello: stable → none", "All of them then follow nothing but Sluice."}
		says.Warnings, says.Held, says.Silent, says.Old = nil, nil, nil, nil
		says.Effects = effects(says.Reaches, forecast.Effect{Stops: []string{"hello.service"}, Window: "Sun 02:00 3h"})
		showProposal(p, says, verb.Rollout{}, moment)
	},
	"question-window": func(p *screen.Page) {
		says := proposal()
		for _, boxes := range []int{len(says.Reaches), 2} {
			for i := range says.Effects {
				says.Effects[i].Window = map[bool]string{true: "Sun 02:00 3h"}[i < boxes]
			}
			showProposal(p, says, verb.Rollout{}, moment)
		}
	},
	"question-mixed": func(p *screen.Page) {
		says := proposal()
		says.Effects = effects(says.Reaches, forecast.Effect{To: says.To, Reloads: []string{"hello.service"},
			Unread: []string{"etc/conf.d/new.conf"}})
		says.Effects[1].Restarts = []string{"hello-worker.service"}
		says.Effects[2].Starts = []string{"hello-worker.service"}
		says.Effects[3].Waits = []forecast.Obstacle{{Code: reason.Needs, Detail: "hello 1.5.0 needs db 16.3, which " +
			"this box does not run"}}
		says.Effects[4].Unsure = []string{"what hello 0.9 consists of is not known here, so less may restart"}
		showProposal(p, says, verb.Rollout{}, moment)
		says.Effects = effects(says.Reaches, forecast.Effect{To: says.To})
		showProposal(p, says, verb.Rollout{}, moment)
	},
	"wait-begin": rolling(2*time.Second, func(n int, r status.Row) status.Row {
		if n == 8 {
			return in(r, status.Waiting, "1.4.1", "unseen: last seen 3m ago, has not seen it")
		}
		return in(r, status.Waiting, "1.4.1", "spread")
	}),
	"wait-middle": rolling(100*time.Second, func(n int, r status.Row) status.Row {
		switch {
		case n == 1:
			return in(r, status.RolledBack, "1.4.1", crash)
		case n < 4:
			return r
		case n == 4:
			return in(r, status.Rolling, "1.4.1", "rolling: proving itself, begun 12s ago")
		case n == 8:
			return in(r, status.Waiting, "1.4.1", "unseen: last seen 5m ago, has not seen it")
		}
		return in(r, status.Waiting, "1.4.1", "spread")
	}),
	"wait-end": rolling(5*time.Minute, well),
	"history": func(p *screen.Page) {
		p.Table(changesTable(changes, map[int][]string{5: {"hello.PORT: 8080 → 8081",
			"shop-7: hello: stable → canary"}}, acts, moment))
	},
	"history-box": func(p *screen.Page) { p.Table(endingsTable(endings, moment)) },
	"help": func(p *screen.Page) {
		var text strings.Builder
		_ = program.Run(context.Background(), root(), []string{"help"}, &text) // it returns flag.ErrHelp
		for line := range strings.SplitSeq(strings.TrimSpace(text.String()), "\n") {
			p.Line(screen.Plain, "%s", line)
		}
	},
	"box": func(p *screen.Page) {
		ended := func(version contract.Version, how outcome.Outcome, why string) *contract.Result {
			return &contract.Result{Tuple: contract.Tuple{Version: version}, Outcome: how, Reason: reason.Text(why),
				At: contract.At(moment.Add(-3 * time.Hour))}
		}
		showBox(p, enroll.BoxView{Store: "https://door.example.com:8443", Contact: &contract.Contact{At: contract.At(moment)},
			Components: map[contract.Component]enroll.ComponentView{
				"sluice": {Channel: "stable", Running: "0.9.2", Good: "0.9.2", Result: ended("0.9.2", outcome.Applied, "")},
				"hello":  {Channel: "stable", Running: "1.4.1", Good: "1.4.1", Result: ended("1.5.0", outcome.RolledBack, crash)},
			}}, moment)
	},
}

func proposal() forecast.Proposal {
	p := forecast.Proposal{Target: contract.Target{Component: "hello", Channel: "stable"}, From: "1.4.1", To: "1.5.0",
		Spread:   forecast.Spread(9),
		Warnings: []string{"hello 1.5.0 was never on channel canary"}}
	for n := range 9 {
		p.Reaches = append(p.Reaches, shop(n+1, "hello", "1.4.1"))
	}
	p.Held = []status.Row{shop(10, "hello", "1.4.1")}
	silent := shop(11, "hello", "1.4.1")
	silent.AgeS = 3 * 24 * 3600
	p.Silent = []status.Row{silent}
	p.Old = []status.Row{shop(12, "hello", "1.2.0")}
	p.Effects = effects(p.Reaches, forecast.Effect{To: p.To, Restarts: []string{"hello.service", "hello-worker.service"}})
	return p
}

// effects returns the same effect for each box.
func effects(boxes []status.Row, e forecast.Effect) (all forecast.Effects) {
	for _, r := range boxes {
		e.Label = contract.Label(r.Label)
		e.Component = contract.Component(r.Component)
		all = append(all, e)
	}
	return all
}

// What people see is kept in testdata, for windows of 80 and 160 columns, with and without colour. Look at
// it with cat, and renew it with GOLDEN=new go test ./cmd/sluice.
func TestScreens(t *testing.T) {
	for name, show := range screens {
		t.Run(name, func(t *testing.T) {
			var all strings.Builder
			for _, w := range []screen.Window{{Width: 80}, {Width: 160}, {Width: 80, Colour: true},
				{Width: 160, Colour: true}} {
				all.WriteString(fmt.Sprintf("--- %d columns%s\n", w.Width, map[bool]string{true: ", colour"}[w.Colour]))
				w.Moves = true
				p := &screen.Page{Window: w}
				show(p)
				if err := p.Print(&all); err != nil {
					t.Fatal(err)
				}
			}
			golden.File(t, filepath.Join("testdata", "screens", name+".txt"), all.String())
		})
	}
}

// A plan has clock times. Whoever reads it through a console may live in another zone than that.
func TestPlanHasAZone(t *testing.T) {
	defer func(l *time.Location) { time.Local = l }(time.Local)
	time.Local = time.FixedZone("EST", -5*60*60)
	p, said := &screen.Page{Window: screen.Window{Width: 80}}, &strings.Builder{}
	at := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	schedule(p, []forecast.Slot{{Label: "shop-1", At: contract.At(at)}}, contract.At(at))
	if err := p.Print(said); err != nil || !strings.Contains(said.String(), "07:00:00 EST") {
		t.Errorf("%s, %v", said, err)
	}
}

// So is what `sluice status -html` writes.
func TestPages(t *testing.T) {
	for name, show := range screens {
		if !strings.HasPrefix(name, "status-") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			p := &screen.Page{Window: screen.Window{Browser: true}}
			show(p)
			body := p.Document.HTML()
			golden.File(t, filepath.Join("testdata", "pages", name+".html"), fmt.Sprintf(frame, "shops", body, "now"))
		})
	}
}

// The help tells of all words that are no verbs.
func TestHelpOfWords(t *testing.T) {
	for _, word := range []string{"help", "version", "completion"} {
		var text strings.Builder
		err := program.Run(t.Context(), root(), []string{"help", word}, &text)
		if !errors.Is(err, flag.ErrHelp) || !strings.Contains(text.String(), "sluice") {
			t.Errorf("%s: %v: %s", word, err, text.String())
		}
	}
}
