package main

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/ui/screen"
)

// setting is one run of `sluice set`: an update of component box.
type setting struct {
	updating
	box           contract.Label
	begins        bool // a new kind of boxes
	secret, again bool
}

func setVerb() *ffcli.Command {
	s := &setting{updating: updating{operator: newOperator("set")}}
	s.asks()
	s.life = s.lifeFlag()
	s.rollFlags()
	s.channel = ""
	s.set.Lookup("channel").Usage = "`name` of the channel of component box: a kind of boxes; default: stable"
	s.set.Var(name{&s.box}, "box", "`name` of the one box that this is for")
	s.set.BoolVar(&s.secret, "secret", false, "read a secret from standard input; the operand is COMPONENT.NAME alone")
	s.set.BoolVar(&s.again, "again", false, "encrypt the secrets anew, for the boxes that are accepted now")
	s.set.BoolVar(&s.urgent, "now", false, "values and secrets don't wait for a box's window (SLUICE_WINDOW), "+
		"nor do those that wait already; a box that is held still does nothing")
	program.IgnoreVariable(s.set, "now")
	s.set.BoolVar(&s.begins, "new", false, "begin a new kind of boxes: nothing is promoted on this channel yet")
	s.set.BoolVar(&s.replace, "replace", false,
		"begin the setup anew, if somebody has removed or damaged it: name all that boxes run")
	return &ffcli.Command{Name: "set", ShortHelp: "say what boxes run, and with which values",
		ShortUsage: "sluice set [hello=stable] [hello.PORT=8081] [SLUICE_RATE=100000] [-channel stable] [-box NAME]\n" +
			"  sluice set hello.PASSWORD -secret [-channel stable] [-box NAME] [-now]",
		FlagSet: s.set,
		LongHelp: "COMPONENT=CHANNEL lets boxes follow a component, and COMPONENT= takes it away. COMPONENT.NAME=VALUE is\n" +
			"a value of it, and SLUICE_KEY=VALUE a key of box.conf. An empty value takes a line away. Without\n" +
			"operands it prints what is promoted now.\n\n" +
			"With -secret, a terminal asks for the secret. Anything else is read to its end, byte for byte, and needs\n" +
			"-yes. Only accepted boxes that the line is for can read it, and operators.",
		Exec: s.run}
}

func (s *setting) run(ctx context.Context, lines []string) error {
	s.signs = len(lines) > 0 || s.secret || s.again
	if err := s.check(); err != nil {
		return err
	}
	var err error
	if s.op, err = s.open(ctx); err != nil {
		return err
	}
	if s.box != "" {
		rows, err := s.op.Status(ctx)
		if err != nil {
			return err
		}
		is := fleet.KindOf(rows, s.box)
		if is == "" && s.channel == "" {
			return outcome.Usage("%w. For a box that is yet to come, add -channel", fleet.UnknownBox(string(s.box), rows))
		}
		if s.channel = cmp.Or(s.channel, is); is != s.channel {
			program.Eprintf("warning: no box %q follows channel %s\n", s.box, s.channel)
		}
	}
	s.channel = cmp.Or(s.channel, "stable")
	before, secrets, shown, err := s.op.Setup(ctx, s.channel)
	if err != nil {
		return err
	}
	if shown.PromotedAt.IsZero() && !s.begins && !s.replace {
		return outcome.Usage("nothing is promoted on channel %s of component box. For a new kind of boxes, add -new. If "+
			"there was something, somebody has removed it from %s: find out who, and use -replace", s.channel, s.op.Store)
	}
	if !s.signs {
		if s.urgent {
			tell("warning: -now alone changes nothing. For values that wait, give one of them again with it")
		}
		return s.print(ctx, before)
	}
	var fresh fleet.Secrets
	if s.secret {
		if lines, fresh, err = readSecret(ctx, lines); err != nil {
			return err
		}
	}
	after, err := fleet.EditSetup(before, s.box, lines)
	if err != nil {
		return err
	}
	warnOfDuplicates(lines)
	changes := fleet.Differences(before, after)
	s.rolls = fleet.Rolls(before, after)
	if len(changes) == 0 && len(lines) > 0 && !shown.PromotedAt.IsZero() {
		s.repeats = true
		s.rolls = fleet.PartsOf(lines)
	}
	if s.again && len(after.Secrets()) > 0 {
		changes = append(changes, "the secrets are encrypted anew, for the boxes that are accepted now")
	}
	if s.urgent && len(changes) == 0 && !shown.Payload.Urgent {
		changes = append(changes, "the setup stays the same, but values that wait for a window take effect now")
	}
	if len(changes) == 0 && !shown.PromotedAt.IsZero() {
		program.Printf("Nothing changes: this is promoted on channel %s already.\n", s.channel)
		if s.plan || !s.follows() {
			return nil
		}
		return s.followAgain(ctx, s.operator, s.op, shown)
	}
	if err := errors.Join(s.op.CheckValues(ctx, before, after), s.op.Floors(ctx, before, after)); err != nil {
		return err
	}
	secrets, readers, err := s.op.Encrypt(ctx, s.channel, after, secrets, fresh)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "sluice-set-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	plan, err := fleet.PackSetup(after, secrets, dir, time.Now())
	if err != nil {
		return err
	}
	changes = append(changes, "All of them then follow "+follow(after)+".")
	return s.promote(ctx, []fleet.Plan{plan}, func() error { return nil },
		&setupChange{shown, before, after, changes, readers}, func() ([]fleet.Row, error) { return s.op.Status(ctx) })
}

