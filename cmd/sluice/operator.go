package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding"
	"errors"
	"flag"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"sluice/internal/bundle"
	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/internal/ui/screen"
)

// A list is a flag that may be given more than once.
type list []string

func (l *list) String() string     { return strings.Join(*l, ",") }
func (l *list) Set(s string) error { *l = append(*l, s); return nil }

// A name is a flag that contract reads.
type name struct{ encoding.TextUnmarshaler }

func (name) String() string       { return "" } // the usage text tells the default
func (n name) Set(s string) error { return n.UnmarshalText([]byte(s)) }
func (n name) Text() string       { return reflect.ValueOf(n.TextUnmarshaler).Elem().String() }

// An access is how a verb gets at a deployment.
type access struct {
	set               *flag.FlagSet
	deployment, store string
	signs, yes        bool
	keys              list
}

func newAccess(verb string) *access {
	a := &access{set: flag.NewFlagSet("sluice "+verb, flag.ContinueOnError)}
	a.set.StringVar(&a.deployment, "deployment", "",
		"`name` of a deployment that this machine knows, or its deployment file. Some verbs take all")
	a.set.StringVar(&a.store, "store", "", "`URL` of the store; default: that of the deployment")
	return a
}

// newSigning is newAccess for a verb that signs.
func newSigning(verb string) *access {
	a := newAccess(verb)
	a.signs = true
	a.set.Var(&a.keys, "key", "`file` of a signing key; repeat it if more than one key must sign")
	return a
}

// asks adds the flag of a verb that asks before it changes anything.
func (a *access) asks() { a.set.BoolVar(&a.yes, "yes", false, "don't ask") }

// home finds the deployment, and sets the flags that it has settings for.
func (a *access) home(ctx context.Context) (*fleet.Home, error) {
	h, err := fleet.FindHome(a.deployment, a.store)
	if errors.Is(err, fleet.ErrUnknown) && a.store != "" {
		if s, serr := store.Open(a.store); serr == nil {
			err = fmt.Errorf("%w.\n%s: %s", err, s, fleet.Claim(ctx, s))
		}
	}
	if err != nil {
		return nil, err
	}
	return h, h.Complete(a.set)
}

// slowAfter is how long nobody wonders what a command does.
const slowAfter = 3 * time.Second

// open opens the deployment's store.
func (a *access) open(ctx context.Context) (*fleet.Operator, error) {
	h, err := a.home(ctx)
	if err != nil {
		return nil, err
	}
	s, err := openStore(cmp.Or(a.store, h.Deployment.Store)) // a deployment file has no settings
	if err != nil {
		return nil, err
	}
	var private []ed25519.PrivateKey
	if a.signs {
		if private, err = privateKeys(a.keys); err != nil {
			return nil, err
		}
	}
	slow := time.AfterFunc(slowAfter, func() { program.Status("waiting for %s", s) })
	op, err := fleet.Open(ctx, h, s, private...)
	slow.Stop()
	if op != nil {
		told := map[string]bool{}
		op.Tell = func(s string) {
			if !told[s] { // a verb reads the same things several times
				tell(s)
			}
			told[s] = true
		}
		who, served, _, err := consoleapi.Served()
		if served && err == nil { // he acts under his own name
			op.Actor, op.Only, op.Away = string(who.Label), who.Only, true
			op.Builds = who.Role == contract.RoleBuild
		} else if a.signs && !a.yes {
			if err := succeed(ctx, op); err != nil {
				return nil, err
			}
		}
	}
	return op, err
}

func tell(s string) { program.Eprintf("%s\n", s) }

// operator holds the flags of the verbs that change a pointer.
type operator struct {
	*access
	channel               contract.Channel
	json, strand, replace bool
}

const defaultChannel contract.Channel = "stable"

func newOperator(verb string) *operator {
	o := &operator{access: newSigning(verb), channel: defaultChannel}
	o.set.Var(name{&o.channel}, "channel", "`name` of the channel; default: stable")
	o.set.BoolVar(&o.json, "json", false, "print the new pointer as JSON")
	o.set.BoolVar(&o.strand, "strand", false, "promote even if some boxes of the channel are too old to read it")
	return o
}

func (o *operator) open(ctx context.Context) (*fleet.Operator, error) {
	op, err := o.access.open(ctx)
	if err != nil {
		return nil, err
	}
	op.Strand, op.Replace = o.strand, o.replace
	return op, nil
}

func privateKeys(files list) ([]ed25519.PrivateKey, error) {
	if len(files) == 0 {
		files = list{""} // PrivateKey says that none is given
	}
	var keys []ed25519.PrivateKey
	for _, file := range files {
		key, err := fleet.PrivateKey(file)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// A life is a flag with a duration, which may be in days. It is nil if it is not given.
type life struct{ *time.Duration }

func (l *life) String() string { return "" }

func (l *life) Set(s string) error {
	text := s
	if days, ok := strings.CutSuffix(s, "d"); ok {
		n, err := strconv.ParseUint(days, 10, 32)
		if err != nil {
			return fmt.Errorf("%q is not a number of days", s)
		}
		text = fmt.Sprintf("%dh", 24*n)
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > maxLife {
		return fmt.Errorf("%q must be a time such as 14d or 36h, of at most %dd", s, maxLife/(24*time.Hour))
	}
	l.Duration = &d
	return nil
}

// maxLife is the longest lifetime of a signed document.
const maxLife = 20 * 365 * 24 * time.Hour

func (o *operator) lifeFlag() *life {
	l := &life{}
	o.set.Var(l, "expires",
		"boxes install nothing from the pointer after this `time`, such as 14d, unless you refresh it; 0: never ends")
	return l
}

// component returns the component of the operands, "" if there is none.
func component(args []string) (contract.Component, error) {
	if len(args) == 0 {
		return "", nil
	}
	if len(args) > 1 {
		return "", outcome.Usage("unexpected argument %q", args[1])
	}
	if strings.HasSuffix(args[0], bundle.Suffix) {
		return "", outcome.Usage("%q is a bundle: name it with -file", args[0])
	}
	c, err := contract.Parse[contract.Component](args[0])
	if err != nil {
		return c, &outcome.UsageError{Err: err}
	}
	return c, nil
}

// nowHelp explains -now, of a promote or a rollback.
const nowHelp = "boxes don't wait until they may update (SLUICE_WINDOW); one that is held still does nothing"

// changed prints what is promoted now.
func (o *operator) changed(p contract.Pointer) error {
	if o.json {
		return program.PrintJSON(p.Encode())
	}
	program.Printf("%s is %s on %s.\n", p.Component, p.Payload.Current.Version, p.Channel)
	if at := p.Payload.ExpiresAt; !at.IsZero() {
		program.Printf("It expires at %s, unless you refresh it.\n", at.Format(time.RFC3339))
	}
	if p.Payload.Spread > 0 {
		program.Printf("All boxes begin within %s.\n", screen.Exact(time.Duration(p.Payload.Spread)))
	}
	return nil
}
