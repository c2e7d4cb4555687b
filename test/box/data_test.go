package box

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/backup"
	boxview "sluice/internal/box/enroll"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// notes is a service that migrates its database when it starts, and can't read that of a newer release. A client waits
// at its socket all the time, so that the manager starts it whenever it is down. Its start ends when it has migrated or
// given up, so that no gate passes before.
func notes(version int, user, gate string) map[string]string {
	program := fmt.Sprintf(`#!/bin/sh
[ "$1" = version ] && { echo notes %[1]d; exit; }
[ "$1" = works ] && { sleep 2; exit 1; }
[ "$1" = started ] && { while is=$(cat "/proc/$MAINPID/comm") && [ "$is" != sleep ]; do sleep .05; done; exit 0; }
cd "$STATE_DIRECTORY" || exit 1
have=$(cat version 2>/dev/null || echo 0)
[ "$have" -gt %[1]d ] && { echo "the database is of version $have"; exit 78; }
[ "$have" -lt %[1]d ] && { [ -e table ] && echo "by %[1]d" >>table; echo %[1]d >version; }
echo "started %[1]d" >>log
exec sleep infinity
`, version)
	return map[string]string{
		"bin/notes": program,
		"units/notes.service": "[Service]\nType=exec\nExecStart=/opt/sluice/notes/current/bin/notes\n" +
			"ExecStartPost=-/opt/sluice/notes/current/bin/notes started\n" + user +
			"StateDirectory=notes\nRestart=on-failure\nRestartPreventExitStatus=78\n[Install]\nWantedBy=multi-user.target\n",
		"units/notes.socket": "[Socket]\nListenStream=127.0.0.1:7070\n[Install]\nWantedBy=sockets.target\n",
		"manifest.json": fmt.Sprintf(`{"component": "notes", "version": "%d", "version_command": ["bin/notes", "version"],
			"units": {"enable": ["notes.service", "notes.socket"], "restart": [{"unit": "notes.service"}]}, "data": true,
			"gate": {%s}}`, version, gate),
	}
}

// A release migrates its database and then fails its gate: the old one has its old database again, and what the new one
// made is kept. It holds for every way in which a service owns its folder, and from one to another.
func TestDataGoesBack(t *testing.T) {
	const plain, dynamic = "", "DynamicUser=yes\n"
	fails := func(within string) string {
		return fmt.Sprintf(`"pass_within": %q, "probes": [{"exec": ["bin/notes", "works"]}]`, within)
	}
	f := enrolled(t, "notes=stable")
	ctx := t.Context()
	promote := func(version int, user, gate string, want outcome.Outcome) contract.Result {
		t.Helper()
		file := must[string](t)(f.Bundle(ctx, fmt.Sprint("notes-", version), notes(version, user, gate)))
		return must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, file)), want))
	}
	rows := "rows\n"
	has := func(version int) {
		t.Helper()
		got := must[string](t)(f.Exec(ctx, "sh", "-c", "systemctl is-active notes; cd /var/lib/notes/; cat version table"))
		if want := fmt.Sprintf("active\n%d\n%s", version, rows); got != want {
			t.Errorf("it has %q, want %q", got, want)
		}
	}
	promote(1, plain, Quick, outcome.Applied)
	must[string](t)(f.Exec(ctx, "sh", "-c", "echo rows >/var/lib/notes/table"))
	must[string](t)(f.Exec(ctx, "systemd-run", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/7070; exec sleep infinity"))
	version := 1
	for i, user := range []string{plain, dynamic, dynamic, plain} {
		r := promote(10+i, user, fails("2s"), outcome.RolledBack)
		if r.Reason.Code() != reason.Gate {
			t.Errorf("it ended as %s", r.Reason)
		}
		has(version)
		if i == 1 { // from now on the good build has DynamicUser=
			version = 2
			promote(version, dynamic, Quick, outcome.Applied)
			rows += "by 2\n"
			has(version)
		}
	}
	// One that has died by the time the box goes back, so that only its socket wants it.
	promote(19, plain+"ExecStartPre=/bin/false\nStartLimitBurst=1000\n", Quick, outcome.RolledBack)
	has(version)
	// The power goes while the new release runs, with its new database. Then the box tries it again.
	file := must[string](t)(f.Bundle(ctx, "notes-20", notes(20, plain, fails("10s"))))
	p := must[contract.Pointer](t)(f.Promote(ctx, file))
	must[struct{}](t)(struct{}{}, Until(ctx, "the new release to run", RollTime, func() (bool, error) {
		have, err := f.Exec(ctx, "cat", "/var/lib/notes/version")
		return have == "20\n", err
	}))
	must[string](t)(f.Sluice(ctx, "hold")) // not while the data is looked at
	must[struct{}](t)(struct{}{}, errors.Join(f.Cut(), f.Boot(ctx)))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack))
	has(version)
	must[string](t)(f.Sluice(ctx, "resume"))

	// Once a release has passed its gate, only an operator brings the old data back, also after he has tried without it.
	promote(30, plain, Quick, outcome.Applied)
	before := rows
	rows += "by 30\n"
	has(30)
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Rollback(ctx, "notes", "-to", "2")),
		outcome.RolledBack))
	has(30)
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Rollback(ctx, "notes", "-to", "2", "-with-data")),
		outcome.Applied))
	rows = before
	has(version)

	kept := must[string](t)(f.Exec(ctx, "sh", "-c",
		"cd /var/lib; ls -d .notes.sluice-data/*/ private/.notes.sluice-data/*/"))
	f.showsFailedData(t, "10")
	for _, want := range []string{"/10@", "/11@", "/12@", "/13@", "/20@", "/30@", "/1@"} {
		if !strings.Contains(kept, want) {
			t.Errorf("nothing is kept of %s: %s", want, kept)
		}
	}
}

