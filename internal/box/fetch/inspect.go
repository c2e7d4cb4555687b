package fetch

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// uncheckedAfter is how long there may be no self-check before that is reported. heal takes over from upkeep within
// 35 seconds.
const uncheckedAfter = 45 * time.Second

// maxFaults is how many faults of one component are reported. It has fewer units, but upkeep may be compromised.
const maxFaults = 16

// An inspection is what is wrong with the box's configuration and with its pipeline. It never changes once it is
// shared.
type inspection struct {
	mistake error // in box.conf
	faults  []record.Fault
}

// An inspector makes inspections. The goroutine of Watch owns it.
type inspector struct {
	conf      string    // a fingerprint of box.conf when it was last read
	unchecked time.Time // since when there is no valid self-check; zero: there is one
}

// inspect looks at box.conf and at the self-check, and reports whether anything has changed.
func (f *Fetcher) inspect(i *inspector, now time.Time) bool {
	last := f.inspected()
	next := last
	if conf := fingerprint(f.Root.Path(layout.BoxConf, "")); conf != i.conf || last.mistake != nil {
		i.conf = conf
		next.mistake = config.CheckBox(f.Root)
	}
	if f.Supervised {
		next.faults = i.faults(f.Root, last.faults, now)
	}
	if reflect.DeepEqual(next, last) {
		return false
	}
	f.inspection.Store(&next)
	return true
}

// inspected returns the last inspection.
func (f *Fetcher) inspected() inspection {
	if last := f.inspection.Load(); last != nil {
		return *last
	}
	return inspection{}
}

// fingerprint changes whenever the content or the mode of a file does.
func fingerprint(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(info.Size(), info.Mode(), record.Changed(info).UnixNano())
}

// faults returns those of the self-check. Without one, the last ones stand for a while; then that is the fault.
func (i *inspector) faults(root layout.Root, last []record.Fault, now time.Time) []record.Fault {
	if check, err := record.CurrentSelfCheck(root); err == nil && check.Valid(now) {
		i.unchecked = time.Time{}
		return check.Faults
	}
	if i.unchecked.IsZero() {
		i.unchecked = now
	}
	if now.Sub(i.unchecked) < uncheckedAfter {
		return last
	}
	return []record.Fault{{Component: layout.Pipeline, Unit: "sluice-upkeep.service", Confirmed: true,
		Text: "does not check the other units, and sluice-heal-urgent.service has not taken over"}}
}

// pipelineReasons returns the faults of a component's units that need a person. A run that has only failed is one of
// them if it began after unanswered: then the pipeline has dropped a request for the second time. With the zero time,
// no request is overdue.
func (i inspection) pipelineReasons(name contract.Component, unanswered time.Time) reason.List {
	var reasons reason.List
	for _, fault := range i.faults {
		dropped := !unanswered.IsZero() && !fault.Started.Before(unanswered)
		if fault.Component == name && (fault.Confirmed || dropped) && len(reasons) < maxFaults {
			reasons = append(reasons, reason.Of(reason.Pipeline, "%s %s", fault.Unit, fault.Text))
		}
	}
	return reasons
}

// misconfigured gives an error of reading the settings its code: a file that fetch may not read is wrong, too.
func misconfigured(err error) error {
	if err == nil || reason.OfDisk(err, "") != "" {
		return err
	}
	return outcome.Config("%w", err)
}

// notePipeline finds the faults of the pipeline that concern the component. now is from before its last request.
func (c *component) notePipeline(now time.Time) {
	returns := c.returns.Load()
	switch {
	case !c.errand.InVain && !c.valuesDropped(now) || c.state.Open(): // a roll may take long, and speaks for itself
		c.unanswered = time.Time{}
	case c.unanswered.IsZero() || returns != c.returned: // while the store was away, root could not answer
		c.unanswered = now
	}
	c.returned = returns
	faults := c.inspected().pipelineReasons(c.state.Name, c.unanswered).Text()
	if faults != "" && faults != c.faults {
		c.Log.Warn(string(contract.Clip(faults)), "component", c.state.Name)
	}
	c.faults = faults
}

// valuesDropped reports whether apply has yet to look at new values, although a unit of the component has run and
// failed. For values it is heal that asks again, when fetch calls it.
func (c *component) valuesDropped(now time.Time) bool {
	seen := c.inspected()
	ofComponent := func(fault record.Fault) bool { return fault.Component == c.state.Name }
	if seen.mistake != nil || !slices.ContainsFunc(seen.faults, ofComponent) { // a mistake says more
		return false
	}
	due, _ := c.state.Revisit(now, false)
	return due
}
