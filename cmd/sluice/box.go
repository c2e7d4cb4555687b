package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"
	"golang.org/x/sys/unix"

	"sluice/internal/apply"
	"sluice/internal/backup"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/enroll"
	"sluice/internal/fleet"
	"sluice/internal/layout"
	"sluice/internal/migrate"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/record"
	"sluice/internal/screen"
	"sluice/internal/store"
	"sluice/internal/systemd"
)

func boxFlags(verb string) (*flag.FlagSet, *layout.Root) {
	set, root := flag.NewFlagSet("sluice "+verb, flag.ContinueOnError), new(layout.Root)
	set.TextVar(root, "root", layout.Root("/"), "work on the tree below this `folder`")
	return set, root
}

func enrollBox() *ffcli.Command {
	set, root := boxFlags("enroll")
	label := set.String("label", "", "`name` of this box; default: the one it has, the deployment's, or the host's name")
	channel := set.String("channel", "",
		"`name` of the channel of component box: the kind of this box; default: the one it has, or the deployment's")
	prove := map[string]*string{
		store.S3File: set.String("s3-credentials", "",
			"`file` with S3 credentials, in the form of AWS's shared credentials file"),
		store.TokenFile: set.String("token-file", "", "`file` with the token that proves this box to a door"),
		store.ClientCertFile: set.String("client-cert", "",
			"`file` with the certificate that proves this box to a door, PEM"),
		store.ClientKeyFile: set.String("client-key", "", "`file` with the certificate's key, PEM"),
		store.DoorCAFile: set.String("ca", "",
			"`file` with the authority that signed the door's certificate, if the system does not trust it, PEM"),
	}
	return &ffcli.Command{Name: "enroll", ShortHelp: "make this machine a box",
		ShortUsage: "sluice enroll FILE [-label NAME]\nssh root@BOX sluice enroll - <FILE", FlagSet: set,
		LongHelp: "FILE is the deployment file, or - to read it from standard input. Installs the component sluice, and " +
			"what is promoted for boxes of this kind (-channel). Run it again to add what is missing, or to give the box " +
			"another store, name, kind or token. The files that prove who this box is are kept in /etc/sluice/identity.",
		Exec: program.Operand("give one deployment file: sluice enroll FILE", func(ctx context.Context, file string) error {
			read := func() (contract.Deployment, error) { return fleet.ReadDeployment(file) }
			if file == "-" {
				read = fleet.ReceiveDeployment
			}
			d, err := read()
			if err != nil {
				return err
			}
			given := map[string]string{}
			for name, file := range prove {
				if *file != "" && !exists(*file) {
					return outcome.Usage("there is no file %q, which is to prove who this box is", *file)
				}
				if *file != "" {
					given[name] = *file
				}
			}
			manager := systemd.Of(*root)
			defer manager.Close()
			e := &enroll.Enroller{Root: *root, Disk: &durable.Disk{}, Manager: manager, Deployment: d, Label: *label,
				Channel: *channel, Prove: given, Log: program.Log, Steps: program.Warnings, Status: program.Status}
			// A connection that breaks must not kill the run: it could not put the box back.
			signal.Ignore(unix.SIGPIPE)
			ctx, stop := signal.NotifyContext(ctx, unix.SIGHUP)
			defer stop()
			if err = migrate.ConvertBox(ctx, e); err == nil {
				err = e.Run(ctx)
			}
			if err != nil && ctx.Err() != nil {
				return fmt.Errorf("stopped before it had ended: run it again: %w", err)
			} else if err != nil {
				return err
			}
			program.Printf("This box is enrolled. See what it does with: sluice box\n")
			h, err := fleet.HomeWith("", d.Enrolment)
			at, _ := filepath.Abs(file)
			if file != "-" && (err != nil || h.File() != at) { // an operator needs his own
				program.Printf("It does not need %s any more. The file is a secret: if it is only a copy, remove it.\n", file)
			}
			return nil
		})}
}

