// Stage is the only program of root that takes a release from the unprivileged programs. systemd starts `stage
// -component NAME` when verify has raised its marker.
//
// It reads the hint, the pointer that sluice-pointer@ has downloaded, and the verified tree. It writes sets/<version>
// and root's records, and raises the marker staged. An attacker may control all that it reads, so it checks everything,
// runs no other program, and has no network.
package main

import (
	"context"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/box/record"
	"sluice/internal/box/stage"
	"sluice/internal/box/step"
	"sluice/internal/contract"
	"sluice/internal/program"
)

func main() { program.Main(command()) }

// lockWait is how long a run waits for the component's lock. A roll holds it until
// its soak is over.
const lockWait = 20 * time.Minute

func command() *ffcli.Command {
	set, common := program.Flags("stage")
	dry := set.Bool("dry-run", false, "only list what would change: copy and check in a scratch folder")
	return &ffcli.Command{Name: "stage", ShortHelp: "check a requested release and stage it for apply",
		ShortUsage: "stage -component NAME [-dry-run]", FlagSet: set,
		LongHelp: "Reads /data/sluice/NAME/verified and /run/sluice-pointer/NAME. Writes /opt/sluice/NAME: sets/,\n" +
			"seen.json, versions.json, staged.json and, if the promote ends here, result.json. Raises the marker\n" +
			"`staged` for apply.",
		Exec: step.Exec(common, func(ctx context.Context, state record.State) error {
			wait, cancel := context.WithTimeout(ctx, lockWait)
			defer cancel()
			s := &stage.Stager{State: state, Log: program.Log, Status: program.Status, DryRun: *dry,
				Marked: program.Started(), Now: time.Now,
				Built: program.Built(), Plan: func(m contract.Manifest) error {
					changes, err := stage.Changes(state, m)
					for _, line := range changes {
						program.Printf("%s\n", line)
					}
					return err
				}}
			if !common.Root().Live() {
				s.Ask = s.AskChild
			}
			return s.Run(wait)
		})}
}
