package main

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/rotate"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

func trustVerb() *ffcli.Command {
	return &ffcli.Command{Name: "trust", ShortHelp: "decide which keys are trusted, and how many must sign",
		ShortUsage: "sluice trust show|accept|add|remove|threshold|rekey|sign|publish",
		LongHelp: "You make the next trust document as a file (-o). Change it with add, remove and threshold. Take it to\n" +
			"where the keys are and sign it there. Bring it back and publish it. Nothing in the file is secret. It\n" +
			"is valid once enough keys of the previous document and enough of its own have signed it.",
		Subcommands: []*ffcli.Command{trustShow(), trustAccept(), trustAdd(), trustRemove(), trustThreshold(), trustRekey(),
			trustSign(), trustPublish()}}
}

func trustShow() *ffcli.Command {
	a := newAccess("trust show")
	set := a.set
	asJSON := set.Bool("json", false, "print JSON")
	return &ffcli.Command{Name: "show", ShortHelp: "show the store's newest trust document, or a file",
		ShortUsage: "sluice trust show [FILE]", FlagSet: set,
		Exec: func(ctx context.Context, args []string) error {
			if len(args) > 1 {
				return outcome.Usage("unexpected argument %q", args[1])
			}
			document := contract.Trust{}
			var draft rotate.Draft
			if len(args) == 1 {
				d, err := rotate.ReadDraft(args[0])
				if err != nil {
					return outcome.Config("%w", err)
				}
				draft, document = d, d.Document
			} else {
				snapshot, err := a.open(ctx)
				if err != nil {
					return err
				}
				document = snapshot.Trust.Document
			}
			if *asJSON {
				return program.PrintJSON(document.Encode())
			}
			program.PrintLines(rotate.Describe(document))
			if len(args) == 1 {
				program.PrintLines(signedBy(draft))
			}
			return nil
		}}
}

func signedBy(d rotate.Draft) []string {
	signed := d.SignedBy()
	if len(signed) == 0 {
		return []string{"signed by nobody yet"}
	}
	lines := []string{"signed by"}
	for _, id := range slices.Sorted(maps.Keys(signed)) {
		lines = append(lines, fmt.Sprintf("    %s (%s)", id, signed[id]))
	}
	return lines
}

const whichDraft = "give one file: the one that add, remove or threshold wrote. See 'sluice help trust'"

// printDraft prints the next trust document as `sluice trust show FILE -json` does, if JSON is wanted.
func (o output) printDraft(d rotate.Draft) error {
	if !o.json {
		return nil
	}
	return program.PrintJSON(d.Document.Encode())
}
