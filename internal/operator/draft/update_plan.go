package draft

import (
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/merge"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/unit"
)

// plan decides about each file, and prepares the steps. It changes nothing in the user's folder.
func (u *update) plan() error {
	// Removals come first: a folder may take the place of a file.
	for _, rel := range slices.Sorted(maps.Keys(u.base)) {
		switch ours := u.ours[rel]; {
		case !u.theirs[rel].absent() || ours.absent():
		case ours.sameContent(u.base[rel]):
			u.steps = append(u.steps, step{rel: rel})
			u.pending[rel] = change{}
			delete(u.ours, rel)
		default:
			u.warn("conflict: the new release has no %s, which you have changed. It stays: remove it if it is of no use", rel)
		}
	}
	taken := u.foldersOfOurs()
	for _, rel := range slices.Sorted(maps.Keys(u.theirs)) {
		var err error
		if other := u.inTheWay(rel, taken); other != "" && !u.theirs[rel].sameContent(u.base[rel]) {
			err = u.conflict(rel, "the new release has %s, and your %s is in its way", rel, other)
		} else if other == "" && rel != contract.ManifestName {
			err = u.planFile(rel)
		}
		if err != nil {
			return err
		}
	}
	u.planPlatforms()
	if err := u.planManifest(); err != nil {
		return err
	}
	if len(u.kept) > 0 {
		u.warn("your changes are kept: %s", phrase.Some(u.kept, maxNamed))
	}
	return nil
}

// foldersOfOurs returns the folders in which the user has files.
func (u *update) foldersOfOurs() map[string]bool {
	folders := map[string]bool{}
	for rel := range u.ours {
		for dir := path.Dir(rel); dir != "."; dir = path.Dir(dir) {
			folders[dir] = true
		}
	}
	return folders
}

// inTheWay returns the user's folder that stands where a file belongs, or the user's file or link that stands where a
// folder belongs. Through a link, the update would write elsewhere.
func (u *update) inTheWay(rel string, folders map[string]bool) string {
	if folders[rel] {
		return rel + "/"
	}
	for dir := path.Dir(rel); dir != "."; dir = path.Dir(dir) {
		if !u.ours[dir].absent() {
			return dir
		}
	}
	return ""
}

// planFile decides about a file of the new release.
func (u *update) planFile(rel string) error {
	base, ours, theirs := u.base[rel], u.ours[rel], u.theirs[rel]
	switch {
	case ours.absent() && (base.absent() || u.isStarted(rel)):
		return u.put(rel, false)
	case ours.sameContent(theirs):
		return u.planMode(rel)
	case rel == container.SourceFile: // it says what platforms.d/ has, whatever an editor has made of it
		return u.put(rel, false)
	case theirs.sameContent(base):
		u.kept = append(u.kept, rel)
		return u.planMode(rel)
	case ours.absent() && base.Unknown:
		return u.conflict(rel, "the new release has %s, and your folder does not. It is not added", rel)
	case ours.absent():
		return u.conflict(rel, "the new release has another %s, which you have removed. It stays removed", rel)
	case ours.sameContent(base):
		return u.put(rel, false)
	case ours.SHA256 != "" && (base.Unknown && !settingFile.MatchString(rel) || u.isCompiled(rel)):
		// It may have been stripped, or copied in by hand. Keeping it would ship the old program under the new version.
		aside := asideFolder + "/" + rel + "." + string(ours.SHA256[:8])
		if !base.Unknown {
			u.warn("conflict: you have changed the program %s, and the new release's replaces it. Yours is in %s", rel, aside)
		} else {
			u.warn("the files that are replaced are in %s", asideFolder)
		}
		return errors.Join(u.setAside(filepath.Join(u.request.Folder, rel), aside), u.put(rel, false))
	}
	return u.planLines(rel)
}

// isStarted reports whether the user's folder is of no use without a program. Many keep programs out of git.
func (u *update) isStarted(rel string) bool {
	if settingFile.MatchString(rel) {
		return false
	}
	if len(u.last.VersionCommand) > 0 && u.last.VersionCommand[0] == rel {
		return true
	}
	if u.started == nil {
		u.started = map[string]bool{}
		for name := range u.ours {
			if !strings.HasPrefix(name, contract.UnitsFolder) {
				continue
			}
			text, _ := readText(filepath.Join(u.request.Folder, name))
			options, _ := unit.Parse([]byte(text))
			for _, start := range unit.Options(options, "Service", "ExecStart") {
				for _, named := range inPackage.FindAllString(start, -1) {
					u.started[named] = true
				}
			}
		}
	}
	return u.started[u.at(rel)]
}

func (u *update) isCompiled(rel string) bool {
	return path.Ext(rel) == jar || bundle.Begins(filepath.Join(u.dir, rel), elf.ELFMAG)
}

