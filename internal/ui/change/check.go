package change

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/phrase"
)

// maxExpires is the longest lifetime that the command's flags take.
const maxExpires = 20 * 365 * phrase.Day

var uploadIDForm = regexp.MustCompile(`^[0-9A-Za-z]{1,64}$`)

// check returns what is wrong with a request, as far as that does not depend on the deployment.
func (r Request) check() *Problem {
	shape, known := shapes[r.Action]
	if !known {
		return errNoAction
	}
	for _, member := range members {
		values := r.given(member)
		switch {
		case len(values) == 0 && slices.Contains(shape.required, member):
			return invalid(member, "Give a %s", member)
		case len(values) > 0 && !slices.Contains(shape.members, member):
			return invalid(member, "The action %s takes no %s", r.Action, member)
		}
		for _, value := range values {
			if err := r.checkMember(member, value); err != nil {
				return invalid(member, "%s", err)
			}
		}
	}
	return r.checkTogether()
}

func parses[T any, P interface {
	*T
	UnmarshalText([]byte) error
}](text string) error {
	_, err := contract.Parse[T, P](text)
	return err
}

func (r Request) checkMember(member, text string) error {
	switch member {
	case "component":
		return parses[contract.Component](text)
	case "channel", "from":
		return parses[contract.Channel](text)
	case "to":
		return parses[contract.Version](text)
	case "box":
		return parses[contract.Label](text)
	case "role":
		return parses[contract.Role](text)
	case "only":
		return parses[contract.Target](text)
	case "name":
		return r.checkName()
	case "value":
		return r.checkValue()
	case "waves":
		_, err := contract.ParseWaveSizes(text)
		return err
	case "bake":
		return checkDuration(text, 0, time.Duration(contract.MaxBake))
	case "expires":
		return checkDuration(text, time.Second, maxExpires)
	case "uses":
		if r.Uses < 0 || r.Uses > contract.MaxUses {
			return errUses
		}
	}
	return nil
}

func checkDuration(text string, least, most time.Duration) error {
	d, err := phrase.ParseDuration(text)
	if err == nil && (d < least || d > most) {
		return fmt.Errorf("it must be a time from %s to %s", phrase.Exact(least), phrase.Exact(most))
	}
	return err
}

func (r Request) checkName() error {
	switch {
	case r.Action != Set && r.Action != Secret:
		return parses[contract.Label](r.Name)
	case r.Action == Secret && !strings.Contains(r.Name, "."):
		return errors.New("the name of a secret is like hello.PASSWORD")
	case contract.IsDerived(r.Name):
		return errors.New("this name can't be set: one is like hello, hello.PORT or SLUICE_RATE")
	}
	return contract.CheckLine("", r.Name, string(verb.DefaultChannel)) // a value that any key can have
}

func (r Request) checkValue() error {
	switch {
	case r.Action == Secret && len(r.Value) > contract.MaxSecret:
		return fmt.Errorf("a secret has at most %d bytes", contract.MaxSecret)
	case r.Action == Secret:
		return nil
	case r.Box == "" && contract.IsComponent(r.Name) && r.Value == string(contract.NoChannel):
		return errors.New("only a single box can do without a component. To take it away from all, leave this empty")
	}
	return cmp.Or(contract.CheckLine(contract.Label(r.Box), r.Name, r.Value),
		config.CheckSettings(contract.Section{r.Name: r.Value}))
}

// checkTogether returns a problem if members contradict each other.
func (r Request) checkTogether() *Problem {
	switch {
	case r.Action == Promote:
		return cmp.Or(r.checkSource(), r.checkWaves())
	case r.To != "" && r.Component == "":
		return invalid("component", "Name the component that is to go back to %s", r.To)
	case r.Action == Continue && r.Now && r.Component == "":
		return invalid("component", "Name the component whose waves are to be skipped")
	case len(r.given("only")) > 0 && r.Role != string(contract.RoleBuild):
		return invalid("only", "Only the role build can be limited to some channels")
	}
	return nil
}

func (r Request) checkSource() *Problem {
	switch {
	case len(r.Uploads) == 0 && r.From == "":
		return invalid("uploads", "Choose a bundle, or a channel whose release is to be promoted")
	case len(r.Uploads) > 0 && r.From != "":
		return invalid("from", "Promote either bundles or the release of another channel")
	case r.From != "" && r.Component == "":
		return invalid("component", "Name the component whose release is to be promoted")
	case r.Component == string(layout.Box):
		return invalid("component", "Component box has no releases to promote: it changes with its values")
	case r.From == cmp.Or(r.Channel, string(verb.DefaultChannel)):
		return invalid("channel", "The release comes from channel %s: choose another one", r.From)
	}
	seen := map[string]bool{}
	for _, upload := range r.Uploads {
		if !uploadIDForm.MatchString(upload.ID) || seen[upload.ID] {
			return invalid("uploads", "Name each upload once, with the id that it was given")
		}
		seen[upload.ID] = true
	}
	return nil
}

func (r Request) checkWaves() *Problem {
	switch {
	case r.Now && (r.Bake != "" || r.Waves != "" && r.Waves != contract.NoWaves):
		return invalid("now", "An urgent promote goes to all boxes at once: leave the waves and their time empty")
	case r.Bake != "" && r.Waves == contract.NoWaves:
		return invalid("bake", "Without waves there is no time between them: leave this empty")
	}
	return nil
}
