package main

import (
	"context"
	"fmt"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/box/fetch"
	"sluice/internal/program"
)

func pointer() *ffcli.Command {
	set, common, box := flags("pointer")
	keep := set.Bool("keep", false, "download nothing: wait until root has read the pointer, or it is too old")
	return &ffcli.Command{Name: "pointer", ShortHelp: "download one component's pointer for root",
		ShortUsage: "fetch pointer -component NAME [flags]", FlagSet: set,
		LongHelp: "Writes the signed pointer to $RUNTIME_DIRECTORY, which systemd sets, with the trust documents that\n" +
			"root does not have yet. Without that variable it writes the pointer to standard output.",
		Exec: program.Alone(func(ctx context.Context) error {
			folder := program.RuntimeDirectory()
			if *keep {
				fetch.Keep(ctx, folder)
				return nil
			}
			name, err := common.Name()
			if err != nil {
				return err
			}
			s, err := open(set, common, box)
			if err != nil {
				return err
			}
			if err := fetch.Pointer(ctx, common.Root(), s, name, folder, program.PrintJSON); err != nil {
				return fmt.Errorf("downloading the pointer of %s: %w", name, err)
			}
			return nil
		})}
}
