package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

func pack() *ffcli.Command {
	set := flag.NewFlagSet("sluice bundle", flag.ContinueOnError)
	out := set.String("o", "", "`file` to write; default: <component>_<version>_<platform>.tar.zst")
	from := set.String("from", "", "first make the folder, of a `file`: a program, a .deb, or a folder with files")
	var version contract.Version
	set.Func("version", "`version` of the bundle; default: that in its manifest.json", func(s string) (err error) {
		version, err = contract.Parse[contract.Version](s)
		return err
	})
	asJSON := set.Bool("json", false, "print the bundle's sizes and digests as JSON")
	return &ffcli.Command{Name: "bundle", ShortHelp: "pack a folder into a bundle",
		ShortUsage: "sluice bundle DIR [-o FILE]\n  sluice bundle -from FILE [DIR]", FlagSet: set,
		LongHelp: "DIR has a manifest.json, which needn't list the files, and the files: bin/, etc/, share/,\n" +
			"units/, sysusers.d/, tmpfiles.d/. With -from, DIR is made of what you have, for you to edit.",
		Exec: func(ctx context.Context, args []string) error {
			if *from != "" && len(args) == 0 {
				args = []string{bundle.NameOf(*from) + bundle.FolderSuffix}
			}
			if len(args) != 1 {
				return outcome.Guide("give one folder: sluice bundle DIR")
			}
			if folder := filepath.Dir(*out); !userfile.Exists(folder) {
				return outcome.Usage("there is no folder %q for the bundle", folder)
			}
			dir := filepath.Clean(args[0])
			if *from != "" {
				guessed, err := bundle.From(ctx, *from, dir, version)
				if err != nil {
					return err
				}
				program.Eprintf("%q is made of %q. Look at its %s and units. These are guesses:\n", dir, *from,
					contract.ManifestName)
				for _, line := range guessed {
					program.Eprintf("- %s\n", line)
				}
			}
			m, err := checkFolder(ctx, dir, version)
			if err != nil {
				return err
			}
			file := cmp.Or(*out, fmt.Sprintf("%s_%s_%s%s", m.Component, m.Version, m.Platform, bundle.Suffix))
			info, err := writeBundle(ctx, file, dir, m)
			if err != nil {
				return err
			}
			if *asJSON {
				return program.PrintJSON(contract.EncodeJSON(map[string]any{"schema": contract.One, "file": file, "size": info.Size,
					"sha256": info.SHA256, "tar_size": info.TarSize, "manifest_sha256": info.ManifestSHA256}))
			}
			program.Printf("%s: %s %s for %s, %d files, %d bytes\n", file, m.Component, m.Version, m.Platform, len(m.Files),
				info.Size)
			return nil
		}}
}

// checkFolder reads a folder that is to be packed, as strictly as a box. It prints what nothing demands. version is
// that of the bundle; "" for the manifest's own.
func checkFolder(ctx context.Context, dir string, version contract.Version) (contract.Manifest, error) {
	switch st, err := os.Stat(dir); {
	case err != nil:
		return contract.Manifest{}, outcome.Usage("there is no folder %q", dir)
	case filepath.Base(dir) == contract.ManifestName:
		return contract.Manifest{}, outcome.Usage("%q is a file: give the folder that has it", dir)
	case !st.IsDir():
		return contract.Manifest{}, outcome.Guide("%q is a file: 'sluice bundle -from %[1]s' makes a folder of it", dir)
	case !userfile.Exists(filepath.Join(dir, contract.ManifestName)):
		return contract.Manifest{}, outcome.Guide("%q has no %s, which says what the bundle is: 'sluice bundle -from %[1]s' "+
			"makes a folder that has one", dir, contract.ManifestName)
	}
	m, err := bundle.Read(dir)
	if err != nil {
		return m, err
	}
	m.Version = cmp.Or(version, m.Version)
	notes, err := bundle.Check(ctx, dir, m)
	if err != nil {
		return m, err
	}
	for _, line := range notes {
		program.Eprintf("%s\n", line)
	}
	return m, nil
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
