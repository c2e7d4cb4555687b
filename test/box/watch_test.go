package box

import (
	"errors"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/test/sample"
)

// crew is a template whose instances announce that they are ready, and that they stop. The manager's times can't tell
// who has ended such a service.
var crew = map[string]string{
	"bin/crew": `#!/bin/sh
[ "$1" = version ] && { echo crew 1; exit; }
trap 'systemd-notify STOPPING=1; echo "$1 takes a nap"; exit 0' TERM
while [ -e /run/crew-slow ]; do sleep .1; done
systemd-notify --ready
[ -e /run/crew-sick ] && { echo "$1 has lost its keys"; exit 4; }
sleep infinity & wait
`,
	"units/crew@.service": "[Service]\nType=notify\nNotifyAccess=all\nExecStart=/opt/sluice/edge/current/bin/crew %i\n" +
		"Restart=on-failure\nRestartSec=1\nTimeoutStartSec=infinity\n[Install]\nWantedBy=multi-user.target\n",
	"manifest.json": `{"component": "edge", "version": "1", "version_command": ["bin/crew", "version"],
  "units": {"enable": ["crew@ada.service"], "restart": [{"unit": "crew@ada.service"}]},
  "gate": {"pass_within": "5m", "soak": "100ms"}}`,
}

// Whatever becomes of an instance of a template, and of the folder that it runs from, the operator sees it.
func TestAnInstanceIsWatched(t *testing.T) {
	const unit = "crew@ada.service"
	f := enrolled(t, usualComponents)
	ctx := t.Context()
	sh := func(script string) { t.Helper(); must[string](t)(f.Exec(ctx, "sh", "-ec", script)) }
	runsAgainAfter := func(script string) {
		t.Helper()
		before := f.life(ctx, unit)
		sh(script)
		must[struct{}](t)(struct{}{}, Until(ctx, "it to run again", RollTime, func() (bool, error) {
			_, err := f.Exec(ctx, "systemctl", "is-active", unit)
			return err == nil && f.life(ctx, unit) != before, err
		}))
		f.shows(t, "edge", "current", "")
	}
	whyShows := func(line string) {
		t.Helper()
		must[struct{}](t)(struct{}{}, Until(ctx, "the log", RollTime, func() (bool, error) {
			out, err := f.Sluice(ctx, "why", "box-1", "-store", f.Store)
			return strings.Contains(out, line), errors.Join(err, errors.New(out))
		}))
	}
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
		must[string](t)(f.Bundle(ctx, "crew", crew)))), outcome.Applied))

	t.Log("its owner stops it")
	sh("systemctl stop " + unit)
	f.shows(t, "edge", "changed", unit+": stopped")

	t.Log("it is slow to start")
	sh("touch /run/crew-slow; systemctl start --no-block " + unit)
	f.shows(t, "edge", "waiting", "starting: "+unit)
	sh("rm /run/crew-slow")
	f.shows(t, "edge", "current", "")

	t.Log("it exits with 0 while repairs are held")
	sh("sluice hold edge; kill $(systemctl show -P MainPID " + unit + ")")
	f.shows(t, "edge", "down", "down: "+unit)
	whyShows("ada takes a nap")
	runsAgainAfter("sluice resume edge")

	t.Log("the manager restarts it again and again")
	sh("touch /run/crew-sick; systemctl restart " + unit + " || true")
	f.shows(t, "edge", "looping", unit)
	whyShows("ada has lost its keys")
	sh("rm /run/crew-sick; sluice sync edge")
	f.shows(t, "edge", "current", "")

	losses := []string{"/opt/sluice/edge", "/opt/sluice/edge/sets"}
	for _, lost := range losses[:sample.Size(1, len(losses))] { // TestALossStartsHeal has each kind
		t.Log(lost + " is lost")
		sh("rm -rf " + lost + " || true") // root may be writing there already
		must[struct{}](t)(struct{}{}, Until(ctx, "the build to be back", RollTime, func() (bool, error) {
			_, err := f.Exec(ctx, "sh", "-ec", "cd /opt/sluice/edge; test -x good/bin/crew; test ! -e journal.json")
			return err == nil, err
		}))
		runsAgainAfter("systemctl restart " + unit)
	}
}
