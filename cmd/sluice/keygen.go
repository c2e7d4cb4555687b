package main

import (
	"context"
	"flag"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/keyfile"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

func keygen() *ffcli.Command {
	set := flag.NewFlagSet("sluice keygen", flag.ContinueOnError)
	stem := set.String("o", "", "`name` of the key: the command writes NAME.key and NAME.pub")
	var out output
	out.jsonFlag(set)
	run := func(context.Context) error {
		if *stem == "" {
			return outcome.Usage("no name given for the key: use -o NAME")
		}
		id, err := keyfile.Generate(*stem)
		if err != nil {
			return err
		}
		out.say("%s\n", id)
		program.Eprintf("Keep %s.key secret: whoever has it can sign. Others need %s.pub to trust it.\n", *stem, *stem)
		return out.result(map[string]any{"schema": contract.One, "key_id": id, "key_file": *stem + ".key",
			"public_file": *stem + ".pub"})
	}
	return &ffcli.Command{Name: "keygen", ShortHelp: "make a signing key", ShortUsage: "sluice keygen -o NAME",
		FlagSet: set, Exec: program.Alone(run)}
}
