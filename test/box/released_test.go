package box

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/test/released"
)

// builtVersion returns the version of the pipeline in BIN, which a box of these tests begins with.
func builtVersion(t *testing.T) string {
	t.Helper()
	return strings.Split(filepath.Base(builtBundle(t)), "_")[1]
}

func builtBundle(t *testing.T) string {
	t.Helper()
	bundles, err := filepath.Glob(filepath.Join(os.Getenv("BIN"), "sluice_*.tar.zst"))
	if err != nil || len(bundles) != 1 {
		t.Fatalf("%d bundles of the pipeline, want one: run `make pipeline`: %v", len(bundles), err)
	}
	return bundles[0]
}

// diary is a service that notes at each start what it was given, in data that goes back with it.
func diary(version int) map[string]string {
	return map[string]string{
		"bin/diary": fmt.Sprintf(`#!/bin/sh
[ "$1" = version ] && { echo diary %[1]d; exit; }
echo "%[1]d $GREETING $(cat "$CREDENTIALS_DIRECTORY/PASSWORD")" >>"$STATE_DIRECTORY/starts"
exec sleep infinity
`, version),
		"units/diary.service": `[Service]
Type=exec
ExecStart=/opt/sluice/diary/current/bin/diary
EnvironmentFile=/opt/sluice/diary/environment
LoadCredential=PASSWORD:/opt/sluice/diary/secrets/PASSWORD
DynamicUser=yes
StateDirectory=diary

[Install]
WantedBy=multi-user.target
`,
		"manifest.json": fmt.Sprintf(`{"component": "diary", "version": "%d", "version_command": ["bin/diary", "version"],
			"units": {"enable": ["diary.service"], "restart": [{"unit": "diary.service"}]}, "data": true,
			"values": {"GREETING": {}, "PASSWORD": {"secret": true}}, "gate": {%s}}`, version, Quick),
	}
}

// A box of a release gets today's pipeline as a delta, and then that of the release again. Its service is not
// restarted, and each pipeline rolls it with the values, the secret and the data that the other has left.
// test/compat has all that needs no systemd.
func TestReleasedBoxForwardAndBack(t *testing.T) {
	t.Parallel()
	for _, release := range released.All[slices.Index(released.All, released.SecondFormat):] {
		t.Run(release.Commit, func(t *testing.T) {
			b := open(t)
			ctx := t.Context()
			f := must[*Fleet](t)(NewFleet(ctx, b, release.Tree(t).Bin(""), Bucket, "diary=stable"))
			err := f.Enroll(ctx, "-label", "box-1")
			// On a busy machine the box reports later than this release waits.
			var exit *exec.ExitError
			late := release == released.SecondFormat && errors.As(err, &exit) && exit.ExitCode() == outcome.ExitDeferred
			if err != nil && !late {
				t.Fatal(err)
			}
			f.shows(t, layout.Pipeline, "current", "")
			operate := func(script string) {
				t.Helper()
				must[string](t)(f.Exec(ctx, "env", "XDG_CONFIG_HOME="+Operator+"/home", "PATH="+Operator+":/usr/bin:/bin",
					"sh", "-ec", script))
			}
			promote := func(version int) contract.Pointer {
				t.Helper()
				file := must[string](t)(f.Bundle(ctx, fmt.Sprint("diary-", version), diary(version)))
				return must[contract.Pointer](t)(f.Promote(ctx, file))
			}
			expectStarts := func(p contract.Pointer, want string) {
				t.Helper()
				must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
				must[bool](t)(true, Until(ctx, "the service to have noted "+want, RollTime, func() (bool, error) {
					got, err := f.Exec(ctx, "cat", "/var/lib/diary/starts")
					return got == want, errors.Join(err, errors.New(got))
				}))
			}

			operate("echo y | script -qec 'sluice trust accept' /dev/null")
			first := promote(1)
			operate("sluice set diary.GREETING=hello -yes; printf secret | sluice set diary.PASSWORD -secret -yes")
			expectStarts(first, "1 hello secret\n")

			must[bool](t)(true, errors.Join(b.Copy(filepath.Join(os.Getenv("BIN"), "sluice"), Operator+"/sluice"),
				b.Copy(builtBundle(t), Operator+"/today.tar.zst")))
			today := must[contract.Pointer](t)(f.Promote(ctx, Operator+"/today.tar.zst"))
			f.changesPipeline(t, today)
			operate("systemctl is-active sluice-probe; systemctl is-enabled sluice-probe; test -f /run/sluice-probe/diary.json")
			bundle, _ := today.Payload.Current.For(contract.Here())
			if row, err := f.Row(ctx, layout.Pipeline); err != nil || len(bundle.Deltas) != 1 ||
				row.Downloaded != bundle.Deltas[0].Size {
				t.Errorf("the box has downloaded %d bytes, and the deltas are %+v: %v", row.Downloaded, bundle.Deltas, err)
			}
			expectStarts(promote(2), "1 hello secret\n2 hello secret\n")

			back := must[contract.Pointer](t)(f.Rollback(ctx, layout.Pipeline))
			f.changesPipeline(t, back)
			operate(`test -z "$(find /etc/systemd/system /run -name 'sluice-probe*'; pgrep -u sluice-probe
				systemctl list-units --plain --no-legend 'sluice-probe*')"`)
			expectStarts(back, "1 hello secret\n2 hello secret\n")
			// Today's pipeline has kept the data of version 1, and the old one puts it back.
			expectStarts(must[contract.Pointer](t)(f.Rollback(ctx, "diary", "-with-data")), "1 hello secret\n1 hello secret\n")
			f.shows(t, "diary", "current", "")
		})
	}
}

// changesPipeline waits until a pipeline that was just promoted has passed its trial and reported.
func (f *Fleet) changesPipeline(t *testing.T, p contract.Pointer) {
	t.Helper()
	must[contract.Result](t)(f.Ended(t.Context(), p, outcome.Applied))
	must[bool](t)(true, Until(t.Context(), "the end of the trial", RollTime, func() (bool, error) {
		return !f.there(layout.Trial, layout.Pipeline), nil
	}))
	f.shows(t, layout.Pipeline, "current", "")
}
