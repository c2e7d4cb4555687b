package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	neturl "net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/peterbourgon/ff/v3/ffcli"
	"golang.org/x/term"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/fleet"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/internal/trust"
)

func keygen() *ffcli.Command {
	set := flag.NewFlagSet("sluice keygen", flag.ContinueOnError)
	out := set.String("o", "", "`name` of the key: the command writes NAME.key and NAME.pub")
	return &ffcli.Command{Name: "keygen", ShortHelp: "make a signing key", ShortUsage: "sluice keygen -o NAME",
		FlagSet: set,
		Exec: program.Alone(func(_ context.Context) error {
			if *out == "" {
				return outcome.Usage("no name given for the key: use -o NAME")
			}
			id, err := fleet.GenerateKey(*out)
			if err != nil {
				return err
			}
			program.Printf("%s\n", id)
			program.Eprintf("Keep %s.key secret: whoever has it can sign. Others need %s.pub to trust it.\n", *out, *out)
			return nil
		})}
}

func initialize() *ffcli.Command {
	a := newAccess("init")
	var (
		key      = a.set.String("key", "", "`file` of the key that signs from day to day; default: a new one")
		out      = a.set.String("o", "", "also write the deployment `file` here; boxes are enrolled with it")
		recovery = a.set.String("recovery", "",
			"`file` for the recovery key; default: beside the other key, to be moved to where it is safe")
		name  = a.set.String("fleet", "", "`name` of the fleet")
		boxes = a.set.String("box-store", "",
			"`URL` of the store as boxes see it, if it is different, such as https://door.example.com")
		components = a.set.String("components", "",
			"what boxes follow: `component=channel,…`. Later, 'sluice set' changes it")
	)
	return &ffcli.Command{Name: "init", ShortHelp: "begin a deployment: its keys, and the file that boxes need",
		ShortUsage: "sluice init -store URL [-components hello=stable] [-o FILE]", FlagSet: a.set,
		LongHelp: "Makes two keys. One signs from day to day. The other can only decide who signs: print it, and keep\n" +
			"it where nobody steals or loses it together with the first. At a terminal it asks what is not given, and it\n" +
			"promotes the programs that every box needs. Run init again to change the deployment file, or after the keys\n" +
			"have changed. On another machine, use 'sluice join' instead.",
		Exec: program.Alone(func(ctx context.Context) error {
			a.formerInit(key, out)
			// First, so that no deployment is begun that could not be finished.
			if err := cmp.Or(fleet.OutsideSource(*out), nameable(*out)); *out != "" && err != nil {
				return err
			}
			h, err := a.known()
			if err != nil {
				return err
			}
			if a.store == "" && term.IsTerminal(int(os.Stdin.Fd())) {
				if err := interview(ctx, &a.store, components); err != nil {
					return err
				}
			}
			s, err := openStore(a.store)
			if err != nil {
				return err
			}
			d := h.Deployment
			wanted, err := parseComponents(*components)
			if err != nil {
				return err
			}
			if err := deploy(&d, s.String(), *name, *boxes); err != nil {
				return err
			}
			if err := belongs(*out, d); err != nil {
				return err
			}
			if h.Dir != "" {
				err = fleet.Renew(ctx, s, h, d)
			} else {
				h, err = begin(ctx, s, a.deployment, d, key, *recovery)
			}
			if err != nil {
				return err
			}
			setup, able, err := firstPromotes(ctx, s, h, *key, wanted)
			if err != nil {
				return err
			}
			file := h.File()
			if *out != "" {
				file = *out
				if err := whole(ctx, file, 0o600, all(h.Deployment.Encode())); err != nil {
					return err
				}
			}
			line, note := enrolment(h.Deployment, file)
			program.Printf("%s is ready. Boxes follow %s. To change that, use 'sluice set'.\n\n", s, follow(setup))
			if !able {
				program.Printf("No machine can become a box yet: this command came without the programs that boxes need.\n" +
					"Install the package sluice here, and run 'sluice update sluice'.\n\n")
			}
			program.Printf("To make a machine a box, install sluice there and run:\n\n    %s\n\n", line)
			if note != "" {
				program.Printf("%s\n", note)
			}
			program.Printf("%s is a secret: whoever has it can report as a box that you don't know yet.\n", file)
			return nil
		})}
}

