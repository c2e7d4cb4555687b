package main

// This file has the flags and the help of the verbs for a box, which every system shows. box_linux.go does their work.

import (
	"context"
	"flag"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/config"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
)

// A localBox is the machine that the command runs on. openBox returns it, on Linux.
type localBox interface {
	enroll(ctx context.Context, file string, options enrollOptions) error
	show(ctx context.Context, options showOptions) error
	sync(ctx context.Context, operands []string) error
	hold(ctx context.Context, operands []string, length time.Duration) error
	resume(ctx context.Context, operands []string) error
	leave(ctx context.Context, options leaveOptions) error
}

// onBox makes the Exec of a verb that works on a box. bind returns what the verb does with it.
func onBox(verb string, root *layout.Root, bind func(localBox) verbFunc) verbFunc {
	return func(ctx context.Context, operands []string) error {
		b, err := openBox(verb, *root, operands)
		if err != nil {
			return err
		}
		return bind(b)(ctx, operands)
	}
}

func boxFlags(verb string) (*flag.FlagSet, *layout.Root) {
	set, root := flag.NewFlagSet("sluice "+verb, flag.ContinueOnError), new(layout.Root)
	set.TextVar(root, "root", layout.Root("/"), "work on the tree below this `folder`")
	return set, root
}

type enrollOptions struct {
	label, channel string
	identityFiles  map[string]*string // by their names in /etc/sluice/identity; "" if not given
}

func enrollBox() *ffcli.Command {
	set, root := boxFlags("enroll")
	var options enrollOptions
	set.StringVar(&options.label, "label", "",
		"`name` of this box; default: the one it has, the deployment's, or the host's name")
	set.StringVar(&options.channel, "channel", "",
		"`name` of the channel of component box: the kind of this box; default: the one it has, or the deployment's")
	options.identityFiles = map[string]*string{
		store.S3File: set.String("s3-credentials", "",
			"`file` with S3 credentials, in the form of AWS's shared credentials file"),
		store.TokenFile: set.String("token-file", "", "`file` with the token that proves this box to a door"),
		store.ClientCertFile: set.String("client-cert", "",
			"`file` with the certificate that proves this box to a door, PEM"),
		store.ClientKeyFile: set.String("client-key", "", "`file` with the certificate's key, PEM"),
		store.CAFile: set.String("ca", "",
			"`file` with the authority that signed the store's certificate, if the system does not trust it, PEM"),
	}
	return &ffcli.Command{Name: "enroll", ShortHelp: "make this machine a box",
		ShortUsage: "sluice enroll [FILE] [-label NAME]\nsluice invite BOX | ssh root@BOX sluice enroll", FlagSet: set,
		LongHelp: "FILE has an invitation, or is the deployment file. Without it, enroll asks for the invitation, or reads " +
			"standard input. Installs the component sluice, and what is promoted for boxes of this kind (-channel). Run it " +
			"again to add what is missing; with the deployment file, also to give the box another store, name, kind or " +
			"token. The files that prove who this box is are kept in /etc/sluice/identity, and so are HTTPS_PROXY, " +
			"HTTP_PROXY and NO_PROXY.",
		Exec: onBox("enroll", root, func(b localBox) verbFunc {
			return func(ctx context.Context, operands []string) error {
				if len(operands) == 0 {
					return b.enroll(ctx, "", options)
				}
				return program.Operand(giveEntry, func(ctx context.Context, file string) error {
					return b.enroll(ctx, file, options)
				})(ctx, operands)
			}
		})}
}

const giveEntry = "give one invitation, or the deployment file: sluice enroll FILE"

type showOptions struct {
	json, nodes, watch bool
	metrics            string
}

func box() *ffcli.Command {
	set, root := boxFlags("box")
	var options showOptions
	set.BoolVar(&options.json, "json", false, "print JSON")
	set.BoolVar(&options.nodes, "nodes", false, "show all that the good builds want true on this box, and how it is now")
	set.BoolVar(&options.watch, "watch", false, "with -nodes: update the table every two seconds, until you stop it")
	set.StringVar(&options.metrics, "metrics", "",
		"write metrics to this `file`, for the textfile collector of node_exporter")
	return &ffcli.Command{Name: "box", ShortHelp: "show what this box runs, and what its owner should do",
		ShortUsage: "sluice box [-json] [-nodes [-watch]] [-metrics FILE]", FlagSet: set,
		Exec: onBox("box", root, func(b localBox) verbFunc {
			return program.Alone(func(ctx context.Context) error { return b.show(ctx, options) })
		})}
}

func syncBox() *ffcli.Command {
	set, root := boxFlags("sync")
	return &ffcli.Command{Name: "sync", ShortHelp: "look for news and install what is ready, now",
		ShortUsage: "sluice sync [COMPONENT]", FlagSet: set,
		LongHelp: "Installs what is ready, whatever the box's window (SLUICE_WINDOW), and looks for news at once. With\n" +
			"COMPONENT it does this for one component, and undoes what was changed of it on this box: it makes all that\n" +
			"the good build made again: files, accounts, folders, what is enabled and what runs. What was edited is kept\n" +
			"beside, as .NAME.sluice-drift. It restarts only what does not run, or reads what was missing.\n" +
			"It does nothing to what is held: run 'sluice resume' first.",
		Exec: onBox("sync", root, func(b localBox) verbFunc { return b.sync })}
}

func hold() *ffcli.Command {
	set, root := boxFlags("hold")
	var length time.Duration
	config.DurationFlag(set, &length, "for", 0, "end the hold after this `time`, such as 7d; without it, only resume does")
	program.IgnoreVariable(set, "for")
	return &ffcli.Command{Name: "hold", ShortHelp: "stop updates and repairs on this box, or of one component",
		ShortUsage: "sluice hold [COMPONENT] [-for 7d]", FlagSet: set,
		Exec: onBox("hold", root, func(b localBox) verbFunc {
			return func(ctx context.Context, operands []string) error {
				if program.Typed(set, "for") && length <= 0 {
					return outcome.Usage("-for must be more than 0. Leave it out to hold until 'sluice resume'")
				}
				return b.hold(ctx, operands, length)
			}
		})}
}

func resume() *ffcli.Command {
	set, root := boxFlags("resume")
	return &ffcli.Command{Name: "resume", ShortHelp: "allow them again",
		ShortUsage: "sluice resume [COMPONENT]", FlagSet: set,
		Exec: onBox("resume", root, func(b localBox) verbFunc { return b.resume })}
}

type leaveOptions struct{ yes, purge bool }

func leave() *ffcli.Command {
	set, root := boxFlags("leave")
	var options leaveOptions
	set.BoolVar(&options.yes, "yes", false, "don't ask")
	set.BoolVar(&options.purge, "purge", false,
		"also remove the data of the services: the folders that their units declare with "+
			"StateDirectory=, CacheDirectory=, LogsDirectory= and ConfigurationDirectory=")
	return &ffcli.Command{Name: "leave", ShortHelp: "take this box out of its deployment",
		ShortUsage: "sluice leave [-purge] [-yes]", FlagSet: set,
		LongHelp: "Stops and removes every component, and then Sluice itself: its programs, records, configuration and\n" +
			"keys. The data of the services stays, unless you say -purge. Accounts always stay: files elsewhere may\n" +
			"belong to them. If it is interrupted, run it again. Afterwards, the box can be enrolled again.",
		Exec: onBox("leave", root, func(b localBox) verbFunc {
			return program.Alone(func(ctx context.Context) error { return b.leave(ctx, options) })
		})}
}
