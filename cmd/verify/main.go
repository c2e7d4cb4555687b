// Verify checks and unpacks what fetch has downloaded. systemd starts `verify -component NAME` when fetch has raised
// its marker.
//
// It reads incoming/ and root's records. It writes verified/<version>/tree, the hint and its verdict, and raises the
// marker requested. An attacker's bytes may take it over, so it has no network, and root checks all of its work again.
package main

import (
	"context"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/box/record"
	"sluice/internal/box/step"
	"sluice/internal/box/verify"
	"sluice/internal/layout"
	"sluice/internal/program"
)

func main() { program.Main(command()) }

// lockWait is how long a run waits for that of another component.
const lockWait = 10 * time.Minute

func command() *ffcli.Command {
	set, common := program.Flags("verify")
	return &ffcli.Command{Name: "verify", ShortHelp: "check and unpack what was downloaded",
		ShortUsage: "verify -component NAME | verify pointer -component NAME FILE | verify bundle FILE", FlagSet: set,
		LongHelp: "Reads /data/sluice/NAME/incoming. Writes /data/sluice/NAME/verified: the tree, the hint\n" +
			"(requested.json) and the verdict. Raises the marker `requested` for stage.",
		Exec: step.Exec(common, func(ctx context.Context, state record.State) error {
			if err := common.RunBy(layout.UserVerify); err != nil {
				return err
			}
			state.Disk.Replace, state.Disk.Scratch = true, true // it can all be made again
			if err := state.Disk.Mkdir(state.Path(layout.VerifyRun), 0o755); err != nil {
				return err
			}
			wait, cancel := context.WithTimeout(ctx, lockWait)
			defer cancel()
			v := &verify.Verifier{State: state, Log: program.Log, Status: program.Status}
			return v.Run(wait)
		}),
		Subcommands: []*ffcli.Command{pointer(), file()}}
}
