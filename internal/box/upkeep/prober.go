package upkeep

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"time"

	"sluice/internal/box/probe"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// The prober counts time in ticks, so that all that it does falls due together: each wake-up costs an idle box. A
// service that hangs is reported within a round, two more ticks and probe.AnswerTime: 27 seconds. fetch, which looks at
// least twice a minute, has the rest of the minute.
type ticks int

const (
	tick        = 5 * time.Second
	round ticks = 3 // between two asks of a probe that passes
	// A service that only its socket starts is asked with exponential backoff while it runs, so that its idle time ends.
	// In a round in which it has clients it is not idle, and is asked like any other.
	firstOnDemand = 2 * round
	mostOnDemand  = ticks(time.Hour / tick)
	// stuckAfter is how long the probes of one component may take until the watchdog hears nothing more.
	stuckAfter = ticks(time.Minute / tick)
)

// A Prober asks the probes of the good builds for as long as they run, and reports in /run. It changes nothing, and
// raises no marker: fetch tells the operator, and upkeep has root look if the manifest asks for a restart.
type Prober struct {
	Root    layout.Root
	Manager systemd.Manager
	Log     *slog.Logger
	Ready   func() // says that every component has a report
	Beat    func() // tells the watchdog that all is well

	answerTime time.Duration
	components map[contract.Component]*probed
	asking     sync.WaitGroup
}

// Watch asks until ctx ends.
func (p *Prober) Watch(ctx context.Context) error {
	defer p.asking.Wait()
	if err := p.begin(); err != nil {
		return err
	}
	p.Ready()
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for now := ticks(0); ; now++ {
		p.step(ctx, now)
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// begin writes the first reports, before anything is asked.
func (p *Prober) begin() error {
	if !p.Root.Live() { // on a box, systemd has made it
		if err := (&durable.Disk{Scratch: true}).Mkdir(p.Root.Path(layout.ProbeRun, ""), 0o755); err != nil {
			return err
		}
	}
	p.components = map[contract.Component]*probed{}
	p.follow()
	for _, c := range p.components {
		c.load()
	}
	return nil
}

// step begins what is due. Each component asks by itself, so that a slow probe holds up no other component.
func (p *Prober) step(ctx context.Context, now ticks) {
	if now%round == 0 {
		p.follow()
	}
	clients := sync.OnceValue(probe.ReadClients) // only if a service that runs is left to rest, and once for all
	stuck := false
	for _, c := range p.components {
		if !c.busy.TryLock() {
			stuck = stuck || now-c.began > stuckAfter
			continue
		}
		if now < c.due {
			c.busy.Unlock()
			continue
		}
		c.began = now
		p.asking.Go(func() {
			defer c.busy.Unlock()
			c.ask(ctx, now, clients)
		})
	}
	if now%round == 0 && !stuck {
		p.Beat()
	}
}

// follow finds the components by root's folders. So a mistake in /etc/sluice does not stop the probes.
func (p *Prober) follow() {
	names, err := record.Components(p.Root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.Log.Warn(err.Error())
		return
	}
	for name := range p.components {
		if !slices.Contains(names, name) {
			delete(p.components, name)
		}
	}
	for _, name := range names {
		if p.components[name] == nil {
			disk := &durable.Disk{Scratch: true, Replace: true}
			p.components[name] = &probed{Prober: p, state: record.State{Root: p.Root, Disk: disk, Name: name}}
		}
	}
}
