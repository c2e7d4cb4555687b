package house

import (
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/unit"

	"sluice/internal/layout"
)

const backoffSuffix = "-backoff@.service"

// limitsHonestStarts reports whether runs that last a second each, as all do that a path unit starts, could use up the
// start limit of a service.
func limitsHonestStarts(opts []*unit.UnitOption) bool {
	interval, err := time.ParseDuration(all(opts, "StartLimitIntervalSec"))
	burst, _ := strconv.Atoi(all(opts, "StartLimitBurst"))
	return err != nil || interval > 0 && burst <= int(interval/time.Second)+1
}

// Each service that a path unit starts waits for its own backoff, which starts whatever else is broken.
func TestBackoff(t *testing.T) {
	units, err := filepath.Glob(filepath.Join(top, "units", "*"+backoffSuffix))
	if err != nil || len(units) != len(layout.Steps) {
		t.Fatal(units, err)
	}
	// None of these needs an account, a namespace or a file.
	dependable := strings.Fields("Description Documentation ConditionPathExists StartLimitIntervalSec Type ExecStart " +
		"CapabilityBoundingSet NoNewPrivileges RestrictAddressFamilies RestrictNamespaces SystemCallFilter " +
		"SystemCallArchitectures")
	for _, step := range layout.Steps {
		t.Run(step.Name, func(t *testing.T) {
			name, instance := step.Backoff(""), step.Backoff("%i")
			backoff, service := read(t, name), read(t, step.Service(""))
			if !strings.Contains(all(service, "OnFailure"), instance) || !strings.Contains(all(service, "After"), instance) {
				t.Errorf("the service does not start %s, or does not wait for it", instance)
			}
			if all(backoff, "ConditionPathExists") != all(read(t, step.PathUnit("")), "PathExists") {
				t.Error("it looks for another marker than the path unit")
			}
			for _, o := range backoff {
				if !slices.Contains(dependable, o.Name) {
					t.Errorf("%s= may keep it from starting", o.Name)
				}
			}
			narrow(t, filepath.Join(top, "units", name), 40)
		})
	}
}
