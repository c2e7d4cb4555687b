package contract

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"sluice/internal/plaintext"
)

// Limits of a bundle.
const (
	MaxManifest  = 32 << 20         // bytes of a manifest: room for MaxFiles with the longest paths
	MaxFiles     = 65536            // files and links of a bundle
	MaxUnpacked  = int64(4 << 30)   // bytes that a bundle unpacks to
	MaxInstalled = int64(512 << 20) // bytes of a file that has a place outside of the set: it is read whole
	MaxPathLen   = 255              // bytes of a path in a bundle
	MaxGate      = Duration(15 * time.Minute)

	maxInputs = 4 * MaxFiles // inputs of a service: links give a file several paths
)

// ManifestName is the first entry of every bundle and stands in every set.
const ManifestName = "manifest.json"

// Folders of a bundle whose files have another place on the box.
const (
	UnitsFolder    = "units/"
	SysusersFolder = "sysusers.d/"
	TmpfilesFolder = "tmpfiles.d/"
	// Only in the set before-sluice, which a box makes for itself. A file below this
	// folder is a copy of the file at that absolute path.
	AdoptedFolder = "adopted/"
)

// Default windows of a gate.
const (
	DefaultPassWithin = Duration(20 * time.Second)
	DefaultSoak       = Duration(15 * time.Second)
)

// A Manifest describes a build: every file, and what the box does with it.
type Manifest struct {
	Schema         Step                `json:"schema"`
	Component      Component           `json:"component"`
	Version        Version             `json:"version"`
	Platform       Platform            `json:"platform"`
	Files          []File              `json:"files" max:"MaxFiles"`
	Links          map[string]string   `json:"links,omitzero" since:"1.1" max:"MaxFiles"` // symbolic, with their targets
	VersionCommand []string            `json:"version_command,omitzero" max:"maxListed"`
	VersionText    string              `json:"version_text,omitzero"`
	Units          Units               `json:"units,omitzero"`
	Gate           Gate                `json:"gate,omitzero"`
	Needs          map[Component]OneOf `json:"needs,omitzero" max:"maxNeeds,maxNeeded"`
	Values         map[string]Value    `json:"values,omitzero" max:"MaxValues"`
	Data           Data                `json:"data,omitzero" since:"1.1" max:"MaxRecord"`
	Reads          map[Ladder]Step     `json:"reads,omitzero" max:"maxListed"` // sluice: the record versions it reads
}

// A File is one file of a build.
type File struct {
	Path   string `json:"path"`
	Mode   Mode   `json:"mode"`
	Size   int64  `json:"size"`
	SHA256 Digest `json:"sha256"`
}

// A Mode is permission bits, written in octal with a leading zero.
type Mode uint32

// UnmarshalText reads a mode. Only the owner may write, and there are no set-id bits:
// with either, an ordinary user of the box could become root.
func (m *Mode) UnmarshalText(b []byte) error {
	v, err := strconv.ParseUint(string(b), 8, 32)
	if err != nil || len(b) != 4 || b[0] != '0' {
		return fmt.Errorf("%q is not a mode: it must be like 0644", clip(string(b)))
	}
	if v&0o022 != 0 || v&0o400 == 0 {
		return fmt.Errorf("mode %s: only the owner may write, and the owner must be able to read", b)
	}
	*m = Mode(v)
	return nil
}

// MarshalText writes a mode.
func (m Mode) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "%04o", uint32(m)), nil }

// Units says what the box does with a build's units.
type Units struct {
	Enable  []string  `json:"enable,omitzero" max:"maxListed"` // enabled after the gate
	Inert   []string  `json:"inert,omitzero" max:"maxListed"`  // installed, but not enabled
	Restart []Restart `json:"restart,omitzero" max:"maxListed"`
	Quiesce []string  `json:"quiesce,omitzero" max:"maxListed"` // stopped before anything changes
}

// A Restart is a unit that is restarted if one of its inputs, or a component that the build needs, has changed.
// Its lists have no folders: `sluice bundle` puts their files in their place.
type Restart struct {
	Unit   string   `json:"unit"`
	Inputs []string `json:"inputs,omitzero" max:"maxInputs"` // all files, if left out
	// Reload are files, and components in needs, that the service reads anew when it is told to: if nothing else
	// has changed, it goes on running.
	Reload []string `json:"reload,omitzero" since:"1.1" max:"maxInputs"`
}

