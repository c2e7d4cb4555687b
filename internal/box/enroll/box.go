package enroll

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/apply"
	"sluice/internal/box/backup"
	"sluice/internal/box/decide"
	"sluice/internal/box/record"
	"sluice/internal/box/stage"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// A BoxView is what `sluice box --json` prints.
type BoxView struct {
	Schema     contract.Step                        `json:"schema"`
	Store      string                               `json:"store"`
	Contact    *contract.Contact                    `json:"contact"` // what fetch says of the store; null: it does not run
	Components map[contract.Component]ComponentView `json:"components"`
	Todo       []string                             `json:"todo"`          // what its owner should run
	Data       []backup.Kept                        `json:"data,omitzero"` // copies whose component nobody knows

	Fingerprint string `json:"fingerprint,omitzero"` // of the box's keys, which only root can read
}

// A ComponentView is one component of a BoxView.
type ComponentView struct {
	Channel string                 `json:"channel"`
	Running string                 `json:"running"`
	Good    string                 `json:"good"`
	Pending string                 `json:"pending"` // the version that is ready, and not applied
	Changes []string               `json:"changes"` // what applying it changes: + what comes or restarts, - what goes
	Waits   reason.Text            `json:"waits"`   // what fetch waits for, or what is wrong with what it reads
	Held    bool                   `json:"held"`
	Result  *contract.Result       `json:"result"`
	Journal *contract.JournalBrief `json:"journal"`
	Trial   *contract.Trial        `json:"trial"`           // a self-update that has yet to prove itself in use
	Drift   []contract.DriftRef    `json:"drift"`           // what is not as the good build made it
	Gone    bool                   `json:"gone,omitzero"`   // this box does not want it any more
	Needed  contract.Component     `json:"needed,omitzero"` // by this one, so that it stays
	Data    []backup.Kept          `json:"data,omitzero"`   // copies of what its services own; only root sees them

	HeldUntil contract.Time `json:"held_until,omitzero"` // if the hold ends by itself
}

func (c *ComponentView) readHold(s record.State) {
	hold, held := config.HoldOn(s.Root, s.Name, time.Now())
	c.Held = held
	c.HeldUntil = contract.At(hold.Until)
}

// Enrolled returns the components of this box, or an error if the machine is none.
func Enrolled(root layout.Root) ([]contract.Component, error) {
	names, err := config.Components(root)
	if err == nil && len(names) == 0 {
		err = outcome.Config("this machine is not enrolled: 'sluice enroll FILE' makes it a box")
	}
	return names, err
}

// View reads what this box runs. It needs world-readable files only.
func View(root layout.Root) (BoxView, error) {
	v := BoxView{Schema: contract.One, Components: map[contract.Component]ComponentView{}, Todo: []string{}}
	names, err := Enrolled(root)
	if err != nil && !Leaving(root) {
		return v, err
	}
	v.store(root)
	v.Fingerprint = fingerprint(root)
	for _, name := range names {
		v.Components[name] = v.component(record.State{Root: root, Name: name})
	}
	copies, unknown, copiesErr := apply.ListCopies(root)
	gone, err := record.Gone(root)
	for _, name := range gone {
		if c := v.gone(record.State{Root: root, Name: name}); c.Result != nil || c.Good != "" || len(copies[name]) > 0 {
			v.Components[name] = c
		}
	}
	v.Data = unknown
	for _, name := range slices.Sorted(maps.Keys(copies)) {
		c, shown := v.Components[name]
		if !shown {
			v.Data = append(v.Data, copies[name]...)
			continue
		}
		c.Data = copies[name]
		v.Components[name] = c
	}
	if copiesErr != nil {
		v.Todo = append(v.Todo, "look at: "+copiesErr.Error())
	}
	if Leaving(root) { // all else that is wrong comes of that
		v.Todo = []string{ErrLeaving.Error()}
		for name, c := range v.Components {
			c.Drift = []contract.DriftRef{}
			v.Components[name] = c
		}
	}
	return v, err
}

// fingerprint returns that of the box's keys; "" if they can't be read.
func fingerprint(root layout.Root) string {
	own, err := (&Enroller{Root: root}).pair("", false)
	if err != nil || own.public().Equal(contract.BoxKeys{}) {
		return ""
	}
	return own.public().Fingerprint()
}

// gone is a component that this box does not want any more: it is removed, or is to be.
func (v *BoxView) gone(s record.State) ComponentView {
	c := ComponentView{Gone: true, Drift: []contract.DriftRef{}, Changes: []string{}, Running: link(s, layout.Current),
		Good: link(s, layout.Good), Result: record.Optional[contract.Result](s, layout.Result), Journal: v.roll(s)}
	if !s.Removed() {
		c.readHold(s)
		c.Needed, _ = s.NeededBy()
	}
	return c
}

// roll is the open roll of a component. If that is stuck, its owner has something to do.
func (v *BoxView) roll(s record.State) *contract.JournalBrief {
	_, _, err := record.Load[contract.Journal](s, layout.Journal)
	j := s.Brief()
	if err != nil || j != nil && j.Stuck(time.Now()) {
		v.Todo = append(v.Todo, s.RecoverCommand())
	}
	return j
}

