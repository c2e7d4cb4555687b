package box

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A box was set up by hand: a service with its program, enabled and running.
// A first roll that fails puts exactly that back, while it runs and after a
// power cut; one that passes takes it over.
func TestAdopt(t *testing.T) {
	needsStrace(t)
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	unit, program := "/etc/systemd/system/edge.service", "/usr/local/bin/edge"
	byHand := must[map[string]string](t)(Edge("by-hand", "", Quick))
	must[struct{}](t)(struct{}{}, f.Write(program, byHand["bin/edge"], 0o755))
	must[struct{}](t)(struct{}{}, f.Write(unit,
		"[Unit]\nDescription=Put here by hand\n[Service]\nType=notify\nDynamicUser=yes\n"+
			"ExecStart="+program+"\n[Install]\nWantedBy=multi-user.target\n", 0o644))
	must[string](t)(f.Exec(ctx, "systemctl", "daemon-reload"))
	must[string](t)(f.Exec(ctx, "systemctl", "enable", "--now", "-q", "edge.service"))
	picture := func() string {
		t.Helper()
		var s strings.Builder
		out := must[string](t)(f.Exec(ctx, "find", "/etc/systemd/system", "/etc/sysusers.d", "/etc/tmpfiles.d", program,
			"-not", "-name", "sluice*", "-printf", "%p %M %U %G %l\n"))
		fmt.Fprint(&s, out)
		for _, path := range []string{unit, program} {
			fmt.Fprintln(&s, path, contract.Sum(must[[]byte](t)(os.ReadFile(filepath.Join(f.Root, path)))))
		}
		for _, q := range [][]string{{"is-enabled", "edge.service"}, {"is-active", "edge.service"},
			{"show", "-P", "FragmentPath", "edge.service"}, {"show", "-P", "NeedDaemonReload", "edge.service"}} {
			out, _ := f.Exec(ctx, append([]string{"systemctl"}, q...)...)
			fmt.Fprintln(&s, q, strings.TrimSpace(out))
		}
		answer, err := f.Answers(ctx)
		fmt.Fprintln(&s, "answers", answer, err)
		_, err = os.Lstat(f.State("edge").Path(layout.Current))
		fmt.Fprintln(&s, "current", err != nil)
		return s.String()
	}
	must[struct{}](t)(struct{}{}, f.makeTraceable(t.Context(), "edge"))
	before := picture()
	bad, good := f.edge(t, "1", "deaf", `"pass_within": "1s", "soak": "1s"`), f.edge(t, "2", "", Quick)

	r := must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, bad)), outcome.Refused))
	if r.Reason.Code() != reason.ForeignFile || !strings.Contains(string(r.Reason), "SLUICE_ADOPT") {
		t.Errorf("not told to: %s", r.Reason)
	}
	must[struct{}](t)(struct{}{}, f.Write("/etc/sluice/edge.conf",
		"SLUICE_CHANNEL=stable\nSLUICE_ADOPT="+unit+" "+program+"\n", 0o644))
	r = must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx, bad)), outcome.RolledBack))
	if r.Reason.Code() != reason.Gate {
		t.Errorf("the first roll: %s", r.Reason)
	}
	if diff := differences(before, picture()); diff != "" { // a folder lists its files in any order
		t.Errorf("it is not what it was:\n%s", diff)
	}
	var p contract.Pointer
	f.held(t, "gating", func() { p = must[contract.Pointer](t)(f.Promote(ctx, good)) })
	must[string](t)(f.Sluice(ctx, "hold"))
	must[struct{}](t)(struct{}{}, f.Cut())
	must[struct{}](t)(struct{}{}, f.Boot(ctx))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack))
	must[struct{}](t)(struct{}{}, Until(ctx, "the service", RollTime, func() (bool, error) {
		_, err := f.Exec(ctx, "systemctl", "is-active", "edge.service")
		return err == nil, err
	}))
	if diff := differences(before, picture()); diff != "" {
		t.Errorf("after the cut it is not what it was:\n%s", diff)
	}
	must[string](t)(f.Sluice(ctx, "resume"))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
	if version := f.oneBuild(t); version != "2" {
		t.Errorf("it runs %s", version)
	}
}

// Without upkeep heal has root look, once an hour. What a person has changed is told, and stays; a
// roll replaces an edited file, and leaves off what he has disabled. Recovery at boot is always on.
func TestHealHasRootLook(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	f.arrives(t, "1")
	must[string](t)(f.Exec(ctx, "systemctl", "stop", "sluice-upkeep.service", "sluice-repair@edge.path"))
	must[string](t)(f.Exec(ctx, "systemctl", "disable", "-q", "edge.service", "sluice-recover-boot.service"))
	must[string](t)(f.Exec(ctx, "sh", "-c", "echo '# edited' >>/etc/systemd/system/edge.service"))
	tells := func(refs ...string) {
		t.Helper()
		f.runsAnew(t, "sluice-heal.service")
		// Root does not look while somebody has the lock, be it heal itself. Then it does at heal's next turn.
		turn := time.NewTicker(10 * time.Second)
		defer turn.Stop()
		must[struct{}](t)(struct{}{}, Until(ctx, "root to look", RollTime, func() (bool, error) {
			select {
			case <-turn.C:
				f.runsAnew(t, "sluice-heal.service")
			default:
			}
			d, _, err := record.Load[contract.Drift](f.State("edge"), layout.Drift)
			told := []string{}
			for _, r := range d.Refs {
				told = append(told, r.Ref)
			}
			return slices.Equal(told, refs), errors.Join(err, fmt.Errorf("%+v", d))
		}))
	}
	tells("file:/etc/systemd/system/edge.service", "enabled:edge.service")
	if out := must[string](t)(f.Exec(ctx, "systemctl", "is-enabled",
		"sluice-recover-boot.service")); strings.TrimSpace(out) != "enabled" {
		t.Errorf("recovery at boot is %s", out)
	}
	if out, err := f.Exec(ctx, "sluice", "box"); err != nil || !strings.Contains(out,
		"changed: enabled:edge.service of edge") {
		t.Errorf("`sluice box` does not tell: %s, %v", out, err)
	}
	f.arrives(t, "2")
	tells("enabled:edge.service")
}
