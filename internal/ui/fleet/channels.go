package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/dustin/go-humanize"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/status"
)

// A Channel is a component on one channel: what is promoted there, and how far that has come.
type Channel struct {
	Component    contract.Component `json:"component"`
	Channel      contract.Channel   `json:"channel"`
	Version      contract.Version   `json:"version"`
	PromotedAt   contract.Time      `json:"promoted_at"`
	By           string             `json:"by"`
	Platforms    []string           `json:"platforms"`
	Health       Health             `json:"health"`
	Sentence     string             `json:"sentence"`
	Progress     Progress           `json:"progress"`
	Running      []Running          `json:"running"`
	Rollout      *status.Rollout    `json:"rollout,omitzero"` // if it has waves, or is paused
	Waves        []Wave             `json:"waves"`            // without waves there is one, of all its boxes
	Earlier      []contract.Version `json:"earlier"`          // to which it can go back
	BackTo       contract.Version   `json:"back_to"`          // where a rollback goes; "" if it can't
	CanPause     bool               `json:"can_pause"`
	CanGoOn      bool               `json:"can_continue"`
	CanSkip      bool               `json:"can_skip_waves"`
	PromotableTo []contract.Channel `json:"promotable_to"` // the channels of the component that have another release
}

// Progress counts the boxes of a promote.
type Progress struct {
	Healthy int `json:"healthy"`
	Failed  int `json:"failed"`
	Waiting int `json:"waiting"` // also those that install it now
	Held    int `json:"held"`
}

// Running says how many boxes of a channel run a version.
type Running struct {
	Version string `json:"version"` // "" for those that run none yet
	Boxes   int    `json:"boxes"`
}

// Target returns the component and channel.
func (c Channel) Target() contract.Target {
	return contract.Target{Component: c.Component, Channel: c.Channel}
}

// IsSetup reports whether it says what boxes of a kind run, and is no release of anybody's software.
func (c Channel) IsSetup() bool { return c.Component == layout.Box }

// Name names what is promoted: "hello 1.1".
func (c Channel) Name() string { return releaseName(c.Component, c.Channel, string(c.Version)) }

// Paused reports whether an operator has paused its rollout.
func (c Channel) Paused() bool { return c.Rollout != nil && c.Rollout.State == status.RolloutPaused }

// releaseName names a release; "" if there is none. The versions of setups mean nothing to a reader.
func releaseName(component contract.Component, channel contract.Channel, version string) string {
	switch {
	case component == layout.Box:
		return "the values of " + string(channel)
	case version == "":
		return ""
	}
	return string(component) + " " + version
}

// All returns how many boxes there are.
func (p Progress) All() int { return p.Healthy + p.Failed + p.Waiting + p.Held }

func (p *Progress) count(progress status.Progress) {
	switch progress {
	case status.Done:
		p.Healthy++
	case status.Failed:
		p.Failed++
	case status.Postponed:
		p.Held++
	case status.Unfinished:
		p.Waiting++
	}
}

// Channel returns a channel on which something is promoted.
func (r *Reading) Channel(target contract.Target) (Channel, error) {
	i := slices.IndexFunc(r.Channels, func(c Channel) bool { return c.Target() == target })
	if i < 0 {
		return Channel{}, notFound("Nothing is promoted of %q on channel %q.", target.Component, target.Channel)
	}
	return r.Channels[i], nil
}

func (r *Reading) addChannels(pointers []contract.Pointer, rows []status.Row, rollouts []status.Rollout) {
	r.Channels = []Channel{}
	for _, p := range pointers {
		var rollout *status.Rollout
		if i := slices.IndexFunc(rollouts, func(r status.Rollout) bool { return r.Target() == p.Target() }); i >= 0 {
			rollout = &rollouts[i]
		}
		channel := channelOf(p, rows, rollout)
		for _, other := range pointers {
			differs := other.Component == p.Component && other.Payload.Current.Version != channel.Version
			if differs && !channel.IsSetup() {
				channel.PromotableTo = append(channel.PromotableTo, other.Channel)
			}
		}
		r.Channels = append(r.Channels, channel)
	}
	slices.SortFunc(r.Channels, func(a, b Channel) int {
		return cmp.Or(compareComponents(a.Component, b.Component), cmp.Compare(a.Channel, b.Channel))
	})
}

