package draft

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"sluice/internal/bundle"
	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/test/golden"
	"sluice/test/oci"
)

// An imageUser makes bundles of images, in the current folder.
type imageUser struct{ *testing.T }

const imageLayout, imageFolder, imageUnitFile = oci.Layout("layout"), "web-bundle", "units/web.service"

func newImageUser(t *testing.T) imageUser {
	t.Chdir(t.TempDir())
	return imageUser{t}
}

func (u imageUser) check(errs ...error) {
	u.Helper()
	if err := errors.Join(errs...); err != nil {
		u.Fatal(err)
	}
}

// publishes makes an image for three platforms, for two of which the command has what it takes.
func (u imageUser) publishes(tag, content string, config v1.Config) {
	config.Cmd = []string{"/app"}
	var images []v1.Descriptor
	for _, architecture := range []string{"amd64", "arm64", "s390x"} {
		images = append(images, imageLayout.Image(u, architecture, config, oci.Tar(u, oci.File("app", architecture+content))))
	}
	imageLayout.Name(u, map[string]v1.Descriptor{"example.com/web:" + tag: imageLayout.Index(u, images...)})
}

func (u imageUser) from(options ImageOptions) (Result, error) {
	options.Enter = func(platform contract.Platform) ([]byte, error) {
		if platform == "linux-s390x" {
			return nil, fs.ErrNotExist
		}
		return []byte("#!/bin/sh\n# " + platform), nil
	}
	return From(u.Context(), Request{Source: string(imageLayout), Image: options})
}

// builds returns the checked manifest of each platform.
func (u imageUser) builds(version contract.Version) (all []contract.Manifest, _ error) {
	platforms, err := Platforms(imageFolder)
	for _, platform := range platforms {
		err = errors.Join(err, OnPlatform(u.Context(), imageFolder, platform, version,
			func(view string, m contract.Manifest) error {
				all = append(all, m)
				_, err := bundle.Check(u.Context(), VersionRunner(view, m), view, m)
				return err
			}))
	}
	return all, err
}

func (u imageUser) version() contract.Version {
	u.Helper()
	_, err := u.from(ImageOptions{})
	u.check(err)
	return contract.Version(identityOf(u.read(contract.ManifestName)).Version)
}

func (u imageUser) read(name string) string {
	u.Helper()
	data, err := os.ReadFile(filepath.Join(imageFolder, name))
	u.check(err)
	return string(data)
}

func (u imageUser) edits(name, old, new string) {
	u.Helper()
	u.check(os.WriteFile(filepath.Join(imageFolder, name), []byte(strings.Replace(u.read(name), old, new, 1)), 0o644))
}

func TestAnImageGivesABundleForEachPlatform(t *testing.T) {
	u := newImageUser(t)
	u.publishes("1.0", "", v1.Config{ExposedPorts: map[string]struct{}{"443/tcp": {}, "80": {}, "53/udp": {}},
		Volumes: map[string]struct{}{"/data": {}}, Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "/app"}}})
	result, err := u.from(ImageOptions{})
	u.check(err)
	builds, err := u.builds("")
	u.check(err)
	var got []string
	for _, m := range builds {
		app, _ := m.File(container.Root + "/app")
		if app.SHA256 != contract.Sum([]byte(strings.TrimPrefix(string(m.Platform), "linux-"))) {
			t.Errorf("%s has the files of another platform", m.Platform)
		}
		got = append(got, fmt.Sprintf("%s %s %s %t %s", m.Component, m.Version, m.Platform, m.Data.Kept, m.Gate.Probes))
	}
	const rest = " true [tcp 127.0.0.1:80 exec lib/image/enter healthy /run/web-container]"
	if want := "[web 1.0 linux-amd64" + rest + " web 1.0 linux-arm64" + rest + "]"; fmt.Sprint(got) != want {
		t.Errorf("%s, want %s", got, want)
	}
	golden.Wording(t, strings.Join(result.Guesses, "\n"))
}

