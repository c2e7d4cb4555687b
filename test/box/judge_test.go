package box

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/golden"
)

// jobFailed is the result of a start job, in systemd's word.
const jobFailed = `"failed"`

// The gate and the manager judge together: whatever is wrong with a version,
// the good one is back, and the reason is one that a person can use.
func TestBadVersions(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	edge := func(t *testing.T, version, fault string, change func(map[string]string)) string {
		files := must[map[string]string](t)(Edge(version, fault, Quick))
		if change != nil {
			change(files)
		}
		return f.pack(t, "edge-"+version, files)
	}
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, edge(t, "1", "", nil))),
		outcome.Applied))
	unit := func(from, to string) func(map[string]string) {
		return func(m map[string]string) {
			m["units/edge.service"] = strings.Replace(m["units/edge.service"], from, to, 1)
		}
	}
	// Of a unit that has come to its start limit before the gate looks, the reason does not name the job.
	unlimited := unit("[Unit]", "[Unit]\nStartLimitIntervalSec=0")
	gate := func(gate string) func(map[string]string) {
		return func(m map[string]string) { m["manifest.json"] = strings.Replace(m["manifest.json"], Quick, gate, 1) }
	}
	for version, c := range map[string]struct {
		fault  string
		change func(map[string]string)
		word   reason.Code
		says   string
	}{
		"exits-78": {"exits 78", nil, reason.Gate, " 78"},
		"exits-0":  {"exits 0", unlimited, reason.Gate, jobFailed},
		"deaf":     {"deaf", gate(`"pass_within": "2s"`), reason.Gate, " 2s"},
		"dies":     {"dies", gate(`"pass_within": "5m", "soak": "5m"`), reason.Soak, "out of cheese"},
		"no-interpreter": {"", func(m map[string]string) {
			m["bin/none"] = "#!/does/not/exist\n"
			unit("/current/bin/edge", "/current/bin/none")(m)
			unlimited(m)
		}, reason.Gate, jobFailed},
		"no-user": {"", unit("User=edge", "User=nobody-of-that-name"), reason.Gate, " 217"},
		"bad-folders": {"", func(m map[string]string) {
			m["tmpfiles.d/edge.conf"] = "d /run/edge 0755 nobody-of-that-name - -\n"
		}, reason.Converge, "systemd-tmpfiles"},
	} {
		t.Run(version, func(t *testing.T) {
			r := must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
				edge(t, version, c.fault, c.change), noDeltas)), outcome.RolledBack))
			r = f.State("edge").Told(r)
			if r.Reason.Code() != c.word || !strings.Contains(string(r.Reason), c.says) {
				t.Errorf("the reason is %q, want %s and %q", r.Reason, c.word, c.says)
			}
			if answer, err := f.Answers(ctx); err != nil || answer != "1" {
				t.Errorf("the service answers %q, %v", answer, err)
			}
		})
	}
}

