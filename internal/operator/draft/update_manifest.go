package draft

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/merge"
	"sluice/internal/phrase"
)

// planManifest merges the manifest. It is the last file to change.
func (u *update) planManifest() error {
	const rel = contract.ManifestName
	base, theirs := u.base[rel], u.theirs[rel]
	if u.ours[rel].absent() {
		return u.put(rel, false)
	}
	name := filepath.Join(u.request.Folder, rel)
	ours, err := durable.ReadFile(name, contract.MaxManifest)
	if err != nil {
		return err
	}
	old, fresh := identityOf(base.Text), identityOf(theirs.Text)
	rules := merge.Rules{IsSet: manifestSet.MatchString, Key: "unit"}
	if old.Version != fresh.Version || u.request.Version != "" {
		rules.Theirs = []string{"version"}
		// What the old program printed is of no use, unless a command of the user's own prints it.
		if command := u.last.VersionCommand; slices.Equal(command, old.VersionCommand) ||
			slices.Equal(command, fresh.VersionCommand) {
			rules.Theirs = append(rules.Theirs, "version_text")
		}
	}
	if !base.hasText() {
		base = theirs
	}
	merged, members, err := rules.JSON(base.Text, string(ours), theirs.Text)
	if err != nil {
		return fmt.Errorf("merging %q: %w", name, err)
	}
	if len(members) > 0 {
		if err := u.conflict(rel, bothChanged, rel, phrase.Some(members, maxNamed)); err != nil {
			return err
		}
	}
	if version := identityOf(merged).Version; version == u.last.Version && u.changesFiles() {
		u.warn("the version is still %s, and boxes refuse other files under a version that they know: give -version",
			version)
	}
	if merge.Equal(merged, theirs.Text) {
		return u.putText(rel, string(ours), merged)
	}
	return u.putMerged(rel, string(ours), merged)
}

// manifestSet matches the lists of a manifest whose elements stand each for itself.
var manifestSet = regexp.MustCompile(`^units\.`)

// changesFiles reports whether a step so far changes a file that is recorded.
func (u *update) changesFiles() bool {
	_, platforms := u.pending[platformsFolder]
	return len(u.pending) > 1 || len(u.pending) == 1 && !platforms
}

// An identity is what a manifest says of its release.
type identity struct {
	Component      string   `json:"component"`
	Version        string   `json:"version"`
	VersionCommand []string `json:"version_command"`
}

// identityOf returns as much as can be read of a manifest.
func identityOf(manifest string) (id identity) {
	_ = json.Unmarshal([]byte(manifest), &id)
	return id
}
