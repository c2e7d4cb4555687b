package upkeep

import (
	"context"
	"errors"
	"sync"
	"time"

	"sluice/internal/box/node"
	"sluice/internal/box/probe"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// probed is what a Prober knows of one component.
type probed struct {
	*Prober
	state record.State
	began ticks // its last asks

	busy     sync.Mutex // of all below
	due      ticks
	applied  contract.Applied // the zero value: no build is loaded
	manifest contract.Manifest
	probes   []*watchedProbe
	listed   *listOnce // of this round
	trouble  string    // that was logged last
}

// load follows the good build. If that can't be read, there is no report, and fetch says so.
func (c *probed) load() {
	applied := record.Optional[contract.Applied](c.state, layout.Applied)
	if applied != nil && applied.At.Equal(c.applied.At.Time) && applied.Same(c.applied.Build) {
		return
	}
	c.applied = contract.Applied{}
	c.probes = nil
	if applied == nil {
		return
	}
	manifest, digest, err := record.Manifest(c.state.Set(applied.Version))
	if err == nil && digest != applied.ManifestSHA256 {
		err = errors.New("its manifest is not the one that was signed")
	}
	var build node.Build
	if err == nil {
		build, err = node.New(c.state, manifest, applied.Build)
	}
	if err != nil {
		c.warn("its probes can't be run: " + err.Error())
		return
	}
	c.applied = *applied
	c.manifest = contract.Manifest{Needs: manifest.Needs, Values: manifest.Values} // its list of files may be large
	for _, target := range probe.Targets(build.Manifest, build.Set) {
		status := contract.ProbeStatus{Probe: target.Name(), State: contract.ProbeWaiting, Since: contract.At(time.Now())}
		c.probes = append(c.probes, &watchedProbe{Target: target, status: status})
	}
	// What an earlier life has found stays, and so does its age: a prober that dies before each answer reports nothing.
	if earlier, _ := c.state.ProbeReport(*applied); earlier != nil && len(earlier.Probes) == len(c.probes) {
		for i, w := range c.probes {
			w.status = earlier.Probes[i]
		}
		return
	}
	c.report()
}

// ask asks the probes that are due, all at once, and reports.
func (c *probed) ask(ctx context.Context, now ticks, clients func() probe.Clients) {
	c.load()
	c.due = nextRound(now)
	if len(c.probes) == 0 {
		return
	}
	observed := make([]observation, len(c.probes))
	if !c.rolling() {
		c.listed = &listOnce{Manager: c.Manager}
		var asks sync.WaitGroup
		for i, w := range c.probes {
			if now >= w.due {
				asks.Go(func() { observed[i] = c.observe(ctx, w, now, clients) })
			}
		}
		asks.Wait()
	}
	if ctx.Err() != nil {
		return
	}
	rolling := c.rolling() // it may have begun meanwhile
	for i, w := range c.probes {
		was := w.status.State
		if rolling {
			w.pause(now)
		} else {
			w.note(observed[i], now)
		}
		c.due = min(c.due, w.due)
		c.logChange(was, w.status)
	}
	c.report()
}

// rolling reports whether a roll is open that restarts the services: of this component, or of one that it needs.
func (c *probed) rolling() bool { return c.state.Open() || c.state.Shifting(c.manifest) != "" }

func (c *probed) report() {
	report := contract.ProbeReport{Schema: contract.One, Applied: c.applied.At, UptimeMS: record.Uptime().Milliseconds(),
		Probes: []contract.ProbeStatus{}}
	for _, w := range c.probes {
		report.Probes = append(report.Probes, w.status)
	}
	if err := c.state.Save(layout.ProbeReport, report); err != nil {
		c.warn(err.Error())
	}
}

// warn logs a trouble once, however long it lasts: the log is on a disk.
func (c *probed) warn(trouble string) {
	if trouble != c.trouble {
		c.Log.Warn(trouble, "component", c.state.Name)
	}
	c.trouble = trouble
}

func (c *probed) logChange(was contract.ProbeState, is contract.ProbeStatus) {
	switch {
	case was != contract.ProbeFailing && is.State == contract.ProbeFailing:
		c.Log.Warn("a probe fails", "component", c.state.Name, "probe", is.Probe, "text", is.Text)
	case was == contract.ProbeFailing && is.State == contract.ProbePassing:
		c.Log.Info("a probe passes again", "component", c.state.Name, "probe", is.Probe)
	}
}
