package box

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/status"
	"sluice/test/sample"
)

// web is a component with one node of every kind.
func web(version string) map[string]string {
	return map[string]string{
		"bin/web": "#!/bin/sh\n[ \"$1\" = version ] && { echo web " + version + "; exit; }\nexec sleep infinity\n",
		"units/web.service": "[Unit]\nRequires=systemd-tmpfiles-clean.timer\n[Service]\nType=exec\n" +
			"User=web\nExecStart=/opt/sluice/web/current/bin/web\n" +
			"[Install]\nWantedBy=multi-user.target\n",
		"units/web-tidy.service": "[Service]\nType=oneshot\nExecStart=/bin/true\n",
		"units/web-tidy.path":    "[Path]\nPathExists=/run/web/tidy\n[Install]\nWantedBy=paths.target\n",
		"sysusers.d/web.conf":    "u web - \"Sleeps\"\n",
		"tmpfiles.d/web.conf":    "d /run/web 0755 web web -\n",
		"manifest.json": fmt.Sprintf(`{"component": "web", "version": %q, "version_command": ["bin/web", "version"],
  "units": {"enable": ["web.service", "web-tidy.path"], "inert": ["web-tidy.service"],
    "restart": [{"unit": "web.service"}]},
  "gate": {"pass_within": "5m", "soak": "100ms"}}`, version),
	}
}

// life is which run of a service this is.
func (f *Fleet) life(ctx context.Context, unit string) string {
	out, err := f.Exec(ctx, "systemctl", "show", "-P", "InvocationID", unit)
	return strings.TrimSpace(out) + fmt.Sprint(err)
}

// Whatever becomes of what a build made: it is put back, or told to the operator, and nothing
// else is restarted. So it is while another component rolls.
func TestABuildStays(t *testing.T) {
	t.Parallel()
	for _, flight := range []string{"rest", "flight"} {
		t.Run(flight, func(t *testing.T) {
			f := enrolled(t, "web=stable,edge=stable")
			ctx := t.Context()
			f.arrives(t, "1")
			must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
				must[string](t)(f.Bundle(ctx, "web", web("1"))))), outcome.Applied))
			if flight == "flight" {
				must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "edge2", sleeper("edge", "2", "9m")))))
				must[bool](t)(true, Until(ctx, "edge to soak", RollTime, func() (bool, error) {
					journal := record.Optional[contract.Journal](f.State("edge"), layout.Journal)
					return journal != nil && journal.Phase == "gating", nil
				}))
				f.shows(t, "edge", "rolling")
			}
			for _, c := range losses {
				if flight == "rest" || sample.Exhaustive() || slices.Contains(sampledInFlight, c.name) {
					t.Run(c.name, func(t *testing.T) { f.loses(t, c) })
				}
			}
		})
	}
}

// sampledInFlight has a loss for each kind of repair: a file and a daemon-reload, a restart, and a set that stage makes
// again.
var sampledInFlight = []string{"a unit file is deleted", "the service is killed", "a file of the set is changed"}

// A loss is something that happens to a build.
type loss struct {
	name, do string
	again    bool   // the service starts anew
	state    string // as the operator sees it in the end
	back     string // a test that what was lost is there
}

