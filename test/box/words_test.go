package box

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/test/golden"
)

// Whatever becomes of a service that fails, the reason has its last words, or says
// why it has none.
func TestLastWords(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	journald := func(signal string) {
		t.Helper()
		must[string](t)(f.Exec(ctx, "systemctl", "kill", "-s", signal, "systemd-journald.service"))
	}
	asked := func(p contract.Pointer) {
		t.Helper()
		must[struct{}](t)(struct{}{}, Until(ctx, "apply to ask for the last words", RollTime, func() (bool, error) {
			r, _, err := record.Load[contract.Result](f.State("edge"), layout.Result)
			_, absent := f.Exec(ctx, "pgrep", "-f", "journalctl")
			return absent == nil || r.Tuple.Equal(p.Tuple()), err
		}))
	}
	for i, c := range []struct {
		what, service string
		busy          bool   // journald gets to nothing until it is asked
		gone          bool   // nor then
		says          string // without it, there are no last words, and the reason ends with why
	}{
		{"dies at once", "Type=notify\nExecStart=/bin/echo no flux", false, false, "edge.service: no flux"},
		{"dies at once, journald is busy", "Type=notify\nExecStart=/bin/echo no flux", true, false,
			"edge.service: no flux"},
		// Its start ends only when it has spoken, which may take longer than the gate waits.
		{"is restarted for ever", "Type=notify\nNotifyAccess=all\nRestart=always\nRestartSec=30s\n" +
			"ExecStart=/bin/sh -c 'echo no cheese; systemd-notify --ready 2>/dev/null; exit 1'",
			false, false, "edge.service: no cheese"},
		{"says nothing", "Type=notify\nExecStart=/bin/true", false, false, ""},
		{"journald does not answer", "Type=notify\nExecStart=/bin/echo no flux", true, true, ""},
	} {
		t.Run(c.what, func(t *testing.T) {
			version := string(rune('1' + i))
			files := sleeper("edge", version, "1s")
			files["units/edge.service"] = strings.Replace(files["units/edge.service"],
				"Type=exec\nExecStart=/bin/sleep infinity", c.service, 1)
			// So that none passes that is looked at while it still runs.
			files["manifest.json"] = strings.Replace(files["manifest.json"], Quick,
				`"pass_within": "3s", "probes": [{"http": "http://127.0.0.1:1/"}]`, 1)
			bundle := must[string](t)(f.Bundle(ctx, "v"+version, files))
			if c.busy {
				journald("STOP")
				defer journald("CONT")
			}
			p := must[contract.Pointer](t)(f.Promote(ctx, bundle))
			if c.busy && !c.gone {
				asked(p)
				journald("CONT")
			}
			r := must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack))
			told := f.State("edge").Told(r).Reason
			if !strings.Contains(string(told), c.says) {
				t.Errorf("the reason is %q, want %q", told, c.says)
			}
			if c.says == "" {
				golden.Wording(t, lastClause(string(told)))
			}
			if strings.Contains(string(r.Reason), "no flux") || strings.Contains(string(r.Reason), "no cheese") {
				t.Errorf("everybody on the box can read %q", r.Reason)
			}
		})
	}
}

// lastClause is the end of a reason, whose beginning depends on when the gate has looked.
func lastClause(said string) string {
	clauses := strings.Split(said, "; ")
	return clauses[len(clauses)-1]
}

// The operator and root see what a service logged. Others on the box hear that there is more.
func TestLinesAreForTheOperator(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	files := sleeper("edge", "1", "1s")
	files["units/edge.service"] = strings.Replace(files["units/edge.service"], "Type=exec\nExecStart=/bin/sleep infinity",
		"Type=notify\nExecStart=/bin/sh -c 'echo password is $$((6*7))'", 1)
	p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "v1", files))))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack))
	const secret = "password is 42"
	must[struct{}](t)(struct{}{}, Until(ctx, "the operator to see why", RollTime, func() (bool, error) {
		out, err := f.Sluice(ctx, "status", "-store", f.Store)
		return strings.Contains(out, secret), errors.Join(err, errors.New(out))
	}))
	if out := must[string](t)(f.Exec(ctx, "sluice", "box")); !strings.Contains(out, secret) {
		t.Errorf("root sees %s", out)
	}
	out := must[string](t)(f.Exec(ctx, "runuser", "-u", "nobody", "--", "sluice", "box"))
	if strings.Contains(out, secret) {
		t.Errorf("anybody sees %s", out)
	}
	golden.Wording(t, lastClause(regexp.MustCompile(`gate: .*`).FindString(out)))
	found, err := f.Exec(ctx, "runuser", "-u", "nobody", "--", "grep", "-rl", secret, "/opt/sluice", "/data/sluice",
		"/run")
	if found != "" {
		t.Errorf("anybody can read it in %s (%v)", found, err)
	}
}