// interview asks for what `sluice init` needs, and makes the folder of a store.
func interview(ctx context.Context, url, components *string) error {
	program.Eprintf("Which folder or bucket can both this machine and your boxes reach? A bucket is like\n" +
		"s3://bucket/prefix?endpoint=https://s3.example.com&region=eu-1, with its credentials in\n" +
		"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.\n")
	question, usual := "store ["+usualStore+"]:", usualStore
	if !contract.Here().IsLinux() { // it can't be its own box, so a folder of its own serves nobody
		question, usual = "store:", ""
	}
	said, err := answer(ctx, question, usual)
	if err != nil {
		return err
	}
	if *url = said; filepath.IsAbs(said) {
		*url = "file://" + said
		if err := os.MkdirAll(said, 0o755); err != nil {
			return err
		}
	}
	if *components == "" {
		program.Eprintf("What will your boxes run, and which channel of it? For example hello=stable\n")
		*components, err = answer(ctx, "components [none yet]:", "")
	}
	return err
}

// usualStore is the folder for whoever only tries Sluice out, on one machine.
const usualStore = "/srv/sluice"

// enrolment returns the command that makes a machine a box, and what there is to know of it. The file is a
// secret, so another machine reads it, and gets no copy.
func enrolment(d contract.Deployment, file string) (line, note string) {
	switch scheme, _, _ := strings.Cut(d.Store, ":"); scheme {
	case "file":
		return "sluice enroll " + file, ""
	case "s3":
		return "ssh root@BOX sluice enroll - -label BOX -s3-credentials FILE <" + file,
			"FILE, on the box, has credentials with the policy for a box: see 'The store' in the guide."
	}
	return "ssh root@BOX sluice enroll - -label BOX -token-file FILE <" + file,
		"FILE, on the box, has the token that 'sluice token BOX' prints here."
}

// follow lists what all boxes of a setup follow.
func follow(setup contract.Setup) string {
	var lines []string
	for c, channel := range setup.For("").Components() {
		lines = append(lines, string(c)+"="+string(channel))
	}
	slices.Sort(lines)
	return cmp.Or(strings.Join(lines, ", "), "nothing but Sluice")
}

// firstPromotes promotes what boxes run, and the programs of a box that came with this command, unless
// somebody has done that already. It returns what boxes run, and whether the store has those programs.
func firstPromotes(ctx context.Context, s store.Store, h *fleet.Home, key string, follow contract.Section) (
	setup contract.Setup, able bool, err error) {
	op, err := fleet.Open(ctx, h, s)
	if err != nil {
		return nil, false, err
	}
	setup, _, box, err := op.Setup(ctx, kind)
	if err != nil {
		return nil, false, err
	}
	begun := !box.PromotedAt.IsZero()
	if begun && len(follow) > 0 && !maps.Equal(withPipeline(follow), withPipeline(setup.For(""))) {
		return nil, false, outcome.Guide("boxes follow something else already: change that with 'sluice set'")
	}
	pipeline, err := op.Look(ctx, contract.Target{Component: layout.Pipeline, Channel: kind})
	if err != nil {
		return nil, false, err
	}
	bundles := enclosed()
	if !pipeline.PromotedAt.IsZero() {
		bundles = nil
	}
	able = len(bundles) > 0 || !pipeline.PromotedAt.IsZero()
	if begun && len(bundles) == 0 {
		return setup, able, nil
	}
	private, err := fleet.PrivateKey(key)
	if err != nil {
		return nil, false, err
	}
	op.Keys = []ed25519.PrivateKey{private}
	if !begun {
		setup = contract.Setup{"": follow}
		if err := op.Begin(ctx, kind, setup); err != nil {
			return nil, false, err
		}
	}
	if len(bundles) > 0 {
		plan, err := fleet.Read(bundles, time.Now())
		if err != nil {
			return nil, false, err
		}
		mirrored, end := progress("the programs of a box")
		err = op.First(ctx, pipeline, plan, mirrored)
		end()
		if err != nil {
			return nil, false, err
		}
	}
	// Whoever gets the deployment file from now on knows that there is a setup: nobody can remove it unnoticed.
	return setup, able, fleet.Renew(ctx, s, h, h.Deployment)
}

// withPipeline returns the channel of each component of a section. All boxes follow the pipeline, named or not.
func withPipeline(section contract.Section) map[contract.Component]contract.Channel {
	channels := section.Components()
	channels[layout.Pipeline] = cmp.Or(channels[layout.Pipeline], defaultChannel)
	return channels
}

// enclosed returns the bundles of Sluice that were installed together with this command, one for each
// platform.
func enclosed() []string {
	path, err := executable()
	if err != nil {
		return nil
	}
	dir := filepath.Join(filepath.Dir(path), "../share/sluice")
	if strings.HasPrefix(path, string(layout.Opt)+"/") { // on a box, its own command hides that of the package
		dir = "/usr/share/sluice"
	}
	files, _ := fs.Glob(os.DirFS(dir), "sluice_"+program.Version+"_*"+bundle.Suffix) // dir itself is no pattern
	for i, name := range files {
		files[i] = filepath.Join(dir, name)
	}
	return files
}

// executable returns the file of this command. On macOS, os.Executable names the link by which it was started.
func executable() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}

