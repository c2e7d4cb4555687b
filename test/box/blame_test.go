package box

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// A release is not blamed for what the world does: a dependency that is down, a unit
// that the owner has turned off, an instance that somebody else has started.
func TestReleasesAreNotBlamed(t *testing.T) {
	f := enrolled(t, "shop=stable")
	ctx := t.Context()
	run := func(argv ...string) string {
		t.Helper()
		return strings.TrimSpace(must[string](t)(f.Exec(ctx, argv...)))
	}
	write := func(path, text string) { t.Helper(); must[struct{}](t)(struct{}{}, f.Write(path, text, 0o644)) }
	// What the shop asks is not its own: the manager itself answers there.
	write("/etc/systemd/system/till.socket", "[Socket]\nListenStream=127.0.0.1:9999\nAccept=yes\n")
	write("/etc/systemd/system/till@.service", "[Service]\nExecStart=/bin/true\n")
	run("systemctl", "daemon-reload")
	run("systemctl", "start", "till.socket")
	var last contract.Pointer
	promote := func(version, program string, ends outcome.Outcome) contract.Result {
		t.Helper()
		service := "[Service]\nExecStart=" + program + "\n# " + version + "\n"
		p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "shop-"+version, map[string]string{
			"units/shop.service":  service + "[Install]\nWantedBy=multi-user.target\n",
			"units/shop@.service": service,
			"units/tidy.service":  "[Service]\nType=oneshot\nExecStart=/bin/true\n",
			"units/tidy.timer":    "[Timer]\nOnCalendar=daily\n# " + version + "\n[Install]\nWantedBy=timers.target\n",
			"manifest.json": fmt.Sprintf(`{"component": "shop", "version": %q, "units": {
				"enable": ["shop.service", "tidy.timer"], "inert": ["shop@.service", "tidy.service"],
				"restart": [{"unit": "shop.service"}, {"unit": "shop@.service"}]},
				"gate": {"pass_within": "3s", "soak": "1s", "probes": [{"tcp": "127.0.0.1:9999"}]}}`, version),
		}))))
		last = p
		return must[contract.Result](t)(f.Ended(ctx, p, ends))
	}
	const good = "/bin/sleep infinity"
	promote("1", good, outcome.Applied)
	run("systemctl", "start", "shop@a.service")
	first := run("systemctl", "show", "-P", "InvocationID", "shop@a.service")
	run("systemctl", "disable", "--now", "tidy.timer")
	run("systemctl", "stop", "till.socket")

	r := promote("2", good, outcome.Applied)
	for _, says := range []string{"off: tidy.timer", "unproved: probe tcp 127.0.0.1:9999"} {
		if !strings.Contains(string(r.Reason), says) {
			t.Errorf("%q does not say %q", r.Reason, says)
		}
	}
	if out, _ := f.Exec(ctx, "systemctl", "is-enabled", "tidy.timer"); strings.TrimSpace(out) != "disabled" {
		t.Errorf("the timer that was disabled is %s", out)
	}
	if again := run("systemctl", "show", "-P", "InvocationID", "shop@a.service"); again == first || again == "" {
		t.Error("the instance was not restarted")
	}

	// Its start fails: a main process counts as up until it has had the processor to end.
	if r := promote("3", good+"\nExecStartPre=/bin/false", outcome.RolledBack); r.Reason.Code() != reason.Gate {
		t.Errorf("a bad release: %s", r.Reason)
	}
	run("systemctl", "is-active", "shop.service", "shop@a.service")

	run("ln", "-sf", os.DevNull, "/etc/systemd/system/tidy.timer") // systemctl mask refuses to replace a file
	run("systemctl", "daemon-reload")
	if r := promote("4", good, outcome.Applied); !strings.Contains(string(r.Reason), "off: tidy.timer") {
		t.Errorf("with a masked unit: %q", r.Reason)
	}
	if to, err := os.Readlink(filepath.Join(f.Root, "etc/systemd/system/tidy.timer")); to != os.DevNull {
		t.Errorf("the mask leads to %q, %v", to, err)
	}

	// The owner starts it in his own way, and did so before.
	write("/etc/systemd/system/shop.service.d/nice.conf", "[Service]\nExecStart=\nExecStart=/usr/bin/nice -n 5 "+good+"\n")
	run("systemctl", "daemon-reload")
	run("systemctl", "restart", "shop.service")
	if r := promote("5", good, outcome.Applied); !r.Reason.List().Has(reason.Unproved) ||
		!strings.Contains(string(r.Reason), "shop.service") {
		t.Errorf("with a drop-in: %q", r.Reason)
	}

	run("systemctl", "start", "till.socket")
	// What it requires does not come up. Once it does, the promote is applied by itself.
	write("/etc/systemd/system/books.service",
		"[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/test -e /srv/books\n")
	write("/etc/systemd/system/shop.service.d/books.conf", "[Unit]\nRequires=books.service\nAfter=books.service\n")
	run("systemctl", "daemon-reload")
	if r := promote("6", good, outcome.RolledBack); r.Reason.Code() != reason.Dependency ||
		!strings.Contains(string(r.Reason), "books.service") {
		t.Errorf("with a unit down that it requires: %q", r.Reason)
	}
	write("/srv/books", "")
	must[contract.Result](t)(f.Ended(ctx, last, outcome.Applied))
}
