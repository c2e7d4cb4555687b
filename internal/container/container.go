// Package container is the form in which a bundle holds a container image. `sluice bundle` writes it, and the program
// enter reads it. That program is a part of the same bundle, so this form needs no version, and the box's pipeline
// knows nothing of it.
package container

import (
	"fmt"
	"time"
)

// Where a bundle has the parts of an image.
const (
	Folder     = "lib/image/"
	Program    = Folder + "enter"
	Root       = Folder + "root"        // the regular files, as root's, without set-id bits
	TableFile  = Folder + "table"       // all else of the image's tree
	ConfigFile = Folder + "config.json" // how it runs
	SourceFile = Folder + "source.json" // where it came from
)

// Greeting is what `enter check` prints on a box that can run images.
const Greeting = "container"

// MaxConfig is how many bytes ConfigFile has at most.
const MaxConfig = 1 << 20

// A Config is how the author of an image wants it to run.
type Config struct {
	User       string   `json:"user,omitzero"` // USER[:GROUP], by name or number
	WorkingDir string   `json:"working_dir,omitzero"`
	Entrypoint []string `json:"entrypoint,omitzero" max:"maxListed"`
	Cmd        []string `json:"cmd,omitzero" max:"maxListed"`
	Env        []string `json:"env,omitzero" max:"maxListed"`
	StopSignal string   `json:"stop_signal,omitzero"`
	Volumes    []string `json:"volumes,omitzero" max:"maxListed"`
	Health     *Health  `json:"health,omitzero"`
}

// Health is the HEALTHCHECK of an image.
type Health struct {
	Command     []string      `json:"command" max:"maxListed"`
	Interval    time.Duration `json:"interval_ns"`
	Timeout     time.Duration `json:"timeout_ns"`
	StartPeriod time.Duration `json:"start_period_ns"`
	Retries     int           `json:"retries"`
}

// A Source is what a box reads of SourceFile.
type Source struct {
	Network Network `json:"network"`
}

// A Network is what a container can reach, and be reached on. It is always the box's own.
type Network string

// The networks.
const (
	Loopback    Network = "loopback"
	HostNetwork Network = "host"
)

// UnmarshalText reads a network.
func (n *Network) UnmarshalText(text []byte) error {
	if *n = Network(text); *n != Loopback && *n != HostNetwork {
		return fmt.Errorf("it must be %s or %s", Loopback, HostNetwork)
	}
	return nil
}
