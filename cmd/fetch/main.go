// Fetch is the only program of a box that talks to the network. systemd runs `fetch watch` all the time, and `fetch
// pointer` when root needs a pointer.
//
// It reads the store, /etc/sluice and root's records. It writes incoming/ of each component and the heartbeat, and
// raises the marker fetched. It does not check bundles, and root decides again whatever fetch has decided.
package main

import (
	"context"
	"crypto/ed25519"
	"errors"
	"flag"
	"runtime"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/box/fetch"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
)

func main() { program.Main(command()) }

func command() *ffcli.Command {
	return &ffcli.Command{Name: "fetch", ShortHelp: "download what is promoted on this box's channels",
		ShortUsage: "fetch watch|once|pointer [flags]",
		LongHelp: "Reads the store, /etc/sluice and root's records. Writes /data/sluice/*/incoming and the\n" +
			"box's heartbeat in the store. Raises the marker `fetched` for verify.",
		Subcommands: []*ffcli.Command{
			verb("watch", "watch the store until you stop it", func(ctx context.Context, f *fetch.Fetcher) error {
				// Each time that fetch wakes up, Go would wake a second thread to look for more work. There is none.
				runtime.GOMAXPROCS(1)
				program.Ready()
				return f.Watch(ctx)
			}),
			verb("once", "do the same once, and exit", func(ctx context.Context, f *fetch.Fetcher) error {
				return f.Once(ctx)
			}),
			pointer(),
		}}
}

// flags returns the flags of every verb. box.conf sets those that are not given.
func flags(name string) (*flag.FlagSet, *program.Common, *config.Box) {
	set, common := program.Flags("fetch " + name)
	box := &config.Box{}
	box.Flags(set)
	return set, common, box
}

// open completes the configuration from box.conf and opens the store.
func open(set *flag.FlagSet, common *program.Common, box *config.Box) (store.Store, error) {
	if err := config.Complete(set, common.Root()); err != nil {
		return nil, err
	}
	if err := box.Check(); err != nil {
		return nil, err
	}
	if box.Store == "" {
		return nil, outcome.Config("no store given: set SLUICE_STORE in %q, or use -store URL",
			common.Root().Path(layout.BoxConf, ""))
	}
	return store.OpenAs(box.Store, store.IdentityIn(common.Root().Path(layout.Identity, "")))
}

// salvage opens the store in spite of a mistake in box.conf, so that the operator hears of it.
func salvage(root layout.Root, box *config.Box, mistake error) (store.Store, error) {
	salvaged, err := config.Salvage(root, *box)
	if err != nil {
		return nil, errors.Join(mistake, err)
	}
	*box = salvaged
	s, err := store.OpenAs(box.Store, store.IdentityIn(root.Path(layout.Identity, "")))
	if err != nil {
		return nil, errors.Join(mistake, err)
	}
	return s, nil
}

func verb(name, short string, run func(context.Context, *fetch.Fetcher) error) *ffcli.Command {
	set, common, box := flags(name)
	return &ffcli.Command{Name: name, ShortHelp: short, ShortUsage: "fetch " + name + " [flags]", FlagSet: set,
		Exec: program.Alone(func(ctx context.Context) error {
			root := common.Root()
			var only contract.Component
			if common.Component != "" {
				var err error
				if only, err = common.Name(); err != nil {
					return err
				}
			}
			if err := common.RunBy(layout.UserFetch); err != nil {
				return err
			}
			supervised := name == "watch" && program.Started()
			s, err := open(set, common, box)
			salvaged := err != nil && supervised && config.CheckBox(root) != nil
			if salvaged {
				s, err = salvage(root, box, err)
			}
			if err != nil {
				return err
			}
			disk := &durable.Disk{Replace: true, Scratch: true} // it can all be had again
			if err := disk.Mkdir(root.Path(layout.FetchRun, ""), 0o755); err != nil {
				return err
			}
			now, cancel := context.WithCancel(ctx)
			cancel() // don't wait for another fetch
			lock, err := disk.Acquire(now, root.Path(layout.FetchLock, ""))
			if err != nil {
				return err
			}
			defer lock.Release()
			id := store.IdentityIn(root.Path(layout.Identity, ""))
			key := func() (ed25519.PrivateKey, error) { return fetch.ReadKey(id(fetch.KeyFile)) }
			return run(ctx, &fetch.Fetcher{Key: key, Root: root, Disk: disk, Store: s, Box: *box, Only: only, Log: program.Log,
				Status: program.Status, Beat: program.Beat, Supervised: supervised && root.Live(), Salvaged: salvaged})
		})}
}