func TestTheNextImageKeepsEditsAndChoices(t *testing.T) {
	u := newImageUser(t)
	u.publishes("1.0", "one", v1.Config{})
	_, err := u.from(ImageOptions{Platforms: []contract.Platform{"linux-arm64"}})
	u.check(err)
	u.edits(imageUnitFile, "RestartSec=1", "RestartSec=9")
	u.edits(contract.ManifestName, `"gate"`, `"values": {"LEVEL": {"default": "info"}}, "gate"`)
	_, err = u.from(ImageOptions{Network: container.HostNetwork})
	u.check(err)

	u.publishes("1.1", "two", v1.Config{Volumes: map[string]struct{}{"/data": {}}})
	u.version()
	builds, err := u.builds("")
	u.check(err)
	m, text := builds[0], u.read(imageUnitFile)
	if len(builds) != 1 || m.Platform != "linux-arm64" || m.Version != "1.1" || !m.Data.Kept || len(m.Values) != 1 ||
		!strings.Contains(text, "RestartSec=9") || strings.Contains(text, "IPAddressDeny") {
		t.Errorf("%+v\n%s", builds, text)
	}
}

// Boxes refuse other files under a version that they know, and a timer must not make a release of nothing.
func TestVersionsOfATagThatMoves(t *testing.T) {
	for _, tag := range []string{"latest", "16", "1.27", "_" + strings.Repeat("1.", 60)} {
		t.Run(tag[:2], func(t *testing.T) {
			u := newImageUser(t)
			u.publishes(tag, "one", v1.Config{})
			first := u.version()
			u.publishes(tag, "two", v1.Config{})
			second := u.version()
			layer := v1.Descriptor{Digest: oci.Digest(oci.Gzip(t, oci.Tar(t, oci.File("app", "amd64two"))))}
			u.check(os.Remove(imageLayout.Path(layer))) // it is not read again
			_, err := contract.Parse[contract.Version](string(second))
			if first == second || u.version() != second || (first == contract.Version(tag)) != (tag == "1.27") ||
				err != nil {
				t.Errorf("%s, then %s", first, second)
			}
		})
	}
}

func TestEachReleaseOfAnImageRestartsIt(t *testing.T) {
	u := newImageUser(t)
	u.publishes("1.0", "", v1.Config{})
	u.version()
	files := map[string]bool{}
	for _, version := range []contract.Version{"", "1.0-2", "1.0-3"} {
		builds, err := u.builds(version)
		u.check(err)
		files[fmt.Sprint(builds[0].Files)] = true
	}
	if len(files) != 3 {
		t.Errorf("%d sets of files", len(files))
	}
}

// Git puts the folder back to an earlier release, and leaves the newer image in it.
func TestAFolderWithAnotherImage(t *testing.T) {
	u := newImageUser(t)
	u.publishes("1.0", "one", v1.Config{})
	u.version()
	source := u.read(container.SourceFile)
	u.publishes("1.1", "two", v1.Config{})
	u.version()
	u.edits(container.SourceFile, u.read(container.SourceFile), source)
	if _, err := u.builds(""); outcome.Exit(err) != outcome.ExitUsage {
		t.Errorf("it is packed: %v", err)
	}
	u.publishes("1.0", "one", v1.Config{})
	u.version()
	if app := u.read(platformsFolder + "/linux-amd64/" + container.Root + "/app"); app != "amd64one" {
		t.Errorf("it has %q", app)
	}
}

// The flags that people add to ExecStart= don't keep the network from changing.
func TestTheNetworkOfAnEditedUnit(t *testing.T) {
	u := newImageUser(t)
	u.publishes("1.0", "", v1.Config{})
	u.version()
	u.edits(imageUnitFile, "enter run", `enter run -volume /extra -env "A=b c" -- -p`)
	for _, network := range []container.Network{container.HostNetwork, container.Loopback} {
		_, err := u.from(ImageOptions{Network: network})
		_, refused := u.builds("")
		u.check(err, refused)
		closed := strings.Contains(u.read(imageUnitFile), loopbackDirectives)
		if readOrigin(imageFolder).Network != network || closed != (network == container.Loopback) {
			t.Errorf("%s:\n%s", network, u.read(imageUnitFile))
		}
	}
}

