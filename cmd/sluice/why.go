package main

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/internal/ui/screen"
)

func why() *ffcli.Command {
	a := newAccess("why")
	set := a.set
	set.Var(&a.keys, "key", "`file` of your signing key, which can read the logs")
	asJSON := set.Bool("json", false, "print JSON")
	return &ffcli.Command{Name: "why", ShortHelp: "explain one box: its state, the reason, and what to do",
		ShortUsage: "sluice why LABEL|FLEET/LABEL", FlagSet: set,
		Exec: program.Operand("give one box: sluice why LABEL", func(ctx context.Context, name string) error {
			snapshot, err := a.read(ctx)
			if err != nil {
				return err
			}
			rows, err := verb.StatusOf(ctx, snapshot, name)
			if err != nil {
				return err
			}
			logs := ""
			if slices.ContainsFunc(rows, needsExplaining) {
				var noKey error // it matters only if there is something to decrypt
				snapshot.Keys, noKey = a.signingKeys(snapshot.Home)
				if logs, err = verb.Logs(ctx, snapshot, contract.Label(rows[0].Label)); err != nil {
					program.Eprintf("its logs can't be read: %s\n", cmp.Or(noKey, err).Error())
				}
			}
			if *asJSON {
				out := []map[string]any{}
				for _, r := range rows {
					out = append(out, map[string]any{"schema": contract.One, "row": r, "code": r.Code(),
						"means": r.Why().Means, "do": r.Why().Do, "logs": logs})
				}
				return program.PrintJSON(contract.EncodeJSON(out))
			}
			p := screen.On(os.Stdout)
			explain(p, rows, status.BoxHistory(rows), time.Now())
			if logs != "" {
				p.Line(screen.Plain, "What the service that failed last logged:")
				p.Text(strings.TrimSpace(logs))
			}
			return p.Print(os.Stdout)
		})}
}

// needsExplaining reports whether there is more to say of a row than that it is healthy.
func needsExplaining(r status.Row) bool {
	return r.Verdict().Health != status.Healthy || r.Reason != ""
}

// maxStory is how many promotes `sluice why` shows. `sluice history -box` shows all that a box tells.
const maxStory = 6

// explain shows what is to know of one box.
func explain(p *screen.Page, rows []status.Row, story []status.BoxChange, now time.Time) {
	p.Line(screen.Plain, "%s was last seen %s.", boxName(rows[0]), rows[0].Seen(now))
	var well []string
	for _, r := range status.ByHealth(rows) {
		if !needsExplaining(r) {
			well = append(well, r.Component+" "+r.Running)
			continue
		}
		p.Line(screen.Plain, "")
		p.Line(screen.Strong, "%s", strings.Join(slices.DeleteFunc([]string{r.Component, versions(r.Running, r.Target),
			string(r.State)}, func(s string) bool { return s == "" }), "  "))
		explainReasons(p, r)
	}
	if len(well) > 0 {
		p.Line(screen.Plain, "")
		p.Line(screen.Plain, "Current, with nothing to do: %s", strings.Join(well, ", "))
	}
	if len(story) > 0 {
		p.Line(screen.Plain, "")
		p.Table(endingsTable(story[max(0, len(story)-maxStory):], now))
	}
}

// explainReasons explains the most important reason of a row, and each other one that needs a person.
func explainReasons(p *screen.Page, r status.Row) {
	type section struct {
		code    reason.Code
		reasons reason.List
	}
	sections := []section{{code: r.Code()}}
	for i, one := range r.Reason.List() {
		if i > 0 && one.Code.Severity() == reason.Fault {
			sections = append(sections, section{code: one.Code})
		}
		last := &sections[len(sections)-1]
		if len(last.reasons) == 0 && one.Code == last.code {
			one.Code = "" // the heading has it
		}
		last.reasons = append(last.reasons, one)
	}
	for _, s := range sections {
		explanation := r.Explain(s.code)
		p.Line(screen.Plain, "  %s: %s", s.code, explanation.Means)
		if text := s.reasons.Text(); text != "" {
			p.Item("reason", "%s", text)
		}
		p.Item("to do", "%s", explanation.Do)
	}
}
