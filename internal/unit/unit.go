// Package unit checks that a build's unit files and its manifest agree. It reads no
// disk and does not speak to the service manager.
package unit

import (
	"path"
	"slices"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

// MaxFile is the most bytes that a unit file may have.
const MaxFile = 1 << 20

// Options returns all values of one directive of a unit file, in order.
func Options(opts Opts, section, name string) []string {
	var out []string
	for _, o := range opts {
		if o.Section == section && o.Name == name {
			out = append(out, o.Value)
		}
	}
	return out
}

// Last returns the value of a directive that counts; "" if there is none.
func Last(opts Opts, section, name string) string {
	values := Options(opts, section, name)
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

// IsTrue reports whether a boolean directive is turned on.
func IsTrue(opts Opts, section, name string) bool { return truth(Last(opts, section, name)) }

// Install returns the [Install] section of a unit file as one text. If it is the same
// in two builds, enabling the unit makes the same links.
func Install(data []byte) string {
	opts, err := Parse(data)
	if err != nil {
		return ""
	}
	var lines []string
	for _, o := range section(opts, "Install") {
		lines = append(lines, o.Name+"="+o.Value)
	}
	return strings.Join(lines, "\n")
}

// ReadsValues reports whether a unit file has the values of its component in EnvironmentFile=.
func ReadsValues(c contract.Component, opts Opts) bool {
	return slices.ContainsFunc(Options(opts, "Service", "EnvironmentFile"), func(v string) bool {
		return path.Clean(strings.TrimPrefix(v, "-")) == layout.Root("/").Path(layout.Environment, string(c))
	})
}

// Secrets returns the secrets of its component that a service gets from LoadCredential=.
func Secrets(c contract.Component, opts Opts) []string {
	var out []string
	for _, v := range Options(opts, "Service", "LoadCredential") {
		_, from, _ := strings.Cut(v, ":")
		if folder, name := path.Split(path.Clean(from)); path.Clean(folder) == layout.Root("/").Path(layout.Secrets,
			string(c)) {
			out = append(out, name)
		}
	}
	return out
}

// Oneshot reports whether a service has Type=oneshot.
func Oneshot(opts Opts) bool { return Last(opts, "Service", "Type") == "oneshot" }

// Armed reports whether apply starts a unit when it enables it. It never starts a
// service this way: apply runs inside one itself, and would wait for itself.
func Armed(name string) bool {
	switch path.Ext(name) {
	case ".timer", ".path", ".socket":
		return true
	}
	return false
}
