package fleet

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/bundle"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// Setup returns what a channel of component box promotes, its secrets, and its pointer. Before there
// is a release, all are empty.
func (o *Operator) Setup(ctx context.Context, ch contract.Channel) (contract.Setup, Secrets, Shown, error) {
	shown, err := o.Look(ctx, contract.Target{Component: layout.Box, Channel: ch})
	if err != nil || shown.PromotedAt.IsZero() {
		return contract.Setup{"": {}}, nil, shown, err
	}
	setup, secrets, err := o.SetupOf(ctx, shown.Payload.Current)
	if err != nil && o.Replace {
		return contract.Setup{"": {}}, nil, shown, nil
	}
	if err != nil {
		return nil, nil, shown, fmt.Errorf("reading what boxes run on channel %s: %w. 'sluice set -replace' begins a new "+
			"setup, for which you name all that they run", ch, err)
	}
	return setup, secrets, shown, nil
}

// SetupOf reads a release of component box, and its secrets.
func (o *Operator) SetupOf(ctx context.Context, r contract.Release) (contract.Setup, Secrets, error) {
	dir, err := os.MkdirTemp("", "sluice-setup-")
	if err != nil {
		return nil, nil, err
	}
	defer os.RemoveAll(dir)
	if err := o.unpack(ctx, layout.Box, r, contract.MaxSetupRelease, dir); err != nil {
		return nil, nil, err
	}
	data, err := durable.ReadFile(filepath.Join(dir, contract.SetupName), contract.MaxSetup)
	if err != nil {
		return nil, nil, err
	}
	setup, err := contract.DecodeSetup(data)
	secrets := Secrets{}
	for _, id := range setup.Secrets() {
		if err == nil {
			secrets[id], err = durable.ReadFile(filepath.Join(dir, id.File()), contract.MaxSealed)
		}
	}
	return setup, secrets, err
}

// PackSetup makes a release of component box in a folder. Its version says when it was made. Nobody
// can guess it, and put something else there before.
func PackSetup(s contract.Setup, secrets Secrets, dir string, now time.Time) (Plan, error) {
	if _, err := contract.DecodeSetup(s.Encode()); err != nil {
		return Plan{}, &outcome.UsageError{Err: err}
	}
	for label := range s {
		if err := config.CheckSettings(s.For(label)); err != nil {
			return Plan{}, &outcome.UsageError{Err: err}
		}
	}
	disk, tree := &durable.Disk{}, filepath.Join(dir, "tree")
	version := now.UTC().Format("2006-01-02.1504.") + strings.ToLower(rand.Text()[:6])
	m := contract.Manifest{Schema: contract.One, Component: layout.Box, Version: contract.Version(version),
		Platform: contract.Any, Files: []contract.File{},
		Gate: contract.Gate{Soak: contract.Duration(time.Millisecond)}} // nothing runs of it
	err := errors.Join(disk.Mkdir(tree, 0o755), disk.WriteFile(filepath.Join(tree, contract.SetupName), s.Encode(), 0o644),
		disk.WriteFile(filepath.Join(tree, contract.ManifestName), m.Encode(), 0o644))
	for id, sealed := range secrets {
		at := filepath.Join(tree, id.File())
		err = errors.Join(err, disk.Mkdir(filepath.Dir(at), 0o755), disk.WriteFile(at, sealed, 0o644))
	}
	if err == nil {
		m, err = bundle.Read(tree)
	}
	if err != nil {
		return Plan{}, err
	}
	file := filepath.Join(dir, assetName(m.Component, m.Version, m.Platform))
	out, err := os.Create(file)
	if err != nil {
		return Plan{}, err
	}
	_, err = bundle.Pack(out, tree, m, func(int64) {})
	if err := errors.Join(err, out.Close()); err != nil {
		return Plan{}, err
	}
	return Read([]string{file}, now)
}

