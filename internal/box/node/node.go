// Package node is what a graph holds on a box: the sets' link, files,
// accounts, units. A Maker turns the move between two builds into a graph.
package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/graph"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/systemd"
)

// Deadlines of the nodes. Stopping a unit takes as long as the manager gives
// it, see stopTime.
const (
	callTimeout   = 30 * time.Second
	reloadTimeout = 3 * time.Minute // as systemctl waits: generators alone may take 90 s
	toolTimeout   = 60 * time.Second
	startTimeout  = 2 * time.Minute
	toolOutput    = 4 << 10
)

// The steps of a move, in the order in which they are gone up. After services
// the new build is judged; what follows waits for that.
const (
	stepBarrier = iota
	stepQuiet
	stepLink
	stepFiles
	stepAccounts
	stepPlaced
	stepTmpfiles
	stepReload
	stepData
	stepBarrierLifted
	stepSockets
	stepServices
	stepLateFiles
	stepLateReload
	stepEnabled
)

// Link is the node of the set that units run from, Environment that of the values they read, and Data that of what
// they own.
const (
	Data        graph.Ref = "data"
	Link        graph.Ref = "link:current"
	Environment graph.Ref = "link:environment"
)

// A Build is one side of a transaction: a set with its values, and what its manifest says.
// The zero value is nothing at all: what a first install comes from.
type Build struct {
	Manifest contract.Manifest // its probes have the values
	Set      string            // folder
	Values   contract.Digest   // of its environment file; "" if it declares no values

	environment []byte // that file; nil if it is lost
}

// New returns a build whose manifest has been read. Even with an error it is one: only its probes
// can't be asked, and its environment can't be made.
func New(s record.State, m contract.Manifest, b contract.Build) (Build, error) {
	out := Build{Manifest: m, Set: s.Set(b.Version), Values: b.Values}
	if b.Values == "" {
		return out, nil
	}
	data, err := durable.ReadFile(s.EnvironmentFile(b.Values), contract.MaxEnvironment)
	if err != nil || contract.Sum(data) != b.Values { // not there yet, or damaged: what is promoted may be the same
		conf, _ := config.LoadComponent(s.Root, s.Name)
		if data, _, err = m.Environment(conf.Values); err != nil || contract.Sum(data) != b.Values {
			return out, errLost(out)
		}
	}
	if err := CheckSecrets(s, data); err != nil {
		return out, err
	}
	out.environment = data
	values, _ := contract.ReadEnvironment(data)
	out.Manifest, err = m.With(values)
	return out, err
}

func errLost(b Build) error {
	return fmt.Errorf("the values of %s %s are lost, and others are promoted now", b.Manifest.Component,
		b.Manifest.Version)
}

// None reports whether this is nothing at all.
func (b Build) None() bool { return b.Set == "" }

func (b Build) hasUnits() bool { return len(b.Manifest.UnitFiles()) > 0 }

// A Maker makes the graphs of one component.
type Maker struct {
	State      record.State
	Manager    systemd.Manager
	Components []contract.Component // that the box follows: instances of templates that are enabled
	// Boot: starts are queued and nothing is stopped, since a program that is
	// ordered before a unit can't wait for it.
	Boot bool
	// Still: no service is restarted. An earlier life has done it, or the boot will.
	Still bool
	// WasActive are the units that were active when the roll began: they say which
	// instances of a template there are.
	WasActive []string
	// Back: the units that were active are to be active again.
	Back bool
	// Off are units that the owner of the box has disabled or masked: they stay so.
	Off []string
	// Revive are services that have failed or hang: they restart although nothing of theirs has changed.
	Revive []string
	// Dependants are the good builds of other components that need this one: see leaning.
	Dependants []Build
	// Undo: of a build that is kept, what the owner has changed is put back, too.
	Undo bool
	// AskProbe asks a probe of a build that is kept. Only root does; with nil, the prober's report counts.
	AskProbe func(context.Context, contract.Probe) error
	// Jobs collects how each restart ended, for the gate to judge.
	Jobs map[string]string
	// Data has the data of the build that is moved to in its place, with all services stopped that could use it. On
	// the way forward it only keeps what is there, for the way back. nil: all data stays where it is.
	Data func(ctx context.Context, back bool, services []string, stop time.Duration) error
	// Left collects what was on the box before its first roll and could not go back to its place: a
	// sentence for each path.
	Left map[string]string
}