// What a service may do to the two that judge it: the manager's words and the
// gate's own looks agree on the end, and the reason is one that a person can use.
func TestTwoJudges(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	edge := func(t *testing.T, version, fault, gate string) string {
		files := must[map[string]string](t)(Edge(version, fault, gate))
		files["units/edge.service"] = strings.Replace(files["units/edge.service"], "RestartSec=1",
			"RestartSec=1\nTimeoutStopSec=3", 1)
		interval := "1h"      // however slowly a busy machine restarts it, it comes to its limit
		if fault == "forks" { // at its limit, the reason would not name the job
			interval = "0"
		}
		files["units/edge.service"] = strings.Replace(files["units/edge.service"], "[Unit]",
			"[Unit]\nStartLimitIntervalSec="+interval, 1)
		if version == "slow" { // its time is up at the first look: a probe that is answered late would be the reason
			files["manifest.json"] = strings.Replace(files["manifest.json"],
				`, "probes": [{"http": "http://127.0.0.1:8080/", "status": 200}]`, "", 1)
		}
		return f.pack(t, "edge-"+version, files)
	}
	const brief = `"pass_within": "2s", "soak": "1s"`
	answers := func(t *testing.T, version string) {
		t.Helper()
		if answer, err := f.Answers(ctx); err != nil || answer != version {
			t.Errorf("the service answers %q, not %q, %v", answer, version, err)
		}
	}
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, edge(t, "1", "", Quick))),
		outcome.Applied))
	// A unit that has used up its start limit would be stopped by a restart,
	// and then not started: also by the one that goes back.
	limit := func(t *testing.T) {
		t.Helper()
		must[struct{}](t)(struct{}{}, Until(ctx, "start-limit-hit", RollTime, func() (bool, error) {
			_, _ = f.Exec(ctx, "systemctl", "restart", "edge.service")
			out, err := f.Exec(ctx, "systemctl", "show", "-P", "Result", "edge.service")
			return strings.TrimSpace(out) == "start-limit-hit", err
		}))
	}
	limit(t)
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, edge(t, "2", "", Quick))),
		outcome.Applied))
	answers(t, "2")
	for version, c := range map[string]struct {
		fault, gate, says string
		before            func(*testing.T)
	}{
		"kills-all": {"kills all", Quick, "signal 9", nil},
		"forks":     {"forks", Quick, jobFailed, nil},
		"stubborn":  {"stubborn", brief, " 2s", nil},
		"slow":      {"slow", brief, "to come up", nil},
		"exits":     {"exits", Quick, "flux capacitor", limit},
	} {
		t.Run(version, func(t *testing.T) {
			if c.before != nil {
				c.before(t)
			}
			r := must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
				edge(t, version, c.fault, c.gate), noDeltas)), outcome.RolledBack))
			r = f.State("edge").Told(r)
			if r.Reason.Code() != reason.Gate || !strings.Contains(string(r.Reason), c.says) {
				t.Errorf("the reason is %q, want %q", r.Reason, c.says)
			}
			answers(t, "2")
			if out, err := f.Exec(ctx, "pgrep", "-f", "edge keep"); err == nil {
				t.Errorf("a child is left: %s", out)
			}
		})
	}
	// As late as that, and told so beforehand, it is good.
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
		edge(t, "8", "slow", Quick), noDeltas)), outcome.Applied))
	answers(t, "8")
}

var printed = regexp.MustCompile(`: ("[^"]*"|aaaa.*)$`)

// A version command runs as a throwaway user in a unit of its own, which ends
// with all that it started.
func TestVersionCommandsInABox(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	for version, script := range map[string]string{
		"lies":   "echo 2",
		"floods": "while :; do echo aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa; done",
		"hangs":  "sleep 987 & sleep 987",
		"writes": "sleep 987 & touch /etc/touched /data/touched /opt/touched; id -u >/dev/full; echo 5",
	} {
		t.Run(version, func(t *testing.T) {
			files := map[string]string{"bin/edge": "#!/bin/sh\n" + // right where it is packed
				"case $0 in /opt/*) ;; *) echo " + version + "; exit ;; esac\n" + script + "\n",
				"manifest.json": fmt.Sprintf(`{"component": "edge", "version": %q, "version_command": ["bin/edge"]}`, version)}
			r := must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
				must[string](t)(f.Bundle(ctx, version, files)))), outcome.Refused))
			if r.Reason.Code() != reason.VersionLie {
				t.Errorf("the reason is %q", r.Reason)
			}
			// It ends with what the command has printed, which depends on the tools of this machine.
			golden.Verbatim(t, printed.ReplaceAllString(string(r.Reason), ""))
			if out, err := f.Exec(ctx, "pgrep", "-f", "sleep 987"); err == nil {
				t.Errorf("processes are left: %s", out)
			}
		})
	}
	if out, _ := f.Exec(ctx, "find", "/etc/touched", "/data/touched", "/opt/touched"); out != "" {
		t.Errorf("the command wrote %s", out)
	}
}

// A path unit that the manager gave up on is armed again by heal.
func TestHealArmsAgain(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	if _, err := f.Exec(ctx, "systemctl", "stop", "sluice-verify@edge.path", "sluice-apply@edge.path"); err != nil {
		t.Fatal(err)
	}
	f.runsAnew(t, "sluice-heal.service")
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
		must[string](t)(f.Bundle(ctx, "edge", sleeper("edge", "1", "1s"))))), outcome.Applied))
}