func box() *ffcli.Command {
	set, root := boxFlags("box")
	asJSON := set.Bool("json", false, "print JSON")
	nodes := set.Bool("nodes", false, "show all that the good builds want true on this box, and how it is now")
	watch := set.Bool("watch", false, "with -nodes: update the table every two seconds, until you stop it")
	metrics := set.String("metrics", "", "write metrics to this `file`, for the textfile collector of node_exporter")
	return &ffcli.Command{Name: "box", ShortHelp: "show what this box runs, and what its owner should do",
		ShortUsage: "sluice box [-json] [-nodes [-watch]] [-metrics FILE]", FlagSet: set,
		Exec: program.Alone(func(ctx context.Context) error {
			if *nodes && *metrics != "" || *watch && !*nodes {
				return outcome.Usage("-watch goes with -nodes, and -metrics with neither")
			}
			if *nodes {
				return showNodes(ctx, *root, *asJSON, *watch)
			}
			v, err := enroll.View(*root)
			if err != nil {
				return err
			}
			if *metrics != "" {
				return whole(ctx, *metrics, 0o644, all(v.Metrics()))
			}
			var todo error
			if len(v.Todo) > 0 {
				todo = errors.New("this box needs its owner: see what there is to do")
			}
			if *asJSON {
				return errors.Join(program.PrintJSON(contract.EncodeJSON(v)), todo)
			}
			p := screen.On(os.Stdout)
			showBox(p, v, time.Now())
			return errors.Join(p.Print(os.Stdout), todo)
		})}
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
			boxState(c), last}, Notes: why})
	}
	if len(t.Rows) > 0 {
		p.Table(t)
	}
	for _, name := range names {
		for _, kept := range v.Components[name].Data {
			what := "the data of %s %s, from"
			if kept.Failed {
				what = "what %s %s wrote before it failed, in"
			}
			p.Line(screen.Plain, "kept: "+what+" the roll of %s, until %s: %s", name, kept.Version,
				screen.When(kept.Began, now), kept.Began.Add(backup.Age).Format(time.DateOnly), kept.Path)
		}
	}
	for _, name := range names {
		if c := v.Components[name]; c.Pending != "" && len(c.Changes) > 0 { // else something is missing, which is told above
			p.Line(screen.Plain, "%s %s is ready, and changes:", name, c.Pending)
			for _, change := range c.Changes {
				p.Line(screen.Plain, "  %s", change)
			}
		}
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
			since = screen.When(n.Since.Time, now)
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
		line += fetchSays(v.Contact.Trouble)
	}
	return line
}

// fetchSays marks the words of a program that an attacker may have taken over: the owner of
// the box, who is root, must not take them for Sluice's advice.
func fetchSays(text string) string { return fmt.Sprintf("; fetch says: %q", text) }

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
		return "held, until `sluice resume`"
	case c.Needed != "":
		return fmt.Sprintf("to be removed, when %s is gone", c.Needed)
	case c.Gone:
		return "to be removed"
	case c.Trial != nil:
		return "on trial"
	case c.Pending != "":
		return "staged " + c.Pending
	case c.Waits != "":
		word, _, _ := strings.Cut(strings.ReplaceAll(c.Waits, ":", " "), " ") // one word gives no advice
		return word
	}
	return "at rest"
}

// lastResult says how the last promote ended, and why.
func lastResult(c enroll.ComponentView, now time.Time) (last string, why []string) {
	if r := c.Result; r != nil {
		last = fmt.Sprintf("%s %s %s", r.Version, r.Outcome, screen.When(r.At.Time, now))
		why = slices.DeleteFunc([]string{r.Reason, r.OldValues()}, func(s string) bool { return s == "" })
	}
	// More than a word says why it waits.
	if strings.Contains(c.Waits, ": ") && !strings.Contains(strings.Join(why, ""), c.Waits) {
		why = append(why, strings.TrimPrefix(fetchSays(c.Waits), "; "))
	}
	return last, why
}