// crashAfterTheSwitch runs before each of Sluice's commands. Once release 2 is linked, it kills the service, and
// returns when the manager has started it again, or its start has to wait.
const crashAfterTheSwitch = `#!/bin/sh
[ "$(readlink /opt/sluice/notes/current)" = sets/2 ] && mkdir /run/crashed || exit 0
systemctl kill -s KILL notes
until grep -q 2 /srv/notes/version || systemctl list-jobs | grep -q 'notes.service *start *waiting'; do sleep 0.1; done
`

// The data is on another disk, behind root's link. Its service crashes between the switch and the copy. The old data
// comes back, and a copy outlives the component for its time.
func TestDataBehindALink(t *testing.T) {
	const holder = "/srv/disk/.notes.sluice-data"
	f := enrolled(t, "notes=stable")
	ctx := t.Context()
	sh := func(script string) string {
		t.Helper()
		return must[string](t)(f.Exec(ctx, "sh", "-ec", script))
	}
	promote := func(version int, gate string, want outcome.Outcome) {
		t.Helper()
		files := notes(version, "RestartSec=20ms\n", gate)
		files["manifest.json"] = strings.Replace(files["manifest.json"], `"data": true`, `"data": ["/srv/notes"]`, 1)
		files["units/notes.service"] = strings.Replace(files["units/notes.service"], "StateDirectory=notes",
			"Environment=STATE_DIRECTORY=/srv/notes", 1)
		// So tmpfiles runs after the switch, and then the manager reads its files again.
		files["tmpfiles.d/notes.conf"] = fmt.Sprintf("d /run/notes-%d\n", version)
		files["units/notes.service"] += fmt.Sprintf("[Unit]\nDescription=notes %d\n", version)
		file := must[string](t)(f.Bundle(ctx, fmt.Sprint("notes-", version), files))
		must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, file)), want))
	}
	must[struct{}](t)(struct{}{}, errors.Join(f.Write("/usr/local/bin/crash", crashAfterTheSwitch, 0o755),
		f.Write("/etc/systemd/system/sluice-run-.service.d/crash.conf",
			"[Service]\nExecStartPre=+/usr/local/bin/crash\n", 0o644)))
	sh("mkdir -p /srv/disk/notes; ln -s disk/notes /srv/notes")
	promote(1, Quick, outcome.Applied)
	sh("echo rows >/srv/notes/table")
	promote(2, `"pass_within": "2s", "probes": [{"exec": ["bin/notes", "works"]}]`, outcome.RolledBack)
	if got := sh("test -d /run/crashed; cd /srv/notes/; cat version table"); got != "1\nrows\n" {
		t.Errorf("the data is %q", got)
	}
	if left := sh("systemctl list-units --all --no-legend 'sluice-barrier-*'"); left != "" {
		t.Errorf("the barrier is still there: %s", left)
	}

	f.awaitEndOf(t, "sluice-apply@notes.service") // a start would share the end of the run that has gone back
	sh("echo SLUICE_CHANNEL=none >/etc/sluice/notes.conf; systemctl start sluice-apply@notes")
	sh("test ! -e /opt/sluice/notes/good")
	f.showsFailedData(t, "2")
	old := holder + "/" + backup.Failed("2", time.Now().Add(-contract.DataRetention))
	sh("mv " + holder + "/2@* " + old)
	must[struct{}](t)(struct{}{}, Until(ctx, "the old copy to go", RollTime, func() (bool, error) {
		_, err := f.Exec(ctx, "sh", "-c", "systemctl start sluice-heal; test ! -e "+old)
		return err == nil, nil
	}))
}

// showsFailedData checks that `sluice box` names the copy of what a version of notes wrote before it failed.
func (f *Fleet) showsFailedData(t *testing.T, version string) {
	t.Helper()
	var view boxview.BoxView
	out := must[string](t)(f.Exec(t.Context(), "sh", "-c", "sluice box -json || true"))
	must[bool](t)(true, json.Unmarshal([]byte(out), &view))
	shown := must[string](t)(f.Exec(t.Context(), "sh", "-c", "sluice box || true"))
	if !slices.ContainsFunc(view.Components["notes"].Data, func(kept backup.Kept) bool {
		return kept.Version == version && kept.Failed && strings.Contains(shown, kept.Path)
	}) {
		t.Errorf("sluice box does not show what is kept:\n%s%s", shown, out)
	}
}
