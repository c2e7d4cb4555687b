// Recover finishes or undoes an interrupted roll. systemd runs it at boot and when apply has failed.
//
// It reads and writes what apply does, and needs only root's own files. It runs from the good set: the new build may be
// what is broken.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/box/apply"
	"sluice/internal/box/backup"
	"sluice/internal/box/record"
	"sluice/internal/box/selfcheck"
	"sluice/internal/box/step"
	"sluice/internal/config"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/systemd"
)

func main() { program.Main(command()) }

func command() *ffcli.Command {
	set, common := program.Flags("recover")
	check := set.Bool("check", false,
		"change nothing: test this build's programs on a scratch tree, and read the box's records")
	boot := set.Bool("boot", false, "recover every component, without stopping, checking or waiting for any service")
	return &ffcli.Command{Name: "recover", ShortHelp: "finish or undo an interrupted roll",
		ShortUsage: "recover -component NAME | recover -boot | recover -check | recover heal | recover data",
		FlagSet:    set, Subcommands: []*ffcli.Command{heal(), data()},
		LongHelp: "Reads /opt/sluice/NAME/journal.json. If the new build has passed its checks, recover finishes the\n" +
			"roll. Otherwise it puts the good build back. Then it removes the journal. Without one it does nothing.",
		Exec: program.Alone(func(ctx context.Context) error {
			if *check {
				return apply.SelfTest(ctx, common.Root(), program.Status)
			}
			if *boot == (common.Component != "") {
				return outcome.Usage("give either -component NAME or -boot")
			}
			if *boot {
				return each(common, record.State.Open, func(a *apply.Applier) error { return a.Recover(ctx, true) })
			}
			state, err := step.State(common)
			if err != nil {
				return err
			}
			manager := systemd.Of(common.Root())
			defer manager.Close()
			return applier(state, manager).Recover(ctx, false)
		})}
}

func heal() *ffcli.Command {
	set, common := program.Flags("recover heal")
	urgent := set.Bool("urgent", false, "make only the urgent repairs: folders, path units, interrupted rolls")
	return &ffcli.Command{Name: "heal", ShortHelp: "repair Sluice's own folders, units and records",
		ShortUsage: "recover heal [-urgent]", FlagSet: set,
		LongHelp: "Restores the modes and owners of Sluice's folders, starts path units that have stopped watching,\n" +
			"and recovers an abandoned roll. Removes what killed runs left, and lists in drift.json what\n" +
			"differs from the good build. Undoes a self-update that does not prove itself within an hour. It\n" +
			"restarts no service of a component.",
		Exec: program.Alone(func(ctx context.Context) error {
			manager := systemd.Of(common.Root())
			defer manager.Close()
			all := func(record.State) bool { return true }
			err := errors.Join(apply.Folders(ctx, common.Root(), manager, program.Log),
				each(common, all, func(a *apply.Applier) error { return a.Heal(ctx, *urgent) }))
			if *urgent && manager.Live() && program.Started() {
				if err := selfcheck.StandIn(ctx, common.Root(), manager); err != nil {
					program.Log.Warn(fmt.Sprintf("%s, ignoring", err))
				}
			}
			return err
		})}
}

func data() *ffcli.Command {
	set, common := program.Flags("recover data")
	return &ffcli.Command{Name: "data", ShortHelp: "copy or restore the data of services",
		ShortUsage: "recover data begin|complete NAME|return|recall NAME NEWER|prune FOLDER[=INODE]...", FlagSet: set,
		LongHelp: "apply and recover run this when a rollback must restore the data too. A copy is in .FOLDER.sluice-data\n" +
			"beside its folder. begin makes one while the services run. complete brings it up to date once they are\n" +
			"stopped, and names it. return exchanges the folder with the copy that has this inode, and keeps the\n" +
			"newer data as NEWER. recall does so with a copy of an earlier roll. prune removes copies that are older than\n" +
			"a week.",
		Exec: func(ctx context.Context, args []string) error {
			task, err := backup.ParseTask(args)
			if err != nil {
				return err
			}
			if program.Started() {
				line := make([]byte, len(systemd.Go))
				if _, err := io.ReadFull(os.Stdin, line); err != nil || string(line) != systemd.Go {
					return errors.New("the calling process has exited: nothing was done")
				}
			}
			return task.Run(ctx, common.Root(), &durable.Disk{})
		}}
}

func applier(state record.State, manager systemd.Manager) *apply.Applier {
	box, err := config.LoadBox(state.Root)
	if err != nil {
		program.Log.Warn(fmt.Sprintf("%s, ignoring: using the defaults", err))
	}
	return &apply.Applier{State: state, Manager: manager, Box: box, Log: program.Log, Status: program.Status,
		Now: time.Now, Auto: program.Started()}
}

// each calls do for every wanted component of the box. If one fails, the others
// still get their turn.
func each(common *program.Common, wanted func(record.State) bool, do func(*apply.Applier) error) error {
	manager := systemd.Of(common.Root())
	defer manager.Close()
	names, err := record.Components(common.Root())
	if err != nil {
		return err
	}
	var errs []error
	for _, name := range names {
		state := record.State{Root: common.Root(), Disk: &durable.Disk{}, Name: name}
		if wanted(state) && (common.Component == "" || common.Component == string(name)) {
			errs = append(errs, do(applier(state, manager)))
		}
	}
	return errors.Join(errs...)
}