// compareComponents puts last what the product brings by itself.
func compareComponents(a, b contract.Component) int {
	own := []contract.Component{layout.Pipeline, layout.Box}
	return cmp.Or(cmp.Compare(slices.Index(own, a), slices.Index(own, b)), cmp.Compare(a, b))
}

func channelOf(p contract.Pointer, rows []status.Row, rollout *status.Rollout) Channel {
	c := Channel{Component: p.Component, Channel: p.Channel, Version: p.Payload.Current.Version, PromotedAt: p.PromotedAt,
		Rollout: rollout, BackTo: status.Back(p, rows), Earlier: []contract.Version{}, Running: []Running{},
		PromotableTo: []contract.Channel{}}
	if audit := p.Payload.Audit; len(audit) > 0 {
		c.By = audit[0].Actor
	}
	for _, platform := range slices.Sorted(maps.Keys(p.Payload.Current.Artifacts)) {
		c.Platforms = append(c.Platforms, string(platform))
	}
	for _, release := range p.Payload.History {
		c.Earlier = append(c.Earlier, release.Version)
	}
	var changes status.Parts
	if c.IsSetup() {
		changes = status.PartsFrom(p.Rollout().Changes)
	}
	waves := newWaves(p)
	running := map[string]int{}
	moves, mayBegin := false, false
	for row, verdict := range status.Verdicts(rows, p, changes) {
		c.Progress.count(verdict.Progress)
		waves.add(row, verdict)
		running[row.Running]++
		moves = moves || verdict.Progress == status.Unfinished && row.Underway()
		mayBegin = mayBegin || row.Running != row.Target && verdict.Progress != status.Failed
	}
	c.Waves = waves.judged(rollout)
	if !c.IsSetup() {
		c.Running = mostFirst(running, c.Version)
	}
	c.Health, c.Sentence = c.describe(moves)
	if rollout != nil {
		c.CanGoOn = rollout.State == status.RolloutPaused || rollout.State == status.RolloutStalled
		c.CanSkip = mayBegin && rollout.Waves > 1 && rollout.State != status.RolloutOpen
	}
	c.CanPause = mayBegin && (rollout == nil || !c.Paused() && rollout.State != status.RolloutStopped)
	return c
}

// mostFirst sorts versions by their boxes, behind the one that is promoted.
func mostFirst(running map[string]int, promoted contract.Version) []Running {
	all := []Running{}
	for version, boxes := range running {
		all = append(all, Running{version, boxes})
	}
	weight := func(r Running) int {
		if r.Version == string(promoted) {
			return math.MaxInt
		}
		return r.Boxes
	}
	slices.SortFunc(all, func(a, b Running) int {
		return cmp.Or(cmp.Compare(weight(b), weight(a)), cmp.Compare(a.Version, b.Version))
	})
	return all
}

// describe says how a channel is. moves says that boxes are on their way to its promote.
func (c Channel) describe(moves bool) (Health, string) {
	n := c.Progress
	healthy := fmt.Sprintf("Healthy on %s of %s", humanize.Comma(int64(n.Healthy)), Boxes(n.All()))
	var state status.RolloutState
	if c.Rollout != nil {
		state = c.Rollout.State
	}
	switch {
	case state == status.RolloutStopped:
		return Trouble, fmt.Sprintf("Stopped in wave %d of %d: it failed on %s", c.Rollout.Wave, c.Rollout.Waves,
			status.Some(c.Rollout.Failed))
	case state == status.RolloutStalled:
		return Trouble, fmt.Sprintf("Stalled in wave %d of %d: too few of its boxes can answer", c.Rollout.Wave,
			c.Rollout.Waves)
	case n.All() == 0:
		return Empty, "No box follows this channel"
	case n.Failed > 0:
		return Trouble, fmt.Sprintf("Failed on %s of %s", humanize.Comma(int64(n.Failed)), Boxes(n.All()))
	case state == status.RolloutPaused:
		return Waiting, "Paused by " + c.Rollout.By
	case state == status.RolloutRunning && n.Waiting > 0:
		return Updating, fmt.Sprintf("Wave %d of %d is under way", c.Rollout.Wave, c.Rollout.Waves)
	case moves:
		return Updating, healthy
	case n.Waiting > 0:
		return Waiting, healthy
	case n.Held > 0:
		return Held, healthy
	case n.All() == 1:
		return Well, "Healthy on its box"
	}
	return Well, "Healthy on all " + Boxes(n.All())
}
