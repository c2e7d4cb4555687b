// Package program is what every main shares: flags, logging, progress, exit
// status. Only it prints and exits.
package program

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/peterbourgon/ff/v3"
	"github.com/peterbourgon/ff/v3/ffcli"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/leak"
	"sluice/internal/outcome"
)

// Version is set by the linker when a release is built (Makefile).
var Version = "0.0.0-dev"

// Date is when a release was built, in seconds since 1970; set when it is.
var Date = ""

// Built returns Date. A clock that shows an earlier time is wrong. For a build without
// a date it is 1970.
func Built() time.Time {
	s, _ := strconv.ParseInt(Date, 10, 64)
	return time.Unix(s, 0)
}

// Common are the flags that all programs of a box have.
type Common struct {
	root      layout.Root
	Component string
}

// Flags returns the flag set of a command, with the common flags.
func Flags(command string) (*flag.FlagSet, *Common) {
	fs, c := flag.NewFlagSet(command, flag.ContinueOnError), &Common{}
	fs.TextVar(&c.root, "root", layout.Root("/"),
		"work on the tree below this `folder`; the service manager is only used for /")
	fs.StringVar(&c.Component, "component", "", "`name` of the component to work on")
	return fs, c
}

// RunBy returns an error if this is not the user that a program belongs to. Others don't accept
// the files of another user; and what this user has left could lead root astray.
func (c *Common) RunBy(user string) error {
	if uid, err := c.Root().UID(user); err != nil || uid != os.Geteuid() {
		return outcome.Config("run this as user %s: runuser -u %s -- …. With -root DIR it works on another tree", user, user)
	}
	return nil
}

// Root returns the tree to work on.
func (c *Common) Root() layout.Root { return c.root }

// Name returns the component to work on.
func (c *Common) Name() (contract.Component, error) {
	if c.Component == "" {
		return "", outcome.Usage("no component given: use -component NAME")
	}
	name, err := contract.Parse[contract.Component](c.Component)
	if err != nil {
		return "", &outcome.UsageError{Err: err}
	}
	return name, nil
}

// Later is what a program does beside what somebody waits for. Main ends once it is done.
var Later sync.WaitGroup

// Main runs a command tree and exits. ctx ends at SIGTERM and SIGINT.
func Main(root *ffcli.Command) {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT)
	err := Run(ctx, root, os.Args[1:], os.Stdout)
	if ctx.Err() != nil && term.IsTerminal(int(os.Stderr.Fd())) {
		Eprintf("\n") // the terminal has shown ^C
	}
	stop()
	clearStatus()
	if err == nil && lost != nil { // somebody may have no other copy, say of a token
		err = fmt.Errorf("what this printed is lost: %w", lost)
	}
	if errors.Is(err, flag.ErrHelp) {
		os.Exit(outcome.ExitDone)
	}
	if err != nil {
		Report(root.Name, err)
	}
	Later.Wait()
	os.Exit(outcome.Exit(err))
}

// Run parses args and runs the command that they name. Flags may stand before or after
// operands; -- ends them. -help writes to out and returns flag.ErrHelp.
func Run(ctx context.Context, root *ffcli.Command, args []string, out io.Writer) error {
	found := leak.Find(args, os.Environ())
	given.Store(&found)
	return withoutSecrets(run(ctx, root, args, out))
}

