package box

import (
	"fmt"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/test/sample"
)

// till is a release whose service exits with 78 unless a file is there, so that no repair starts it again. No release
// changes an input of it.
func till(component, version string) map[string]string {
	return map[string]string{
		"units/till.service": "[Service]\nType=exec\nExecStart=/opt/sluice/" + component + "/current/bin/till\n" +
			"[Install]\nWantedBy=multi-user.target\n",
		"bin/till":      "#!/bin/sh\n[ $# = 0 ] || exec echo $1\ntest -e /srv/drawer || exit 78\nexec sleep infinity\n",
		"share/version": version,
		"manifest.json": fmt.Sprintf(`{"component": %q, "version": %q, "version_command": ["bin/till", %[2]q],
"gate": {"pass_within": "5m", "soak": "100ms"},
"units": {"enable": ["till.service"], "restart": [{"unit": "till.service", "inputs": ["bin/till"]}]}}`,
			component, version),
	}
}

// A dead service comes back with a promote of the same release, and with one that changes nothing of it. Then another
// component takes its unit over.
func TestWayOut(t *testing.T) {
	f := enrolled(t, usualComponents)
	ctx := t.Context()
	sh := func(script string) { t.Helper(); must[string](t)(f.Exec(ctx, "sh", "-c", script)) }
	bundle := func(component, version string) string {
		return must[string](t)(f.Bundle(ctx, component+version, till(component, version)))
	}
	applied := func(p contract.Pointer) {
		t.Helper()
		must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
		sh("systemctl is-active till.service")
	}
	sh("touch /srv/drawer")
	first := bundle("edge", "1")
	applied(must[contract.Pointer](t)(f.Promote(ctx, first)))
	ways := []string{first}
	if sample.Exhaustive() { // it is only apply's affair: TestRollsStartWhatHasFailed has it too
		ways = append(ways, bundle("edge", "2"))
	}
	for _, file := range ways {
		sh("rm /srv/drawer; systemctl restart till.service || true") // it may end before its job does
		f.shows(t, "edge", "down", "down: till.service")
		sh("touch /srv/drawer")
		applied(must[contract.Pointer](t)(f.Promote(ctx, file)))
	}

	store := must[contract.Pointer](t)(f.Promote(ctx, bundle("store", "1")))
	must[string](t)(f.Sluice(ctx, "set", "-store", f.Store, "-key", Operator+"/key.key", "-yes", "edge=", "store=stable"))
	applied(store)
}
