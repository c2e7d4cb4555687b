package box

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	boxview "sluice/internal/box/enroll"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// What keeps a box from its store, its owner sees in `sluice box`, with what to do; and
// when it is over, that all is well.
func TestOwnerSeesWhatIsWrongWithTheStore(t *testing.T) {
	f := enrolled(t, "edge=stable")
	const conf = "/etc/sluice/box.conf"
	fails := func(t *testing.T, says string) {
		t.Helper()
		err := Until(t.Context(), "`sluice box` to say "+says, RollTime, func() (bool, error) {
			out, err := f.Sluice(t.Context(), "box")
			return err != nil && strings.Contains(out+err.Error(), says), err
		})
		if err != nil {
			t.Error(err)
		}
	}
	isWell := func(t *testing.T) {
		t.Helper()
		err := Until(t.Context(), "the store to have answered", RollTime, func() (bool, error) {
			var view boxview.BoxView
			out, err := f.Sluice(t.Context(), "box", "-json")
			err = errors.Join(err, json.Unmarshal([]byte(out), &view))
			return err == nil && view.Contact != nil && !view.Contact.At.IsZero(), err
		})
		if err != nil {
			t.Error(err)
		}
	}
	restart := " && systemctl restart sluice-fetch"
	for _, c := range []struct{ name, does, undoes, says string }{
		{"missing", "mv /srv/bucket /srv/moved", "mv /srv/moved /srv/bucket", "no such file"},
		{"not readable for fetch", "chmod 0700 /srv/bucket", "chmod 0755 /srv/bucket", "permission denied"},
		// cp fails if fetch renames a heartbeat meanwhile.
		{"where fetch sees nothing", "systemctl stop sluice-fetch && cp -r /srv/bucket /var/tmp/bucket && " +
			"sed -i s,/srv/bucket,/var/tmp/bucket, " + conf + restart,
			"sed -i s,/var/tmp/bucket,/srv/bucket, " + conf + restart, "no such file"},
		{"another folder", "mkdir /srv/empty && sed -i s,/srv/bucket,/srv/empty, " + conf + restart,
			"sed -i s,/srv/empty,/srv/bucket, " + conf + restart, contract.SerialKey},
		{"a typo", "sed -i s/SLUICE_STORE/SLUICE_STROE/ " + conf, "sed -i s/SLUICE_STROE/SLUICE_STORE/ " + conf,
			"SLUICE_STROE"},
		{"fetch is stopped", "systemctl stop sluice-fetch", "systemctl start sluice-fetch", "systemctl status sluice-fetch"},
		{"a signature of nobody's", "cd /srv/bucket/control/system/sluice && cp stable.json /srv/kept && " +
			"sed -i 's/\"sig\": \"..../\"sig\": \"AAAA/' stable.json && echo 1 >/srv/bucket/control/serial",
			"cp /srv/kept /srv/bucket/control/system/sluice/stable.json && echo 2 >/srv/bucket/control/serial", "bad-signature"},
	} {
		t.Run(c.name, func(t *testing.T) {
			isWell(t)
			if _, err := f.Exec(t.Context(), "sh", "-c", c.does); err != nil {
				t.Fatal(err)
			}
			fails(t, c.says)
			if _, err := f.Exec(context.WithoutCancel(t.Context()), "sh", "-c", c.undoes); err != nil {
				t.Fatal(err)
			}
			isWell(t)
		})
	}
}

// The store goes off during a roll, and stays off for long. That costs one try, however often root is
// asked meanwhile, and the release arrives once the store is back.
func TestTheStoreIsOff(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	f.arrives(t, "1")
	files := sleeper("edge", "2", "100ms")
	files["units/edge.service"] = strings.Replace(files["units/edge.service"], "Type=exec\n",
		"Type=exec\nExecStartPre=/bin/sh -c 'until [ -e /srv/go ]; do sleep .1; done'\n", 1)
	files["manifest.json"] = strings.Replace(files["manifest.json"], `"gate": {`,
		`"gate": {"probes": [{"store": "20s"}], `, 1)
	p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "edge2", files))))
	must[struct{}](t)(struct{}{}, Until(ctx, "the new build to start", RollTime, func() (bool, error) {
		is, err := f.Exec(ctx, "systemctl", "show", "-P", "SubState", "edge.service")
		return is == "start-pre\n", err
	}))
	must[string](t)(f.Exec(ctx, "sh", "-c", "mv /srv/bucket /srv/off && touch /srv/go"))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack))
	for range reason.MaxAttempts { // fetch has root asked once a minute, and heal comes by its timer
		must[string](t)(f.Exec(ctx, "systemctl", "start", "sluice-heal.service"))
		// A run that has waited long for the lock leaves the work to the next, and one that fetch starts has no status yet.
		must[bool](t)(true, Until(ctx, "stage to defer", RollTime, func() (bool, error) {
			const stage = "sluice-stage@edge.service"
			_, _ = f.Exec(ctx, "systemctl", "start", stage)
			status, err := f.Exec(ctx, "systemctl", "show", "-P", "ExecMainStatus", stage)
			return status == fmt.Sprintln(outcome.ExitDeferred), errors.Join(err, fmt.Errorf("it ended with %s", status))
		}))
	}
	r := must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack))
	if r.Reason.Code() != reason.Store || r.Attempt != 1 || f.running("edge") != "1" {
		t.Errorf("it runs %s: %+v", f.running("edge"), r)
	}
	must[string](t)(f.Exec(ctx, "mv", "/srv/off", "/srv/bucket"))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
}
