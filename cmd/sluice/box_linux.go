package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/apply"
	"sluice/internal/box/backup"
	"sluice/internal/box/enroll"
	"sluice/internal/box/fetch"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/migrate"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/internal/ui/screen"
)

// A linuxBox is this machine, or a tree below another root.
type linuxBox struct{ root layout.Root }

// openBox returns the box that a verb works on, unless the verb would misread it because it is of the first format.
func openBox(verb string, root layout.Root, operands []string) (localBox, error) {
	if verb == "enroll" { // which converts it
		return linuxBox{root}, nil
	}
	if migrate.Converting(root) {
		return nil, migrate.ErrConverting
	}
	holdsBox := (verb == "hold" || verb == "resume") && len(operands) == 0 // the same file in both formats
	if holdsBox || !migrate.IsOldBox(root) {
		return linuxBox{root}, nil
	}
	return nil, outcome.Config("this is a box of the first format. Its own command is %s/bin/sluice. To convert it, let "+
		"the operator run 'sluice migrate', and run 'sluice enroll' here with the new deployment file",
		layout.Root("/").Path(layout.Current, layout.Pipeline))
}

func (b linuxBox) show(ctx context.Context, options showOptions) error {
	if options.nodes && options.metrics != "" || options.watch && !options.nodes {
		return outcome.Usage("-watch goes with -nodes, and -metrics with neither")
	}
	if options.nodes {
		return showNodes(ctx, b.root, options.json, options.watch)
	}
	v, err := enroll.View(b.root)
	if err != nil {
		return err
	}
	v.ExplainUnits(ctx, b.root)
	if options.metrics != "" {
		return writeMetrics(options.metrics, v.Metrics())
	}
	var todo error
	if len(v.Todo) > 0 {
		todo = errors.New("this box needs its owner: see what there is to do")
	}
	if options.json {
		return errors.Join(program.PrintJSON(contract.EncodeJSON(v)), todo)
	}
	p := screen.On(os.Stdout)
	showBox(p, v, time.Now())
	return errors.Join(p.Print(os.Stdout), todo)
}

// showBox shows what a box runs, and first what its owner should do.
func showBox(p *screen.Page, v enroll.BoxView, now time.Time) {
	p.Line(screen.Plain, "store: %s", storeLine(v))
	for _, todo := range v.Todo {
		p.Line(screen.Bad, "to do: %s", todo)
	}
	names := slices.Sorted(maps.Keys(v.Components))
	for _, name := range names {
		for _, r := range v.Components[name].Drift {
			if r.State == contract.NodeChanged {
				p.Line(screen.Plain, "changed: %s of %s: %s. To undo it: sluice sync %[2]s", r.Ref, name, r.Text)
			}
		}
	}
	t := screen.Table{Columns: []screen.Column{{Title: "COMPONENT", Gives: true}, {Title: "CHANNEL", Gives: true},
		{Title: "VERSION", Gives: true}, {Title: "STATE", Gives: true}, {Title: "LAST"}}}
	for _, name := range names {
		c := v.Components[name]
		last, why := lastResult(c, now)
		t.Rows = append(t.Rows, screen.Row{Cells: []string{string(name), c.Channel, versions(c.Good, c.Running),
			boxState(c), last}, Notes: append(why, proberSays(c.Drift)...)})
	}
	if len(t.Rows) > 0 {
		p.Table(t)
	}
	for _, name := range names {
		showCopies(p, string(name), v.Components[name].Data, now)
	}
	showCopies(p, "release", v.Data, now)
	for _, name := range names {
		if c := v.Components[name]; c.Pending != "" && len(c.Changes) > 0 { // else something is missing, which is told above
			p.Line(screen.Plain, "%s %s is ready, and changes:", name, c.Pending)
			for _, change := range c.Changes {
				p.Line(screen.Plain, "  %s", change)
			}
		}
	}
}

