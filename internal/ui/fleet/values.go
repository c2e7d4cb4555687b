package fleet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/status"
)

// A Kind is a setup: what boxes of one channel of component box run.
type Kind struct {
	Kind     contract.Channel                        `json:"kind"`
	Boxes    int                                     `json:"boxes"`
	Follows  map[contract.Component]contract.Channel `json:"follows"`
	Values   []Value                                 `json:"values"`
	OwnLines []contract.Label                        `json:"own_lines"` // the boxes that have lines of their own
}

// A Value is one that a release declares, or a line of a setup that none does.
type Value struct {
	Name     string  `json:"name"`  // COMPONENT.NAME, or a setting such as SLUICE_WINDOW
	Value    string  `json:"value"` // "" of a secret
	IsSet    bool    `json:"is_set"`
	Own      bool    `json:"own"` // it is set for this box alone
	Default  *string `json:"default,omitzero"`
	Pattern  string  `json:"pattern,omitzero"`
	Secret   bool    `json:"secret"`
	Declared bool    `json:"declared"`
}

// DefaultText returns the default; "" also if there is none.
func (v Value) DefaultText() string {
	if v.Default == nil {
		return ""
	}
	return *v.Default
}

// readValues reads the setups, and what the releases declare.
func (r *Reading) readValues(ctx context.Context, s *repo.Snapshot, pointers []contract.Pointer, known memo) {
	r.setups = map[contract.Channel]contract.Setup{}
	r.declared = map[contract.Target]map[string]contract.Value{}
	r.memo.setups = map[contract.Digest]contract.Setup{}
	r.memo.declared = map[contract.Digest]map[string]contract.Value{}
	for _, p := range pointers {
		release := p.Payload.Current
		digest := repo.ReleaseDigest(release)
		var err error
		if p.Component == layout.Box {
			r.setups[p.Channel], err = recall(known.setups, r.memo.setups, digest, func() (contract.Setup, error) {
				lines, _, err := s.SetupOf(ctx, release)
				return verb.Setup{Lines: lines}.Shown(""), err
			})
		} else {
			r.declared[p.Target()], err = recall(known.declared, r.memo.declared, digest,
				func() (map[string]contract.Value, error) {
					manifest, err := s.Manifest(ctx, release)
					return manifest.Values, err
				})
		}
		if err != nil {
			r.advise(fmt.Errorf("%s can't be read: %w", status.ReleaseName(p), err))
		}
	}
}

// recall returns what an earlier reading knew, or else reads it. It keeps that for the next one.
func recall[K comparable, V any](known, next map[K]V, key K, read func() (V, error)) (value V, err error) {
	value, there := known[key]
	if !there {
		value, err = read()
	}
	if err == nil {
		next[key] = value
	}
	return value, err
}

// IsSecret reports whether all releases that declare COMPONENT.NAME, and one at least, declare it as a secret.
func (r *Reading) IsSecret(key string) (secret bool) {
	component, name, _ := strings.Cut(key, ".")
	for target, values := range r.declared {
		if value, declared := values[name]; declared && string(target.Component) == component {
			if !value.Secret {
				return false
			}
			secret = true
		}
	}
	return secret
}

// KindNames returns the kinds of boxes, sorted.
func (r *Reading) KindNames() []contract.Channel { return slices.Sorted(maps.Keys(r.setups)) }

// Kind returns a kind of boxes.
func (r *Reading) Kind(name contract.Channel) (Kind, error) {
	setup, found := r.setups[name]
	if !found {
		return Kind{}, notFound("There is no kind of boxes %q.", name)
	}
	kind := Kind{Kind: name, Follows: setup[""].Components(), Values: r.valuesOf(setup, ""), OwnLines: []contract.Label{}}
	for i := range r.boxes {
		if r.boxes[i].Kind == name {
			kind.Boxes++
		}
	}
	for _, label := range slices.Sorted(maps.Keys(setup)) {
		if label != "" {
			kind.OwnLines = append(kind.OwnLines, label)
		}
	}
	return kind, nil
}

// valuesOf returns the values of a box of a setup, or of all (""): first those of components, then the settings.
func (r *Reading) valuesOf(setup contract.Setup, label contract.Label) []Value {
	lines := setup.For(label)
	byName := map[string]Value{}
	for component, channel := range lines.Components() {
		for name, declared := range r.declared[contract.Target{Component: component, Channel: channel}] {
			name = string(component) + "." + name
			byName[name] = Value{Name: name, Default: declared.Default, Pattern: declared.Pattern, Secret: declared.Secret,
				Declared: true}
		}
	}
	for name, text := range lines {
		if contract.IsComponent(name) {
			continue
		}
		value := byName[name]
		value.Name = name
		value.IsSet = true
		value.Own = label != "" && setup[label][name] != ""
		if contract.SecretOf(text) != "" {
			value.Secret = true
		} else if !value.Secret {
			value.Value = text
		}
		byName[name] = value
	}
	values := slices.AppendSeq([]Value{}, maps.Values(byName))
	slices.SortFunc(values, func(a, b Value) int {
		return cmp.Or(cmp.Compare(strings.Count(b.Name, "."), strings.Count(a.Name, ".")), cmp.Compare(a.Name, b.Name))
	})
	return values
}
