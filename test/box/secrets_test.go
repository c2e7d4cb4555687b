package box

import (
	"crypto/rand"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/test/signed"
)

// givenAway are the only places where a secret may be in clear: root's folder, and what systemd gives
// to the service.
var givenAway = regexp.MustCompile(`^(/opt/sluice/vault/environments/[0-9a-f]{64}\.secrets|` +
	`/run/credentials/vault\.service)/PW$`)

// hidden looks for a secret everywhere on the box and in the bucket. used: the service runs with it.
func (f *Fleet) hidden(t *testing.T, text string, used bool) {
	t.Helper()
	ctx := t.Context()
	// Its errors are 1: nothing was found; 2: a file has gone meanwhile.
	grep := []string{"grep", "-rlaF", "-D", "skip", "--", text}
	found, _ := f.Exec(ctx, append(grep, "/run", "/tmp")...)
	// All that the box has written to its disk, without the gigabytes that this machine may have.
	onDisk, _ := exec.CommandContext(ctx, grep[0], append(grep[1:], f.upper())...).Output()
	found += strings.ReplaceAll(string(onDisk), f.upper(), "")
	if used && !strings.Contains(found, ".secrets/PW\n") {
		t.Errorf("the search misses the secret where it is: %q", found)
	}
	for path := range strings.FieldsSeq(found) {
		if !givenAway.MatchString(path) {
			t.Errorf("the secret is in %s", path)
		}
	}
	said := map[string]string{
		"the journal":     must[string](t)(f.Exec(ctx, "journalctl", "-a", "-q", "--no-pager", "-o", "export")),
		"an environment":  must[string](t)(f.Exec(ctx, "sh", "-c", "cat /proc/[0-9]*/environ /proc/[0-9]*/cmdline; true")),
		"what box prints": must[string](t)(f.Sluice(ctx, "box", "-json")),
	}
	beat, err := signed.Heartbeat(must[[]byte](t)(os.ReadFile(filepath.Join(f.Root, "srv/bucket",
		contract.StatusKey("box-1")))))
	if said["the heartbeat"] = string(beat.Encode()); err != nil {
		t.Error(err)
	}
	for where, what := range said {
		if strings.Contains(what, text) {
			t.Errorf("the secret is in %s", where)
		}
	}
}

// A secret reaches only the service that asks for it. It comes once the box is accepted, and a wrong
// one is undone.
func TestSecrets(t *testing.T) {
	f := enrolled(t, "vault=stable")
	ctx := t.Context()
	operate := func(stdin string, args ...string) string {
		t.Helper()
		c := f.Command(ctx, slices.Concat([]string{"env", "XDG_CONFIG_HOME=" + Operator + "/home"}, args)...)
		c.Stdin = strings.NewReader(stdin)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", args, err, out)
		}
		return string(out)
	}
	const key = Operator + "/key.key"
	set := func(text string) {
		t.Helper()
		operate(text, Operator+"/sluice", "set", "vault.PW", "-secret", "-store", f.Store, "-key", key, "-yes")
	}
	p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "vault", map[string]string{
		// It is up only once it has read the secret: a slow one would outlast the soak with a wrong one.
		"units/vault.service": "[Service]\nType=notify\nNotifyAccess=all\n" +
			"LoadCredential=PW:/opt/sluice/vault/secrets/PW\n" +
			"ExecStart=/bin/sh -c 'grep -q ^good %d/PW || exit 78; systemd-notify --ready; exec sleep infinity'\n" +
			"[Install]\nWantedBy=multi-user.target\n",
		"manifest.json": `{"component": "vault", "version": "1", "values": {"PW": {"secret": true}},
  "units": {"enable": ["vault.service"], "restart": [{"unit": "vault.service"}]}, "gate": {` + Quick + `}}`,
	}))))
	good, bad := "good-"+rand.Text(), "bad-"+rand.Text()
	set(good)
	must[struct{}](t)(struct{}{}, Until(ctx, "the box to say that it can't read it", RollTime, func() (bool, error) {
		row, err := f.Row(ctx, "vault")
		return strings.Contains(string(row.Reason), "sluice set -again"), errors.Join(err, errors.New(string(row.Reason)))
	}))
	if out := operate("y\n", "script", "-qec", strings.Join([]string{Operator + "/sluice", "trust", "accept", "-store",
		f.Store, "-key", key}, " "), "/dev/null"); !strings.Contains(out, "sluice set -again") {
		t.Errorf("it says %q", out)
	}
	must[string](t)(f.Sluice(ctx, "set", "-again", "-store", f.Store, "-key", key, "-yes"))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
	f.hidden(t, good, true)

	set(bad)
	f.shows(t, "vault", "current", "values: ")
	f.hidden(t, good, true)
	f.hidden(t, bad, false)

	must[contract.Pointer](t)(f.Rollback(ctx, "box"))
	f.shows(t, "vault", "current", "")
	must[string](t)(f.Exec(ctx, "systemctl", "is-active", "vault.service"))
	f.hidden(t, good, true)
	f.hidden(t, bad, false)
}
