package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/contract"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/trust"
)

func trustVerb() *ffcli.Command {
	return &ffcli.Command{Name: "trust", ShortHelp: "decide which keys count, and how many must sign",
		ShortUsage: "sluice trust show|accept|add|remove|threshold|sign|publish",
		LongHelp: "You make the next trust document as a file (-o). Change it with add, remove and threshold. Take it to\n" +
			"where the keys are and sign it there. Bring it back and publish it. Nothing in the file is secret. It\n" +
			"counts once enough keys of the previous document and enough of its own have signed it.",
		Subcommands: []*ffcli.Command{trustShow(), trustAccept(), trustAdd(), trustRemove(), trustThreshold(), trustSign(),
			trustPublish()}}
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
			var draft fleet.Draft
			if len(args) == 1 {
				d, err := fleet.ReadDraft(args[0])
				if err != nil {
					return outcome.Config("%w", err)
				}
				draft, document = d, d.Document
			} else {
				op, err := a.open(ctx)
				if err != nil {
					return err
				}
				document = op.Trust.Document
			}
			if *asJSON {
				return program.PrintJSON(document.Encode())
			}
			program.PrintLines(fleet.Describe(document))
			if len(args) == 1 {
				program.PrintLines(signedBy(draft))
			}
			return nil
		}}
}

func trustAccept() *ffcli.Command {
	a := newSigning("trust accept")
	return &ffcli.Command{Name: "accept", ShortHelp: "let new boxes count",
		ShortUsage: "sluice trust accept [LABEL…]", FlagSet: a.set,
		LongHelp: "Whoever has the deployment file can report as a box. Accept only boxes that you know. From then on,\n" +
			"a name belongs to that box's keys, and its failures count for 'sluice update -halt-after'. There is no\n" +
			"-yes: only a person can know a box.",
		Exec: func(ctx context.Context, args []string) error {
			op, err := a.open(ctx)
			if err != nil {
				return err
			}
			fresh, err := op.New(ctx)
			if err != nil {
				return err
			}
			// One that was accepted as another kind is not among many: whoever has captured it gets the secrets of that.
			chosen := maps.Clone(fresh)
			maps.DeleteFunc(chosen, func(label contract.Label, box contract.AcceptedBox) bool {
				other := !box.At.IsZero()
				if other && len(args) == 0 {
					program.Printf("%s was accepted as another kind of box, and now follows channel %s of component box. If you have "+
						"made it so, run 'sluice trust accept %[1]s'.\n", label, box.Kind)
				}
				return other || len(args) > 0
			})
			for _, name := range args {
				box, there := fresh[contract.Label(name)]
				if !there {
					return outcome.Unknown("new box", contract.Label(name), fleet.Labels(fresh), "sluice status")
				}
				chosen[contract.Label(name)] = box
			}
			if len(chosen) == 0 {
				program.Printf("There is no new box.\n")
				return nil
			}
			for _, label := range fleet.Labels(chosen) {
				program.Printf("%s, which follows channel %s of component box, with key %s\n", label,
					cmp.Or(chosen[label].Kind, "-"), chosen[label].Fingerprint())
			}
			if err := ask(ctx, "do you know each of these boxes?", "only a person can tell"); err != nil {
				return err
			}
			still, err := op.Still(ctx, chosen)
			if err != nil {
				return err
			}
			for _, label := range fleet.Labels(chosen) {
				if _, same := still[label]; !same {
					program.Eprintf("%s says something else since you were asked, so it is not accepted. Run 'sluice trust accept "+
						"%[1]s'\n", label)
				}
			}
			if chosen = still; len(chosen) == 0 {
				return errors.New("no box was accepted")
			}
			if err := op.Accept(ctx, chosen); err != nil {
				return err
			}
			program.Printf("Boxes accepted: %d.\n", len(chosen))
			if err := unread(ctx, op, chosen); err != nil {
				program.Eprintf("warning: can't tell whether they need secrets: %s\n", err)
			}
			return nil
		}}
}

