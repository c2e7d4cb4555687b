package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"sluice/internal/box/enroll"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/invitation"
	"sluice/internal/migrate"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
	"sluice/internal/program"
	"sluice/internal/systemd"
)

func (b linuxBox) enroll(ctx context.Context, file string, options enrollOptions) error {
	d, ticket, err := readEntry(ctx, file)
	if err != nil {
		return err
	}
	if ticket != nil && (migrate.IsOldBox(b.root) || migrate.Converting(b.root)) {
		return outcome.Config("this machine is enrolled already, as a box of the first format. To convert it, give the " +
			"deployment file of 'sluice migrate'")
	}
	given := map[string]string{}
	for name, file := range options.identityFiles {
		if *file != "" && !userfile.Exists(*file) {
			return outcome.Usage("there is no file %q, which is to prove who this box is", *file)
		}
		if *file != "" {
			given[name] = *file
		}
	}
	manager := systemd.Of(b.root)
	defer manager.Close()
	e := &enroll.Enroller{Root: b.root, Disk: &durable.Disk{}, Manager: manager, Deployment: d, Ticket: ticket,
		Label: options.label, Channel: options.channel, Prove: given, Log: program.Log, Steps: program.Warnings,
		Status: program.Status}
	// A connection that breaks must not kill the run: it could not put the box back.
	signal.Ignore(unix.SIGPIPE)
	ctx, stop := signal.NotifyContext(ctx, unix.SIGHUP)
	defer stop()
	if err = migrate.ConvertBox(ctx, e); err == nil {
		err = e.Run(ctx)
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("stopped before it had ended: run it again: %w", err)
	} else if err != nil {
		return err
	}
	program.Printf("This box is enrolled. See what it does with: sluice box\n")
	if ticket != nil {
		return nil
	}
	h, err := profile.HomeWith("", d.Enrolment)
	at, _ := filepath.Abs(file)
	if file != "-" && file != "" && (err != nil || h.File() != at) { // an operator needs his own
		program.Printf("It needs %s only to be enrolled again. The file is a secret: if it is a copy, remove it.\n", file)
	}
	return nil
}

// readEntry reads what lets a machine in: an invitation, or else the deployment file. file is "-" for standard input,
// and "" for that or a question.
func readEntry(ctx context.Context, file string) (contract.Deployment, *invitation.Ticket, error) {
	name, data, err := readEntryText(ctx, file)
	if err != nil {
		return contract.Deployment{}, nil, err
	}
	text := plaintext.Clean(data)
	ticket, err := invitation.Parse(string(text))
	switch {
	case err == nil:
		return contract.Deployment{}, &ticket, nil
	case file == "" && len(bytes.TrimSpace(text)) == 0:
		return contract.Deployment{}, nil, outcome.Guide("%s", giveEntry)
	case len(bytes.TrimSpace(text)) == 0:
		return contract.Deployment{}, nil, outcome.Config("%s is empty: it must have an invitation, or the deployment file",
			name)
	case errors.Is(err, invitation.ErrNoTicket) && (file != "" || bytes.HasPrefix(bytes.TrimSpace(text), []byte("{"))):
		d, err := profile.DecodeDeployment(name, data)
		return d, nil, err
	}
	return contract.Deployment{}, nil, outcome.Config("%w", err)
}

func readEntryText(ctx context.Context, file string) (name string, data []byte, err error) {
	switch {
	case strings.HasPrefix(file, invitation.Prefix) && !userfile.Exists(file):
		return "", nil, outcome.Usage("an invitation is no argument: all users of this machine could see it there. Run " +
			"'sluice enroll', and paste it")
	case file == "" && term.IsTerminal(int(os.Stdin.Fd())):
		data, err = readSecret(ctx, "Paste the invitation", invitation.MaxText)
		return "what was pasted", data, err
	case file == "" || file == "-":
		if data, err = io.ReadAll(io.LimitReader(os.Stdin, contract.MaxEnvelope+1)); err != nil {
			err = outcome.Config("reading standard input: %w", err)
		}
		return "standard input", data, err
	}
	data, err = userfile.Read(file, contract.MaxEnvelope,
		"'sluice invite' prints an invitation, and 'sluice init -o FILE' writes the deployment file: ask the operator")
	return file, data, err
}