// showCopies lists copies of data. owner stands before the version of each.
func showCopies(p *screen.Page, owner string, copies []backup.Kept, now time.Time) {
	for _, kept := range copies {
		what := "the data of %s %s, from"
		if kept.Failed {
			what = "what %s %s wrote before it failed, in"
		}
		p.Line(screen.Plain, "kept: "+what+" the roll of %s, until %s: %s", owner, kept.Version,
			phrase.When(kept.Began, now), kept.Began.Add(contract.DataRetention).Format(time.DateOnly), kept.Path)
	}
}

// showNodes prints every node of the good builds.
func showNodes(ctx context.Context, root layout.Root, asJSON, watch bool) error {
	manager := systemd.Of(root)
	if live, ok := manager.(*systemd.Live); ok {
		live.Bus = os.Geteuid() != 0
	}
	defer manager.Close()
	view := screen.NewLive(os.Stdout)
	look := func() error {
		all, err := enroll.Nodes(ctx, root, manager)
		if err != nil {
			return err
		}
		if asJSON {
			return program.PrintJSON(contract.EncodeJSON(map[string]any{"schema": contract.One, "nodes": all}))
		}
		if !watch {
			p := screen.On(os.Stdout)
			p.Table(nodeTable(all, time.Now()))
			return p.Print(os.Stdout)
		}
		return view.Draw(func(p *screen.Page) { p.Table(nodeTable(all, time.Now())) })
	}
	if asJSON || !watch {
		return look()
	}
	return again(ctx, watchEvery, look)
}

func nodeTable(all []enroll.NodeView, now time.Time) screen.Table {
	t := screen.Table{Columns: []screen.Column{{Title: "COMPONENT", Gives: true}, {Title: "NODE", Gives: true},
		{Title: "STATE"}, {Title: "SINCE"}, {Title: "WHY", Gives: true}}}
	for _, n := range all {
		since, why := "", n.Text
		if !n.Since.IsZero() {
			since = phrase.When(n.Since.Time, now)
		}
		if len(n.Waits) > 0 {
			why = strings.TrimPrefix(why+"; waits for "+strings.Join(n.Waits, ", "), "; ")
		}
		t.Rows = append(t.Rows, screen.Row{Cells: []string{string(n.Component), n.Ref, string(n.State), since, why}})
	}
	return t
}

func storeLine(v enroll.BoxView) string {
	line := v.Store + ", no answer yet"
	if v.Contact != nil && !v.Contact.At.IsZero() {
		line = fmt.Sprintf("%s, last answered at %s", v.Store, v.Contact.At.Format("2006-01-02 15:04 MST"))
	}
	if v.Contact != nil && v.Contact.Trouble != "" {
		line += "; " + fetchSays(v.Contact.Trouble)
	}
	return line
}

// fetchSays marks the words of a program that an attacker may have taken over: the owner of
// the box, who is root, must not take them for Sluice's advice.
func fetchSays(text string) string { return fmt.Sprintf("fetch says: %q", text) }

// proberSays returns what is wrong with probes, marked as fetchSays does.
func proberSays(refs []contract.DriftRef) (notes []string) {
	for _, r := range refs {
		if strings.HasPrefix(r.Ref, contract.ProbeRef) && r.State != contract.NodeUp && r.Code() != reason.Unprobed {
			notes = append(notes, fmt.Sprintf("a probe says: %q", r.Name()+": "+r.Text))
		}
	}
	return notes
}

func boxState(c enroll.ComponentView) string {
	switch {
	case c.Journal != nil && c.Journal.Phase == contract.Cut:
		return fmt.Sprintf("cut (%s)", c.Journal.Node)
	case c.Journal != nil:
		return fmt.Sprintf("rolling (%s)", strings.TrimSpace(string(c.Journal.Phase)+" "+
			strings.Join(c.Journal.Services(), " ")))
	case c.Gone && c.Good == "":
		return "removed"
	case c.Held:
		return "held, " + config.Hold{Until: c.HeldUntil.Time}.String()
	case c.Needed != "":
		return fmt.Sprintf("to be removed, when %s is gone", c.Needed)
	case c.Gone:
		return "to be removed"
	case c.Trial != nil:
		return "on trial"
	case c.Pending != "":
		return "staged " + c.Pending
	case c.Waits != "":
		return string(cmp.Or(c.Waits.Code(), reason.Waiting)) // a code gives no advice
	}
	return "at rest"
}

