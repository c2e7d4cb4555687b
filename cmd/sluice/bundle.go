package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/operator/draft"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/phrase"
	"sluice/internal/program"
)

// bundleFlags are those of `sluice bundle`.
type bundleFlags struct {
	out     string
	json    bool
	request draft.Request
}

func pack() *ffcli.Command {
	f := &bundleFlags{request: draft.Request{Image: draft.ImageOptions{Enter: enclosedEnter}}}
	set := flag.NewFlagSet("sluice bundle", flag.ContinueOnError)
	set.StringVar(&f.out, "o", "", "`file` to write; default: <component>_<version>_<platform>.tar.zst")
	set.StringVar(&f.request.Source, "from", "", "first make or update the folder, of a `source`: a container image, a "+
		"program, an archive, a .deb, or a folder with files")
	set.Func("version", "`version` of the bundle; default: that in its manifest.json", func(s string) (err error) {
		f.request.Version, err = contract.Parse[contract.Version](s)
		return err
	})
	set.BoolVar(&f.json, "json", false, "print the bundle's sizes and digests as JSON")
	set.Func("platform", "of an image, take only the platform with this `name`; repeat it for several",
		func(text string) error { // also as Docker spells it
			return appendParsed(&f.request.Image.Platforms)(strings.Replace(strings.TrimSuffix(text, "/v7"), "/", "-", 1))
		})
	set.Var(name{&f.request.Image.Network}, "network", "`name` of what an image reaches and is reached on: loopback, or "+
		"host for all that its box does; default: as before, or loopback")
	set.BoolFunc("repack", "store the entries of DIR's jars and zip files without compression, for smaller deltas; "+
		"default: only with -from JAR", func(text string) error {
		wanted, err := strconv.ParseBool(text)
		f.request.Repack = &wanted
		return err
	})
	program.IgnoreVariable(set, "repack")
	program.IgnoreVariable(set, "platform")
	program.IgnoreVariable(set, "network")
	return &ffcli.Command{Name: "bundle", ShortHelp: "pack a folder into a bundle",
		ShortUsage: "sluice bundle DIR [-o FILE]\n  sluice bundle -from FILE [DIR]\n" +
			"  sluice bundle -from IMAGE [-network host] [-platform linux-arm64] [DIR]",
		FlagSet: set,
		LongHelp: "DIR has a manifest.json, which needn't list the files, and the files: bin/, etc/, share/,\n" +
			"units/, sysusers.d/, tmpfiles.d/. With -from, DIR is made of what you have, for you to edit.\n" +
			"If it is there already, it gets the new release and keeps your edits.\n\n" +
			"IMAGE is a file of 'docker save', an OCI layout, or a name with a tag in a registry.",
		Exec: f.run}
}

func (f *bundleFlags) run(ctx context.Context, operands []string) (err error) {
	request := f.request
	switch {
	case len(operands) > 1, len(operands) == 0 && request.Source == "":
		return outcome.Guide("give one folder: sluice bundle DIR")
	case request.Source == "" && (len(request.Image.Platforms) > 0 || request.Image.Network != ""):
		return outcome.Guide("-platform and -network say how the folder is made: sluice bundle -from IMAGE %s", operands[0])
	case !userfile.Exists(filepath.Dir(f.out)):
		return outcome.Usage("there is no folder %q for the bundle", filepath.Dir(f.out))
	case same(f.out, request.Source):
		return outcome.Usage("the bundle would take the place of %q, of which it is made: give -o another name", f.out)
	case len(operands) == 1:
		request.Folder = filepath.Clean(operands[0])
	}
	dir := request.Folder
	if request.Source != "" {
		if dir, err = makeFolder(ctx, request); err != nil {
			return err
		}
	}
	if err := checkFolder(dir); err != nil {
		return err
	}
	if request.Source == "" {
		said, err := draft.Repack(ctx, dir, request.Repack)
		if err != nil {
			return err
		}
		printNotes(said)
	}
	return f.packAll(ctx, dir)
}