// warnOfDuplicates tells of keys that the lines give more than one value.
func warnOfDuplicates(lines []string) {
	values := map[string]string{}
	for _, line := range lines {
		key, value, _ := strings.Cut(line, "=")
		if earlier, there := values[key]; there && earlier != value {
			program.Eprintf("warning: %s is given more than once, and the last one counts\n", key)
		}
		values[key] = value
	}
}

// readSecret reads the secret that the one operand names, and returns the line that stands for it.
func readSecret(ctx context.Context, operands []string) (lines []string, _ fleet.Secrets, _ error) {
	if len(operands) != 1 || strings.Contains(operands[0], "=") {
		return nil, nil, outcome.Guide("give the name of one secret, and not the secret: sluice set hello.PASSWORD -secret")
	}
	text, err := typed(ctx, operands[0], contract.MaxSecret)
	if err != nil {
		return nil, nil, err
	}
	id := contract.NewSecretID()
	return []string{operands[0] + "=" + id.Value()}, fleet.Secrets{id: text}, nil
}

// print shows what is promoted, for all boxes of a channel or for one.
func (s *setting) print(ctx context.Context, setup contract.Setup) error {
	maps.DeleteFunc(setup[""], func(key, _ string) bool { return strings.Contains(key, "@") })
	if s.box != "" {
		setup = contract.Setup{"": setup.For(s.box)}
	}
	if s.json {
		out := map[string]map[string]string{}
		for _, label := range slices.Sorted(maps.Keys(setup)) {
			out[string(label)] = setup[label]
		}
		return program.PrintJSON(contract.EncodeJSON(map[string]any{"schema": contract.One, "channel": s.channel,
			"setup": out}))
	}
	if page := screen.On(os.Stdout); page.Markup {
		kinds, err := s.op.Kinds(ctx)
		if err != nil {
			return err
		}
		s.show(page, setup, kinds)
		return page.Print(os.Stdout)
	}
	text := strings.TrimSpace(string(setup.Encode()))
	if text == "" {
		if s.box != "" {
			program.Eprintf("%s runs nothing but Sluice, if it follows channel %s of component box.\n", s.box, s.channel)
		} else {
			program.Eprintf("Boxes that follow channel %s of component box run nothing but Sluice.\n", s.channel)
		}
		return nil
	}
	program.PrintLines(strings.Split(text, "\n"))
	return nil
}

// show shows a setup to a browser, where each line can be changed.
func (s *setting) show(p *screen.Page, setup contract.Setup, kinds []contract.Channel) {
	p.Line(screen.Strong, "What boxes of channel %s run", s.channel)
	for _, label := range slices.Sorted(maps.Keys(setup)) {
		if len(setup[label]) == 0 {
			continue
		}
		if label != "" {
			p.Heading("Only " + string(label))
		}
		t := screen.Table{Columns: []screen.Column{{Title: "NAME"}, {Title: "VALUE"}}}
		for _, key := range slices.Sorted(maps.Keys(setup[label])) {
			row, value := screen.Row{Cells: []string{key, ""}}, setup[label][key]
			if contract.SecretOf(value) != "" {
				value = "a secret"
			} else {
				row.Do = s.edits(label, key+"=", value)
			}
			if len(row.Do) == 0 {
				row.Cells[1] = value
			}
			t.Rows = append(t.Rows, row)
		}
		p.Table(t)
	}
	if add := s.edits("", "", ""); len(add) > 0 {
		p.Heading("Add a line, as in hello=stable or hello.PORT=8081")
		p.Do(add...)
	}
	if len(kinds) > 1 {
		p.Heading("Other kinds of boxes")
		t := screen.Table{Columns: []screen.Column{{Title: "CHANNEL"}}}
		for _, kind := range kinds {
			if kind != s.channel {
				t.Rows = append(t.Rows, screen.Row{Cells: []string{string(kind)}, Link: "set?channel=" + string(kind)})
			}
		}
		p.Table(t)
	}
}

// edits offers to change a line of the setup.
func (s *setting) edits(label contract.Label, line, now string) []screen.Do {
	t := contract.Target{Component: layout.Box, Channel: s.channel}
	args := aimed(t, "set")
	if label != "" {
		args = append(args, "-box", string(label))
	}
	return offers(t, screen.Do{Text: "Set", Args: append(args, line), Edit: true, Now: now})
}
