package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	neturl "net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"
	"golang.org/x/term"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/proxy"
	"sluice/internal/token"
	"sluice/internal/ui/screen"
)

// remotely are the verbs that a console runs for others, and the role that it takes at least. What decides about keys
// is done where the keys are: those verbs, and any that nobody has thought of, are not for others.
var remotely = map[string]contract.Role{
	"status": contract.RoleViewer, "why": contract.RoleViewer, "history": contract.RoleViewer,
	"trust show": contract.RoleViewer,
	"update":     contract.RoleBuild,
	"rollback":   contract.RoleOwner, "set": contract.RoleOwner, "refresh": contract.RoleOwner,
	"trust accept": contract.RoleOwner, "token": contract.RoleOwner, "forget": contract.RoleOwner,
}

// through lets the verbs below c work through a console, on both of its sides.
func through(c *ffcli.Command, path string) *ffcli.Command {
	for _, s := range c.Subcommands {
		through(s, strings.TrimSpace(path+" "+s.Name))
	}
	local := c.Exec
	if local == nil {
		return c
	}
	c.Exec = func(ctx context.Context, operands []string) error {
		if who, served, asks, err := consoleapi.Served(); err != nil || served {
			if err == nil {
				err = may(who, path, c.FlagSet, operands)
			}
			if err != nil || asks {
				return err
			}
			if text := ends(who, time.Now()); text != "" && os.Getenv(screen.MarkupEnv) == "" { // a page is for several people
				tell(text)
			}
			return local(ctx, operands)
		}
		which, url := c.FlagSet.Lookup("deployment"), c.FlagSet.Lookup("store")
		if which == nil || url == nil || slices.Contains([]string{"init", "join"}, path) {
			return local(ctx, operands)
		}
		seat, err := fleet.FindSeat(which.Value.String(), url.Value.String())
		switch {
		case err != nil:
			return err
		case seat == nil:
			return local(ctx, operands)
		case remotely[path] == "":
			return outcome.Guide("%s has the keys of deployment %q: run 'sluice %s' on that machine, as the console's user",
				seat.URL, seat.Name, path)
		}
		return elsewhere(ctx, seat, path, c.FlagSet, operands)
	}
	return c
}

// ends tells somebody whose token ends soon. Otherwise he would notice when he has to halt a bad release.
func ends(who contract.Token, now time.Time) string {
	if who.Until.Sub(now) > fleet.ExpiryWarning {
		return ""
	}
	return fmt.Sprintf("Your token ends %s. Get a new one from another owner, or on the console's machine, and run "+
		"'sluice join %s'", screen.When(who.Until.Time, now), consoleapi.Address())
}

// harmless are the kinds of values that others may give. Files, URLs and commands are the console's own, and so is
// whatever nobody has thought of.
var harmless = []string{"", "name", "channel", "version", "duration", "time", "int", "N", "role", "COMPONENT@CHANNEL"}

// owners are the flags that a build server may not give: they count for longer than its promote, or undo what guards
// it.
var owners = []string{"expires", "replace", "strand"}

// may returns an error if somebody may not run a verb on this remote.
func may(who contract.Token, path string, set *flag.FlagSet, operands []string) error {
	deny := func(format string, args ...any) error {
		return &outcome.StatusError{Status: consoleapi.Denied, Text: fmt.Sprintf(format, args...)}
	}
	least := remotely[path]
	if path == "set" && len(operands) == 0 && looks(set) {
		least = contract.RoleViewer
	}
	page := os.Getenv(screen.MarkupEnv) != ""
	if page && least != contract.RoleViewer {
		return deny("'sluice %s' is no page to look at", path)
	}
	if least == "" || !who.Role.Includes(least) {
		return deny("%s is %s here, and may not run 'sluice %s'", who.Label, who.Role, path)
	}
	var err error
	if path == "trust show" && len(operands) > 0 {
		return deny("files are those of the console: 'sluice trust show' shows what counts there")
	}
	set.Visit(func(f *flag.Flag) {
		kind := program.Kind(f)
		allowed := slices.Contains(harmless, kind) || kind == "bundle" && uploaded(f.Value.String())
		if page && f.Name == "watch" {
			err = deny("a page looks again by itself")
		}
		if who.Role == contract.RoleBuild && slices.Contains(owners, f.Name) {
			err = deny("-%s is for owners", f.Name)
		}
		if f.Name == "deployment" {
			allowed = f.Value.String() == os.Getenv("SLUICE_DEPLOYMENT")
		}
		switch {
		case !allowed && kind == "bundle": // which somebody has typed in his browser
			err = deny("-%s is a file of the console here. To send one, choose it under 'Promote a release'", f.Name)
		case !allowed:
			err = deny("-%s is decided on the console", f.Name)
		}
	})
	if err != nil || who.Role != contract.RoleBuild || least == contract.RoleViewer || len(who.Only) == 0 {
		return err
	}
	channel := contract.Channel(program.Text(set.Lookup("channel")))
	if len(operands) == 0 && program.Text(set.Lookup("file")) != "" &&
		slices.ContainsFunc(who.Only, func(t contract.Target) bool { return t.Channel == channel }) {
		return nil // the bundle names its component, and fleet.Operator looks at that
	}
	if len(operands) == 1 &&
		slices.Contains(who.Only, contract.Target{Component: contract.Component(operands[0]), Channel: channel}) {
		return nil
	}
	return deny("%s may promote %s, and nothing else: name it, as in 'sluice update %s -channel %s'", who.Label,
		strings.Trim(fmt.Sprint(who.Only), "[]"), who.Only[0].Component, who.Only[0].Channel)
}