func run(ctx context.Context, root *ffcli.Command, args []string, out io.Writer) error {
	var help string
	known := map[string]bool{}
	prepare(root, &help, known)
	if err := checkEnvironment(known); err != nil {
		return err
	}
	if len(args) > 0 && strings.TrimLeft(args[0], "-") == "version" {
		if len(args) > 1 {
			return outcome.Usage("'%s version' takes nothing more", root.Name)
		}
		Fprintf(out, "%s\n", about(root.Name))
		return nil
	}
	if len(args) > 0 && args[0] == "completion" { // no verb of its own: only `make install` runs it
		return complete(out, root, strings.Join(args[1:], " "))
	}
	if len(args) > 0 && args[0] == "help" { // `sluice help update` is `sluice update -help`
		args = slices.DeleteFunc(append(slices.Clone(args[1:]), "-help"), func(word string) bool {
			return word == "help" || word == "version" || word == "completion" // which are told of there
		})
	}
	typed := typedFlags{}
	args, err := arrange(root, args, typed)
	if err != nil {
		return err
	}
	var bad unfit
	if !slices.ContainsFunc(args, asksHelp) { // which names the types of flags
		bad.watch(root, typed)
	}
	err = root.Parse(args)
	var none ffcli.NoExecError
	switch {
	case bad.err != nil:
		return bad.usage(err)
	case errors.Is(err, flag.ErrHelp):
		_, err := io.WriteString(out, help)
		return cmp.Or(err, flag.ErrHelp)
	case errors.As(err, &none):
		return outcome.Usage("no command given. See '%s'.", helpOf(none.Command))
	case err != nil:
		return &outcome.UsageError{Err: err}
	}
	return root.Run(ctx)
}

// about says which build of a program this is.
func about(name string) string {
	if Date == "" {
		return name + " " + Version
	}
	return fmt.Sprintf("%s %s (%s)", name, Version, Built().UTC().Format(time.DateOnly))
}

// prepare sets up a command tree: errors are returned and not printed, the help text
// goes to help, environment variables set flags, and the names of all flags go to
// known.
func prepare(c *ffcli.Command, help *string, known map[string]bool) {
	if c.FlagSet == nil {
		c.FlagSet = flag.NewFlagSet(c.Name, flag.ContinueOnError)
	}
	for _, s := range c.Subcommands {
		if s.FlagSet == nil {
			s.FlagSet = flag.NewFlagSet(c.FlagSet.Name()+" "+s.Name, flag.ContinueOnError)
		}
	}
	c.FlagSet.SetOutput(io.Discard)
	c.FlagSet.VisitAll(func(f *flag.Flag) { known[f.Name] = true })
	c.Options = append(c.Options, ff.WithEnvVarPrefix(config.EnvPrefix))
	if do := c.Exec; do != nil {
		c.Exec = func(ctx context.Context, args []string) error { return pointed(do(ctx, args), c) }
	}
	text := c.UsageFunc
	if text == nil {
		text = usage
	}
	c.UsageFunc = func(c *ffcli.Command) string {
		*help = text(c)
		return ""
	}
	for _, s := range c.Subcommands {
		prepare(s, help, known)
	}
}

// arrange moves flags in front of operands, because the flag package stops at the first
// operand: `update edge -channel canary` would silently promote to the wrong channel.
// The names of subcommands stay where they are. It notes in typed which flags it has seen.
func arrange(c *ffcli.Command, args []string, typed typedFlags) ([]string, error) {
	var flags, operands []string
	for i := 0; i < len(args); i++ {
		a := args[i]
		if a == "--" {
			operands = append(operands, args[i+1:]...)
			break
		}
		if len(a) < 2 || a[0] != '-' {
			if len(operands) == 0 {
				for _, s := range c.Subcommands {
					if s.Name == a {
						rest, err := arrange(s, args[i+1:], typed)
						return append(append(flags, a), rest...), err
					}
				}
				names := []string{"help", "version"}
				for _, s := range visibleVerbs(c) {
					names = append(names, s.Name)
				}
				meant := strings.Split(elsewhere[a], "|")
				if verb, _, _ := strings.Cut(meant[0], " "); c.Exec == nil && slices.Contains(names, verb) {
					return nil, outcome.Usage(`there is no command %q: here it is "%s". See '%s'`, a, strings.Join(meant, `" or "`),
						helpOf(c)+" "+verb)
				}
				if c.Exec == nil {
					return nil, outcome.Unknown("command", a, names, helpOf(c))
				}
			}
			operands = append(operands, a)
			continue
		}
		name, _, valued := strings.Cut(strings.TrimLeft(a, "-"), "=")
		flags = append(flags, a)
		if asksHelp(a) {
			return append(flags, operands...), nil
		}
		f := c.FlagSet.Lookup(name)
		if f == nil {
			var names []string
			for _, f := range visibleFlags(c) {
				names = append(names, "-"+f.Name)
			}
			return nil, outcome.Unknown("flag", "-"+name, names, helpOf(c))
		}
		typed[f] = true
		if valued || isSwitch(f.Value) {
			continue
		}
		if i++; i == len(args) {
			return nil, outcome.Usage("flag -%s needs a value. See '%s'", name, helpOf(c))
		}
		flags = append(flags, args[i])
	}
	if len(operands) > 0 {
		flags = append(flags, "--")
	}
	return append(flags, operands...), nil
}