// DecodeManifest reads a manifest and checks its rules.
func (s Speaks) DecodeManifest(data []byte) (Manifest, error) {
	var m Manifest
	if err := s.decode(ManifestLadder, data, MaxManifest, &m, "schema"); err != nil {
		return m, err
	}
	if m.Schema.before(NoveltiesSince) {
		if err := m.withoutNovelties(); err != nil {
			return m, fmt.Errorf("reading a %s document: %w", ManifestLadder, err)
		}
	}
	if err := m.Check(); err != nil {
		return m, fmt.Errorf("reading the manifest of %s %s: %w", m.Component, m.Version, err)
	}
	return m, nil
}

// Encode writes a manifest.
func (m Manifest) Encode() []byte {
	m.Schema = lowest(m).step
	if len(m.Novelties()) > 0 {
		m.Schema = m.Schema.Max(NoveltiesSince)
	}
	return encode(m)
}

// File returns the file at path, or the one to which links lead there.
func (m Manifest) File(path string) (File, bool) {
	path = m.follow(path)
	i := slices.IndexFunc(m.Files, func(f File) bool { return f.Path == path })
	if i < 0 {
		return File{}, false
	}
	return m.Files[i], true
}

// Size is what all files need on a disk.
func (m Manifest) Size() int64 {
	var n int64
	for _, f := range m.Files {
		n += f.Size
	}
	return n
}