var losses = []loss{
	{"a unit file is deleted", "rm /etc/systemd/system/web.service && systemctl daemon-reload", false, "current",
		"test -f /etc/systemd/system/web.service"},
	{"a unit file is edited", "echo '# mine' >>/etc/systemd/system/web.service", false, "changed", ""},
	{"a drop-in is added", "mkdir /etc/systemd/system/web.service.d && printf '[Service]\nNice=5\n' " +
		">/etc/systemd/system/web.service.d/nice.conf", false, "changed", ""},
	{"current leads elsewhere", "ln -sfn /nowhere /opt/sluice/web/current", true, "current",
		"test -x /opt/sluice/web/current/bin/web"},
	{"the unit is disabled", "systemctl disable web.service", false, "changed", ""},
	{"the unit is masked", "ln -sf /dev/null /etc/systemd/system/web.service; systemctl daemon-reload", false, "changed",
		""},
	{"the service is stopped", "systemctl stop web.service", true, "changed", ""},
	{"what the service requires is replaced", "systemctl stop systemd-tmpfiles-clean.timer; " +
		"! systemctl is-active web.service && sleep 1 && systemctl start systemd-tmpfiles-clean.timer", true, "current",
		"systemctl is-active web.service"},
	{"the service is killed", "systemctl kill -s KILL web.service", true, "current", "systemctl is-active web.service"},
	{"a path unit has hit its limit", "touch /run/web/tidy; until systemctl is-failed web-tidy.path; do sleep .1; done; " +
		"rm /run/web/tidy", false, "current", "systemctl is-active web-tidy.path"},
	{"the account is removed", "sed -i /^web:/d /etc/passwd /etc/group /etc/shadow", true, "current", "getent passwd web"},
	{"a folder is removed", "rm -r /run/web", true, "current", "test -d /run/web"},
	{"a file of the set is changed", "sed -i s/infinity/1000000/ /opt/sluice/web/sets/1/bin/web", false, "current",
		"grep -q infinity /opt/sluice/web/sets/1/bin/web && grep -q 1000000 /opt/sluice/web/edited/bin/web"},
	// Upkeep is paused, or the file may be put back before the service has read it.
	{"a changed file of the set is read", "systemctl kill -s STOP sluice-upkeep.service && " +
		"sed -i s/infinity/1000000/ /opt/sluice/web/sets/1/bin/web && systemctl restart web.service && " +
		"systemctl kill -s CONT sluice-upkeep.service", true, "changed",
		"grep -q infinity /opt/sluice/web/sets/1/bin/web"},
	{"an edited unit is read", "sed -i 's/^User=.*/&\\nEnvironment=A=b/' /etc/systemd/system/web.service && " +
		"systemctl daemon-reload && systemctl restart web.service", true, "changed", ""},
	// The unmount is lazy: the service may be starting, with its script open.
	{"/opt is read-only for a while", "mount --bind /opt /opt && mount -o remount,ro,bind /opt && " +
		"systemctl kill -s KILL web.service && sleep 2 && umount -l /opt", true, "current",
		"systemctl is-active web.service"},
}

func (f *Fleet) loses(t *testing.T, c loss) {
	ctx := t.Context()
	web, edge := f.life(ctx, "web.service"), f.life(ctx, "edge.service")
	must[string](t)(f.Exec(ctx, "sh", "-c", c.do))
	if c.back != "" {
		must[struct{}](t)(struct{}{}, Until(ctx, "what was lost to be back", RollTime, func() (bool, error) {
			_, err := f.Exec(ctx, "sh", "-c", c.back)
			return err == nil, err
		}))
	}
	f.shows(t, "web", c.state, "")
	// Also what was put back is forgotten then: in the next case nothing has been tried yet.
	must[string](t)(f.Exec(ctx, "sluice", "sync", "web"))
	f.shows(t, "web", "current", "")
	if env := must[string](t)(f.Exec(ctx, "systemctl", "show", "-P", "Environment", "web.service")); env != "\n" {
		t.Errorf("web runs with %s", env)
	}
	if is := f.life(ctx, "web.service"); (is != web) != c.again {
		t.Errorf("web was restarted: %t, want %t", is != web, c.again)
	}
	if is := f.life(ctx, "edge.service"); is != edge {
		t.Error("the other component was restarted")
	}
}