// kind is the channel of component box that boxes follow, unless they are enrolled with another.
const kind contract.Channel = "stable"

// belongs returns an error if a file is the deployment file of another deployment.
func belongs(file string, d contract.Deployment) error {
	if there, err := fleet.ReadDeployment(file); err == nil && !bytes.Equal(there.Enrolment, d.Enrolment) {
		return outcome.Usage("%q is the file of another deployment, in %s: choose another name, with -o", file, there.Store)
	}
	return nil
}

// known returns the home that `sluice init` is to bring up to date. It is empty if the
// deployment is new.
func (a *access) known() (*fleet.Home, error) {
	h, err := fleet.FindHome(a.deployment, "")
	if a.deployment == "" && a.store != "" {
		h, err = fleet.HomeWith(a.store, nil)
	}
	switch {
	case errors.Is(err, fleet.ErrUnknown):
		return &fleet.Home{}, nil
	case err != nil:
		return nil, err
	case h.Dir == "":
		return nil, outcome.Guide("%q is a file, and only a machine that has joined the deployment can change it: run "+
			"'sluice join' first", a.deployment)
	}
	return h, h.Complete(a.set)
}

// deploy puts into a deployment file what the flags say.
func deploy(d *contract.Deployment, url, name, boxes string) error {
	d.Schema, d.Fleet, d.Store = contract.One, cmp.Or(name, d.Fleet), cmp.Or(boxes, d.Store, url)
	if _, err := store.Open(d.Store); err != nil {
		return fmt.Errorf("-box-store: %w", err)
	}
	if _, query, _ := strings.Cut(d.Store, "?"); strings.Contains(query, "@") { // everybody on a box can read it
		return outcome.Usage("the endpoint must not hold a user or a password: see 'The store' in the guide")
	}
	d.Components = map[contract.Component]contract.Channel{layout.Box: kind}
	return nil
}

// begin makes the keys and the home of a new deployment.
func begin(ctx context.Context, s store.Store, name string, d contract.Deployment, key *string, recovery string) (
	*fleet.Home, error) {
	name = cmp.Or(name, fleet.DefaultName)
	dir, err := fleet.NewHomeOf(name)
	if err != nil {
		return nil, err
	}
	release, err := (&fleet.Home{Dir: dir}).Lock(ctx) // two may begin it at once
	if err != nil {
		return nil, err
	}
	defer release()
	if dir, err = fleet.NewHomeOf(name); err != nil {
		return nil, err
	}
	if err := fleet.Unprepared(ctx, s); err != nil {
		return nil, err
	}
	if err := store.CheckConditions(ctx, s); err != nil {
		return nil, err
	}
	daily, err := signingKey(dir, key)
	if err != nil {
		return nil, err
	}
	recovery = cmp.Or(recovery, (&fleet.Home{Dir: dir}).Recovery())
	var spare ed25519.PrivateKey
	if exists(recovery) { // an earlier run was interrupted
		spare, err = fleet.PrivateKey(recovery)
	} else {
		spare, err = fleet.NewKey(recovery, fmt.Sprintf(recoveryText, s, time.Now().Format(time.DateOnly)))
	}
	if err != nil {
		return nil, err
	}
	h, err := fleet.Init(ctx, s, dir, d, map[string]string{"store": s.String(), "key": *key}, daily,
		spare.Public().(ed25519.PublicKey), time.Now())
	if err != nil {
		return nil, err
	}
	program.Printf("%s signs from day to day.\n%s is the recovery key: print it, and move it off this machine.\n", *key,
		recovery)
	return h, nil
}