// store says what is wrong between this box and its store.
func (v *BoxView) store(root layout.Root) {
	box, err := config.LoadBox(root)
	if err == nil {
		err = box.Check()
	}
	if v.Store = box.Store; err == nil {
		_, err = store.OpenAs(box.Store, func(string) string { return "" }) // its secrets are not everybody's
	}
	v.Contact = record.Optional[contract.Contact](record.State{Root: root}, layout.Contact)
	switch {
	case err != nil:
		v.Todo = append(v.Todo, "mend: "+err.Error())
	case v.Contact != nil && v.Contact.Trouble != "": // which is fetch's word, and no advice of ours
		v.Todo = append(v.Todo, "look at the store")
	case link(record.State{Root: root, Name: layout.Pipeline}, layout.Good) == "":
		v.Todo = append(v.Todo, "run `sluice enroll` again: it did not finish")
	case v.Contact == nil && root.Live():
		v.Todo = append(v.Todo, "see why fetch does not run: systemctl status sluice-fetch")
	}
}

// todoFor returns what the owner of a box should do about a node; "" if nothing.
func todoFor(c contract.Component, r contract.DriftRef) string {
	switch {
	case r.State != contract.NodeUnknown && r.Code().Severity() != reason.Fault:
		return ""
	case r.Code() == reason.Unprobed:
		return fmt.Sprintf("see why the probes of %s don't run: systemctl status %s", c, layout.ProbeService)
	case strings.HasPrefix(r.Ref, contract.ProbeRef): // its name and its text may be the prober's, and no advice of ours
		return fmt.Sprintf("look at a probe of %s, which is %s", c, r.State)
	}
	return fmt.Sprintf("look at %s of %s, which is %s: %s", r.Ref, c, r.State, r.Text)
}

func (v *BoxView) component(s record.State) ComponentView {
	c := ComponentView{Trial: record.Optional[contract.Trial](s, layout.Trial), Drift: []contract.DriftRef{},
		Changes: []string{}}
	c.readHold(s)
	if d := s.DriftWithProbes(); d != nil {
		c.Drift = d.Refs
		for _, r := range d.Refs {
			if todo := todoFor(s.Name, r); todo != "" && !slices.Contains(v.Todo, todo) {
				v.Todo = append(v.Todo, todo)
			}
		}
	}
	if full := s.Full(); full != "" {
		v.Todo = append(v.Todo, "make room: "+string(full))
	}
	if at := s.Path(layout.OptOf); link(s, layout.OptOf) != "" { // programs follow none, and their sandboxes neither
		v.Todo = append(v.Todo, fmt.Sprintf("replace the link %q by a bind mount, and run systemctl daemon-reload", at))
	}
	conf, err := config.LoadComponent(s.Root, s.Name)
	if err != nil {
		v.Todo = append(v.Todo, "mend: "+err.Error())
	} else {
		c.Channel = string(conf.Channel)
	}
	set, err := s.Trust()
	if err != nil {
		v.Todo = append(v.Todo, "mend: "+err.Error())
	} else if err := set.Expired(contract.At(time.Now())); err != nil {
		v.Todo = append(v.Todo, "tell the operator: "+err.Error())
	}
	if v.Contact != nil {
		c.Waits = v.Contact.Waits[s.Name]
	}
	for _, r := range c.Waits.List() {
		ownersObstacle := r.Code.Severity() == reason.Obstacle && r.Code.Entry().Actor == reason.Owner
		if r.Code.Lasts() || ownersObstacle { // only the code: the detail is fetch's, and no advice of ours
			v.Todo = append(v.Todo, fmt.Sprintf("look at %s: %s", s.Name, r.Code))
		}
	}
	c.Running, c.Good = link(s, layout.Current), link(s, layout.Good)
	if r, ok, err := record.Load[contract.Result](s, layout.Result); err != nil {
		v.Todo = append(v.Todo, "look at: "+err.Error())
	} else if ok {
		r = s.Told(r)
		c.Result = &r
		if st, err := os.Stat(s.Root.Path(layout.Contact, "")); err == nil && r.Outcome == outcome.Applied &&
			r.At.After(st.ModTime()) { // fetch has not looked since, and tells how it was before
			c.Waits = ""
		}
		if r.Outcome == outcome.RollbackFailed {
			v.Todo = append(v.Todo, fmt.Sprintf("look at %s, whose good build does not pass its gate; then promote another",
				s.Name))
		}
	}
	if staged := record.Optional[contract.Staged](s, layout.StagedRecord); staged != nil {
		in := s.Decision(nil, set, conf.Digest)
		in.Channel = conf.Channel
		m, _, err := record.Manifest(s.Set(staged.Version))
		_, staged.Values, _ = m.Environment(conf.Values) // what is wrong with them, Changes says
		if action, _ := decide.Promote(in, staged.Build); action == decide.Update {
			c.Pending = string(staged.Version)
			if err == nil {
				c.Changes, err = stage.Changes(s, m)
			}
			if err != nil {
				v.Todo = append(v.Todo, "look at: "+err.Error())
			}
		}
	}
	c.Journal = v.roll(s)
	return c
}

func link(s record.State, p layout.Place) string {
	target, err := os.Readlink(s.Path(p))
	if err != nil {
		return ""
	}
	return filepath.Base(target)
}
