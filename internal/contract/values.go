package contract

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Limits of values.
const (
	MaxValues  = 64  // that a manifest declares
	MaxPattern = 256 // bytes of a pattern
	// MaxEnvironment is in bytes: a line has a name, and a value of which each byte may be escaped.
	MaxEnvironment = MaxValues * (2*MaxValue + 128)
)

// A Value is a setting that a release declares. It can be another one on each box, and services
// read it from the environment file of their component.
type Value struct {
	Default *string `json:"default,omitzero"` // without one, the value must be set for the box
	Pattern string  `json:"pattern,omitzero"` // of the whole value, in RE2; any line of text, if left out
	Secret  bool    `json:"secret,omitzero"`  // only services that ask for it can read it, and no probe
}

// form is what the whole value must match.
func (v Value) form() (*regexp.Regexp, error) {
	if len(v.Pattern) > MaxPattern {
		return nil, fmt.Errorf("its pattern is over %d bytes", MaxPattern)
	}
	// Alone first: "a)|(b" would reach out of the anchors.
	if _, err := regexp.Compile(v.Pattern); err != nil {
		return nil, fmt.Errorf("its pattern: %w", err)
	}
	return regexp.Compile(`\A(?:` + cmp.Or(v.Pattern, ".*") + `)\z`)
}

// Takes returns why a text can't be the value.
func (v Value) Takes(text string) error {
	switch secret := SecretOf(text) != ""; {
	case v.Secret && !secret:
		return errors.New("it is a secret: set it with -secret")
	case !v.Secret && secret:
		return errors.New("it is no secret")
	}
	form, err := v.form()
	if err == nil {
		err = checkText(text)
	}
	if err == nil && !form.MatchString(text) {
		err = fmt.Errorf("%q does not match %s", clip(text), v.Pattern)
	}
	return err
}

func (m Manifest) checkValues() error {
	if len(m.Values) > MaxValues {
		return Blame(fmt.Errorf("there are %d, but the limit is %d: leave some out", len(m.Values), MaxValues), "values")
	}
	if len(m.Values) > 0 && m.Component == "sluice" { // going back from a trial would not know them
		return Blame(errors.New("component sluice can't have values: it reads box.conf"), "values")
	}
	for name, v := range m.Values {
		err := checkValueName(name)
		if err == nil {
			_, err = v.form()
		}
		if err == nil && v.Secret && (v.Default != nil || v.Pattern != "") {
			err = errors.New("a secret has no default and no pattern")
		}
		if err == nil && v.Default != nil && *v.Default != "" { // the pattern is for what can be set, and nobody can set ""
			err = v.Takes(*v.Default)
		}
		if err != nil {
			return Blame(err, "values", clip(name))
		}
	}
	return nil
}

// escaped are the characters that systemd.exec(5) (EnvironmentFile=) wants escaped between quotes.
var escaped = regexp.MustCompile("[\"\\\\`$]")

// Environment returns the environment file of a build on a box for which values are promoted, and
// the digest by which builds are compared. A release that declares no values has none: the digest
// is "". A secret is in it by its id, as a comment: another id is another build.
func (m Manifest) Environment(promoted map[string]string) (file []byte, _ Digest, _ error) {
	if len(m.Values) == 0 {
		return nil, "", nil
	}
	values := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(m.Values)) {
		value, set := promoted[name]
		if text := m.Values[name].Default; !set && text != nil {
			value, set = *text, true
		}
		if !set {
			how := "=…"
			if m.Values[name].Secret {
				how = " -secret"
			}
			return nil, "", outcome.Defer(reason.Needs, "%s %s needs a value for %s: run 'sluice set %[1]s.%[3]s%[4]s'",
				m.Component, m.Version, name, how)
		}
		if err := m.Values[name].Takes(value); err != nil && value != "" {
			return nil, "", outcome.Defer(reason.Values, "%s %s does not take the value of %s: %w", m.Component, m.Version,
				name, err)
		}
		if m.Values[name].Secret {
			file = fmt.Appendf(file, "#%s=\"%s\"\n", name, value)
			continue
		}
		values[name] = value
		file = fmt.Appendf(file, "%s=\"%s\"\n", name, escaped.ReplaceAllString(value, `\$0`))
	}
	if _, err := m.With(values); err != nil {
		return nil, "", outcome.Defer(reason.Values, "%s %s does not take its values: %w", m.Component, m.Version, err)
	}
	return file, Sum(file), nil
}

// ReadEnvironment returns the values of a file that Environment has made, and the ids of its secrets.
func ReadEnvironment(file []byte) (values map[string]string, secrets map[string]SecretID) {
	values, secrets = map[string]string{}, map[string]SecretID{}
	for line := range strings.Lines(string(file)) {
		name, value, _ := strings.Cut(line, `="`)
		value = strings.TrimSuffix(value, "\"\n")
		if secret, ok := strings.CutPrefix(name, "#"); ok {
			secrets[secret] = SecretOf(value)
			continue
		}
		values[name] = unescape.ReplaceAllString(value, "$1")
	}
	return values, secrets
}

var unescape = regexp.MustCompile(`\\(.)`)

// With returns the manifest of a build that has these values: its probes ask where they lead. They
// must keep the rules of probes, so that no value moves one off loopback.
func (m Manifest) With(values map[string]string) (Manifest, error) {
	m.Gate.Probes = slices.Clone(m.Gate.Probes)
	for i, p := range m.Gate.Probes {
		filled, err := m.fill(p, values)
		if err == nil {
			err = m.checkProbe(filled)
		}
		if err != nil {
			return m, Blame(err, "gate", "probes", i)
		}
		m.Gate.Probes[i] = filled
	}
	return m, nil
}

var reference = regexp.MustCompile(`\$\{([^}]*)\}`)

// fill puts values into the texts of a probe, each for its ${NAME}.
func (m Manifest) fill(p Probe, values map[string]string) (Probe, error) {
	var wrong error
	put := func(text string, must bool) string {
		return reference.ReplaceAllStringFunc(text, func(ref string) string {
			name := ref[len("${") : len(ref)-len("}")]
			value, known := values[name]
			switch v, declared := m.Values[name]; {
			case !declared:
				wrong = fmt.Errorf("probe %s: values does not declare %q", p, clip(name))
			case v.Secret:
				wrong = fmt.Errorf("probe %s: %s is a secret, which no probe can have", p, name)
			case must && !known:
				wrong = fmt.Errorf("probe %s: %s needs a default", p, name)
			case known:
				return value
			}
			return ref
		})
	}
	p.Exec = slices.Clone(p.Exec)
	for i := 1; i < len(p.Exec); i++ {
		p.Exec[i] = put(p.Exec[i], false)
	}
	tcp, http := put(p.TCP, true), put(p.HTTP, true)
	p.TCP, p.HTTP = tcp, http
	return p, wrong
}