// planLines merges a file that both sides have changed.
func (u *update) planLines(rel string) error {
	base, theirs := u.base[rel], u.theirs[rel]
	ours, isText := readText(filepath.Join(u.request.Folder, rel))
	if !isText || u.ours[rel].Link != "" || !base.hasText() || !theirs.hasText() {
		return u.conflict(rel, "your %s stays, and differs from that of the new release", rel)
	}
	merged, lines := merge.Lines(base.Text, ours, theirs.Text)
	if len(lines) > 0 {
		var places []string
		for _, line := range lines {
			places = append(places, "line "+strconv.Itoa(line))
		}
		if err := u.conflict(rel, bothChanged, rel, phrase.Some(places, maxNamed)); err != nil {
			return err
		}
	}
	return u.putMerged(rel, ours, merged)
}

const bothChanged = "%s, %s: you and the new release have both changed it. Yours stays"

func (u *update) planPlatforms() {
	if from := filepath.Join(u.dir, platformsFolder); exists(from) {
		u.steps = append(u.steps, step{rel: platformsFolder, from: from})
		u.pending[platformsFolder] = change{}
	} else if !u.keepsPlatforms && exists(filepath.Join(u.request.Folder, platformsFolder)) {
		u.warn("the new release has no %s/. Yours stays: remove it if it is of the old release", platformsFolder)
	}
}

// planMode follows a release that only makes a file executable, or no longer so.
func (u *update) planMode(rel string) error {
	base, ours, theirs := u.base[rel], u.ours[rel], u.theirs[rel]
	if !ours.sameContent(base) || base.Executable == theirs.Executable || ours.Executable == theirs.Executable {
		return nil
	}
	return u.put(rel, false)
}

// putMerged puts a text that has the user's edits.
func (u *update) putMerged(rel, ours, merged string) error {
	u.kept = append(u.kept, rel)
	return u.putText(rel, ours, merged)
}

func (u *update) putText(rel, ours, merged string) error {
	if merged == ours {
		return nil
	}
	if u.ours[rel].Link != "" {
		return outcome.Usage("%q is a link, and would have to change: put the file itself there",
			filepath.Join(u.request.Folder, rel))
	}
	mode := fs.FileMode(0o644)
	if u.theirs[rel].Executable {
		mode = 0o755
	}
	if err := u.disk.WriteFile(filepath.Join(u.dir, rel), []byte(merged), mode); err != nil {
		return err
	}
	return u.put(rel, true)
}

// put plans to replace a file with that in the draft. It keeps the user's mode, unless the release has changed its own.
func (u *update) put(rel string, edited bool) error {
	from := filepath.Join(u.dir, rel)
	base, theirs := u.base[rel], u.theirs[rel]
	if u.ours[rel].SHA256 != "" && theirs.Link == "" && base.SHA256 != "" && base.Executable == theirs.Executable {
		info, err := os.Lstat(filepath.Join(u.request.Folder, rel))
		if err == nil {
			err = os.Chmod(from, info.Mode().Perm())
		}
		if err != nil {
			return err
		}
	}
	result := entry{SHA256: theirs.SHA256, Link: theirs.Link}
	if edited {
		var err error
		if result, err = describe(from); err != nil {
			return err
		}
	}
	u.steps = append(u.steps, step{rel: rel, from: from, edited: edited})
	if !result.sameContent(u.ours[rel]) { // if only its mode changes, the next run just does that again
		u.pending[rel] = change{Result: result, Generated: theirs}
	}
	return nil
}

// conflict names a change of the new release that is not taken, and shows the user its file.
func (u *update) conflict(rel, form string, args ...any) error {
	if u.theirs[rel].Link != "" {
		u.warn("conflict: %s. The new one is a link to %s", fmt.Sprintf(form, args...), u.theirs[rel].Link)
		return nil
	}
	aside := asideFolder + "/" + rel + ".new"
	u.warn("conflict: %s. Compare it with %s", fmt.Sprintf(form, args...), aside)
	return u.setAside(filepath.Join(u.dir, rel), aside)
}

// setAside plans to put a copy of a file where it is neither packed nor committed.
func (u *update) setAside(name, rel string) error {
	in, err := durable.Open(name)
	if err != nil {
		return err
	}
	defer in.Close()
	prepare := func(content io.Reader, rel string) error {
		from := filepath.Join(u.work, "aside-"+strconv.Itoa(len(u.steps)))
		u.steps = append(u.steps, step{rel: rel, from: from, edited: true})
		return u.disk.CopyFile(from, content, 0o600)
	}
	if !u.hasAside {
		u.hasAside = true
		if err := prepare(strings.NewReader("*\n"), asideFolder+"/.gitignore"); err != nil {
			return err
		}
	}
	return prepare(in, rel)
}