// elsewhere has the words of other tools for verbs. If it depends on what is meant, there are several.
var elsewhere = map[string]string{"promote": "update", "upgrade": "update", "deploy": "update", "release": "update",
	"push": "update", "undo": "rollback", "revert": "rollback", "build": "bundle", "pack": "bundle", "list": "status",
	"ls": "status", "ps": "status", "boxes": "status", "logs": "why", "explain": "why", "describe": "why",
	"audit": "history", "log": "history", "config": "set", "unhold": "resume", "remove": goes,
	"delete": goes, "rm": goes, "uninstall": goes, "register": "enroll", "install": "enroll"}

const goes = "set COMPONENT=|forget LABEL"

func asksHelp(arg string) bool {
	return slices.Contains([]string{"-h", "--h", "-help", "--help"}, arg)
}

// pointed adds to an error about the command line where to read on, unless it names a command already.
func pointed(err error, c *ffcli.Command) error {
	var wrong *outcome.UsageError
	var guided *outcome.Guidance
	if !errors.As(err, &wrong) || errors.As(err, &guided) {
		return err
	}
	return &outcome.Guidance{Err: fmt.Errorf("%w%s See '%s'", err, fullStop(err.Error()), helpOf(c))}
}

// fullStop returns what a sentence needs at its end.
func fullStop(sentence string) string {
	if strings.HasSuffix(sentence, "?") {
		return ""
	}
	return "."
}

// helpOf returns the command that explains c: `sluice help trust add`.
func helpOf(c *ffcli.Command) string {
	program, verb, _ := strings.Cut(c.FlagSet.Name(), " ")
	return strings.TrimSpace(program + " help " + verb)
}

// Alone makes the Exec of a command that takes no operands. One that is left over is a
// mistake, which the user must hear of.
func Alone(do func(context.Context) error) func(context.Context, []string) error {
	return func(ctx context.Context, args []string) error {
		if len(args) > 0 {
			return outcome.Usage("unexpected argument %q", args[0])
		}
		return do(ctx)
	}
}

// Operand makes the Exec of a command that takes one operand. usage says which, and shows the command.
func Operand(usage string, do func(ctx context.Context, operand string) error) func(context.Context, []string) error {
	return func(ctx context.Context, args []string) error {
		if len(args) != 1 {
			return outcome.Guide("%s", usage)
		}
		return do(ctx, args[0])
	}
}

// keys are the settings of box.conf and of the operator. Every program accepts them in
// its environment, even if it does not use them.
var keys = append([]string{"deployment", "label", "fleet", "channel", "rate", "poll", "min-soak", "window", "log-lines",
	"debug"},
	config.OperatorKeys...)

// checkEnvironment refuses SLUICE_ variables that no program reads: one may be a
// misspelt restriction.
func checkEnvironment(known map[string]bool) error {
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		stem, ours := strings.CutPrefix(name, config.EnvPrefix+"_")
		key := strings.ToLower(strings.ReplaceAll(stem, "_", "-"))
		if ours && !known[key] && !slices.Contains(keys, key) {
			all := append(slices.Sorted(maps.Keys(known)), keys...)
			return outcome.Config("in the environment: %w", config.Unknown(name, all))
		}
	}
	return nil
}
