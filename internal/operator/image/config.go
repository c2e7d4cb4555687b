package image

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"sluice/internal/container"
	"sluice/internal/contract"
)

// A configuration is what counts here of that of an image.
type configuration struct {
	OS           string  `json:"os"`
	Architecture string  `json:"architecture"`
	Variant      string  `json:"variant"`
	Config       process `json:"config"`
	RootFS       struct {
		DiffIDs []v1.Hash `json:"diff_ids" max:"maxListed,maxListed"`
	} `json:"rootfs"`
}

// A process is how the image runs. The last two members are Docker's own.
type process struct {
	User, WorkingDir, StopSignal string
	Entrypoint, Cmd, Env         []string            `max:"maxListed"`
	Volumes, ExposedPorts        map[string]struct{} `max:"maxListed"`
	Shell                        []string            `max:"maxListed"`
	Healthcheck                  *healthcheck
}

type healthcheck struct {
	Test                           []string `max:"maxListed"`
	Interval, Timeout, StartPeriod time.Duration
	Retries                        int
}

// platform returns the boxes that can run the image. Both name processors as Go does.
func (c configuration) platform() (_ contract.Platform, runs bool) {
	platform, err := contract.Parse[contract.Platform]("linux-" + c.Architecture)
	return platform, err == nil && c.OS == "linux"
}

// Config returns how the image runs.
func (v *Variant) Config() container.Config {
	c := v.config.Config
	return container.Config{User: c.User, WorkingDir: c.WorkingDir, Entrypoint: c.Entrypoint, Cmd: c.Cmd, Env: c.Env,
		StopSignal: c.StopSignal, Volumes: slices.Sorted(maps.Keys(c.Volumes)), Health: health(c)}
}

// Docker's defaults for a HEALTHCHECK, and the shortest time that is taken here.
const (
	healthInterval = 30 * time.Second
	healthTimeout  = 30 * time.Second
	healthRetries  = 3
	leastHealth    = 100 * time.Millisecond
)

func health(c process) *container.Health {
	h := c.Healthcheck
	if h == nil || len(h.Test) < 2 { // also NONE
		return nil
	}
	command := h.Test[1:]
	if h.Test[0] == "CMD-SHELL" {
		shell := c.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		command = slices.Concat(shell, []string{strings.Join(command, " ")})
	}
	return &container.Health{Command: command, Interval: max(leastHealth, cmp.Or(h.Interval, healthInterval)),
		Timeout: max(leastHealth, cmp.Or(h.Timeout, healthTimeout)), StartPeriod: max(0, h.StartPeriod),
		Retries: max(1, cmp.Or(h.Retries, healthRetries))}
}

// Ports returns the TCP ports that the image exposes, in order.
func (v *Variant) Ports() (ports []uint16) {
	for exposed := range v.config.Config.ExposedPorts {
		if port, err := strconv.ParseUint(strings.TrimSuffix(exposed, "/tcp"), 10, 16); err == nil && port > 0 {
			ports = append(ports, uint16(port))
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}
