package fetch

import (
	"fmt"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/reason"
)

// A contact is how it is with the store, as people see it.
type contact struct {
	contract.Contact
	deaf  error  // why the bell can't be heard
	said  string // the status line
	shown string // what `sluice box` reads
}

// heard takes note of whether the store answers.
func (k *contact) heard(err error) {
	if k.deaf = err; err == nil {
		k.At = contract.At(time.Now())
	}
}

// show tells the service manager and the owner of the box what has changed.
func (f *Fetcher) show(k *contact, followed []*component) {
	k.Schema, k.Trouble, k.Waits = contract.One, "", map[contract.Component]reason.Text{}
	status := fmt.Sprintf("following %d components", len(followed))
	if k.deaf != nil {
		status = fmt.Sprintf("the store does not answer: %s", k.deaf)
		k.Trouble = contract.Clip(k.deaf.Error())
	} else if !k.At.IsZero() { // to the minute, so that it is not written at each poll
		k.At = contract.At(time.Now().Truncate(time.Minute))
	}
	if err := f.heart.denied(); err != nil && k.deaf == nil {
		status = fmt.Sprintf("the heartbeat can't be published: %s", err)
		k.Trouble = contract.Clip(status)
	}
	for _, c := range followed {
		if p := f.heart.of(c.state.Name).Pending; p != "" {
			status += fmt.Sprintf("; %s: %s", c.state.Name, p)
			k.Waits[c.state.Name] = p
		}
	}
	if status != k.said {
		k.said = status
		f.Status("%s", status)
	}
	if text := contract.EncodeRecord(k.Contact); string(text) != k.shown {
		k.shown = string(text)
		if err := f.Disk.WriteFile(f.Root.Path(layout.Contact, ""), text, 0o644); err != nil {
			f.Log.Warn(err.Error())
		}
	}
}
