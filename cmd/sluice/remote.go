package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/term"

	"sluice/internal/consoleapi"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

// This file is the side of the command that a user of a console runs.

// forwarded runs a verb on the console that has the deployment, if one does.
func (c command) forwarded(local verbFunc) verbFunc {
	which, url := c.set.Lookup("deployment"), c.set.Lookup("store")
	if which == nil || url == nil || c.path == "init" || c.path == "join" {
		return local
	}
	return func(ctx context.Context, operands []string) error {
		if _, remote := caller(); remote {
			return local(ctx, operands)
		}
		console, err := profile.FindConsole(which.Value.String(), url.Value.String())
		switch _, served := verb.Policies[c.path]; {
		case err != nil:
			return err
		case console == nil:
			return local(ctx, operands)
		case !served:
			return outcome.Guide("%s has the keys of deployment %q: run 'sluice %s' on that machine, as the console's user",
				console.URL, console.Name, c.path)
		}
		return elsewhere(ctx, console, c.path, c.set, operands)
	}
}

// elsewhere runs this very command on a console.
func elsewhere(ctx context.Context, seat *profile.Console, path string, set *flag.FlagSet, operands []string) error {
	client, err := consoleapi.NewClient(seat.URL, seat.Token, seat.CA)
	if err != nil {
		return err
	}
	args, files := ordered(path, set, operands)
	o := consoleapi.Order{Args: args, Plain: os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb"}
	for i, f := range []*os.File{os.Stdin, os.Stdout, os.Stderr} {
		o.Terminal[i] = term.IsTerminal(int(f.Fd()))
		if w, h, err := term.GetSize(int(f.Fd())); err == nil {
			o.Columns, o.Rows = uint16(w), uint16(h)
		}
	}
	var status int
	if err = upload(ctx, client, o, files); err == nil {
		status, err = attached(ctx, client, o, set)
	}
	var refused *consoleapi.Refused
	if errors.As(err, &refused) && refused.Status > 0 {
		text := "sluice: " + strings.TrimPrefix(strings.TrimSpace(refused.Text), "sluice: ") // often the command's own words
		if refused.HTTP == http.StatusUnauthorized {
			text += fmt.Sprintf(". Get another one from an owner, and run 'sluice join %s'", seat.URL)
		}
		program.Eprintf("%s\n", text)
		status, err = refused.Status, nil
	}
	if err == nil && status != 0 {
		err = &outcome.StatusError{Status: status}
	}
	return err
}

// attached runs an order with the standard input and output of this command.
func attached(ctx context.Context, client *consoleapi.Client, o consoleapi.Order, set *flag.FlagSet) (int, error) {
	var in io.Reader   // none, unless it is needed: it may be the list that a script reads in a loop around this
	if o.Terminal[0] { // the other side has the terminal: it shows what is typed, and understands ^C
		in = os.Stdin
		was, err := term.MakeRaw(int(os.Stdin.Fd()))
		if err != nil {
			return 0, err
		}
		defer func() { _ = term.Restore(int(os.Stdin.Fd()), was) }()
	} else if secret := set.Lookup("secret"); secret != nil && secret.Value.String() == "true" {
		in = pipedInput()
	}
	status, err := client.Run(ctx, o, in, os.Stdout, os.Stderr)
	if err != nil && o.Terminal[consoleapi.Stderr] { // a question may stand there
		program.Eprintf("\r\n")
	}
	return status, err
}

// upload brings the files of an order to the console, by their place among its arguments. That may take long, so it
// first asks whether the console would run the order.
func upload(ctx context.Context, client *consoleapi.Client, o consoleapi.Order, files map[int]string) error {
	if len(files) == 0 {
		return nil
	}
	if err := client.May(ctx, o); err != nil {
		return err
	}
	for _, i := range slices.Sorted(maps.Keys(files)) {
		file := files[i]
		told, end := progress("uploading " + filepath.Base(file))
		arg, err := client.Upload(ctx, file, told)
		end()
		if err != nil {
			return err
		}
		o.Args[i] = arg
	}
	return nil
}

// ordered returns a command line as the console gets it, with the flags that come from this machine's environment, and
// without the name that the deployment has here. files are the bundles to upload, by their place.
func ordered(path string, set *flag.FlagSet, operands []string) (out []string, files map[int]string) {
	out, files = strings.Fields(path), map[int]string{}
	set.Visit(func(f *flag.Flag) {
		for _, value := range program.Given(f) {
			switch {
			case f.Name == "deployment":
			case f.Name == verb.Policies[path].Upload:
				out = append(out, "-"+f.Name, consoleapi.Upload("", value))
				files[len(out)-1] = value
			default:
				out = append(out, "-"+f.Name+"="+value)
			}
		}
	})
	if len(operands) > 0 {
		out = append(out, "--")
	}
	return append(out, operands...), files
}