func syncBox() *ffcli.Command {
	set, root := boxFlags("sync")
	return &ffcli.Command{Name: "sync", ShortHelp: "look for news and install what is ready, now",
		ShortUsage: "sluice sync [COMPONENT]", FlagSet: set,
		LongHelp: "Installs what is ready, whatever the box's window (SLUICE_WINDOW), and looks for news at once. With\n" +
			"COMPONENT it does this for one component, and undoes what was changed of it on this box: it makes all that\n" +
			"the good build made again: files, accounts, folders, what is enabled and what runs. What was edited is kept\n" +
			"beside, as .NAME.sluice-drift. It restarts only what does not run, or reads what was missing.\n" +
			"It does nothing to what is held: run 'sluice resume' first.",
		Exec: func(ctx context.Context, args []string) error {
			only, err := component(args)
			if err != nil {
				return err
			}
			known, err := enroll.Enrolled(*root)
			if len(known) == 0 {
				return asOwner(err)
			}
			names := known
			if only != "" {
				names = []contract.Component{only}
			}
			manager := systemd.Of(*root)
			defer manager.Close()
			errs := []error{err}
			for _, name := range names {
				a := &apply.Applier{State: record.State{Root: *root, Disk: &durable.Disk{}, Name: name}, Manager: manager,
					Log: program.Log, Status: program.Status, Now: time.Now, Urgent: true}
				staged := exists(a.State.Path(layout.StagedRecord))
				if only != "" && !staged && !exists(a.State.Path(layout.Applied)) {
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
		}}
}

func hold() *ffcli.Command {
	return holding("hold", "stop updates and repairs on this box, or of one component",
		func(d *durable.Disk, path string) error { return d.WriteFile(path, nil, 0o644) })
}

func resume() *ffcli.Command {
	return holding("resume", "allow them again", (*durable.Disk).Remove)
}

// holding is a command that makes or removes the file which stops updates and repairs.
func holding(verb, help string, do func(d *durable.Disk, path string) error) *ffcli.Command {
	set, root := boxFlags(verb)
	return &ffcli.Command{Name: verb, ShortHelp: help, ShortUsage: "sluice " + verb + " [COMPONENT]", FlagSet: set,
		Exec: func(_ context.Context, args []string) error {
			name, err := component(args)
			if err != nil {
				return err
			}
			if verb == "resume" && enroll.Leaving(*root) {
				return enroll.ErrLeaving
			}
			known, err := enroll.Enrolled(*root)
			if len(known) == 0 {
				return asOwner(err)
			}
			disk, path := &durable.Disk{}, root.Path(layout.Hold, "")
			if name != "" {
				path = root.Path(layout.HoldOf, string(name))
				_, err := config.LoadComponent(*root, name)
				if errors.Is(err, fs.ErrNotExist) && !exists(path) { // one that is to be removed can be held, too
					return outcome.Unknown("component", name, known, "sluice box")
				}
			}
			errs := []error{do(disk, path)}
			if verb == "resume" && name == "" { // all of them
				holds, _ := filepath.Glob(root.Path(layout.HoldOf, "*"))
				for _, path := range holds {
					program.Printf("%s was held by itself, and is not any more.\n", strings.TrimSuffix(filepath.Base(path), ".hold"))
					errs = append(errs, disk.Remove(path))
				}
			}
			if verb == "resume" && name != "" && exists(root.Path(layout.Hold, "")) {
				program.Eprintf("The whole box is held: nothing begins until 'sluice resume'.\n")
			}
			return asOwner(errors.Join(errs...))
		}}
}

func leave() *ffcli.Command {
	set, root := boxFlags("leave")
	yes := set.Bool("yes", false, "don't ask")
	purge := set.Bool("purge", false, "also remove the data of the services: the folders that their units declare with "+
		"StateDirectory=, CacheDirectory=, LogsDirectory= and ConfigurationDirectory=")
	return &ffcli.Command{Name: "leave", ShortHelp: "take this box out of its deployment",
		ShortUsage: "sluice leave [-purge] [-yes]", FlagSet: set,
		LongHelp: "Stops and removes every component, and then Sluice itself: its programs, records, configuration and\n" +
			"keys. The data of the services stays, unless you say -purge. Accounts always stay: files elsewhere may\n" +
			"belong to them. If it is interrupted, run it again. Afterwards, the box can be enrolled anew.",
		Exec: program.Alone(func(ctx context.Context) error {
			manager := systemd.Of(*root)
			defer manager.Close()
			l := &enroll.Leaver{Root: *root, Disk: &durable.Disk{}, Manager: manager, Log: program.Warnings,
				Status: program.Status, Purge: *purge}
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
				if *purge && len(d.Data) > 0 {
					program.Printf("  Its data goes, too: %s\n", strings.Join(d.Data, ", "))
				}
			}
			label := l.Label()
			if err := confirm(ctx, *yes, fmt.Sprintf("Take box %s out of its deployment?", label)); err != nil {
				return err
			}
			stays, err := l.Run(ctx)
			if err != nil {
				return asOwner(err)
			}
			program.PrintLines(stays)
			program.Printf("This machine is no box any more. On the operator's machine, run: sluice forget %s\n", label)
			return nil
		})}
}

// asOwner explains the errors of whoever is not root.
func asOwner(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return outcome.Config("run this as root: %w", err)
	}
	return err
}
