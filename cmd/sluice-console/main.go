// Sluice-console is an HTTPS server that runs the operator's command for people and build servers who hold neither
// the signing key nor the store's credentials.
//
// Run it on the machine, and as the user, that has joined the deployments. At SIGTERM it tells the commands that run to
// stop, and waits for them.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/config"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/proxy"
	"sluice/internal/server/console"
	"sluice/internal/server/serve"
	"sluice/internal/server/signon"
	"sluice/internal/store"
)

func main() { program.Main(command()) }

type options struct {
	serve.Options
	sluice, folder string
	maxUpload      int64
	issuer, client string
}

func command() *ffcli.Command {
	set, o := flag.NewFlagSet("sluice-console", flag.ContinueOnError), &options{}
	o.Flags(set, ":8444", "127.0.0.1:9466")
	set.StringVar(&o.sluice, "command", "", "`file` of the command sluice; default: the one beside this program")
	set.StringVar(&o.folder, "folder", "", "`folder` for uploads, for what commands write, and for sessions")
	set.Int64Var(&o.maxUpload, "max-upload", 128<<20, "the most bytes of an upload")
	set.StringVar(&o.issuer, "oidc-issuer", "", "`URL` of an OpenID provider, for single sign-on")
	set.StringVar(&o.client, "oidc-client", "", "`id` of the console there. Its secret is in the variable "+secretVariable)
	return &ffcli.Command{Name: "sluice-console", ShortHelp: "run the operator's command for people without its keys",
		ShortUsage: "sluice-console -cert FILE -tls-key FILE [flags]", FlagSet: set,
		LongHelp: "Serves the deployments that this user has begun or joined on this machine. 'sluice token NAME -role\n" +
			"owner', run here, grants access. Then run 'sluice join https://HOST:8444/DEPLOYMENT'.",
		Exec: program.Alone(func(ctx context.Context) error { return run(ctx, o) })}
}

func run(ctx context.Context, o *options) error {
	tlsConfig, err := o.TLS()
	if err != nil {
		return err
	}
	provider, err := o.provider()
	if err != nil {
		return err
	}
	if o.sluice == "" {
		own, err := os.Executable()
		if err != nil {
			return err
		}
		o.sluice = filepath.Join(filepath.Dir(own), "sluice")
	}
	if o.folder == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return outcome.Config("no folder for uploads: use -folder")
		}
		o.folder = filepath.Join(cache, "sluice-console")
	}
	if o.maxUpload <= 0 {
		return outcome.Usage("-max-upload must be positive")
	}
	// First of all, so that a second console that is started by mistake leaves the files of the first alone.
	listener, err := serve.Listen(ctx, o.Listen, 0)
	if err != nil {
		return outcome.Config("%w", err)
	}
	c := &console.Console{Command: o.sluice, Fleets: profile.Names, People: people, Open: open, Folder: o.folder,
		MaxUpload: o.maxUpload, Log: program.Log, Provider: provider, Rules: rules}
	wait, err := c.Run(ctx)
	if err != nil {
		return err
	}
	var admitting sync.WaitGroup
	admitting.Go(func() { c.Admit(ctx) })
	stop := func() { wait(); admitting.Wait() }
	return o.Run(ctx, serve.Server{HTTP: c.Server(), Listener: listener, TLS: tlsConfig, Health: c.Health(),
		Stop: stop, Grace: lastWords})
}

// lastWords is how long whoever runs a command may take to read how it ended, once the console was told to stop.
const lastWords = 2 * time.Second

// secretVariable has the client's secret. It has no flag, because every user of a machine can read arguments.
const secretVariable = "OIDC_CLIENT_SECRET"

// provider returns the OpenID provider; nil if there is none. It is not asked: tokens must work while it is down.
func (o *options) provider() (*signon.Provider, error) {
	secret := os.Getenv(secretVariable)
	if err := os.Unsetenv(secretVariable); err != nil { // commands inherit the environment
		return nil, err
	}
	for _, key := range config.RoleKeys {
		if os.Getenv(config.Key(key)) != "" {
			return nil, outcome.Config("%s has no effect here: each deployment has its own people. Move it to the file "+
				"~/.config/sluice/DEPLOYMENT/settings of the console's user", config.Key(key))
		}
	}
	if o.issuer == "" && o.client == "" {
		return nil, nil
	}
	if o.issuer == "" || o.client == "" || secret == "" {
		return nil, outcome.Config("single sign-on needs all of SLUICE_OIDC_ISSUER, SLUICE_OIDC_CLIENT and %s",
			secretVariable)
	}
	p := &signon.Provider{Issuer: o.issuer, Client: o.client, Secret: secret,
		Transport: proxy.FromEnvironment().Transport(http.DefaultTransport.(*http.Transport).Clone())}
	if err := p.Check(); err != nil {
		return nil, outcome.Config("SLUICE_OIDC_ISSUER: %w", err)
	}
	return p, nil
}

// rules returns who gets which role in a deployment by single sign-on.
func rules(name string) (signon.Rules, error) {
	home, err := profile.HomeOf(name)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(home, profile.SettingsFile)
	settings, err := config.Operator(file)
	if err != nil {
		return nil, err
	}
	found, err := signon.ParseRules(settings)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return found, nil
}

// people returns who may use a deployment; nil if this machine does not hold it.
func people(name string) (store.Store, error) {
	names, err := profile.Names()
	if err != nil || !slices.Contains(names, name) {
		return nil, err
	}
	home, err := profile.HomeOf(name)
	if err != nil {
		return nil, err
	}
	return profile.ConsoleTokens(home)
}

// open opens a deployment of this machine, without its keys.
func open(name string) (*repo.Repo, error) {
	dir, err := profile.HomeOf(name)
	if err != nil {
		return nil, err
	}
	home, err := profile.Open(dir)
	if err != nil {
		return nil, err
	}
	s, err := store.Open(cmp.Or(home.Settings["store"], home.Deployment.Store))
	if err != nil {
		return nil, err
	}
	r := repo.NewRepo(home, s)
	r.Cache.Build = program.Version + " " + program.Date
	return r, nil
}
