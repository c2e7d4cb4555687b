package main

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"sluice/internal/box/enroll"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/migrate"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

// hold holds the box or a component for some time; with 0, until it is resumed.
func (b linuxBox) hold(_ context.Context, args []string, length time.Duration) error {
	name, err := component(args)
	if err != nil {
		return err
	}
	var hold config.Hold
	now := time.Now()
	switch {
	case length == 0:
	case enroll.Leaving(b.root): // its own hold must not end
		return enroll.ErrLeaving
	case migrate.IsOldBox(b.root):
		return outcome.Config("this is a box of the first format, whose programs end no hold by themselves: leave out -for")
	default:
		hold.Until = now.Add(length).Add(time.Second - 1).Truncate(time.Second) // the file has whole seconds
	}
	path, err := b.holdFile(name)
	if err != nil {
		return err
	}
	if err := (&durable.Disk{}).WriteFile(path, hold.Encode(), 0o644); err != nil || length == 0 {
		return asOwner(err)
	}
	program.Printf("Held %s.\n", hold)
	tellIfLonger := func(what, file string) {
		if other, held := config.ReadHold(file, now); held && other.Outlasts(hold) {
			program.Eprintf("%s is held for longer, %s.\n", what, other)
		}
	}
	if name != "" {
		tellIfLonger("The whole box", b.root.Path(layout.Hold, ""))
		return nil
	}
	for _, file := range b.componentHolds() {
		tellIfLonger(heldComponent(file), file)
	}
	return nil
}

func (b linuxBox) resume(_ context.Context, args []string) error {
	name, err := component(args)
	if err != nil {
		return err
	}
	if enroll.Leaving(b.root) {
		return enroll.ErrLeaving
	}
	path, err := b.holdFile(name)
	if err != nil {
		return err
	}
	disk := &durable.Disk{}
	errs := []error{disk.Remove(path)}
	if name == "" { // all of them
		for _, path := range b.componentHolds() {
			if _, held := config.ReadHold(path, time.Now()); held {
				program.Printf("%s was held by itself, and is not any more.\n", heldComponent(path))
			}
			errs = append(errs, disk.Remove(path))
		}
	} else if whole, held := config.ReadHold(b.root.Path(layout.Hold, ""), time.Now()); held {
		program.Eprintf("The whole box is held: nothing begins %s.\n", whole)
	}
	return asOwner(errors.Join(errs...))
}

// componentHolds returns the files of the holds of single components, also of those that have ended.
func (b linuxBox) componentHolds() []string {
	files, _ := filepath.Glob(b.root.Path(layout.HoldOf, "*"))
	return files
}

func heldComponent(file string) string { return strings.TrimSuffix(filepath.Base(file), ".hold") }

// holdFile returns the file that stops updates and repairs of a component; without a name, that of the whole box.
func (b linuxBox) holdFile(name contract.Component) (string, error) {
	known, err := enroll.Enrolled(b.root)
	if len(known) == 0 {
		return "", asOwner(err)
	}
	if name == "" {
		return b.root.Path(layout.Hold, ""), nil
	}
	path := b.root.Path(layout.HoldOf, string(name))
	_, err = config.LoadComponent(b.root, name)
	if errors.Is(err, fs.ErrNotExist) && !userfile.Exists(path) { // one that is to be removed can be held, too
		return "", outcome.Unknown("component", name, known, "sluice box")
	}
	return path, nil
}