// Whoever has taken over upkeep raises its markers without end. Root looks, and does nothing else.
// Killed, it is there again.
func TestUpkeepIsReplaced(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	f.arrives(t, "1")
	before := f.life(ctx, "edge.service")
	must[string](t)(f.Exec(ctx, "systemctl", "stop", "sluice-upkeep.service"))
	must[string](t)(f.Exec(ctx, "sh", "-c", "journalctl --sync; journalctl --rotate; journalctl --vacuum-time=1s"))
	began := time.Now()
	must[string](t)(f.Exec(ctx, "runuser", "-u", "sluice-upkeep", "--", "sh", "-c",
		"cd /run/sluice-upkeep/mark; i=0; while [ $i -lt 10000 ]; do : >edge; : >sluice; i=$((i+1)); done"))
	runs := must[string](t)(f.Exec(ctx, "sh", "-c", "journalctl --sync; "+
		"journalctl -q -o cat -u 'sluice-repair@edge.service' | grep -c Finished || true"))
	var n int
	if _, err := fmt.Sscan(runs, &n); err != nil || float64(n) > time.Since(began).Seconds()+1 {
		t.Errorf("root looked %d times in %s (%v)", n, time.Since(began), err)
	}
	if f.life(ctx, "edge.service") != before {
		t.Error("a service was restarted")
	}
	must[string](t)(f.Exec(ctx, "systemctl", "start", "sluice-upkeep.service"))
	must[string](t)(f.Exec(ctx, "systemctl", "kill", "-s", "KILL", "sluice-upkeep.service"))
	const mark = "/run/sluice-upkeep/mark"
	for _, c := range []struct{ how, do string }{
		{"as ever", "true"},
		{"root can't take the marker", "runuser -u sluice-upkeep -- sh -c 'cd " + mark + "; mkdir -p edge/a; chmod 0700 .'"},
		{"without a bus", "systemctl stop dbus.socket dbus.service"},
	} {
		t.Run(c.how, func(t *testing.T) {
			must[string](t)(f.Exec(ctx, "sh", "-c", c.do))
			before := f.life(ctx, "edge.service")
			must[string](t)(f.Exec(ctx, "systemctl", "kill", "-s", "KILL", "edge.service"))
			must[struct{}](t)(struct{}{}, Until(ctx, "the service to run again", RollTime, func() (bool, error) {
				_, err := f.Exec(ctx, "systemctl", "is-active", "edge.service")
				return err == nil && f.life(ctx, "edge.service") != before, err
			}))
		})
	}
	must[string](t)(f.Exec(ctx, "systemctl", "start", "sluice-heal.service"))
	if mode := must[string](t)(f.Exec(ctx, "stat", "-c", "%a", mark)); mode != "770\n" {
		t.Errorf("heal leaves the folder of the markers at mode %s", mode)
	}
}

// Things vanish at random instants while the box rolls forward and back. Each roll ends, and the
// box is on exactly one build.
func TestThingsVanishDuringRolls(t *testing.T) {
	f := enrolled(t, "web=stable")
	ctx := t.Context()
	promote := func(version string) contract.Pointer {
		return must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "web"+version, web(version)))))
	}
	must[contract.Result](t)(f.Ended(ctx, promote("1"), outcome.Applied))
	vanish := []string{"rm -f /etc/systemd/system/web.service", "rm -rf /run/web", "rm -f /opt/sluice/web/current",
		"rm -f /etc/tmpfiles.d/web.conf", "systemctl kill -s KILL web.service",
		"systemctl kill -s KILL sluice-upkeep.service"}
	rounds := 1
	if sample.Exhaustive() {
		rounds = 3
	}
	for i, what := range slices.Repeat(vanish, rounds) {
		p := promote([]string{"2", "1"}[i%2])
		time.Sleep(time.Duration(rand.IntN(1500)) * time.Millisecond)
		_, _ = f.Exec(ctx, "sh", "-c", what) // there may be nothing to kill
		// It is noted if the one before was rolled back.
		r := must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied, outcome.Noted, outcome.RolledBack,
			outcome.RollbackFailed))
		must[struct{}](t)(struct{}{}, Until(ctx, "the box to be whole", RollTime, func() (bool, error) {
			row, err := f.Row(ctx, "web")
			// It is whole, and on one build, whether or not the release has suffered.
			whole := row.State == status.Current || row.State == status.RolledBack || row.State == status.RollbackFailed
			out, serr := f.Exec(ctx, "sh", "-c", `set -e; cd /opt/sluice/web; v=$(basename $(readlink good))
				test $v = $(basename $(readlink current)); test -d /run/web
				cmp sets/$v/units/web.service /etc/systemd/system/web.service
				cmp sets/$v/tmpfiles.d/web.conf /etc/tmpfiles.d/web.conf
				systemctl is-active web.service; test ! -e journal.json`)
			return whole && serr == nil, errors.Join(err, serr, fmt.Errorf("%d: %s, %s: %+v, %s", i, what, r.Outcome, row, out))
		}))
	}
}
