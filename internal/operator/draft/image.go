package draft

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/image"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
)

// ImageOptions are the part of a request that is for a container image. What is left out stays as it was last time.
type ImageOptions struct {
	Platforms []contract.Platform // none: all that it has
	Network   container.Network
	// Enter returns the program that runs an image on a platform. Without one, the error is fs.ErrNotExist.
	Enter func(contract.Platform) ([]byte, error)
}

// An origin says of which image a folder is made, and how. The bundle has it, too.
type origin struct {
	Image     string              `json:"image"`
	Digest    string              `json:"digest"`
	Version   contract.Version    `json:"version"`
	Network   container.Network   `json:"network"`
	Platforms []contract.Platform `json:"platforms,omitzero" max:"maxListed"` // if the operator has chosen
	Enter     contract.Digest     `json:"enter"`                              // of all those programs
	Volumes   []string            `json:"volumes,omitzero" max:"maxListed"`   // also of the folder's earlier images
}

// stampFile says which image platforms.d/ has. Git brings the rest of a folder to another release, and leaves that.
const stampFile = platformsFolder + "/.image"

func (o origin) stamp() string { return fmt.Sprintln(o.Digest, o.Enter) }

func (o origin) isUnpackedIn(dir string) bool {
	stamp, _ := durable.ReadFile(filepath.Join(dir, stampFile), maxOrigin)
	return string(stamp) == o.stamp()
}

const maxOrigin = 64 << 10 // bytes

// readOrigin returns that of a folder; the zero value if it has none.
func readOrigin(dir string) (o origin) {
	data, _ := durable.ReadFile(filepath.Join(dir, container.SourceFile), maxOrigin)
	if contract.DecodeLenient(data, &o) != nil {
		return origin{}
	}
	return o
}

// image makes the folder of a container image.
func (d *draft) image(ctx context.Context, source *image.Image) error {
	options, last := d.request.Image, readOrigin(d.request.Folder)
	there, _ := Platforms(d.request.Folder)
	if last.Digest == "" && len(there) > 0 {
		return outcome.Usage("the image would replace %q, which is not of an image: move that away, or name another folder",
			filepath.Join(d.request.Folder, platformsFolder))
	}
	o := origin{Image: source.Reference, Digest: source.Digest,
		Network:   cmp.Or(options.Network, last.Network, container.Loopback),
		Platforms: slices.Compact(slices.Sorted(slices.Values(options.Platforms)))}
	if len(o.Platforms) == 0 {
		o.Platforms = last.Platforms
	}
	programs, err := d.enterPrograms(source, o.Platforms)
	if err != nil {
		return err
	}
	platforms := slices.Sorted(maps.Keys(programs))
	for _, platform := range platforms {
		o.Enter = contract.Sum(append([]byte(o.Enter), programs[platform]...))
	}
	o.Volumes = volumePaths(slices.Concat(last.Volumes, source.Variants[platforms[0]].Config().Volumes))
	o.Version = cmp.Or(d.request.Version, o.versionAfter(last, source.Tag))
	// A timer asks every hour, and should not download every hour.
	if d.keepsPlatforms = o.isUnpackedIn(d.request.Folder) && slices.Equal(there, platforms); !d.keepsPlatforms {
		if err := d.unpackImage(ctx, source, programs, o); err != nil {
			return err
		}
	}
	if was, _ := image.SplitReference(last.Image); was != "" && was != source.Name {
		d.warn("the folder was of the image %s, and is of another one now", last.Image)
	}
	record, err := json.MarshalIndent(o, "", "  ")
	variant := source.Variants[platforms[0]]
	d.describeImage(variant, o)
	return errors.Join(err, d.write(bytes.NewReader(append(record, '\n')), container.SourceFile, 0o644),
		d.write(strings.NewReader(d.imageUnit(o.Network)), contract.UnitsFolder+d.name+".service", 0o644),
		d.write(strings.NewReader(d.imageManifest(variant, o.Version)), contract.ManifestName, 0o644))
}

// volumePaths returns each volume once, as a box reads it.
func volumePaths(volumes []string) (paths []string) {
	for _, volume := range volumes {
		paths = append(paths, path.Join("/", volume))
	}
	return slices.Compact(slices.Sorted(slices.Values(paths)))
}

// unpackImage writes platforms.d/.
func (d *draft) unpackImage(ctx context.Context, source *image.Image, programs map[contract.Platform][]byte,
	o origin) error {
	for _, platform := range slices.Sorted(maps.Keys(programs)) {
		below := filepath.Join(platformsFolder, string(platform))
		if err := source.Variants[platform].Write(ctx, filepath.Join(d.dir, below)); err != nil {
			return fmt.Errorf("unpacking %q for %s: %w", d.request.Source, platform, err)
		}
		if err := d.write(bytes.NewReader(programs[platform]), filepath.Join(below, container.Program), 0o755); err != nil {
			return err
		}
	}
	return errors.Join(d.write(strings.NewReader(o.stamp()), stampFile, 0o644),
		d.write(strings.NewReader("*\n"), platformsFolder+"/.gitignore", 0o644))
}

