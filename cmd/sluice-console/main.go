// Sluice-console is an HTTPS server that runs the operator's command for people and build servers who hold neither
// the signing key nor the store's credentials.
//
// Run it on the machine, and as the user, that has joined the deployments. At SIGTERM it tells the commands that run to
// stop, and waits for them.
package main

import (
	"context"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/operator/profile"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/server/console"
	"sluice/internal/server/serve"
	"sluice/internal/store"
)

func main() { program.Main(command()) }

type options struct {
	serve.Options
	sluice, folder string
	maxUpload      int64
}

func command() *ffcli.Command {
	set, o := flag.NewFlagSet("sluice-console", flag.ContinueOnError), &options{}
	o.Flags(set, ":8444", "127.0.0.1:9466")
	set.StringVar(&o.sluice, "command", "", "`file` of the command sluice; default: the one beside this program")
	set.StringVar(&o.folder, "folder", "", "`folder` for uploads, and for what commands write")
	set.Int64Var(&o.maxUpload, "max-upload", 128<<20, "the most bytes of an upload")
	return &ffcli.Command{Name: "sluice-console", ShortHelp: "run the operator's command for people without its keys",
		ShortUsage: "sluice-console -cert FILE -tls-key FILE [flags]", FlagSet: set,
		LongHelp: "Serves the deployments that this user has begun or joined on this machine. 'sluice token NAME -role\n" +
			"owner', run here, grants access. Then run 'sluice join https://HOST:8444/DEPLOYMENT'.",
		Exec: program.Alone(func(ctx context.Context) error { return run(ctx, o) })}
}

func run(ctx context.Context, o *options) error {
	config, err := o.TLS()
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
	c := &console.Console{Command: o.sluice, Fleets: profile.Names, People: people, Folder: o.folder,
		MaxUpload: o.maxUpload,
		Log:       program.Log}
	wait, err := c.Run(ctx)
	if err != nil {
		return err
	}
	return o.Run(ctx, serve.Server{HTTP: c.Server(), Listener: listener, TLS: config, Health: c.Health(), Stop: wait,
		Grace: lastWords})
}

// lastWords is how long whoever runs a command may take to read how it ended, once the console was told to stop.
const lastWords = 2 * time.Second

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
