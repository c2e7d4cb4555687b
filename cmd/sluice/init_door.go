package main

import (
	"context"
	"path/filepath"
	"strings"

	"sluice/internal/operator/authority"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
)

// A localDoor is the door that this machine is to run. planLocalDoor returns it, on Linux.
type localDoor interface {
	Commit(ctx context.Context, authority []byte) error
}

func (f *initFlags) doorFlags() {
	f.set.Func("door", "set up a door on this machine, which boxes reach at `HOST[:PORT]`; the port is 8443 by default",
		func(text string) (err error) {
			f.request.Door, err = verb.ParseDoorAddress(text)
			return err
		})
	f.set.StringVar(&f.request.DoorFiles, "door-files", "",
		"with -door: set up nothing here, and write the certificate and key for another server into this `folder`")
	program.IgnoreVariable(f.set, "door")
	program.IgnoreVariable(f.set, "door-files")
}

// doorHere reports whether this machine is to run a door.
func (f *initFlags) doorHere() bool { return f.request.Door.Host != "" && f.request.DoorFiles == "" }

// checkDoorFlags returns what is wrong with them, without looking at the machine.
func (f *initFlags) checkDoorFlags() error {
	hasDoor, files := f.request.Door.Host != "", f.request.DoorFiles
	switch {
	case hasDoor && program.Typed(f.set, "box-store"):
		return outcome.Usage("give either -door or -box-store: both say where boxes find the store")
	case files == "" && program.Typed(f.set, "door-files"): // the variable of a script may be empty
		return outcome.Usage("-door-files needs a folder")
	case files == "":
		return nil
	case !hasDoor:
		return outcome.Usage("-door-files needs the host that the certificate is for: add -door HOST")
	}
	return keyfile.OutsideSource(filepath.Join(files, authority.DoorKey))
}

func (f *initFlags) showDoorPlan(plan *verb.InitPlan, door localDoor) {
	if plan.Door.Host == "" {
		return
	}
	f.say("To write, unless they are there: %s and %s for %s, into %s.\n", authority.DoorCertificate, authority.DoorKey,
		plan.Door.Host, plan.DoorFiles)
	if door != nil {
		f.say("To set up and start anew: the door of this machine, on port %d.\n", plan.Door.Port)
	}
}

func (f *initFlags) showDoor(plan *verb.InitPlan, door localDoor) {
	served, _ := verb.SplitFleet(plan.Store)
	switch {
	case plan.Door.Host == "":
		return
	case door == nil:
		f.say("%s has %s and %s. On the door's server, install the package sluice-door, move both\n"+
			"into /etc/sluice-door, and put these lines into door.conf there:\n\n"+
			"    SLUICE_STORE=%s\n    SLUICE_LISTEN=:%d\n\n"+
			"Then go on with 'On another server' in the guide.\n", plan.DoorFiles, authority.DoorCertificate,
			authority.DoorKey, served, plan.Door.Port)
	default:
		f.say("The door runs. Boxes must be able to reach %s.\n", plan.Deployment.Store)
		if !strings.HasPrefix(served, "file:") {
			f.say("If it has no credentials for the bucket yet, put them into door.conf in %s, and run\n"+
				"'systemctl restart sluice-door'.\n", plan.DoorFiles)
		}
	}
	if plan.PreviousBoxStore != "" && plan.PreviousBoxStore != plan.Deployment.Store {
		f.say("Boxes that are enrolled go on reading %s, until you enroll them again.\n", plan.PreviousBoxStore)
	}
}

// showInvitation says how a box gets behind a door of the deployment's own authority.
func (f *initFlags) showInvitation(result verb.InitResult) {
	f.say("To make a machine a box, run this here:\n\n    sluice invite BOX\n\n" +
		"Then install sluice there, run this, and give it the invitation:\n\n    sluice enroll\n\n")
	f.say("Back up %s: boxes trust only doors that it vouches for.\n", result.Home.Path(authority.KeyFile))
	f.say("To enroll a box with the deployment file instead, it needs a token, and -ca with a copy of\n%s.\n",
		result.Home.Path(authority.CertificateFile))
}

// withDoor adds to the JSON of a plan or a result what -door adds.
func withDoor(document map[string]any, plan *verb.InitPlan) map[string]any {
	if plan.Door.Host != "" {
		document["door"] = plan.Deployment.Store
		document["door_files"] = plan.DoorFiles
	}
	return document
}