var (
	targetName = regexp.MustCompile(`^[A-Za-z0-9_.@+:=\\/-]+$`)
	unitForm   = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9:_.@\\-]*\.(service|socket|timer|path|target|mount|slice)$`)
)

// Check returns what is wrong with a manifest, without looking at the files.
func (m Manifest) Check() error {
	if n := len(m.Files) + len(m.Links); n > MaxFiles {
		return fmt.Errorf("it lists %d files, but the limit is %d", n, MaxFiles)
	}
	if err := cmp.Or(m.checkFiles(), m.checkLinks(), m.checkUnits(), m.checkValues(), m.checkData(),
		m.checkGate()); err != nil {
		return err
	}
	if len(m.VersionCommand) > 0 {
		if err := m.checkCommand(m.VersionCommand); err != nil {
			return Blame(err, "version_command")
		}
	} else if m.hasBin() {
		return Blame(errors.New(`it is missing, but there are programs in bin/: add the command that prints the version, `+
			`such as ["bin/hello", "version"]`), "version_command")
	}
	if len(m.VersionText) > MaxPathLen {
		return Blame(fmt.Errorf("it must have at most %d bytes", MaxPathLen), "version_text")
	}
	return m.checkNeeds()
}

func (m Manifest) hasBin() bool {
	return slices.ContainsFunc(m.Files, func(f File) bool { return strings.HasPrefix(f.Path, "bin/") })
}

func (m Manifest) checkFiles() error {
	folded := map[string]string{} // every path, by its lower case
	var size int64
	for _, f := range m.Files {
		if err := CheckPath(f.Path); err != nil {
			return err
		}
		if f.Path == ManifestName {
			return fmt.Errorf("%q can't list itself", f.Path)
		}
		fold := strings.ToLower(f.Path)
		if other, twice := folded[fold]; twice {
			return fmt.Errorf("%q is listed twice, as %q", f.Path, other)
		}
		folded[fold] = f.Path
		if f.Size < 0 || f.Size > MaxUnpacked {
			return fmt.Errorf("%q has a size of %d bytes", f.Path, f.Size)
		}
		if size += f.Size; size > MaxUnpacked {
			return fmt.Errorf("its files are over %d bytes together", MaxUnpacked)
		}
		if err := m.checkTarget(f.Path); err != nil {
			return err
		}
	}
	folds := sortedPaths(slices.Sorted(maps.Keys(folded)))
	for _, fold := range folds {
		if folds.hasFolder(fold) {
			return fmt.Errorf("%q is both a file and a folder", folded[fold])
		}
	}
	return nil
}

// sortedPaths finds folders without a list of them: each path can name over a hundred.
type sortedPaths []string

// hasFolder reports whether any of the paths is in a folder.
func (paths sortedPaths) hasFolder(folder string) bool {
	prefix := folder + "/"
	i, _ := slices.BinarySearch(paths, prefix)
	return i < len(paths) && strings.HasPrefix(paths[i], prefix)
}

// CheckPath checks the path of a file in a bundle. An attacker could otherwise write
// outside of the set with "..", or hide something in a log line with control
// characters.
func CheckPath(p string) error {
	if len(p) > MaxPathLen {
		return fmt.Errorf("path %q is over %d bytes", clip(p), MaxPathLen)
	}
	if p == "" || path.IsAbs(p) || path.Clean(p) != p || p == ".." || strings.HasPrefix(p, "../") {
		return fmt.Errorf("path %q must be relative and clean, without %q", clip(p), "..")
	}
	// What can't be seen can hide: control characters, and those that turn the direction of a text.
	if i := strings.IndexFunc(p, func(c rune) bool { return !unicode.IsGraphic(c) }); i >= 0 || !utf8.ValidString(p) {
		return fmt.Errorf("path %q has a character that can't be printed: rename the file", clip(p))
	}
	return nil
}

// checkTarget checks the name of a file that is installed outside of the set.
func (m Manifest) checkTarget(p string) error {
	for _, folder := range []string{UnitsFolder, SysusersFolder, TmpfilesFolder} {
		if name, ok := strings.CutPrefix(p, folder); ok && (!targetName.MatchString(name) || name[0] == '-') {
			return fmt.Errorf("%q: the name must be letters, digits and . _ @ + : = \\ -", p)
		}
	}
	if name, ok := strings.CutPrefix(p, UnitsFolder); ok {
		if !unitForm.MatchString(name) || len(name) > MaxPathLen {
			return fmt.Errorf("%q is not a kind of unit file that Sluice installs: what would be in a drop-in belongs in the "+
				"unit itself", p)
		}
		if strings.HasPrefix(name, "sluice-") && m.Component != "sluice" {
			return fmt.Errorf("%q: units named sluice-* belong to the component sluice", p)
		}
	}
	for _, folder := range []string{SysusersFolder, TmpfilesFolder} {
		if name, ok := strings.CutPrefix(p, folder); ok {
			stem := strings.TrimSuffix(name, ".conf")
			if stem == name || strings.Contains(name, "/") ||
				(stem != string(m.Component) && !strings.HasPrefix(stem, string(m.Component)+"-")) {
				return fmt.Errorf("%q must be named %s.conf, or %s-….conf", p, m.Component, m.Component)
			}
		}
	}
	return nil
}

// UnitFiles returns the names of the unit files of a build, in its order.
func (m Manifest) UnitFiles() []string {
	var names []string
	for _, f := range m.Files {
		if name, ok := strings.CutPrefix(f.Path, UnitsFolder); ok {
			names = append(names, name)
		}
	}
	return names
}

// UnitFile returns the file that defines a unit. For an instance it is the template.
func UnitFile(unit string) string {
	if name, _, instance := strings.Cut(unit, "@"); instance {
		return name + "@" + path.Ext(unit)
	}
	return unit
}

// Ships reports whether a build has the unit file of a unit.
func (m Manifest) Ships(unit string) bool { return slices.Contains(m.UnitFiles(), UnitFile(unit)) }

func (m Manifest) checkUnits() error {
	restarts := make([]string, len(m.Units.Restart))
	var files Index // most manifests name no inputs, and boxes read them often
	if slices.ContainsFunc(m.Units.Restart, func(r Restart) bool { return len(r.Inputs)+len(r.Reload) > 0 }) {
		files = m.Index()
	}
	for i, r := range m.Units.Restart {
		restarts[i] = r.Unit
		if !strings.HasSuffix(r.Unit, ".service") {
			return Blame(fmt.Errorf("%q can't be here: restart may only list services. A socket restarts when its file changes",
				clip(r.Unit)), "units", "restart", i, "unit")
		}
		for k, in := range r.Inputs {
			if !files.Has(in) {
				return Blame(fmt.Errorf("%q is not a file of the bundle: correct the name, or add it", clip(in)), "units",
					"restart", i, "inputs", k)
			}
		}
		if err := m.checkReload(r, files); err != nil {
			return Blame(err, "units", "restart", i, "reload")
		}
	}
	for _, list := range []struct {
		name  string
		units []string
	}{{"enable", m.Units.Enable}, {"inert", m.Units.Inert}, {"restart", restarts}, {"quiesce", m.Units.Quiesce}} {
		for i, u := range list.units {
			err := m.checkUnit(list.name, u)
			if err == nil && slices.Contains(list.units[:i], u) {
				err = fmt.Errorf("%q is there twice: leave one out", u)
			}
			if err != nil {
				return Blame(err, "units", list.name, i)
			}
		}
	}
	return nil
}

// checkUnit returns why a unit can't be in a list.
func (m Manifest) checkUnit(list, u string) error {
	switch {
	case !unitForm.MatchString(u):
		return fmt.Errorf("%q is not a kind of unit that Sluice handles: it must be like %s.service", clip(u), m.Component)
	case strings.HasPrefix(u, "sluice-") && m.Component != "sluice":
		return fmt.Errorf("%q can't be here: units named sluice-* belong to the component sluice", u)
	case (list == "quiesce" || list == "restart") && (strings.HasPrefix(u, "sluice-apply") ||
		strings.HasPrefix(u, "sluice-recover")):
		return fmt.Errorf("%q would kill the roll that restarts it", u)
	case list == "inert" && slices.Contains(m.Units.Enable, u):
		return fmt.Errorf("%q is in both enable and inert: leave one out", u)
	case list != "quiesce":
		return nil
	case slices.ContainsFunc(m.Units.Restart, func(r Restart) bool { return r.Unit == u }):
		return fmt.Errorf("%q is in both quiesce and restart: leave one out", u)
	case !strings.HasSuffix(u, ".timer") && !strings.HasSuffix(u, ".path") && !strings.HasSuffix(u, ".service"):
		return fmt.Errorf("%q can't be here: quiesce may only list timers, paths and their oneshots", u)
	}
	return nil
}

// checkCommand returns what is wrong with a program of the bundle that boxes run as a throwaway user.
func (m Manifest) checkCommand(argv []string) error {
	f, ok := m.File(argv[0])
	if !ok {
		return fmt.Errorf("%q is not a file of the bundle: correct the name, or add it", clip(argv[0]))
	}
	if f.Mode&0o005 != 0o005 {
		return fmt.Errorf("%q is not executable for everybody: run 'chmod 755' on it", argv[0])
	}
	for _, a := range argv {
		if strings.ContainsAny(a, "\x00\n") {
			return fmt.Errorf("%q has a control character: leave it out", clip(a))
		}
	}
	return nil
}

// DecodeRecipe reads the manifest.json from which a bundle is made. It may leave out the files,
// which are found, and the schema and the platform. See respell for what else it may have.
func (s Speaks) DecodeRecipe(data []byte, here Platform) (Manifest, error) {
	var m Manifest
	var members map[string]jsontext.Value
	if len(data) > MaxManifest {
		return m, &LimitError{"it", MaxManifest, "bytes"}
	}
	if data = plaintext.Clean(data); deeper(data, maxDepth) {
		return m, errTooDeep
	}
	if err := json.Unmarshal(data, &members); err != nil {
		return m, mistake(data, err)
	}
	if len(members) == 0 {
		return m, errors.New("it says nothing: it needs at least component and version")
	}
	data, err := respell(data)
	if err != nil {
		return m, err
	}
	newest := One // the bundle gets the lowest that will do
	for _, step := range s[ManifestLadder] {
		newest = newest.Max(step)
	}
	// In front of the others, without a new line: errors speak of the person's own lines.
	for name, value := range map[string]string{"schema": newest.String(), "platform": string(here), "files": ""} {
		if _, there := members[name]; there {
			continue
		}
		text := fmt.Sprintf("{%q: %q, ", name, value)
		if name == "files" {
			text = `{"files": [], `
		}
		data = bytes.Replace(data, []byte("{"), []byte(text), 1)
	}
	if err := s.decode(ManifestLadder, data, MaxManifest, &m, "schema"); err != nil {
		return m, err
	}
	m.Files = []File{}
	if m.Version.Reserved() {
		return m, fmt.Errorf("%q is a reserved version: call the release something else", m.Version)
	}
	return m, nil
}
