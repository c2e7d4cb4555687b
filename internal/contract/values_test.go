package contract

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"sluice/internal/reason"
	"sluice/test/golden"
)

// valued is a manifest that declares values.
func valued(values map[string]Value, probes ...Probe) Manifest {
	m := sampleManifest()
	m.Values, m.Gate.Probes = values, probes
	return m
}

// What a manifest may say of values.
func TestValuesOfManifest(t *testing.T) {
	port := map[string]Value{"PORT": {Default: new("8080"), Pattern: "[0-9]{1,5}"}, "KEY": {}}
	many := map[string]Value{}
	for i := range MaxValues + 1 {
		many[fmt.Sprint("V", i)] = Value{}
	}
	for name, c := range map[string]struct {
		m       Manifest
		refused bool
	}{
		"a default and a pattern": {valued(port), false},
		"in probes": {valued(port, Probe{TCP: "127.0.0.1:${PORT}"}, Probe{HTTP: "http://[::1]:${PORT}/"}),
			false},
		"without a default, in exec": {valued(port, Probe{Exec: []string{"bin/edge", "${KEY}"}}), false},
		"without a default, in tcp":  {valued(port, Probe{TCP: "127.0.0.1:${KEY}"}), true},
		"one that is not declared":   {valued(port, Probe{Exec: []string{"bin/edge", "${HOME}"}}), true},
		"no template language":       {valued(port, Probe{TCP: "127.0.0.1:${PORT:-1}"}), true},
		"a probe that leaves loopback": {valued(map[string]Value{"HOST": {Default: new("192.0.2.1")}},
			Probe{TCP: "${HOST}:80"}), true},
		"a default that does not match": {valued(map[string]Value{"PORT": {Default: new("80a"), Pattern: "[0-9]+"}}),
			true},
		"a pattern that is none":            {valued(map[string]Value{"PORT": {Pattern: "("}}), true},
		"a pattern that leaves its anchors": {valued(map[string]Value{"PORT": {Default: new("a"), Pattern: "x)|(a"}}), true},
		"a pattern that is too long": {valued(map[string]Value{"PORT": {Pattern: strings.Repeat("a", MaxPattern+1)}}),
			true},
		"a name that is none":     {valued(map[string]Value{"port": {}}), true},
		"a secret":                {valued(map[string]Value{"PW": {Secret: true}}), false},
		"a secret with a default": {valued(map[string]Value{"PW": {Secret: true, Default: new("x")}}), true},
		"a secret in a probe": {valued(map[string]Value{"PW": {Secret: true}}, Probe{Exec: []string{"bin/edge", "${PW}"}}),
			true},
		"two lines": {valued(map[string]Value{"PORT": {Default: new("a\nb")}}), true},
		"too many":  {valued(many), true},
	} {
		t.Run(name, func(t *testing.T) { golden.Refusal(t, c.m.Check(), c.refused) })
	}
	self := valued(port)
	if self.Component = "sluice"; self.Check() == nil {
		t.Error("the pipeline has values")
	}
}

// What values come to on a box.
func TestEnvironment(t *testing.T) {
	m := valued(map[string]Value{"PORT": {Default: new("8080"), Pattern: "[0-9]+"}, "A": {},
		"HOST": {Default: new("127.0.0.1")}},
		Probe{TCP: "${HOST}:${PORT}"})
	for name, c := range map[string]struct {
		promoted map[string]string
		want     string
		word     reason.Code
	}{
		"defaults": {map[string]string{"A": "x", "OTHER": "y"}, "A=\"x\"\nHOST=\"127.0.0.1\"\nPORT=\"8080\"\n",
			""},
		"what systemd escapes": {map[string]string{"A": "\"\\`$ '#;"},
			"A=\"\\\"\\\\\\`\\$ '#;\"\nHOST=\"127.0.0.1\"\nPORT=\"8080\"\n", ""},
		"one is missing":         {nil, "", reason.Needs},
		"one does not match":     {map[string]string{"A": "x", "PORT": "http"}, "", reason.Values},
		"a probe leaves the box": {map[string]string{"A": "x", "HOST": "192.0.2.1"}, "", reason.Values},
	} {
		t.Run(name, func(t *testing.T) {
			file, digest, err := m.Environment(c.promoted)
			if string(file) != c.want || (err == nil) != (c.word == "") || err == nil && digest != Sum(file) {
				t.Fatalf("%s, %v", file, err)
			}
			if err != nil {
				if !strings.HasPrefix(err.Error(), string(c.word)+": ") {
					t.Error(err)
				}
				return
			}
			values := maps.Clone(c.promoted)
			delete(values, "OTHER")
			values["HOST"], values["PORT"] = "127.0.0.1", "8080"
			if got, _ := ReadEnvironment(file); !maps.Equal(got, values) {
				t.Errorf("read as %q", got)
			}
			if filled, err := m.With(values); err != nil || filled.Gate.Probes[0].TCP != "127.0.0.1:8080" ||
				m.Gate.Probes[0].TCP != "${HOST}:${PORT}" {
				t.Errorf("%v, %v", filled.Gate.Probes, err)
			}
		})
	}
	m.Values["PW"] = Value{Secret: true}
	id := NewSecretID()
	one, first, err1 := m.Environment(map[string]string{"A": "x", "PW": id.Value()})
	_, second, err2 := m.Environment(map[string]string{"A": "x", "PW": NewSecretID().Value()})
	if plain, secrets := ReadEnvironment(one); err1 != nil || err2 != nil || secrets["PW"] != id || plain["PW"] != "" ||
		first == second {
		t.Errorf("%s, %v, %v", one, err1, err2)
	}
	if _, _, err := m.Environment(map[string]string{"A": "x", "PW": "hunter2"}); err == nil ||
		strings.Contains(err.Error(), "hunter2") {
		t.Errorf("a secret in clear: %v", err)
	}
	delete(m.Values, "PW")
	if _, _, err := m.Environment(map[string]string{"A": id.Value()}); err == nil {
		t.Error("a plain value is a secret")
	}
	file, digest, err := sampleManifest().Environment(map[string]string{"A": "x"})
	if file != nil || digest != "" || err != nil {
		t.Errorf("without values: %q %q %v", file, digest, err)
	}
}
