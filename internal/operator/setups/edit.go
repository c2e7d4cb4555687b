// Package setups makes the releases of component box: what boxes run, with which values and secrets.
package setups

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
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
)

// Pack makes a release of component box in a folder. Its version says when it was made. Nobody
// can guess it, and put something else there before.
func Pack(setup contract.Setup, secrets repo.Secrets, dir string, now time.Time) (repo.Upload, error) {
	if _, err := contract.DecodeSetup(setup.Encode()); err != nil {
		return repo.Upload{}, &outcome.UsageError{Err: err}
	}
	for label := range setup {
		if err := config.CheckSettings(setup.For(label)); err != nil {
			return repo.Upload{}, &outcome.UsageError{Err: err}
		}
	}
	disk := &durable.Disk{}
	tree := filepath.Join(dir, "tree")
	version := now.UTC().Format("2006-01-02.1504.") + strings.ToLower(rand.Text()[:6])
	m := contract.Manifest{Schema: contract.One, Component: layout.Box, Version: contract.Version(version),
		Platform: contract.Any, Files: []contract.File{},
		Gate: contract.Gate{Soak: contract.Duration(time.Millisecond)}} // nothing runs of it
	err := errors.Join(disk.Mkdir(tree, 0o755),
		disk.WriteFile(filepath.Join(tree, contract.SetupName), setup.Encode(), 0o644),
		disk.WriteFile(filepath.Join(tree, contract.ManifestName), m.Encode(), 0o644))
	for id, sealed := range secrets {
		at := filepath.Join(tree, id.File())
		err = errors.Join(err, disk.Mkdir(filepath.Dir(at), 0o755), disk.WriteFile(at, sealed, 0o644))
	}
	if err == nil {
		m, err = bundle.Read(tree)
	}
	if err != nil {
		return repo.Upload{}, err
	}
	file := filepath.Join(dir, repo.AssetName(m.Component, m.Version, m.Platform))
	out, err := os.Create(file)
	if err != nil {
		return repo.Upload{}, err
	}
	_, err = bundle.Pack(out, tree, m, func(int64) {})
	if err := errors.Join(err, out.Close()); err != nil {
		return repo.Upload{}, err
	}
	return repo.ReadBundles([]string{file}, now)
}

// Edit changes lines of a setup, KEY=VALUE each: for all boxes, or for the one with a label. An
// empty value takes a line away. The values of a component stay for when it comes back. What a box has
// like all others is no line of its own.
func Edit(setup contract.Setup, label contract.Label, lines []string) (contract.Setup, error) {
	out := contract.Setup{"": maps.Clone(setup[""])}
	for l := range setup {
		out[l] = maps.Clone(setup[l])
	}
	if out[label] == nil {
		out[label] = contract.Section{}
	}
	section := out[label]
	all := contract.Section{}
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
		if key == contract.MemberKey {
			return nil, outcome.Usage("%s is added by itself, for each accepted box that has %s", key, contract.GroupKey)
		}
		if value != "" {
			if err := contract.CheckLine(label, key, value); err != nil {
				return nil, &outcome.UsageError{Err: err}
			}
		}
		if _, there := section[key]; value == "" && !there {
			return nil, outcome.Explain(outcome.Guide("%q: there is no such line to remove. See 'sluice set'", line),
				outcome.InputValue, "%s is not set here, so there is nothing to take away", key)
		}
		value = config.Portable(key, value)
		section[key] = value
		if value == "" || value == all[key] {
			delete(section, key)
		}
	}
	if len(section) == 0 && label != "" {
		delete(out, label)
	}
	return out, nil
}

// AddFloors writes into a setup the newest promote of each channel that boxes follow by it. It looks at those that are
// new, and returns an error if the store shows an old promote there, or none that is trusted.
func AddFloors(ctx context.Context, s *repo.Snapshot, before, after contract.Setup) error {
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
				head, err := s.Head(ctx, t)
				if err != nil {
					return err
				}
				if head.PromotedAt.IsZero() {
					s.Notice("warning: " + s.NotPromoted(ctx, t).Error())
				}
			}
			last, err := s.LastPromote(t)
			if err != nil {
				return err
			}
			if now := contract.At(s.Now()); last.After(now.Time) { // a thief's promote must not lock out all others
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
			if strings.Contains(key, "@") { // see AddFloors
				continue
			}
			was, had := before[l][key]
			is, has := after[l][key]
			if had == has && was == is {
				continue
			}
			line := fmt.Sprintf("%s: %s → %s", key, cmp.Or(was, "(not set)"), cmp.Or(is, "(not set)"))
			if key == contract.MemberKey {
				line = map[bool]string{true: "takes its place in its group", false: "leaves its group"}[has]
			}
			if l != "" {
				line = string(l) + ": " + line
			}
			out = append(out, line)
		}
	}
	return out
}

// Kinds returns the kinds of boxes: the channels of component box that something is promoted on.
func Kinds(ctx context.Context, s *repo.Snapshot) ([]contract.Channel, error) {
	all, err := s.Targets(ctx)
	var out []contract.Channel
	for _, t := range all {
		if t.Component == layout.Box {
			out = append(out, t.Channel)
		}
	}
	slices.Sort(out)
	return out, err
}

// Followed lists what all boxes of a setup follow.
func Followed(setup contract.Setup) string {
	var lines []string
	for c, channel := range setup.For("").Components() {
		lines = append(lines, string(c)+"="+string(channel))
	}
	slices.Sort(lines)
	return cmp.Or(strings.Join(lines, ", "), "nothing but Sluice")
}
