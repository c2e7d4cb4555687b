package box

import (
	"fmt"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/golden"
)

// kvPackage makes a Debian package of a service, with the scripts that debhelper writes.
const kvPackage = `set -e
d=/srv/kv; mkdir -p $d/DEBIAN $d/usr/lib/systemd/system
cat >$d/usr/lib/systemd/system/kv.service <<'END'
[Service]
ExecStart=/bin/sleep infinity
[Install]
WantedBy=multi-user.target
END
cat >$d/DEBIAN/control <<'END'
Package: kv-server
Version: 1
Architecture: all
Maintainer: Nobody <nobody@example.com>
Description: x
END
cat >$d/DEBIAN/postinst <<'END'
#!/bin/sh
set -e
deb-systemd-helper unmask kv.service >/dev/null || true
if deb-systemd-helper --quiet was-enabled kv.service; then deb-systemd-helper enable kv.service >/dev/null || true; fi
systemctl --system daemon-reload >/dev/null || true
deb-systemd-invoke start kv.service >/dev/null || true
END
cat >$d/DEBIAN/prerm <<'END'
#!/bin/sh
set -e
if [ "$1" = remove ]; then deb-systemd-invoke stop kv.service >/dev/null || true; fi
END
cat >$d/DEBIAN/postrm <<'END'
#!/bin/sh
set -e
if [ "$1" = remove ]; then systemctl --system daemon-reload >/dev/null || true; fi
if [ "$1" = purge ]; then deb-systemd-helper purge kv.service >/dev/null || true; fi
END
chmod 0755 $d/DEBIAN/p*
dpkg-deb --root-owner-group --build $d /srv/kv.deb
dpkg -i /srv/kv.deb`

// kv is a service that needs a site, and reads its configuration anew.
func kv(version, needs, more string) map[string]string {
	files := map[string]string{
		"units/kv.service": "[Service]\nType=exec\nExecStart=/bin/sleep infinity\nRuntimeDirectory=kv\n" +
			"ExecReload=/bin/sh -c 'grep good /etc/kv.conf && cp /etc/kv.conf /run/kv/read'\n" +
			"[Install]\nWantedBy=multi-user.target\n",
		"share/version": version,
		"manifest.json": fmt.Sprintf(`{"component": "kv", "version": %q, "needs": {"site": %s},
"units": {"enable": ["kv.service"%s], "restart": [{"unit": "kv.service", "reload": ["site"]}]},
"gate": {"pass_within": "5m", "soak": "100ms"}}`, version, needs, more),
	}
	if more != "" {
		files["units/night.timer"] = "[Timer]\nOnCalendar=weekly\n[Install]\nWantedBy=timers.target\n"
		files["units/night.service"] = "[Service]\nType=oneshot\nExecStart=/usr/bin/night\n"
	}
	return files
}

// site is a configuration, which a link leads to.
func site(version, text string) map[string]string {
	return map[string]string{
		"etc/kv.conf": text + " " + version + "\n",
		"tmpfiles.d/site.conf": "L /etc/kv.conf - - - - /opt/sluice/site/current/etc/kv.conf\n" +
			"L /usr/bin/site" + version + " - - - - /opt/sluice/site/current/etc/kv.conf\n",
		"manifest.json": fmt.Sprintf(`{"component": "site", "version": %q, "gate": {"soak": "100ms"}}`, version),
	}
}

// A service of Debian's is taken over, and its configuration is a component of its own. Neither is left on a version of
// the other that nobody has seen it run with, and the package can go without taking the service along.
func TestTies(t *testing.T) {
	f := enrolled(t, "site=stable,kv=stable")
	ctx := t.Context()
	sh := func(script string) string {
		t.Helper()
		return strings.TrimSpace(must[string](t)(f.Exec(ctx, "sh", "-c", script)))
	}
	promote := func(files map[string]string) contract.Pointer {
		t.Helper()
		name := "ties-" + string(contract.Sum([]byte(fmt.Sprint(files))))[:8]
		return must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, name, files))))
	}
	ends := func(p contract.Pointer, o outcome.Outcome, word reason.Code, data ...string) {
		t.Helper()
		if r := must[contract.Result](t)(f.Ended(ctx, p, o)); r.Reason.Code() != word ||
			!hasAll(r.Reason, data) {
			t.Errorf("%s %s ended as %s: %s; want %s, and %q in it", p.Component, r.Version, r.Outcome, r.Reason, word, data)
		}
	}
	sh(kvPackage)
	must[struct{}](t)(struct{}{}, f.Write("/etc/sluice/kv.conf",
		"SLUICE_CHANNEL=stable\nSLUICE_ADOPT=/usr/lib/systemd/system/kv.service\n", 0o644))
	ends(promote(site("1", "good")), outcome.Applied, "")
	ends(promote(kv("1", "[]", "")), outcome.Applied, reason.Package, "kv-server")

	pid := sh("systemctl show -P MainPID kv")
	ends(promote(site("2", "good")), outcome.Applied, "")
	if now, read := sh("systemctl show -P MainPID kv"), sh("cat /run/kv/read"); now != pid || read != "good 2" {
		t.Errorf("it ran as %s, and now as %s with %q", pid, now, read)
	}
	ends(promote(site("3", "bad")), outcome.RolledBack, reason.Gate, "site", "kv.service", "reload")
	if got := sh("cat /etc/kv.conf /run/kv/read; cd /usr/bin; ls -d site*"); got != "good 2\ngood 2\nsite2" {
		t.Errorf("after going back: %q", got)
	}
	sh("cp /bin/true /usr/bin/night") // the machine that makes the bundle has it
	two := must[string](t)(f.Bundle(ctx, "ties-night", kv("2", "[]", `, "night.timer"`)))
	sh("rm /usr/bin/night")
	ends(must[contract.Pointer](t)(f.Promote(ctx, two)), outcome.RolledBack, reason.Gate,
		"night.timer", "night.service")

	for _, how := range []string{"-r", "-P"} {
		sh("dpkg " + how + " kv-server")
		must[struct{}](t)(struct{}{}, Until(ctx, "the service after dpkg "+how, RollTime, func() (bool, error) {
			_, err := f.Exec(ctx, "sh", "-c", "systemctl is-active kv && systemctl is-enabled kv")
			return err == nil, err
		}))
	}

	ends(promote(kv("3", `"2"`, "")), outcome.Applied, "")
	four := promote(site("4", "good"))
	ends(four, outcome.Deferred, reason.Needs, "kv 3", "site 2")
	golden.Wording(t, f.shows(t, "site", "waiting", "needs: ").First().Text())
	_, err := f.Promote(ctx, must[string](t)(f.Bundle(ctx, "ties-jam", kv("4", `"4"`, ""))))
	if err == nil || !strings.Contains(err.Error(), `"needs": {"site": ["2", "4"]}`) {
		t.Errorf("a release that could only wait: %v", err)
	}
	ends(promote(kv("5", `["2", "4"]`, "")), outcome.Applied, "")
	ends(four, outcome.Applied, "")
}