// EditSetup changes lines of a setup, KEY=VALUE each: for all boxes, or for the one with a label. An
// empty value takes a line away. The values of a component stay for when it comes back. What a box has
// like all others is no line of its own.
func EditSetup(s contract.Setup, label contract.Label, lines []string) (contract.Setup, error) {
	out := contract.Setup{"": maps.Clone(s[""])}
	for l := range s {
		out[l] = maps.Clone(s[l])
	}
	if out[label] == nil {
		out[label] = contract.Section{}
	}
	section, all := out[label], contract.Section{}
	if label != "" {
		all = out[""]
	}
	for _, line := range lines {
		key, value, ok := strings.Cut(line, "=")
		if !ok {
			return nil, outcome.Usage("%q must be like hello=stable, hello.PORT=8081 or SLUICE_RATE=100000", line)
		}
		if strings.Contains(key, "@") {
			return nil, outcome.Usage("%q: a component has a name without @", line)
		}
		if value != "" {
			if err := contract.CheckLine(label, key, value); err != nil {
				return nil, &outcome.UsageError{Err: err}
			}
		}
		if _, there := section[key]; value == "" && !there {
			return nil, outcome.Guide("%q: there is no such line to take away. See 'sluice set'", line)
		}
		if section[key] = value; value == "" || value == all[key] {
			delete(section, key)
		}
	}
	if len(section) == 0 && label != "" {
		delete(out, label)
	}
	return out, nil
}

// Floors writes into a setup the newest promote of each channel that boxes follow by it. It looks at
// those that are new, and returns an error if the store shows an old promote there, or none that counts.
func (o *Operator) Floors(ctx context.Context, before, after contract.Setup) error {
	all := after[""]
	maps.DeleteFunc(all, func(key, _ string) bool { return strings.Contains(key, "@") })
	floors := map[string]string{}
	for label, section := range after {
		for c, ch := range section.Components() {
			t := contract.Target{Component: c, Channel: ch}
			if ch == contract.NoChannel {
				continue
			}
			if before[label][string(c)] != string(ch) {
				shown, err := o.Look(ctx, t)
				if err != nil {
					return err
				}
				if shown.PromotedAt.IsZero() {
					o.Tell("warning: " + o.unpromoted(ctx, t).Error())
				}
			}
			last, err := o.last(t)
			if err != nil {
				return err
			}
			if now := contract.At(o.Now()); last.After(now.Time) { // a thief's promote must not lock out all others
				last = now
			}
			if !last.IsZero() {
				floors[t.String()] = last.String()
			}
		}
	}
	maps.Copy(all, floors)
	return nil
}

// CheckValues returns an error if no release that boxes can get takes a value that is new in a setup:
// it is mistyped, or its release has yet to be promoted.
func (o *Operator) CheckValues(ctx context.Context, before, after contract.Setup) error {
	releases := map[contract.Component][]contract.Manifest{}
	for label, section := range after {
		for key, value := range section {
			component, name, valued := strings.Cut(key, ".")
			if !valued || before[label][key] == value {
				continue
			}
			c := contract.Component(component)
			if _, read := releases[c]; !read {
				all, err := o.manifests(ctx, c)
				if err != nil {
					return err
				}
				releases[c] = all
			}
			if err := taken(releases[c], name, value); err != nil {
				return outcome.Usage("%s: %w", key, err) // the value may be a secret that he has typed there
			}
		}
	}
	return nil
}

// taken returns an error if none of the releases takes a value: that of the newest.
func taken(releases []contract.Manifest, name, value string) error {
	var first error
	declared := map[string]bool{}
	for _, m := range releases {
		for other := range m.Values {
			declared[other] = true
		}
		if v, there := m.Values[name]; there {
			err := v.Takes(value)
			if err == nil {
				return nil
			}
			first = cmp.Or(first, err)
		}
	}
	switch {
	case first != nil:
		return first
	case len(releases) == 0:
		return errors.New("nothing of this component is promoted: promote it first")
	case len(declared) == 0:
		return errors.New("no promoted release of this component declares values: add it to 'values' in its manifest.json, " +
			"and promote that first")
	}
	return fmt.Errorf("no promoted release declares %s, only %s", name, strings.Join(slices.Sorted(maps.Keys(declared)),
		", "))
}