// packAll packs a folder, once for each of its platforms.
func (f *bundleFlags) packAll(ctx context.Context, dir string) error {
	note := tellOnce()
	pack := func(dir string, m contract.Manifest) error { return f.pack(ctx, dir, m, note) }
	platforms, err := draft.Platforms(dir)
	switch {
	case err != nil:
		return err
	case len(platforms) > 1 && f.out != "":
		return outcome.Usage("%q makes a bundle for each of %s: leave out -o, or take one with -from and -platform", dir,
			phrase.Some(platforms, len(platforms)))
	case len(platforms) == 0:
		m, err := bundle.Read(dir)
		if err != nil {
			return err
		}
		m.Version = cmp.Or(f.request.Version, m.Version)
		return pack(dir, m)
	}
	for _, platform := range platforms {
		if err := draft.OnPlatform(ctx, dir, platform, f.request.Version, pack); err != nil {
			return err
		}
	}
	return nil
}

// pack checks a build as strictly as a box, and writes its bundle. note gets what nothing demands.
func (f *bundleFlags) pack(ctx context.Context, dir string, m contract.Manifest, note func(string)) error {
	notes, err := bundle.Check(ctx, draft.VersionRunner(dir, m), dir, m)
	if err != nil {
		return err
	}
	for _, line := range notes {
		note(line)
	}
	file := cmp.Or(f.out, fmt.Sprintf("%s_%s_%s%s", m.Component, m.Version, m.Platform, bundle.Suffix))
	isPacked := func(packed contract.File) bool { return same(file, filepath.Join(dir, string(packed.Path))) }
	if same(file, filepath.Join(dir, contract.ManifestName)) || slices.ContainsFunc(m.Files, isPacked) {
		return outcome.Usage("the bundle would take the place of %q, of which it is made: give -o another name", file)
	}
	info, err := writeBundle(ctx, file, dir, m)
	if err != nil {
		return err
	}
	if f.json {
		return program.PrintJSON(contract.EncodeJSON(map[string]any{"schema": contract.One, "file": file, "size": info.Size,
			"sha256": info.SHA256, "tar_size": info.TarSize, "manifest_sha256": info.ManifestSHA256}))
	}
	program.Printf("%s: %s %s for %s, %d files, %d bytes\n", file, m.Component, m.Version, m.Platform, len(m.Files),
		info.Size)
	return nil
}

// makeFolder makes or updates the folder of a bundle, and prints what the user should look at.
func makeFolder(ctx context.Context, request draft.Request) (dir string, _ error) {
	result, err := draft.From(ctx, request)
	if err != nil {
		return "", err
	}
	if !result.Updated {
		program.Eprintf("%q is made of %q. Look at its %s and units. These are guesses:\n", result.Folder, request.Source,
			contract.ManifestName)
	} else {
		program.Eprintf("%q is updated from %q.\n", result.Folder, request.Source)
	}
	printNotes(slices.Concat(result.Guesses, result.Warnings))
	return result.Folder, nil
}

func printNotes(lines []string) {
	for _, line := range lines {
		program.Eprintf("- %s\n", phrase.Plain(line)) // it may quote an archive
	}
}

// checkFolder returns why something is no folder that can be packed.
func checkFolder(dir string) error {
	switch st, err := os.Stat(dir); {
	case err != nil:
		return outcome.Usage("there is no folder %q", dir)
	case filepath.Base(dir) == contract.ManifestName:
		return outcome.Usage("%q is a file: give the folder that has it", dir)
	case !st.IsDir():
		return outcome.Guide("%q is a file: 'sluice bundle -from %[1]s' makes a folder of it", dir)
	case !userfile.Exists(filepath.Join(dir, contract.ManifestName)):
		return outcome.Guide("%q has no %s, which says what the bundle is: 'sluice bundle -from %[1]s' makes a folder that "+
			"has one", dir, contract.ManifestName)
	}
	return draft.Finished(dir)
}

func writeBundle(ctx context.Context, file, dir string, m contract.Manifest) (bundle.Info, error) {
	done, end := progress(filepath.Base(file))
	defer end()
	var info bundle.Info
	err := whole(ctx, file, 0o644, func(w io.Writer) (err error) {
		if info, err = bundle.Pack(w, dir, m, func(n int64) { done(n, m.Size()) }); err != nil {
			return fmt.Errorf("packing %q: %w", dir, err)
		}
		return nil
	})
	return info, err
}
