package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	neturl "net/url"
	"path"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/userfile"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
	"sluice/internal/program"
	"sluice/internal/proxy"
	"sluice/internal/store"
	"sluice/internal/token"
)

// joinFlags are those of `sluice join`.
type joinFlags struct {
	*access
	output
	keyFile, tokenFile, caFile string
}

func join() *ffcli.Command {
	f := &joinFlags{access: newAccess("join")}
	f.set.StringVar(&f.keyFile, "key", "", "`file` of your signing key, if you have one already")
	f.set.StringVar(&f.tokenFile, "token-file", "", "`file` with your token for a console; otherwise it asks")
	f.set.StringVar(&f.caFile, "ca", "", "`file` with the authority of the console's certificate, PEM")
	f.jsonFlag(f.set)
	run := func(ctx context.Context, operand string) error {
		if strings.Contains(operand, "://") {
			warnUnused(f.set, "with a console, which holds keys and store", "key", "store")
			return f.joinConsole(ctx, operand)
		}
		warnUnused(f.set, "without a console", "token-file", "ca")
		return f.joinByFile(ctx, operand)
	}
	return &ffcli.Command{Name: "join", ShortHelp: "work with a deployment that somebody else began",
		ShortUsage: "sluice join FILE [-store URL] [-key FILE]\n  sluice join https://console.example.com:8444/NAME",
		FlagSet:    f.set,
		LongHelp: "FILE is the deployment file. Get it from a colleague, and not from the store: whoever can write\n" +
			"there could give you their own keys to trust. A console holds keys and store for you: all you need is a token.",
		Exec: program.Operand("give one deployment file: sluice join FILE", run)}
}

func (f *joinFlags) joinByFile(ctx context.Context, file string) error {
	d, err := profile.ReadDeployment(file)
	var none *userfile.NoFile
	if errors.As(err, &none) {
		return fmt.Errorf("%w. The address of a console begins with https://", err)
	}
	if err != nil {
		return err
	}
	request := verb.Join{Deployment: d, Name: f.deployment, KeyFile: f.keyFile}
	if h, err := request.HomeWithOtherKey(); err != nil {
		return err
	} else if h != nil {
		return f.takeEnrolment(ctx, request, h)
	}
	if err := request.Check(); err != nil {
		return err
	}
	s, err := openStore(cmp.Or(f.store, d.Store))
	if err != nil {
		return err
	}
	joined, err := request.Commit(ctx, s)
	if err != nil {
		return err
	}
	f.say("You work with %s now. Your key is %s.\n", s, joined.KeyFile)
	f.sayLines(rotate.Describe(joined.Trust))
	if !joined.Trusted() {
		f.say("Your key, %s, is not trusted yet. Ask a colleague to add its .pub with 'sluice trust add'.\n", joined.KeyID)
	}
	if joined.Replaced {
		program.Eprintf("warning: %s.\n", profile.ErrEnrolmentReplaced)
	}
	return f.printJoined(s, joined)
}

// takeEnrolment is `sluice join` on a machine that has joined, with a file that has a new enrolment key.
func (f *joinFlags) takeEnrolment(ctx context.Context, request verb.Join, h *profile.Home) error {
	warnUnused(f.set, "on a machine that has joined", "key")
	s, err := openStore(f.storeURL(h))
	if err != nil {
		return err
	}
	joined, err := request.TakeEnrolment(ctx, h, s)
	if err != nil {
		return err
	}
	f.say("%s has the new enrolment key now.\n", h.File())
	return f.printJoined(s, joined)
}

func (f *joinFlags) printJoined(s store.Store, joined verb.JoinResult) error {
	return f.result(map[string]any{"schema": contract.One, "store": s.String(), "key_file": joined.KeyFile,
		"key_id": joined.KeyID, "trusted": joined.Trusted()})
}

// joinConsole makes this machine work with a deployment that a console holds.
func (f *joinFlags) joinConsole(ctx context.Context, address string) error {
	seat, err := consoleAt(address, f.deployment)
	if err != nil {
		return err
	}
	if _, err := seat.Place(); err != nil { // before anybody looks for their token
		return err
	}
	var ca []byte
	if f.caFile != "" {
		if ca, err = durable.ReadNamed(f.caFile, profile.MaxCA); err != nil {
			return outcome.Config("-ca: %w", err)
		}
	}
	var given []byte
	if f.tokenFile != "" {
		given, err = durable.ReadNamed(f.tokenFile, contract.MaxSecret)
	} else {
		given, err = readSecret(ctx, "Your token", maxToken)
	}
	if err != nil {
		return err
	}
	ca = plaintext.Clean(ca)
	seat.Token, seat.CA = strings.TrimSpace(string(plaintext.Clean(given))), ca
	if !token.Form(seat.Token) {
		return outcome.Guide("this is no token: give the line that 'sluice token NAME' has printed")
	}
	client, err := consoleapi.NewClient(seat.URL, seat.Token, ca)
	if err != nil {
		return err
	}
	who, err := client.Me(ctx)
	if err != nil && ctx.Err() == nil {
		err = unjoined(err, seat)
	}
	if err != nil {
		return err
	}
	if err := seat.Save(); err != nil {
		return err
	}
	f.say("You work with %s now, as %s. You are %s there, until %s.\n", seat.URL, who.Label, who.Role,
		who.Until.Format(time.DateOnly))
	return f.result(map[string]any{"schema": contract.One, "console": seat.URL, "user": who.Label, "role": who.Role,
		"until": who.Until})
}

// maxToken is more than a token has, in bytes.
const maxToken = 100

// consoleAt returns the console that somebody has named. They may have copied the address of any of its pages.
func consoleAt(address, name string) (profile.Console, error) {
	url, err := neturl.Parse(address)
	if err != nil || url.Scheme != "https" || url.Host == "" {
		return profile.Console{}, outcome.Usage("the address of a console is like https://console.example.com/default")
	}
	there, _, _ := strings.Cut(strings.TrimLeft(url.Path, "/"), "/")
	there = cmp.Or(there, profile.DefaultName)
	return profile.Console{Name: cmp.Or(name, there), URL: "https://" + url.Host + "/" + there}, nil
}

// unjoined says what may be wrong with how somebody has named a console.
func unjoined(err error, seat profile.Console) error {
	var authority x509.UnknownAuthorityError
	var refused *consoleapi.Refused
	var proxied *proxy.Error
	url, perr := neturl.Parse(seat.URL)
	switch {
	case errors.As(err, &authority):
		return fmt.Errorf("%w. If it is your own authority, give its certificate with -ca FILE", err)
	case errors.As(err, &refused) && refused.HTTP == http.StatusUnauthorized:
		return fmt.Errorf("%w. Is %q the name of the deployment there?", err, path.Base(seat.URL))
	case errors.As(err, &proxied) && proxied.Misconfigured: // no other port would help
	case perr == nil && url.Port() == "":
		return fmt.Errorf("%w. Without a proxy, a console has a port: try https://%s:8444%s", err, url.Host, url.Path)
	}
	return err
}
