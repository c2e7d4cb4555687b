package verb

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/status"
)

// olderWarnings warn of a release that the deployment has had before the one that it would replace. Versions have no
// order, and an upload is released whenever it is promoted: so only the pointers can tell.
func (p *Plan) olderWarnings(ctx context.Context, release contract.Release, head repo.Head) []string {
	current := head.Payload.Current
	if head.PromotedAt.IsZero() || current.Version == release.Version {
		return nil
	}
	channels := map[contract.Channel]bool{CanaryChannel: true}
	for _, row := range p.rows {
		if channel := contract.Channel(row.Channel); row.Component == string(head.Component) && !row.New && channel.Valid() {
			channels[channel] = true
		}
	}
	delete(channels, head.Channel)
	pointers := []contract.Pointer{head.Pointer}
	for channel := range channels {
		if other, err := p.snapshot.Head(ctx, contract.Target{Component: head.Component, Channel: channel}); err == nil {
			pointers = append(pointers, other.Pointer)
		}
	}
	if !firstSeen(release, pointers).Before(firstSeen(current, pointers)) {
		return nil
	}
	return []string{fmt.Sprintf("%s %s is older than %s, which channel %s has now", head.Component, release.Version,
		current.Version, head.Channel)}
}

// firstSeen returns the earliest time at which one of the pointers has had the version of a release.
func firstSeen(release contract.Release, pointers []contract.Pointer) time.Time {
	times := []time.Time{release.ReleasedAt.Time}
	for _, pointer := range pointers {
		for _, had := range repo.ReleasesOf(&pointer) {
			if had.Version == release.Version {
				times = append(times, had.ReleasedAt.Time)
			}
		}
		for _, entry := range pointer.Payload.Audit {
			if entry.To == string(release.Version) {
				times = append(times, entry.At.Time)
			}
		}
	}
	return slices.MinFunc(times, time.Time.Compare)
}

// failedElsewhere warns of each other channel on whose accepted boxes a version has failed by its own fault.
func (p *Plan) failedElsewhere(target contract.Target, version contract.Version) (warnings []string) {
	failed := map[contract.Channel][]contract.Label{}
	for _, row := range p.rows {
		channel := contract.Channel(row.Channel)
		if row.New || row.Component != string(target.Component) || channel == target.Channel {
			continue
		}
		if failure, there := row.LastFailure(version); there && failure.Reason.Code().Blames() {
			failed[channel] = append(failed[channel], contract.Label(row.Label))
		}
	}
	if p.source != nil { // which also has what witnesses have signed
		failed[p.source.Channel] = p.source.Failed
	}
	for _, channel := range slices.Sorted(maps.Keys(failed)) {
		if boxes := failed[channel]; len(boxes) > 0 {
			warnings = append(warnings, failedOn(target.Component, version, status.Record{Channel: channel, Failed: boxes}))
		}
	}
	return warnings
}
