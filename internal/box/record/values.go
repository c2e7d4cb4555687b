package record

import (
	"cmp"
	"time"

	"sluice/internal/box/decide"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// MayRevalue returns an error if new values of the good build have to wait. They are as urgent as the last promote of
// component box, or as a promote of the running release that has not ended yet.
func (s State) MayRevalue(urgent bool, now time.Time) error {
	setup := Optional[contract.Staged](State{Root: s.Root, Name: layout.Box}, layout.StagedRecord)
	own := s.Repromoted()
	return config.MayRoll(s.Root, s.Name, urgent || setup != nil && setup.Urgent || own != nil && own.Urgent, now)
}

// Repromoted returns what is staged if that is a new promote of the release that runs, and has not ended; else nil.
func (s State) Repromoted() *contract.Staged {
	staged := Optional[contract.Staged](s, layout.StagedRecord)
	if staged == nil {
		return nil
	}
	if in, _, err := s.following(); err != nil || !decide.Repromoted(in, staged.Build) {
		return nil
	}
	return staged
}

// following is Known with how the box follows the component. It moves no damaged record aside.
func (s State) following() (decide.In, config.Component, error) {
	conf, err := config.LoadComponent(s.Root, s.Name)
	in, _ := s.Known(nil)
	in.Channel = conf.Channel
	in.Config = conf.Digest
	return in, conf, err
}

// Revisit reports whether apply is to look at the component now, because values, settings or other components have
// changed since it did. If it would be but for a window or a hold, wait says so. With retry, it is also to look at
// values that it could not try.
func (s State) Revisit(now time.Time, retry bool) (due bool, wait error) {
	in, conf, err := s.following()
	if err != nil {
		return false, nil // fetch tells of that
	}
	if in.Applied != nil && (len(conf.Values) > 0 || in.Applied.Values != "") { // most read no manifest for this
		values := s.promotedValues(in.Applied.Build, conf)
		if decide.RevisitValues(in, values, retry) {
			if values != in.Applied.Values { // otherwise only the record of the unfit ones goes
				wait = s.MayRevalue(false, now)
			}
			if wait == nil {
				return true, nil
			}
		}
	}
	staged := Optional[contract.Staged](s, layout.StagedRecord)
	if staged == nil || in.Applied != nil && in.Applied.SameFiles(staged.Build) {
		return false, wait
	}
	staged.Values = s.promotedValues(staged.Build, conf)
	if !decide.RevisitStaged(in, staged.Build, s.LastRemoval(now)) {
		return false, wait
	}
	if err := config.MayRoll(s.Root, s.Name, staged.Urgent, now); err != nil {
		return false, cmp.Or(wait, err)
	}
	return true, nil
}

// promotedValues returns the digest of the values that are promoted for a build; "" if one is missing or wrong.
func (s State) promotedValues(b contract.Build, conf config.Component) contract.Digest {
	m, _, err := Manifest(s.Set(b.Version))
	if err != nil { // the roll tells of a damaged set
		return b.Values
	}
	_, digest, _ := m.Environment(conf.Values)
	return digest
}

// NewValues says, for others to read, that apply has yet to look at the component with the setup that the box has now,
// or what it waits for; "" if it has looked. Then result.json tells how that ended.
func (s State) NewValues(now time.Time) reason.Text {
	due, wait := s.Revisit(now, false)
	switch {
	case due:
		return reason.Text(reason.NewValues)
	case wait != nil:
		return outcome.ReasonOf(wait, reason.Configuration).Text()
	}
	return ""
}