// lastResult says how the last promote ended, and why.
func lastResult(c enroll.ComponentView, now time.Time) (last string, why []string) {
	if r := c.Result; r != nil {
		last = fmt.Sprintf("%s %s %s", r.Version, r.Outcome, phrase.When(r.At.Time, now))
		for _, text := range []reason.Text{r.Reason, r.OldValues().Text()} {
			if text != "" {
				why = append(why, string(text))
			}
		}
	}
	waits := slices.DeleteFunc(c.Waits.List(), func(r reason.Reason) bool {
		return r.Detail == "" || c.Result != nil && (c.Result.Reason.Repeats(r) || r == c.Result.OldValues())
	})
	if len(waits) > 0 {
		why = append(why, fetchSays(string(waits.Text())))
	}
	return last, why
}

func (b linuxBox) sync(ctx context.Context, args []string) error {
	only, err := component(args)
	if err != nil {
		return err
	}
	known, err := enroll.Enrolled(b.root)
	if len(known) == 0 {
		return asOwner(err)
	}
	names := slices.Clone(known)
	if i := slices.Index(names, layout.Box); i > 0 { // first: it may bring values for the others
		names = slices.Insert(slices.Delete(names, i, i+1), 0, layout.Box)
	}
	if only != "" {
		names = []contract.Component{only}
	}
	manager := systemd.Of(b.root)
	defer manager.Close()
	errs := []error{err}
	for _, name := range names {
		a := &apply.Applier{State: record.State{Root: b.root, Disk: &durable.Disk{}, Name: name}, Manager: manager,
			Log: program.Log, Status: program.Status, Now: time.Now, Urgent: true}
		errs = append(errs, fetch.Hurry(ctx, a.State))
		staged := userfile.Exists(a.State.Path(layout.StagedRecord))
		if only != "" && !staged && !userfile.Exists(a.State.Path(layout.Applied)) {
			return outcome.Unknown("component", name, known, "sluice box")
		}
		var err error
		if staged {
			locks, cancel := context.WithTimeout(ctx, apply.LockWait)
			err = a.Run(ctx, locks)
			cancel()
		}
		if err == nil && only != "" {
			err = a.Repair(ctx, true)
		}
		errs = append(errs, err)
	}
	return asOwner(errors.Join(append(errs, apply.Restart(ctx, manager, apply.FetchService))...))
}

func (b linuxBox) leave(ctx context.Context, options leaveOptions) error {
	manager := systemd.Of(b.root)
	defer manager.Close()
	l := &enroll.Leaver{Root: b.root, Disk: &durable.Disk{}, Manager: manager, Log: program.Warnings,
		Status: program.Status, Purge: options.purge}
	plan, err := l.Plan()
	if err != nil {
		return err
	}
	for _, d := range plan {
		has := ""
		if len(d.Units) > 0 {
			has = ", with " + strings.Join(d.Units, ", ")
		}
		program.Printf("%s %s goes%s\n", d.Component, d.Version, has)
		if options.purge && len(d.Data) > 0 {
			program.Printf("  Its data goes, too: %s\n", strings.Join(d.Data, ", "))
		}
	}
	label := l.Label()
	if err := confirm(ctx, options.yes, fmt.Sprintf("Take box %s out of its deployment?", label)); err != nil {
		return err
	}
	stays, err := l.Run(ctx)
	if err != nil {
		return asOwner(err)
	}
	program.PrintLines(stays)
	program.Printf("If this shell does not find the package's sluice now, run 'hash -r'.\n")
	program.Printf("This machine is no box any more. Unless another one has its name by now, run on the operator's "+
		"machine: sluice forget %s\n", label)
	return nil
}

// asOwner explains the errors of whoever is not root.
func asOwner(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return outcome.Config("run this as root: %w", err)
	}
	return err
}
