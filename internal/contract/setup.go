package contract

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// SetupName is the file of a release of component box that says what boxes run. The others are the
// secrets that it names.
const SetupName = "setup"

// Limits of a setup.
const (
	MaxSetup = 1 << 20 // bytes
	MaxValue = 1 << 10 // bytes of a value
)

// A Setup says what the boxes of one channel of component box run, and with which values. It has
// a section for each box that differs, and the section "" for all boxes.
type Setup map[Label]Section

// A Section has lines of a setup, by their keys:
//
//	hello          the channel on which a box follows this component. In the section of one box it
//	               may be none: that box does without the component
//	hello.PORT     a value of this component; secret:<id> names a secret
//	SLUICE_WINDOW  a key of box.conf
//	SLUICE_GROUP   see GroupKey
//	hello@stable   the newest promote there that the operator knew: boxes for which the channel is new
//	               take no older one. It is only in the section of all boxes
type Section map[string]string

// What a key of a section can be.
var (
	settingForm = regexp.MustCompile(`^SLUICE_[A-Z][A-Z_]{0,31}$`)
	valueForm   = regexp.MustCompile(`^[A-Z][A-Z0-9_]{0,63}$`)
)

// DecodeSetup reads a setup.
func DecodeSetup(data []byte) (Setup, error) {
	if len(data) > MaxSetup {
		return nil, fmt.Errorf("the setup of boxes is over %d bytes", MaxSetup)
	}
	stamped, err := setupVersion(data)
	if err != nil {
		return nil, err
	}
	s, label := Setup{"": {}}, Label("")
	n := 0
	for line := range strings.Lines(string(data)) {
		n++
		if n == 1 && stamped != One {
			continue
		}
		wrong := func(err error) error { return fmt.Errorf("line %d of the setup of boxes: %w", n, err) }
		line = strings.TrimSuffix(line, "\n")
		if name, ok := strings.CutPrefix(line, "["); ok {
			var err error
			if label, err = Parse[Label](strings.TrimSuffix(name, "]")); err != nil {
				return nil, wrong(err)
			}
			if s[label] != nil || !strings.HasSuffix(name, "]") {
				return nil, wrong(fmt.Errorf("%q must be one section, as [shop-7]", clip(line)))
			}
			s[label] = Section{}
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok {
			return nil, wrong(fmt.Errorf("%q must be KEY=VALUE", clip(line)))
		}
		if _, twice := s[label][key]; twice {
			return nil, wrong(fmt.Errorf("%q is there twice", key))
		}
		if err := CheckLine(label, key, value); err != nil {
			return nil, wrong(err)
		}
		s[label][key] = value
	}
	if needs, key := s.Needs(); stamped.before(needs) {
		return nil, fmt.Errorf("%s came with setup %s, and the setup of boxes says that it is %s", key, needs, stamped)
	}
	return s, s.check()
}

// setupVersion reads the first line of a setup, which has its version unless that is 1.0.
func setupVersion(data []byte) (Step, error) {
	first, _, _ := bytes.Cut(data, []byte("\n"))
	text, stamped := bytes.CutPrefix(first, []byte(SchemaKey+"="))
	if !stamped {
		return One, nil
	}
	var version Step
	if err := version.UnmarshalText(text); err != nil {
		return version, fmt.Errorf("line 1 of the setup of boxes: %w", err)
	}
	return version, Spoken.Check(SetupLadder, version)
}

// SectionOf reads what counts for one box, and skips all other sections: a setup of ten thousand
// boxes has hundreds, and a box reads it every few seconds.
func SectionOf(data []byte, label Label) (Section, error) {
	out, wanted := Section{}, true // that of all boxes comes first
	for line := range strings.Lines(string(data)) {
		line = strings.TrimSuffix(line, "\n")
		if strings.HasPrefix(line, "[") {
			wanted = line == "["+string(label)+"]"
			continue
		}
		if !wanted {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok {
			return nil, fmt.Errorf("%q in the setup of boxes must be KEY=VALUE", clip(line))
		}
		out[key] = value
	}
	return Setup{"": out}.For(""), nil
}

// CheckLine returns what is wrong with one line of a section. label is "" for that of all boxes.
func CheckLine(label Label, key, value string) error {
	component, name, valued := strings.Cut(key, ".")
	switch {
	case strings.Contains(key, "@"):
		_, err := Parse[Target](key)
		_, terr := Parse[Time](value)
		if label != "" {
			terr = fmt.Errorf("%q is for all boxes", clip(key))
		}
		return errors.Join(err, terr)
	case strings.HasPrefix(key, "SLUICE_"):
		if !settingForm.MatchString(key) || key == SchemaKey {
			return fmt.Errorf("%q is no key of box.conf", clip(key))
		}
		if err := checkGroupLine(key, value); err != nil {
			return err
		}
	case valued && checkValueName(name) != nil:
		return checkValueName(name)
	default:
		c, err := Parse[Component](component)
		if err != nil {
			return err
		}
		if c == "box" {
			return errors.New("what boxes run can't say which channel of it they follow: that is SLUICE_CHANNEL in box.conf")
		}
	}
	if !valued && !strings.HasPrefix(key, "SLUICE_") {
		if value == string(NoChannel) && key != "sluice" {
			if label == "" {
				return fmt.Errorf("only a single box can have %s=%s, with -box: %[1]s= takes it away from all", key, NoChannel)
			}
			return nil
		}
		_, err := Parse[Channel](value)
		return err
	}
	if err := checkText(value); err != nil {
		return fmt.Errorf("the value of %s: %w", key, err)
	}
	return nil
}

func checkValueName(name string) error {
	if !valueForm.MatchString(name) {
		return fmt.Errorf("%q is not the name of a value: it must be up to 64 capital letters, digits and _, a letter first",
			clip(name))
	}
	return nil
}

// checkText returns an error if a text can't be a value.
func checkText(value string) error {
	if value == "" || len(value) > MaxValue || !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) {
		return fmt.Errorf("it must be one line of text, of 1 to %d bytes", MaxValue)
	}
	if strings.HasPrefix(value, secretMark) && SecretOf(value) == "" {
		return fmt.Errorf("only a secret begins with %q: set it with -secret", secretMark)
	}
	return nil
}

// check returns an error if a box would have to follow too much.
func (s Setup) check() error {
	common := Section{} // without values: to copy those for each section would take minutes
	for component, channel := range s.For("").Components() {
		common[string(component)] = string(channel)
	}
	for _, label := range slices.Sorted(maps.Keys(s)) { // that of all boxes first, for the same reason
		if n := len(Setup{"": common, label: s[label]}.For(label).Components()); n > MaxComponents {
			return fmt.Errorf("a box can follow at most %d components, not %d", MaxComponents, n)
		}
	}
	return s.checkGroups()
}

// Encode writes a setup. Equal ones are equal bytes.
func (s Setup) Encode() []byte {
	var out strings.Builder
	if version, _ := s.Needs(); version != One {
		fmt.Fprintf(&out, "%s=%s\n", SchemaKey, version)
	}
	return append([]byte(out.String()), s.Lines()...)
}

// Lines writes a setup without its version, for people.
func (s Setup) Lines() []byte {
	var out strings.Builder
	for _, label := range slices.Sorted(maps.Keys(s)) {
		if label != "" && len(s[label]) > 0 {
			fmt.Fprintf(&out, "[%s]\n", label)
		}
		for _, key := range slices.Sorted(maps.Keys(s[label])) {
			fmt.Fprintf(&out, "%s=%s\n", key, s[label][key])
		}
	}
	return []byte(out.String())
}

// For returns what counts for one box: the lines for all boxes, and above them its own.
func (s Setup) For(label Label) Section {
	out := maps.Clone(s[""])
	if out == nil {
		out = Section{}
	}
	maps.Copy(out, s[label])
	maps.DeleteFunc(out, func(key, value string) bool { return value == string(NoChannel) && IsComponent(key) })
	return out
}

// Components returns the channel of each component that a box follows.
func (s Section) Components() map[Component]Channel {
	out := map[Component]Channel{}
	for key, value := range s {
		if IsComponent(key) {
			out[Component(key)] = Channel(value)
		}
	}
	return out
}

// IsDerived reports whether a line is one that `sluice set` adds by itself, and not one that operators set or see.
func IsDerived(key string) bool { return strings.Contains(key, "@") || key == MemberKey }

// IsComponent reports whether a key of a section is that of a component.
func IsComponent(key string) bool {
	return !strings.ContainsAny(key, ".@") && !strings.HasPrefix(key, "SLUICE_")
}

// Floor returns the oldest promote that a box takes from a channel that is new to it; zero for any.
func (s Section) Floor(t Target) Time {
	at, _ := Parse[Time](s[t.String()])
	return at
}

// Values returns the values of a component, by name.
func (s Section) Values(c Component) map[string]string {
	out := map[string]string{}
	for key, value := range s {
		if name, ok := strings.CutPrefix(key, string(c)+"."); ok {
			out[name] = value
		}
	}
	return out
}

// Settings returns the keys of box.conf.
func (s Section) Settings() map[string]string {
	out := map[string]string{}
	for key, value := range s {
		if strings.HasPrefix(key, "SLUICE_") && key != GroupKey && key != MemberKey && key != SchemaKey {
			out[key] = value
		}
	}
	return out
}
