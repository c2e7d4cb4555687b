package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"
	"golang.org/x/term"

	"sluice/internal/contract"
	"sluice/internal/operator/authority"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/setups"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
)

// initFlags are those of `sluice init`.
type initFlags struct {
	*access
	output
	request    verb.Init
	copyTo     string // the file for a copy of the deployment file
	components string
	restore    bool
}

func initialize() *ffcli.Command {
	f := &initFlags{access: newAccess("init")}
	f.set.StringVar(&f.request.KeyFile, "key", "", "`file` of the key that signs from day to day; default: a new one")
	f.set.StringVar(&f.copyTo, "o", "", "also write the deployment `file` here; boxes are enrolled with it")
	f.set.StringVar(&f.request.RecoveryFile, "recovery", "",
		"`file` for the recovery key; default: beside the other key, to be moved to where it is safe")
	f.set.StringVar(&f.request.Fleet, "fleet", "", "`name` of the fleet")
	f.set.StringVar(&f.request.BoxStore, "box-store", "",
		"`URL` of the store as boxes see it, if it is different, such as https://door.example.com")
	f.set.StringVar(&f.components, "components", "",
		"what boxes follow: `component=channel,…`. Later, 'sluice set' changes it")
	f.doorFlags()
	f.restoreFlag()
	f.planFlag(f.set)
	f.jsonFlag(f.set)
	return &ffcli.Command{Name: "init", ShortHelp: "begin a deployment: its keys, and the file that boxes need",
		ShortUsage: "sluice init -store URL [-components hello=stable] [-o FILE]\n" +
			"  sluice init -door HOST[:PORT] [-door-files DIR]",
		FlagSet: f.set,
		LongHelp: "Makes two keys. One signs from day to day. The other can only decide who signs: print it, and keep\n" +
			"it where nobody steals or loses it together with the first. At a terminal it asks what is not given, and it\n" +
			"promotes the programs that every box needs. Run init again to change the deployment file, or after the keys\n" +
			"have changed. On another machine, use 'sluice join' instead.\n\n" +
			"With -door, root makes this server the door of the deployment, with a certificate of the deployment's own\n" +
			"authority. It needs the package sluice-door. A new deployment's store is then " + usualStore + " by default.",
		Exec: program.Alone(f.run)}
}

func (f *initFlags) run(ctx context.Context) error {
	if f.restore {
		return f.runRestore(ctx)
	}
	f.formerInit(&f.request.KeyFile, &f.copyTo)
	// First, so that no deployment is begun that could not be finished.
	if err := cmp.Or(keyfile.OutsideSource(f.copyTo), nameable(f.copyTo)); f.copyTo != "" && err != nil {
		return err
	}
	if err := f.checkDoorFlags(); err != nil {
		return err
	}
	request, err := f.wanted(ctx)
	if err != nil {
		return err
	}
	var door localDoor
	if f.doorHere() {
		if door, request.DoorFiles, err = planLocalDoor(ctx, request); err != nil {
			return err
		}
	}
	plan, err := request.Plan(ctx)
	if err != nil {
		return err
	}
	if err := belongs(f.copyTo, plan.Deployment); err != nil {
		return err
	}
	if f.plan {
		return f.showPlan(plan, door)
	}
	result, err := plan.Commit(ctx, terminalProgress{})
	if result.RecoveryFile != "" {
		f.say("%s signs from day to day.\n%s is the recovery key: print it, and move it off this machine.\n", result.KeyFile,
			result.RecoveryFile)
	}
	if err != nil {
		return err
	}
	if result.Replaced {
		return f.showReplaced(plan.Store, result)
	}
	if f.copyTo != "" {
		if err := whole(ctx, f.copyTo, 0o600, all(result.Home.Deployment.Encode())); err != nil {
			return err
		}
	}
	if door != nil {
		if err := door.Commit(ctx, result.Authority); err != nil {
			return err
		}
	}
	f.showDoor(plan, door)
	return f.showResult(plan, result)
}

