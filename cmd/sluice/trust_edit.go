package main

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/rotate"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/trust"
)

// This file has the verbs that make the next trust document: add, remove, threshold and rekey.

// editor holds the flags of the verbs that change a draft.
type editor struct {
	*access
	output
	families string
	out      string
	life     life
}

func newEditor(verb string) *editor {
	e := &editor{access: newAccess("trust " + verb)}
	e.set.StringVar(&e.out, "o", "trust.json", "`file` with the next document; made if it does not exist")
	e.set.Var(&e.life, "expires",
		"boxes install nothing new after this `time`, such as 365d, unless there is a newer document; 0: never ends")
	e.jsonFlag(e.set)
	return e
}

// newFamilyEditor is newEditor for a verb that is about some families of documents.
func newFamilyEditor(verb, families string) *editor {
	e := newEditor(verb)
	e.set.StringVar(&e.families, "family", families,
		"`families` of documents that this is about: pointer, trust, or pointer,trust")
	return e
}

// A trustChange changes the next trust document.
type trustChange = func(*contract.TrustPayload) error

func (e *editor) editFamilies(ctx context.Context, change func([]contract.Ladder) trustChange) error {
	var families []contract.Ladder
	for _, name := range strings.Split(e.families, ",") {
		if name == "" {
			return outcome.Usage("say for which documents: -family pointer, -family trust, or -family pointer,trust")
		}
		if !slices.Contains(rotate.Families, contract.Ladder(name)) {
			return outcome.Usage("-family %q: it must be pointer, trust or pointer,trust", e.families)
		}
		families = append(families, contract.Ladder(name))
	}
	return e.edit(ctx, func(*profile.Home) trustChange { return change(families) })
}

func (e *editor) edit(ctx context.Context, change func(*profile.Home) trustChange) error {
	snapshot, err := e.open(ctx)
	if err != nil {
		return err
	}
	d, err := rotate.OpenDraft(snapshot, e.out)
	if err != nil {
		return err
	}
	err = rotate.Edit(ctx, snapshot, &d, func(p *contract.TrustPayload) error {
		if e.life.Duration != nil {
			p.ExpiresAt = contract.Time{}
			if *e.life.Duration > 0 {
				p.ExpiresAt = contract.At(snapshot.Now().Add(*e.life.Duration))
			}
		}
		return change(snapshot.Home)(p)
	})
	if err != nil {
		return err
	}
	if err := d.Save(e.out); err != nil {
		return err
	}
	e.sayLines(rotate.Describe(d.Document))
	program.Eprintf("%[1]s needs signatures: sluice trust sign %[1]s -key NAME.key\n"+
		"Then publish it: sluice trust publish %[1]s\n", e.out)
	return e.printDraft(d)
}

func trustAdd() *ffcli.Command {
	e := newFamilyEditor("add", "pointer") // the smaller right
	var only contract.Target
	e.set.Var(name{&only}, "only", "let the key sign the pointers of one `component@channel`, and nothing else")
	return &ffcli.Command{Name: "add", ShortHelp: "add a key to the next trust document",
		ShortUsage: "sluice trust add NAME.pub [-family pointer | -only hello@canary] [-o FILE]", FlagSet: e.set,
		Exec: program.Operand("give one key: sluice trust add NAME.pub", func(ctx context.Context, file string) error {
			if program.Typed(e.set, "only") && program.Typed(e.set, "family") && e.families != "pointer" {
				return outcome.Usage("-only limits the key to the pointers of one channel: leave out -family")
			}
			pub, err := keyfile.ReadPublic(file)
			if err != nil {
				return err
			}
			err = e.editFamilies(ctx, func(families []contract.Ladder) trustChange {
				if only != (contract.Target{}) {
					return rotate.AddOnly(pub, only)
				}
				return rotate.AddKey(pub, families)
			})
			if err == nil && !given(e.set, "family") && !given(e.set, "only") {
				program.Eprintf("The key may promote. To let it decide who signs, too: "+
					"sluice trust add %s -family trust -o %s\n", file, e.out)
			}
			return err
		})}
}

func trustRemove() *ffcli.Command {
	e := newFamilyEditor("remove", "pointer,trust")
	return &ffcli.Command{Name: "remove", ShortHelp: "remove a key from the next trust document",
		ShortUsage: "sluice trust remove NAME.pub|KEY-ID [-family pointer] [-o FILE]", FlagSet: e.set,
		Exec: program.Operand("give one key: sluice trust remove NAME.pub, or its id",
			func(ctx context.Context, id string) error {
				if _, err := contract.Parse[contract.Digest](id); err != nil {
					pub, err := keyfile.ReadPublic(id)
					if err != nil {
						return err
					}
					id = trust.KeyID(pub)
				}
				return e.editFamilies(ctx, func(families []contract.Ladder) trustChange {
					return rotate.RemoveKey(id, families)
				})
			})}
}

func trustThreshold() *ffcli.Command {
	e := newFamilyEditor("threshold", "")
	return &ffcli.Command{Name: "threshold", ShortHelp: "set how many keys must sign, in the next trust document",
		ShortUsage: "sluice trust threshold N -family pointer [-o FILE]", FlagSet: e.set,
		Exec: program.Operand("give one number: sluice trust threshold N", func(ctx context.Context, number string) error {
			n, err := strconv.Atoi(number)
			if err != nil {
				return outcome.Usage("%q is not a number of keys", number)
			}
			return e.editFamilies(ctx, func(families []contract.Ladder) trustChange {
				return rotate.Threshold(families, n)
			})
		})}
}

func trustRekey() *ffcli.Command {
	e := newEditor("rekey")
	return &ffcli.Command{Name: "rekey", ShortHelp: "name a new enrolment key in the next trust document",
		ShortUsage: "sluice trust rekey [-o FILE]", FlagSet: e.set,
		LongHelp: "For when the deployment file has leaked. This machine keeps the new key, so publish the document here.\n" +
			"From then on the old file enrolls no box. Boxes that are there already stay.",
		Exec: program.Alone(func(ctx context.Context) error {
			return e.edit(ctx, func(h *profile.Home) trustChange { return rotate.ReplaceEnrolment(ctx, h) })
		})}
}
