// Upkeep watches whether what the good builds made of the box is still there, and whether their
// services run. systemd runs it all the time.
//
// It reads root's records, the sets, and what everybody may ask the service manager. It writes
// nothing but markers, for `apply -repair`, and its check of the pipeline, for fetch. Whoever takes
// it over can have root look, and can raise or hide an alarm about the pipeline.
//
// With -probes it is the prober, in a unit and as a user of its own: it asks the probes of the good
// builds on loopback, and writes nothing but its reports in /run. It raises no marker.
package main

import (
	"context"
	"runtime"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/box/selfcheck"
	"sluice/internal/box/upkeep"
	"sluice/internal/layout"
	"sluice/internal/program"
	"sluice/internal/systemd"
)

func main() {
	runtime.GOMAXPROCS(1) // it waits nearly all the time: more threads would look for work in vain
	program.Main(command())
}

func command() *ffcli.Command {
	set, common := program.Flags("upkeep")
	probes := set.Bool("probes", false, "run the probes of the good builds instead, and report in /run/sluice-probe")
	return &ffcli.Command{Name: "upkeep", ShortHelp: "watch the box for drift from the good builds",
		ShortUsage: "upkeep [-probes] [-root DIR]", FlagSet: set,
		LongHelp: "Reads /opt/sluice, and asks the service manager. Raises a marker in /run/sluice-upkeep when something\n" +
			"is missing, dead or changed: then `apply -repair` checks for itself, and repairs it.",
		Exec: program.Alone(func(ctx context.Context) error {
			user := layout.UserUpkeep
			if *probes {
				user = layout.UserProbe
			}
			if err := common.RunBy(user); err != nil {
				return err
			}
			manager := systemd.Of(common.Root())
			if live, ok := manager.(*systemd.Live); ok {
				live.Bus = true
			}
			defer manager.Close()
			if *probes {
				p := &upkeep.Prober{Root: common.Root(), Manager: manager, Log: program.Log, Ready: program.Ready,
					Beat: program.Beat}
				return p.Watch(ctx)
			}
			if manager.Live() && program.Started() {
				go selfcheck.Watch(ctx, common.Root(), manager, program.Log)
			}
			program.Ready()
			k := &upkeep.Keeper{Root: common.Root(), Manager: manager, Log: program.Log, Beat: program.Beat}
			return k.Watch(ctx)
		})}
}