// looks reports whether the flags of set, without operands, let it only print.
func looks(set *flag.FlagSet) bool {
	only := true
	set.Visit(func(f *flag.Flag) {
		only = only && slices.Contains([]string{"channel", "box", "json", "deployment"}, f.Name)
	})
	return only
}

// offers returns the commands that whoever looks through a console may run.
func offers(t contract.Target, all ...screen.Do) (out []screen.Do) {
	who, served, _, err := consoleapi.Served()
	for _, do := range all {
		least := cmp.Or(remotely[do.Args[0]], remotely[strings.Join(do.Args, " ")])
		if err == nil && served && least != "" && who.Role.Includes(least) &&
			(least == contract.RoleOwner || len(who.Only) == 0 || slices.Contains(who.Only, t)) {
			out = append(out, do)
		}
	}
	return out
}

// uploaded reports whether all files of a flag are in the folder of this job, where the console puts what was uploaded.
func uploaded(files string) bool {
	for file := range strings.SplitSeq(files, ",") {
		if st, err := os.Lstat(file); err != nil || !st.Mode().IsRegular() || filepath.Base(file) != file {
			return false
		}
	}
	return true
}

// elsewhere runs this very command on a remote.
func elsewhere(ctx context.Context, seat *fleet.Seat, path string, set *flag.FlagSet, operands []string) error {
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
	var in io.Reader = os.Stdin
	if o.Terminal[0] { // the other side has the terminal: it shows what is typed, and understands ^C
		was, err := term.MakeRaw(int(os.Stdin.Fd()))
		if err != nil {
			return 0, err
		}
		defer func() { _ = term.Restore(int(os.Stdin.Fd()), was) }()
	} else if secret := set.Lookup("secret"); secret == nil || secret.Value.String() != "true" {
		in = nil // it may be the list that a script reads in a loop around this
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
			case program.Kind(f) == "bundle":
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

// maxToken is more than a token has, in bytes.
const maxToken = 100

// seatAt returns the seat at the console that somebody has named. He may have copied the address of any of its pages.
func seatAt(address, name string) (fleet.Seat, error) {
	url, err := neturl.Parse(address)
	if err != nil || url.Scheme != "https" || url.Host == "" {
		return fleet.Seat{}, outcome.Usage("the address of a console is like https://console.example.com/default")
	}
	there, _, _ := strings.Cut(strings.TrimLeft(url.Path, "/"), "/")
	there = cmp.Or(there, fleet.DefaultName)
	return fleet.Seat{Name: cmp.Or(name, there), URL: "https://" + url.Host + "/" + there}, nil
}

// unjoined says what may be wrong with how somebody has named a console.
func unjoined(err error, seat fleet.Seat) error {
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

// joinConsole makes this machine work with a deployment that a console holds.
func joinConsole(ctx context.Context, address, name, tokenFile, caFile string) error {
	seat, err := seatAt(address, name)
	if err != nil {
		return err
	}
	if _, err := seat.Place(); err != nil { // before anybody looks for his token
		return err
	}
	var ca []byte
	if caFile != "" {
		if ca, err = os.ReadFile(caFile); err != nil {
			return outcome.Config("-ca: %w", err)
		}
	}
	var given []byte
	if tokenFile != "" {
		given, err = os.ReadFile(tokenFile)
	} else {
		given, err = typed(ctx, "Your token", maxToken)
	}
	if err != nil {
		return err
	}
	seat.Token, seat.CA = strings.TrimSpace(string(given)), ca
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
	program.Printf("You work with %s now, as %s. You are %s there, until %s.\n", seat.URL, who.Label, who.Role,
		who.Until.Format("2006-01-02"))
	return nil
}