// enterPrograms returns that program for each platform that gets a bundle.
func (d *draft) enterPrograms(source *image.Image, chosen []contract.Platform) (map[contract.Platform][]byte, error) {
	has, wanted := slices.Sorted(maps.Keys(source.Variants)), chosen
	if len(chosen) == 0 {
		wanted = has
	}
	programs := map[contract.Platform][]byte{}
	var lacking []contract.Platform
	for _, platform := range wanted {
		if source.Variants[platform] == nil {
			return nil, outcome.Usage("%q has no image for %s, only for %s: choose with -platform", d.request.Source, platform,
				phrase.Some(has, len(has)))
		}
		if program, err := d.request.Image.Enter(platform); err == nil {
			programs[platform] = program
		} else if errors.Is(err, fs.ErrNotExist) {
			lacking = append(lacking, platform)
		} else {
			return nil, err
		}
	}
	if len(programs) == 0 || len(chosen) > 0 && len(lacking) > 0 {
		return nil, outcome.Config("no bundle of Sluice for %s came with this command, and an image needs a program of "+
			"that: use the command of a package, or of 'make install'", phrase.Some(lacking, len(lacking)))
	}
	if len(lacking) > 0 {
		d.say("left out: the image for %s, for which no Sluice came with this command", phrase.Some(lacking, len(lacking)))
	}
	return programs, nil
}

// releaseTag matches the tags that are meant to stay with one image, unlike latest or 16.
var releaseTag = regexp.MustCompile(`[0-9]\.[0-9]`)

// maxTag is how many bytes of a tag a version has room for.
const maxTag = 48

// versionAfter returns the version of an image. Boxes refuse other files under a version that they know, so a tag that
// moves, or has moved since the last time, gets a part of a digest.
func (o origin) versionAfter(last origin, tag string) contract.Version {
	tag = strings.TrimLeft(inVersion(tag), "._-")
	tag = tag[:min(len(tag), maxTag)]
	content := func(o origin) string { return o.Digest + string(o.Enter) + string(o.Network) }
	sameTag := string(last.Version) == tag || strings.HasPrefix(string(last.Version), tag+"-")
	switch {
	case content(o) == content(last) && o.Image == last.Image:
		return last.Version
	case releaseTag.MatchString(tag) && !sameTag:
		return contract.Version(tag)
	}
	return contract.Version(cmp.Or(tag, "image") + "-" + string(contract.Sum([]byte(content(o)))[:12]))
}

//go:embed image.unit
var imageUnit string

const loopbackDirectives = "IPAddressDeny=any\nIPAddressAllow=127.0.0.0/9 ::1"

func (d *draft) imageUnit(network container.Network) string {
	directives := ""
	if network == container.Loopback {
		directives = "\n# It shares the network of the box, and is kept to loopback. It tries 127.255.255.254 to see that " +
			"this holds.\n" + loopbackDirectives + "\n"
	}
	return strings.NewReplacer("@NAME@", d.name, "@ENTER@", d.at(container.Program), "@NETWORK@",
		directives).Replace(imageUnit)
}

// How long an image may take to come up. Many prepare their volumes first.
const (
	imageStart     = time.Minute
	imageStartMost = 10 * time.Minute
)

func (d *draft) imageManifest(variant *image.Variant, version contract.Version) string {
	config := variant.Config()
	start := imageStart
	var probes []string
	if ports := variant.Ports(); len(ports) > 0 {
		probes = append(probes, fmt.Sprintf(`      {"tcp": "127.0.0.1:%d"}`, ports[0]))
	}
	if config.Health != nil {
		start += min(config.Health.StartPeriod, imageStartMost-start)
		probes = append(probes, fmt.Sprintf(`      {"exec": [%q, "healthy", "/run/%s-container"], "watch": "report"}`,
			container.Program, d.name))
	}
	gate := fmt.Sprintf(`    "pass_within": "%ds"`, int(start.Seconds()))
	if len(probes) > 0 {
		gate += ",\n" + `    "probes": [` + "\n" + strings.Join(probes, ",\n") + "\n    ]"
	}
	data := ""
	if len(config.Volumes) > 0 {
		data = "\n" + `  "data": true,`
	}
	return fmt.Sprintf(`{
  "component": %q,
  "version": %q,
  "version_command": [%q, "check"],
  "version_text": %q,%s
  "units": {
    "enable": ["%[1]s.service"],
    "restart": [{"unit": "%[1]s.service"}]
  },
  "gate": {
%[6]s
  }
}
`, d.name, version, container.Program, container.Greeting, data, gate)
}

// maxShown is how many bytes of an image's command are shown.
const maxShown = 200

// describeImage says how the image will run.
func (d *draft) describeImage(variant *image.Variant, o origin) {
	config := variant.Config()
	d.say("boxes need the package systemd-container, and no engine")
	if command := strings.Join(slices.Concat(config.Entrypoint, config.Cmd), " "); command == "" {
		d.warn("the image names no program: add one to ExecStart= in units/%s.service, after --", d.name)
	} else {
		d.say("it runs %.*q, as user %.*q", maxShown, command, maxShown, cmp.Or(config.User, "root"))
	}
	if len(config.Volumes) > 0 {
		d.say("its volumes are in /var/lib/%s-volumes, and go back with a release that fails: %.*q", d.name, maxShown,
			phrase.Some(config.Volumes, maxNamed))
	}
	switch ports := variant.Ports(); {
	case len(ports) > 0:
		d.say("a release counts as good if it listens on port %d, which must be free on the box", ports[0])
	case config.Health == nil:
		d.say(`a release counts as good if its process stays up. If it listens, have boxes ask its port, in manifest.json: ` +
			`"probes": [{"tcp": "127.0.0.1:8080"}]`)
	}
	if config.Health != nil {
		d.say("its HEALTHCHECK must pass")
	}
	if o.Network == container.Loopback {
		d.say("it reaches, and is reached on, only the loopback of its box. To open it, add -network host")
	} else {
		d.warn("it is on the open network of its box: whoever reaches that reaches all of its ports")
	}
}
