// Apply installs what is staged, or goes back. systemd starts `apply -component NAME` when stage has raised its marker.
//
// It reads sets/ and root's records. It writes them, /etc and the service manager's state. It reaches no network except
// loopback. If it is killed, recover finishes or undoes its work.
//
// It installs a release only from sets/, but it has untrusted input too: upkeep's marker, the pointer that
// sluice-pointer@ downloads for a store probe (whose signature it checks), the answers of probes, the output of version
// commands, and the logs of services.
package main

import (
	"context"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/box/apply"
	"sluice/internal/box/record"
	"sluice/internal/box/step"
	"sluice/internal/program"
	"sluice/internal/systemd"
)

func main() { program.Main(command()) }

func command() *ffcli.Command {
	set, common := program.Flags("apply")
	again := set.Bool("again", false, "retry a promote that has already ended on this box")
	repair := set.Bool("repair", false, "install nothing: restore the good build's missing files and dead services")
	return &ffcli.Command{Name: "apply", ShortHelp: "install the staged release, and roll back if it fails",
		ShortUsage: "apply -component NAME [-again | -repair]", FlagSet: set,
		LongHelp: "Reads /opt/sluice/NAME. Writes there and to /etc/systemd/system, /etc/sysusers.d and\n" +
			"/etc/tmpfiles.d, and restarts what changed. result.json says how it ended.",
		Exec: step.Exec(common, func(ctx context.Context, state record.State) error {
			manager := systemd.Of(common.Root())
			defer manager.Close()
			a := &apply.Applier{State: state, Manager: manager, Log: program.Log, Status: program.Status, Now: time.Now,
				Again: *again, Auto: program.Started()}
			if *repair {
				return a.Repair(ctx, false)
			}
			wait := time.Duration(0) // a person wants to know at once who holds the lock
			if program.Started() {
				wait = apply.LockWait
			}
			locks, cancel := context.WithTimeout(ctx, wait)
			defer cancel()
			return a.Run(ctx, locks)
		})}
}