// unread says how boxes that were accepted just now get the secrets that are promoted for them.
func unread(ctx context.Context, op *fleet.Operator, boxes map[contract.Label]contract.AcceptedBox) error {
	told := map[contract.Channel]bool{"": true}
	for _, label := range fleet.Labels(boxes) {
		kind := boxes[label].Kind
		if told[kind] {
			continue
		}
		secrets, err := op.SecretsOf(ctx, kind, label)
		if err != nil {
			return err
		}
		if told[kind] = len(secrets) > 0; told[kind] {
			program.Printf("They can't read the secrets yet that they need: run 'sluice set -again -channel %s'.\n", kind)
		}
	}
	return nil
}

func forget() *ffcli.Command {
	a := newSigning("forget")
	a.asks()
	return &ffcli.Command{Name: "forget", ShortHelp: "remove a box, so that its name is free again",
		ShortUsage: "sluice forget LABEL|NAME", FlagSet: a.set,
		LongHelp: "For a box that is gone, or stolen. Its keys, its token and its client certificates count for nothing\n" +
			"from then on. A machine that takes its place can be enrolled under the same name. If it has a client\n" +
			"certificate, run 'sluice token LABEL -allow' first.\n\n" +
			"Also takes back at once what a person or build server may at the console.",
		Exec: program.Operand("give one box: sluice forget LABEL", func(ctx context.Context, name string) error {
			label, err := contract.Parse[contract.Label](name)
			if err != nil {
				return &outcome.UsageError{Err: err}
			}
			op, err := a.open(ctx)
			if err != nil {
				return err
			}
			whose, err := person(ctx, op.Home, label)
			if err != nil {
				return err
			}
			var gone []string
			if whose.Label != "" {
				gone = append(gone, fmt.Sprintf("%s, who is %s at the console", label, whose.Role))
			}
			unknown := op.Known(ctx, label)
			if unknown == nil { // it can have the name of a person
				gone = append(gone, fmt.Sprintf("box %s of %s", label, op.Store))
			}
			if len(gone) == 0 {
				return unknown
			}
			if err := confirm(ctx, a.yes, fmt.Sprintf("forget %s?", strings.Join(gone, ", and "))); err != nil {
				return err
			}
			if whose.Label != "" {
				if err := letOut(ctx, op.Home, label); err != nil || unknown != nil {
					return err
				}
			}
			rows, unknown := op.Status(ctx) // what it says is gone afterwards
			if err := op.Forget(ctx, label); err != nil {
				return err
			}
			program.Printf("%s is forgotten, and its name is free. No door lets it in. If it reads the store itself, "+
				"it goes on updating until somebody runs 'sluice leave' there.\n", label)
			var secrets []string
			kind := fleet.KindOf(rows, label)
			if unknown == nil && kind != "" {
				secrets, unknown = op.SecretsOf(ctx, kind, label)
			}
			if unknown != nil {
				program.Eprintf("warning: can't tell which secrets it could read: %s\n", unknown)
			}
			for _, key := range secrets {
				program.Printf("It could read a secret. Change it: sluice set %s -secret -channel %s\n", key, kind)
			}
			return nil
		})}
}