// A move is from one build to another, in the making.
type move struct {
	Maker
	live, retiring                        Build
	accounts, tmpfiles, services, enabled *graph.Batch
	places, written                       *graph.Batch

	// Of a build that is kept: when somebody's changes were in its set, and when those of a unit
	// were made that have just been undone.
	edits  []edit
	undone map[string]time.Time
}

// Graph is that of a move to live, away from retiring.
func (k Maker) Graph(live, retiring Build) *graph.Dag {
	m := &move{Maker: k, live: live, retiring: retiring}
	m.accounts = &graph.Batch{Up: func(ctx context.Context, refs []graph.Ref) error {
		return k.tool(ctx, refs, "systemd-sysusers")
	}}
	m.tmpfiles = &graph.Batch{Up: func(ctx context.Context, refs []graph.Ref) error {
		return k.tool(ctx, refs, "systemd-tmpfiles", "--create")
	}}
	displace := func(ctx context.Context, refs []graph.Ref) error { return k.displace(ctx, refs, retiring) }
	m.places = &graph.Batch{Up: displace, Down: displace}
	m.written = &graph.Batch{Up: m.writeAll}
	m.services = &graph.Batch{
		Up: func(ctx context.Context, refs []graph.Ref) error {
			return k.restart(ctx, live, names(refs), func(u string) bool {
				return !slices.Contains(k.Revive, u) && k.rereads(u, live, retiring)
			})
		},
		Down: func(ctx context.Context, refs []graph.Ref) error { return k.stop(ctx, names(refs)...) },
	}
	m.enabled = &graph.Batch{Up: m.arm, Down: m.disarm}
	return graph.New(m.nodes(live, retiring), m.nodes(retiring, live))
}

// nodes are what a build wants, given the build on the other side of the move.
func (m *move) nodes(b, other Build) []graph.Node {
	var nodes []graph.Node
	if b.hasUnits() || other.hasUnits() {
		nodes = append(nodes, m.reload(b, other))
	}
	nodes = append(nodes, m.dataNodes()...)
	if b.None() {
		return nodes
	}
	if b.Manifest.Version != contract.BeforeSluice { // nothing ran from a set then
		nodes = append(nodes, m.link(b))
	}
	nodes = slices.Concat(nodes, m.environment(b), m.files(b, other), m.placed(b, other), m.made(b),
		m.enabling(b))
	if !m.Still && !m.Boot {
		nodes = slices.Concat(nodes, m.quiet(b), m.sockets(b, other), m.running(b, other), m.leaning(other))
	}
	return nodes
}

// names returns what the refs of a batch are about.
func names(refs []graph.Ref) []string {
	var out []string
	for _, r := range refs {
		_, name, _ := strings.Cut(string(r), ":")
		out = append(out, name)
	}
	return out
}

// about returns the refs of nodes of one kind.
func about(kind string, names ...string) []graph.Ref {
	var out []graph.Ref
	for _, n := range names {
		out = append(out, graph.Ref(kind+":"+n))
	}
	return out
}

// call makes a call to the manager that waits for no job. No build has a say in how long that takes, so a timeout is
// systemd.ErrAway.
func call(ctx context.Context, limit time.Duration, do func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := do(limited)
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return fmt.Errorf("%w: it did not answer within %s", systemd.ErrAway, limit)
	}
	return err
}

func (k Maker) within(ctx context.Context, d time.Duration, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return do(ctx)
}