// wanted makes the request of the flags, of the home's settings, and of what the person at the terminal says.
func (f *initFlags) wanted(ctx context.Context) (request verb.Init, err error) {
	request = f.request
	request.Name = f.deployment
	request.Bootstrap.Pipeline = enclosed()
	if request.Home, err = f.knownHome(); err != nil {
		return request, err
	}
	url, components := f.store, f.components
	if h := request.Home; h != nil {
		url = cmp.Or(url, h.Settings["store"])
		request.KeyFile = cmp.Or(request.KeyFile, h.Settings["key"])
		warnUnused(f.set, "for a deployment that has its keys", "recovery")
	}
	open := openStore
	switch {
	case url != "":
	case f.doorHere() && request.Home == nil:
		request.StoreFolder = usualStore
		url = "file://" + usualStore
		open = store.Open // which does not mind that the folder is missing
	case !f.plan && term.IsTerminal(int(os.Stdin.Fd())):
		if err := interview(ctx, &url, &components); err != nil {
			return request, err
		}
	}
	if request.Store, err = open(url); err != nil {
		return request, err
	}
	request.Bootstrap.Follow, err = parseComponents(components)
	return request, err
}

// knownHome returns the home to bring up to date; nil if the deployment is new.
func (f *initFlags) knownHome() (*profile.Home, error) {
	h, err := profile.FindHome(f.deployment, "")
	if f.deployment == "" && f.store != "" {
		h, err = profile.HomeWith(f.store, nil)
	}
	switch {
	case errors.Is(err, profile.ErrUnknown):
		return nil, nil
	case err != nil:
		return nil, err
	case h.Dir == "":
		return nil, outcome.Guide("%q is a file, and only a machine that has joined the deployment can change it: run "+
			"'sluice join' first", f.deployment)
	}
	return h, nil
}

func (f *initFlags) showPlan(plan *verb.InitPlan, door localDoor) error {
	if plan.Home == nil {
		f.say("To begin: deployment %q in %s, with new keys.\n", plan.Name, plan.Store)
	} else {
		f.say("To bring up to date: %s.\n", plan.Home.File())
	}
	f.say("Boxes read %s.\n", plan.Deployment.Store)
	f.showDoorPlan(plan, door)
	return f.result(withDoor(map[string]any{"schema": contract.One, "store": plan.Store.String(),
		"box_store": plan.Deployment.Store, "new": plan.Home == nil}, plan))
}

func (f *initFlags) showResult(plan *verb.InitPlan, result verb.InitResult) error {
	s, file := plan.Store, cmp.Or(f.copyTo, result.Home.File())
	f.say("%s is ready. Boxes follow %s. To change that, use 'sluice set'.\n\n", s, setups.Followed(result.Setup))
	if !result.HasPipeline {
		f.say("No machine can become a box yet: this command came without the programs that boxes need.\n" +
			"Install the package sluice here, and run 'sluice update sluice'.\n\n")
	}
	document := initDocument(s, file, result)
	if result.Authority != nil {
		f.showInvitation(result)
		document["ca_file"] = result.Home.Path(authority.CertificateFile)
	} else {
		f.showEnrolment(result.Home.Deployment, file)
	}
	f.say("%s is a secret: whoever has it can report as a box that you don't know yet.\n", file)
	return f.result(withDoor(document, plan))
}

func (f *initFlags) showEnrolment(d contract.Deployment, file string) {
	line, note := enrolment(d, file)
	f.say("To make a machine a box, install sluice there and run:\n\n    %s\n\n", line)
	if note != "" {
		f.say("%s\n", note)
	}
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

// usualStore is the folder for whoever tries Sluice out on one machine, or has a door before it.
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

// belongs returns an error if a file is the deployment file of another deployment.
func belongs(file string, d contract.Deployment) error {
	if there, err := profile.ReadDeployment(file); err == nil && !profile.SameDeployment(there, d) {
		return outcome.Usage("%q is the file of another deployment, in %s: choose another name, with -o", file, there.Store)
	}
	return nil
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