func signedBy(d fleet.Draft) []string {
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

// editor holds the flags of the verbs that change a draft.
type editor struct {
	*access
	families string
	out      string
	life     life
}

func newEditor(verb, families string) *editor {
	e := &editor{access: newAccess("trust " + verb)}
	e.set.StringVar(&e.families, "family", families,
		"`families` of documents that this is about: pointer, trust, or pointer,trust")
	e.set.StringVar(&e.out, "o", "trust.json", "`file` with the next document; made if it does not exist")
	e.set.Var(&e.life, "expires",
		"boxes install nothing new after this `time`, such as 365d, unless there is a newer document; 0: never ends")
	return e
}

func (e *editor) edit(ctx context.Context, change func([]contract.Ladder) func(*contract.TrustPayload) error) error {
	var families []contract.Ladder
	for _, name := range strings.Split(e.families, ",") {
		if name == "" {
			return outcome.Usage("say for which documents: -family pointer, -family trust, or -family pointer,trust")
		}
		if !slices.Contains(fleet.Families, contract.Ladder(name)) {
			return outcome.Usage("-family %q: it must be pointer, trust or pointer,trust", e.families)
		}
		families = append(families, contract.Ladder(name))
	}
	op, err := e.open(ctx)
	if err != nil {
		return err
	}
	d, err := op.Draft(e.out)
	if err != nil {
		return err
	}
	err = op.Edit(ctx, &d, func(p *contract.TrustPayload) error {
		if e.life.Duration != nil {
			p.ExpiresAt = contract.Time{}
			if *e.life.Duration > 0 {
				p.ExpiresAt = contract.At(op.Now().Add(*e.life.Duration))
			}
		}
		return change(families)(p)
	})
	if err != nil {
		return err
	}
	if err := d.Save(e.out); err != nil {
		return err
	}
	program.PrintLines(fleet.Describe(d.Document))
	program.Eprintf("%[1]s needs signatures: sluice trust sign %[1]s -key NAME.key\n"+
		"Then publish it: sluice trust publish %[1]s\n", e.out)
	return nil
}

func trustAdd() *ffcli.Command {
	e := newEditor("add", "pointer") // the smaller right
	var only contract.Target
	e.set.Var(name{&only}, "only", "let the key sign the pointers of one `component@channel`, and nothing else")
	return &ffcli.Command{Name: "add", ShortHelp: "add a key to the next trust document",
		ShortUsage: "sluice trust add NAME.pub [-family pointer | -only hello@canary] [-o FILE]", FlagSet: e.set,
		Exec: program.Operand("give one key: sluice trust add NAME.pub", func(ctx context.Context, file string) error {
			pub, err := fleet.PublicKey(file)
			if err != nil {
				return err
			}
			err = e.edit(ctx, func(families []contract.Ladder) func(*contract.TrustPayload) error {
				if only != (contract.Target{}) {
					return fleet.AddOnly(pub, only)
				}
				return fleet.AddKey(pub, families)
			})
			if err == nil && !given(e.set, "family") && !given(e.set, "only") {
				program.Eprintf("The key may promote. To let it decide who signs, too: "+
					"sluice trust add %s -family trust -o %s\n", file, e.out)
			}
			return err
		})}
}

func trustRemove() *ffcli.Command {
	e := newEditor("remove", "pointer,trust")
	return &ffcli.Command{Name: "remove", ShortHelp: "remove a key from the next trust document",
		ShortUsage: "sluice trust remove NAME.pub|KEY-ID [-family pointer] [-o FILE]", FlagSet: e.set,
		Exec: program.Operand("give one key: sluice trust remove NAME.pub, or its id",
			func(ctx context.Context, id string) error {
				if _, err := contract.Parse[contract.Digest](id); err != nil {
					pub, err := fleet.PublicKey(id)
					if err != nil {
						return err
					}
					id = trust.KeyID(pub)
				}
				return e.edit(ctx, func(families []contract.Ladder) func(*contract.TrustPayload) error {
					return fleet.RemoveKey(id, families)
				})
			})}
}

func trustThreshold() *ffcli.Command {
	e := newEditor("threshold", "")
	return &ffcli.Command{Name: "threshold", ShortHelp: "set how many keys must sign, in the next trust document",
		ShortUsage: "sluice trust threshold N -family pointer [-o FILE]", FlagSet: e.set,
		Exec: program.Operand("give one number: sluice trust threshold N", func(ctx context.Context, number string) error {
			n, err := strconv.Atoi(number)
			if err != nil {
				return outcome.Usage("%q is not a number of keys", number)
			}
			return e.edit(ctx, func(families []contract.Ladder) func(*contract.TrustPayload) error {
				return fleet.Threshold(families, n)
			})
		})}
}

func trustSign() *ffcli.Command {
	a := newSigning("trust sign")
	a.asks()
	return &ffcli.Command{Name: "sign", ShortHelp: "sign the next trust document; needs no store",
		ShortUsage: "sluice trust sign FILE -key NAME.key", FlagSet: a.set,
		LongHelp: "The document must come right after the one that counts on this machine. Where nothing is known of the\n" +
			"deployment, name its file: -deployment deployment.json.",
		Exec: program.Operand(whichDraft, func(ctx context.Context, file string) error {
			d, err := fleet.ReadDraft(file)
			if err != nil {
				return err
			}
			h, err := a.home(ctx)
			if errors.Is(err, fleet.ErrUnknown) {
				return fmt.Errorf("%w.\nWithout a store, bring the deployment file along: sluice trust sign %s -deployment "+
					"deployment.json", err, file)
			}
			if err != nil {
				return err
			}
			before, err := h.Precedes(d)
			if err != nil {
				return err
			}
			private, err := privateKeys(a.keys)
			if err != nil {
				return err
			}
			program.PrintLines(fleet.Describe(d.Document))
			if err := confirm(ctx, a.yes, fmt.Sprintf("sign %s?", file)); err != nil {
				return err
			}
			for _, key := range private {
				id := trust.KeyID(key.Public().(ed25519.PublicKey))
				if !fleet.MaySignTrust(d.Document, id) && !fleet.MaySignTrust(before.Document, id) {
					return outcome.Usage("key %s may sign neither this document nor the one before: it is another key. If you "+
						"have typed it, compare it with the print", id)
				}
				if err := d.Sign(key); err != nil {
					return err
				}
			}
			if err := d.Save(file); err != nil {
				return err
			}
			program.PrintLines(signedBy(d))
			return nil
		})}
}

const whichDraft = "give one file: the one that add, remove or threshold wrote. See 'sluice help trust'"

func trustPublish() *ffcli.Command {
	a := newSigning("trust publish")
	a.asks()
	strand := a.set.Bool("strand", false, "publish the document even if some boxes are too old to read it")
	return &ffcli.Command{Name: "publish", ShortHelp: "publish a signed trust document",
		ShortUsage: "sluice trust publish FILE [-key NAME.key]", FlagSet: a.set,
		LongHelp: "Pointers that would no longer count are signed again with the keys given. Their promote times stay, so\n" +
			"no box changes what it runs. Read the list before you say yes: after a theft, it includes what was\n" +
			"promoted with the stolen key. If the command is interrupted, run it again.",
		Exec: program.Operand(whichDraft, func(ctx context.Context, file string) error {
			d, err := fleet.ReadDraft(file)
			if err != nil {
				return err
			}
			op, err := a.open(ctx)
			if err != nil {
				return err
			}
			op.Strand = *strand
			p, err := op.Prepare(ctx, d)
			if err != nil {
				return err
			}
			program.PrintLines(fleet.Describe(d.Document))
			for _, r := range p.Anew {
				by := "-"
				if a := r.Pointer.Payload.Audit; len(a) > 0 {
					by = a[0].Actor
				}
				program.Printf("to sign again: %s %s on %s, promoted at %s by %s\n", r.Pointer.Component,
					cmp.Or(string(r.Pointer.Payload.Current.Version), "-"), r.Pointer.Channel,
					r.Pointer.PromotedAt.Format(time.RFC3339),
					by)
				if len(r.New) > 0 {
					program.Printf("  NEW to this machine: %s\n", r.New)
				}
			}
			if p.Boxes > 0 {
				program.Printf("to sign again: the list of %d accepted boxes\n", p.Boxes)
			}
			for _, label := range p.Strange {
				program.Printf("  %s was accepted on another machine, or its keys have changed. If you don't know it: sluice "+
					"forget %[1]s\n",
					label)
			}
			if warning := fleet.NoSpare(d.Document); warning != "" {
				program.Printf("%s\n", warning)
			}
			for _, line := range p.Skipped {
				program.Printf("not signed again, so boxes will not accept it: %s\n", line)
			}
			if err := confirm(ctx, a.yes, fmt.Sprintf("publish trust document %d in %s?", p.Set.Number, op.Store)); err != nil {
				return err
			}
			if err := p.Publish(ctx); err != nil {
				return err
			}
			program.Printf("Trust document %d is published. Pointers signed again: %d.\n", p.Set.Number, len(p.Anew))
			return nil
		})}
}
