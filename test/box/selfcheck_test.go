package box

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// pipelineSays waits until the owner and the operator read these texts of a component, and that it needs a person.
// Without texts it waits until they read of no trouble with the pipeline or the configuration.
func (f *Fleet) pipelineSays(t *testing.T, component string, texts ...string) {
	t.Helper()
	ctx := t.Context()
	// `sluice box` reads this, which is cheaper to look at than the operator's status.
	waits := func() reason.Text {
		data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/root%s", f.pid1, layout.Contact))
		var contact contract.Contact
		_ = contract.Spoken.DecodeRecord(data, &contact) // there is none while fetch restarts
		return contact.Waits[contract.Component(component)]
	}
	says := func(said reason.Text) bool {
		return hasAll(said, texts) && said.List().Has(reason.Pipeline, reason.Configuration) == (len(texts) > 0)
	}
	began := time.Now()
	must[struct{}](t)(struct{}{}, Until(ctx, fmt.Sprintf("%s to say %q", component, texts), RollTime,
		func() (bool, error) {
			if said := waits(); !says(said) {
				return false, errors.New(string(said))
			}
			row, err := f.Row(ctx, component)
			return err == nil && says(row.Reason) && (len(texts) == 0 || row.NeedsPerson()),
				errors.Join(err, fmt.Errorf("%+v", row))
		}))
	t.Logf("after %s, %s says %q", time.Since(began).Round(time.Second), component, waits())
}

// Programs that can't start back off, the operator reads why, and all goes on by itself once the cause is gone.
func TestPipelineReportsItself(t *testing.T) {
	f := enrolled(t, "a=stable,b=stable,c=stable")
	ctx := t.Context()
	shell := func(script string) string {
		t.Helper()
		return must[string](t)(f.Exec(ctx, "sh", "-ec", script))
	}
	dropIn := func(unit, line string) {
		t.Helper()
		shell(fmt.Sprintf(`d=/run/systemd/system/%s.service.d; mkdir -p $d; printf '[Service]\n%s\n' >$d/x.conf`, unit, line))
	}
	dropIn("sluice-verify@a", "ReadWritePaths=/srv/later")
	dropIn("sluice-apply@b", "EnvironmentFile=/srv/later/environment")
	dropIn("sluice-pointer@c", "User=later")
	shell("systemctl daemon-reload")
	began := time.Now()
	var promotes []contract.Pointer
	for _, name := range []string{"a", "b", "c"} {
		bundle := must[string](t)(f.Bundle(ctx, name, sleeper(name, "1", "100ms")))
		promotes = append(promotes, must[contract.Pointer](t)(f.Promote(ctx, bundle)))
	}
	f.pipelineSays(t, "a", "pipeline: sluice-verify@a.service", "exit-code", "226/NAMESPACE")
	f.pipelineSays(t, "b", "pipeline: sluice-apply@b.service", "resources")
	f.pipelineSays(t, "c", "pipeline: sluice-pointer@c.service", "exit-code", "217/USER")
	// A backoff takes 10 seconds. Without a process there is none: each time that the path unit is started again, by heal
	// or by a repair, the service runs into its start limit.
	for unit, perMinute := range map[string]float64{"sluice-verify@a": 6, "sluice-apply@b": 60} {
		starts := strings.Count(shell("journalctl --sync; journalctl -q -o cat -u "+unit), "Failed with result")
		t.Logf("%s: %d starts in %s", unit, starts, time.Since(began))
		if starts == 0 || float64(starts) > perMinute*(time.Since(began).Minutes()+1) {
			t.Errorf("%s has failed %d times in %s", unit, starts, time.Since(began))
		}
	}
	shell("mkdir /srv/later; touch /srv/later/environment; rm -r /run/systemd/system/sluice-pointer@c.service.d; " +
		"systemctl daemon-reload")
	goesOn := func(p contract.Pointer) {
		t.Helper()
		must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
		f.pipelineSays(t, string(p.Component))
	}
	goesOn(promotes[0])
	goesOn(promotes[1])

	// Now upkeep can't start, and fetch starts with a mistake in the first line of box.conf.
	conf := filepath.Join(f.Root, string(layout.BoxConf))
	right := must[[]byte](t)(os.ReadFile(conf))
	must[struct{}](t)(struct{}{}, os.WriteFile(conf, append([]byte("SLUICE_LOG_LINES=few\n"), right...), 0o644))
	dropIn("sluice-upkeep", `ExecStart=\nExecStart=/opt/sluice/sluice/nowhere`)
	shell("systemctl mask --runtime --now sluice-stage@a.path; systemctl restart sluice-fetch; " +
		"systemctl restart --no-block sluice-upkeep")
	f.pipelineSays(t, layout.Pipeline, "pipeline: sluice-upkeep.service", "exit-code", "203/EXEC")
	f.pipelineSays(t, "a", "config: ", "line 1", "SLUICE_LOG_LINES", "pipeline: sluice-stage@a.path", "masked")
	must[struct{}](t)(struct{}{}, os.WriteFile(conf, right, 0o644))
	shell("rm -r /run/systemd/system/sluice-upkeep.service.d; systemctl unmask --runtime sluice-stage@a.path")
	f.pipelineSays(t, layout.Pipeline)
	f.pipelineSays(t, "a")
	f.shows(t, "a", "current", "")
	goesOn(promotes[2]) // last: its request was dropped, and fetch asks again only after a minute
}