func TestMistakesWithImages(t *testing.T) {
	fromWith := func(platform contract.Platform) func(imageUser) error {
		return func(u imageUser) error {
			_, err := u.from(ImageOptions{Platforms: []contract.Platform{platform}})
			return err
		}
	}
	packAfter := func(change func(imageUser)) func(imageUser) error {
		return func(u imageUser) error {
			u.version()
			change(u)
			_, err := u.builds("")
			return err
		}
	}
	withUnit := func(old, new string) func(imageUser) error {
		return packAfter(func(u imageUser) { u.edits(imageUnitFile, old, new) })
	}
	for name, mistake := range map[string]func(imageUser) error{
		"a platform that it lacks":   fromWith("linux-arm"),
		"one that the command lacks": fromWith("linux-s390x"),
		"a bad layer": func(u imageUser) error {
			imageLayout.Name(u, map[string]v1.Descriptor{"web:1": imageLayout.Image(u, "amd64", v1.Config{},
				oci.Tar(u, oci.File("app", "x"), oci.File("../evil", "x")))})
			_, err := u.from(ImageOptions{})
			if left, _ := os.ReadDir("."); len(left) != 1 {
				u.Errorf("it has left %v", left)
			}
			return err
		},
		"a clone without the image": packAfter(func(u imageUser) {
			u.check(os.RemoveAll(filepath.Join(imageFolder, platformsFolder)))
		}),
		"a flag of Docker":        withUnit("enter run", "enter run -p 80:8080"),
		"no verb":                 withUnit("enter run", "enter"),
		"a secret that it lacks":  withUnit("enter run", "enter run -env-secret PASSWORD"),
		"another user":            withUnit("Type=exec", "Type=exec\nDynamicUser=yes"),
		"no folder to run in":     withUnit("RuntimeDirectory=web-container", ""),
		"no guard of its rights":  withUnit("RestrictNamespaces=~user", ""),
		"no guard of its network": withUnit("IPAddressDeny=any", ""),
		"volumes that all can enter": withUnit("StateDirectoryMode=0700",
			"ExecStart=\nExecStart=/opt/sluice/web/current/lib/image/enter run -volume /data"),
		"inputs": packAfter(func(u imageUser) {
			u.edits(contract.ManifestName, `"web.service"}`, `"web.service", "inputs": ["units/web.service"]}`)
		}),
		"a damaged origin":  packAfter(func(u imageUser) { u.edits(container.SourceFile, "{", "<<<<<<< {") }),
		"a misspelt member": packAfter(func(u imageUser) { u.edits(contract.ManifestName, "gate", "gat") }),
	} {
		t.Run(name, func(t *testing.T) {
			u := newImageUser(t)
			u.publishes("1.0", "", v1.Config{})
			err := mistake(u)
			if err == nil || strings.Contains(err.Error(), bundle.DraftPrefix) {
				t.Fatal(err)
			}
			golden.Wording(t, err.Error())
		})
	}
}

// The image would begin without its data, and pass its gate.
func TestAVolumeThatMoves(t *testing.T) {
	u := newImageUser(t)
	u.publishes("17.0", "one", v1.Config{Volumes: map[string]struct{}{"/db/data/": {}}})
	u.version()
	for _, tag := range []string{"18.0", "18.1"} { // a timer goes on
		u.publishes(tag, tag, v1.Config{Volumes: map[string]struct{}{"/db": {}}})
		u.version()
		if _, err := u.builds(""); err == nil || !strings.Contains(err.Error(), `"/db/data"`) {
			t.Errorf("%s: %v", tag, err)
		}
	}
	u.edits(imageUnitFile, "enter run", "enter run -volume /db/data")
	_, err := u.builds("")
	u.check(err)

	u.edits(container.SourceFile, `"/db",`, "") // the user stays with 17 after all
	u.publishes("17.1", "two", v1.Config{Volumes: map[string]struct{}{"/db/data": {}}})
	u.version()
	_, err = u.builds("")
	u.check(err)
}

func TestAnOriginThatAnEditorHasSaved(t *testing.T) {
	for _, text := range []string{"{\r\n", "\ufeff{\n", "<<<<<<< {\n"} {
		u := newImageUser(t)
		u.publishes("1.0", "one", v1.Config{})
		u.version()
		u.edits(container.SourceFile, "{\n", text)
		u.edits(container.SourceFile, `"digest": `, `"digest":`)
		u.publishes("1.1", "two", v1.Config{})
		u.version()
		if builds, err := u.builds(""); err != nil || builds[0].Version != "1.1" {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestAnImageReplacesNoPlatformsOfTheUsers(t *testing.T) {
	u := newImageUser(t)
	u.publishes("1.0", "", v1.Config{})
	const mine = platformsFolder + "/linux-amd64/mine"
	u.check(os.MkdirAll(filepath.Join(imageFolder, filepath.Dir(mine)), 0o755),
		os.WriteFile(filepath.Join(imageFolder, mine), []byte("mine"), 0o644),
		os.WriteFile(filepath.Join(imageFolder, contract.ManifestName),
			[]byte(`{"component": "web", "version": "1"}`), 0o644))
	if _, err := u.from(ImageOptions{}); outcome.Exit(err) != outcome.ExitUsage || u.read(mine) != "mine" {
		t.Error(err)
	}
}