// manifests returns those of the current release of each channel of a component, and then of their
// histories.
func (o *Operator) manifests(ctx context.Context, c contract.Component) ([]contract.Manifest, error) {
	keys, err := o.Store.List(ctx, contract.PointersOf(c))
	if err != nil {
		return nil, err
	}
	var targets []contract.Target
	for _, key := range keys {
		if _, ch, major, ok := contract.ParsePointerKey(key); ok && major == contract.WrittenMajor {
			targets = append(targets, contract.Target{Component: c, Channel: ch})
		}
	}
	all, errs := o.Looks(ctx, targets...)
	var current, former []contract.Release
	for i, shown := range all {
		if refused(errs[i]) { // boxes take nothing from there either
			o.Tell(errs[i].Error())
			continue
		}
		if errs[i] != nil {
			return nil, errs[i]
		}
		current, former = append(current, shown.Payload.Current), append(former, shown.Payload.History...)
	}
	var out []contract.Manifest
	known := map[contract.Version]bool{}
	for _, r := range append(current, former...) {
		if known[r.Version] || len(r.Artifacts) == 0 {
			continue
		}
		known[r.Version] = true
		m, err := o.manifest(ctx, r)
		if store.IsNotExist(err) { // an old one may have been removed
			continue
		}
		if errors.Is(err, bundle.ErrBad) { // no box takes it
			o.Tell(fmt.Sprintf("reading the manifest of %s %s: %s", c, r.Version, err))
			continue
		}
		if err != nil {
			return nil, err
		}
		out = append(out, m)
	}
	return out, nil
}

// Differences lists what changes from one setup to another, a line each.
func Differences(before, after contract.Setup) []string {
	var out []string
	labels := slices.Collect(maps.Keys(before))
	for l := range after {
		if before[l] == nil {
			labels = append(labels, l)
		}
	}
	slices.Sort(labels)
	for _, l := range labels {
		keys := maps.Clone(before[l])
		if keys == nil {
			keys = contract.Section{}
		}
		maps.Copy(keys, after[l])
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			if strings.Contains(key, "@") { // see Floors
				continue
			}
			was, had := before[l][key]
			is, has := after[l][key]
			if had == has && was == is {
				continue
			}
			line := fmt.Sprintf("%s: %s → %s", key, cmp.Or(was, "(not set)"), cmp.Or(is, "(not set)"))
			if l != "" {
				line = string(l) + ": " + line
			}
			out = append(out, line)
		}
	}
	return out
}

// Kinds returns the kinds of boxes: the channels of component box that something is promoted on.
func (o *Operator) Kinds(ctx context.Context) ([]contract.Channel, error) {
	all, err := o.promoted(ctx)
	var out []contract.Channel
	for _, t := range all {
		if t.Component == layout.Box {
			out = append(out, t.Channel)
		}
	}
	slices.Sort(out)
	return out, err
}

// Begin promotes the first setup of a channel, if there is none yet.
func (o *Operator) Begin(ctx context.Context, ch contract.Channel, s contract.Setup) error {
	_, _, shown, err := o.Setup(ctx, ch)
	if err != nil || !shown.PromotedAt.IsZero() {
		return err
	}
	if err := o.Floors(ctx, nil, s); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "sluice-setup-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	plan, err := PackSetup(s, nil, dir, o.Now())
	if err != nil {
		return err
	}
	return o.First(ctx, shown, plan, func(int64, int64) {})
}

// First promotes the first release of a channel.
func (o *Operator) First(ctx context.Context, shown Shown, p Plan, progress func(done, total int64)) error {
	if err := p.Mirror(ctx, o.Store, progress); err != nil {
		return err
	}
	_, err := o.Promote(ctx, shown, Promotion{Release: p.Release, Manifest: p.Manifest})
	return err
}

// KindOf returns the channel of component box that a box follows; "" if that is not known.
func KindOf(rows []Row, label contract.Label) contract.Channel {
	for _, r := range rows {
		if r.Label == string(label) && r.Component == layout.Box {
			return contract.Channel(r.Channel)
		}
	}
	return ""
}
