package draft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/internal/container"
	"sluice/internal/contract"
	"sluice/internal/unit"
)

// checkImageUnits finds what a box would have against the units that run the image of a build, and what would quietly
// take a guard away. People edit those units, and a merge may have kept their lines.
func (d *draft) checkImageUnits(m contract.Manifest, o origin) error {
	var config container.Config
	data, err := d.read(container.ConfigFile)
	if err := cmp.Or(err, contract.DecodeLenient(data, &config)); err != nil {
		return err
	}
	for _, name := range m.UnitFiles() {
		text, _ := d.read(contract.UnitsFolder + name) // the manifest was checked against it just now
		options, _ := unit.Parse(text)
		if unit.Program(unit.Last(options, "Service", "ExecStart")) != d.at(container.Program) {
			continue
		}
		if err := checkImageUnit(m, name, options, config, o); err != nil {
			return contract.In(contract.UnitsFolder+name, err)
		}
	}
	return nil
}

func checkImageUnit(m contract.Manifest, name string, options unit.Opts, config container.Config, o origin) error {
	last := func(directive string) string { return unit.Last(options, "Service", directive) }
	words := plainWords(last("ExecStart"))
	if len(words) < 2 || words[1] != "run" {
		return errors.New("ExecStart= must have 'run' after the program: see sluice-image(7)")
	}
	run, err := container.ParseOptions(config, words[2:])
	if err != nil {
		return fmt.Errorf("ExecStart=: %w", err)
	}
	for _, secret := range run.Secrets {
		if !slices.ContainsFunc(unit.Options(options, "Service", "LoadCredential"), func(value string) bool {
			return strings.HasPrefix(value+":", secret+":")
		}) {
			return fmt.Errorf("-env-secret %s needs a LoadCredential= of that name: add it, or correct the name", secret)
		}
	}
	// It would begin without its data, as a new installation, and pass its gate.
	for _, volume := range o.Volumes {
		if !slices.Contains(volumePaths(run.Volumes), volume) {
			return fmt.Errorf("an earlier image had the volume %.*q, and this one may look for its data elsewhere. Find out "+
				"how its authors upgrade; then add -volume with that path to ExecStart=, right after 'run'. If no box has "+
				"run that image, take the path out of %s", maxShown, volume, container.SourceFile)
		}
	}
	restart, _ := m.RestartOf(name)
	denies := slices.Contains(unit.Options(options, "Service", "IPAddressDeny"), "any")
	switch {
	case len(restart.Inputs) > 0:
		return fmt.Errorf("it runs an image, so it must restart with each release: take its inputs out of %s",
			contract.ManifestName)
	case !slices.Contains([]string{"", "root", "0"}, last("User")), unit.IsTrue(options, "Service", "DynamicUser"):
		return errors.New("it must start as root: leave out User= and DynamicUser=, and give the image its user with -user")
	case last("RuntimeDirectory") == "", last("KillMode") != "mixed", !unit.IsTrue(options, "Service", "Delegate"):
		return errors.New("it runs an image, which takes RuntimeDirectory=, KillMode=mixed and Delegate=yes: add them")
	case len(run.Volumes) > 0 && (last("StateDirectory") == "" ||
		strings.TrimLeft(last("StateDirectoryMode"), "0") != "700"):
		return errors.New("its volumes take StateDirectory=, with StateDirectoryMode=0700: add them")
	case last("RestrictNamespaces") == "":
		return errors.New("in a user namespace the image would get all capabilities: add RestrictNamespaces=~user, or " +
			"RestrictNamespaces=no if it needs one")
	case o.Network != container.HostNetwork && !denies:
		return fmt.Errorf("the image is kept to loopback, which takes the lines %q: add them, or make the folder again with "+
			"-network host", loopbackDirectives)
	}
	return nil
}

// plainWords returns the words of a command line up to the first that only systemd can read.
func plainWords(line string) []string {
	words := strings.Fields(line)
	at := slices.IndexFunc(words, func(word string) bool { return strings.ContainsAny(word, `"'\$%`) })
	if at < 0 {
		return words
	}
	if at > 0 && strings.HasPrefix(words[at-1], "-") { // a flag, whose value that is
		at--
	}
	return words[:at]
}