// signingKey reads the key that was given. Without one it makes operator.key in the home, or
// takes the one that is there. It sets file to the key's path.
func signingKey(dir string, file *string) (ed25519.PrivateKey, error) {
	if *file != "" {
		var err error
		if *file, err = filepath.Abs(*file); err != nil {
			return nil, err
		}
		return fleet.PrivateKey(*file)
	}
	*file = filepath.Join(dir, "operator.key")
	if !exists(*file) {
		if _, err := fleet.GenerateKey(filepath.Join(dir, "operator")); err != nil {
			return nil, err
		}
	}
	private, err := fleet.PrivateKey(*file)
	if pub := filepath.Join(dir, "operator.pub"); err == nil && !exists(pub) { // an earlier run was interrupted
		err = fleet.WritePublic(pub, private)
	}
	return private, err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// recoveryText stands above the recovery key, for whoever finds the print in ten years.
const recoveryText = `Recovery key of the Sluice deployment in
    %s
made on %s. Print this page and keep it in a safe. Then delete the file.

Whoever has this key can decide who signs the software of your boxes. You need
it when the everyday key is lost or stolen. Type the lines below, from BEGIN to
END, into a file, and follow "A key is lost" in the guide.

`

func join() *ffcli.Command {
	a := newAccess("join")
	key := a.set.String("key", "", "`file` of your signing key, if you have one already")
	tokenFile := a.set.String("token-file", "", "`file` with your token for a console; otherwise it asks")
	ca := a.set.String("ca", "", "`file` with the authority of the console's certificate, PEM")
	return &ffcli.Command{Name: "join", ShortHelp: "work with a deployment that somebody else began",
		ShortUsage: "sluice join FILE [-store URL] [-key FILE]\n  sluice join https://console.example.com:8444/NAME",
		FlagSet:    a.set,
		LongHelp: "FILE is the deployment file. Get it from a colleague, and not from the store: whoever can write\n" +
			"there could give you his own keys to trust. A console holds keys and store for you: all you need is a token.",
		Exec: program.Operand("give one deployment file: sluice join FILE", func(ctx context.Context, file string) error {
			if _, _, url := strings.Cut(file, "://"); url {
				return joinConsole(ctx, file, a.deployment, *tokenFile, *ca)
			}
			d, err := fleet.ReadDeployment(file)
			var none *fleet.NoFile
			if errors.As(err, &none) {
				return fmt.Errorf("%w. The address of a console begins with https://", err)
			}
			if err != nil {
				return err
			}
			if h, err := fleet.HomeWith("", d.Enrolment); err == nil && a.deployment == "" {
				return outcome.Usage("this machine works with this deployment already: see %q", h.Dir)
			} else if err != nil && !errors.Is(err, fleet.ErrUnknown) {
				return err
			}
			dir, err := fleet.NewHomeOf(cmp.Or(a.deployment, fleet.DefaultName))
			if err != nil {
				return err
			}
			s, err := openStore(cmp.Or(a.store, d.Store))
			if err != nil {
				return err
			}
			// Before anything is remembered, and by the file alone.
			if _, err := fleet.Open(ctx, &fleet.Home{Deployment: d}, s); err != nil {
				return err
			}
			private, err := signingKey(dir, key)
			if err != nil {
				return err
			}
			h, err := fleet.NewHome(dir, d, map[string]string{"store": s.String(), "key": *key})
			if err != nil {
				return err
			}
			op, err := fleet.Open(ctx, h, s)
			if err != nil {
				return err
			}
			program.Printf("You work with %s now. Your key is %s.\n", s, *key)
			program.PrintLines(fleet.Describe(op.Trust.Document))
			if id := trust.KeyID(private.Public().(ed25519.PublicKey)); op.Trust.Document.Payload.Keys[id] == nil {
				program.Printf("Your key, %s, counts for nothing yet. Let a colleague add its .pub with 'sluice trust add'.\n", id)
			}
			return nil
		})}
}

func parseComponents(list string) (contract.Section, error) {
	out := contract.Section{}
	for pair := range strings.SplitSeq(list, ",") {
		name, channel, ok := strings.Cut(strings.TrimSpace(pair), "=")
		switch {
		case list == "":
			return out, nil
		case !ok || strings.Contains(name, ".") || strings.HasPrefix(name, "SLUICE_"):
			return nil, outcome.Usage("%q must be component=channel", pair)
		case out[name] != "":
			return nil, outcome.Usage("%s is there twice: a box follows one channel of a component", name)
		}
		if err := contract.CheckLine("", name, channel); err != nil {
			return nil, &outcome.UsageError{Err: err}
		}
		out[name] = channel
	}
	return out, nil
}

func openStore(url string) (store.Store, error) {
	if url == "" {
		return nil, outcome.Config("no store given: use -store URL, or set SLUICE_STORE")
	}
	if filepath.IsAbs(url) {
		return nil, outcome.Config("a store has a URL: for this folder, write file://%s", url)
	}
	if !strings.Contains(url, ":") {
		return nil, outcome.Config("-store is no URL: %s", store.Kinds)
	}
	if u, err := neturl.Parse(url); err == nil && u.Scheme == "file" && filepath.IsAbs(u.Path) && !exists(u.Path) {
		return nil, outcome.Config("there is no folder %q for the store: mount it, or make it first", u.Path)
	}
	if strings.HasPrefix(url, "https://") {
		return nil, outcome.Config("%s is a door, which is only for boxes: give the store behind it, with -store URL", url)
	}
	return store.Open(url)
}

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
			if folder := filepath.Dir(*out); !exists(folder) {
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
				return program.PrintJSON(contract.EncodeJSON(map[string]any{"file": file, "size": info.Size, "sha256": info.SHA256,
					"tar_size": info.TarSize, "manifest_sha256": info.ManifestSHA256}))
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
	case !exists(filepath.Join(dir, contract.ManifestName)):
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
