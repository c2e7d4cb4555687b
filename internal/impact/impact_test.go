package impact

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
)

type files = map[string]string

const set = "/opt/sluice/mail/current/"

// mail is a component with two services: smtp reloads its maps and reads values, and imap has a secret.
var mail = files{
	"bin/smtp": "1", "bin/imap": "1", "etc/smtp.cf": "1", "etc/maps/aliases": "1", "etc/imap.cf": "1",
	"share/doc/index.html": "1", "LICENSE": "1",
	"units/smtp.service": "[Service]\nExecStart=" + set + "bin/smtp\nEnvironmentFile=/opt/sluice/mail/environment\n",
	"units/imap.service": "[Service]\nExecStart=" + set + "bin/imap\nLoadCredential=KEY:/opt/sluice/mail/secrets/KEY\n",
}

// build returns mail with other files. An empty one is left out.
func build(changed files, edits ...func(*Build)) Build {
	all := maps.Clone(mail)
	maps.Copy(all, changed)
	maps.DeleteFunc(all, func(_, text string) bool { return text == "" })
	m := contract.Manifest{Component: "mail", Version: contract.Version(contract.Sum(fmt.Append(nil, all)))}
	smtp := contract.Restart{Unit: "smtp.service", Inputs: []string{"bin/smtp", "etc/smtp.cf"}}
	for _, path := range slices.Sorted(maps.Keys(all)) {
		m.Files = append(m.Files, contract.File{Path: path, Mode: 0o644, SHA256: contract.Sum([]byte(all[path]))})
		if strings.HasPrefix(path, "etc/maps/") {
			smtp.Reload = append(smtp.Reload, path)
		}
	}
	m.Units.Enable = slices.DeleteFunc(m.UnitFiles(), func(name string) bool { return name == "purge.service" })
	m.Units.Restart = []contract.Restart{smtp, {Unit: "imap.service", Inputs: []string{"bin/imap", "etc/imap.cf"}}}
	b := Build{Manifest: m, Environment: []byte("#KEY=\"secret:a\"\nHOST=\"a\"\n"),
		UnitFile: func(name string) []byte { return []byte(all[contract.UnitsFolder+name]) }}
	for _, edit := range edits {
		edit(&b)
	}
	return b
}

func environment(text string) func(*Build) { return func(b *Build) { b.Environment = []byte(text) } }

func withoutInputs(b *Build) { b.Manifest.Units.Restart[0].Inputs = nil }
func withData(b *Build)      { b.Manifest.Data.Kept = true }

func words(changes []Change) string {
	names := map[Action]string{Start: "start", Restart: "restart", Reload: "reload", ReloadOtherFiles: "reload*",
		Stop: "stop"}
	var out []string
	for _, c := range changes {
		out = append(out, names[c.Action]+" "+strings.TrimSuffix(c.Unit, ".service"))
	}
	return strings.Join(out, ", ")
}

func TestBetween(t *testing.T) {
	linked := func(to string) func(*Build) {
		return func(b *Build) { b.Manifest.Links = map[string]string{"etc/imap.cf": to} }
	}
	variants := files{"etc/imap.cf": "", "etc/a.cf": "a", "etc/b.cf": "b"}
	for name, c := range map[string]struct {
		from, to Build
		want     string
	}{
		"nothing":             {build(nil), build(nil), ""},
		"one program":         {build(nil), build(files{"bin/imap": "2"}), "restart imap"},
		"a unit file":         {build(nil), build(files{"units/imap.service": "[Service]\n"}), "restart imap"},
		"a socket":            {build(nil), build(files{"units/imap.socket": "[Socket]\n"}), "restart imap"},
		"a file in no list":   {build(nil), build(files{"etc/other": "1"}), ""},
		"a map":               {build(nil), build(files{"etc/maps/aliases": "2"}), "reload smtp"},
		"another map":         {build(nil), build(files{"etc/maps/virtual": "1"}), "reload* smtp"},
		"the last map goes":   {build(nil), build(files{"etc/maps/aliases": ""}), "reload* smtp"},
		"a map and a program": {build(nil), build(files{"etc/maps/virtual": "1", "bin/smtp": "2"}), "restart smtp"},
		"a socket of another name": {build(nil),
			build(files{"units/imap.socket": "[Socket]\nService=smtp.service\n"}), "restart smtp"},
		"a map that only one build reloads": {build(nil, func(b *Build) { b.Manifest.Units.Restart[0].Reload = nil }),
			build(files{"etc/maps/aliases": "2"}), "restart smtp"},
		"any file without inputs": {build(nil, withoutInputs), build(files{"LICENSE": "2"}), "restart smtp"},
		"a map without inputs": {build(nil, withoutInputs), build(files{"etc/maps/virtual": "1"}, withoutInputs),
			"reload* smtp"},
		"a mode": {build(nil), build(nil, func(b *Build) { b.Manifest.Files[1].Mode = 0o755 }), "restart imap"},
		"a link": {build(variants, linked("a.cf")), build(variants, linked("b.cf")), "restart imap"},
		"a value": {build(nil), build(files{"etc/maps/aliases": "2"}, environment("#KEY=\"secret:a\"\nHOST=\"b\"\n")),
			"restart smtp"},
		"a secret":       {build(nil), build(nil, environment("#KEY=\"secret:b\"\nHOST=\"a\"\n")), "restart imap"},
		"data":           {build(nil), build(files{"LICENSE": "2"}, withData), "restart smtp, restart imap"},
		"data and value": {build(nil, withData), build(nil, withData, environment("#KEY=\"secret:a\"\n")), "restart smtp"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := words(Between(c.from, c.to)); got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
			if got := words(Between(c.to, c.from)); got != c.want {
				t.Errorf("going back: %q, want %q", got, c.want)
			}
		})
	}
}

func TestAll(t *testing.T) {
	bound := files{"units/smtp.service": "[Unit]\nPartOf=network.target imap.service\n"}
	with := func(a, b files) files {
		all := maps.Clone(a)
		maps.Copy(all, b)
		return all
	}
	timer := files{"units/purge.timer": "[Timer]\n", "units/purge.service": "[Service]\n"}
	for name, c := range map[string]struct {
		from, to Build
		want     string
	}{
		"first install": {Build{}, build(nil), "start smtp, start imap"},
		"removal":       {build(timer), Build{}, "stop smtp, stop imap, stop purge.timer"},
		"a timer goes":  {build(timer), build(nil), "stop purge.timer"},
		"a service goes": {build(nil), build(files{"units/imap.service": ""}, func(b *Build) {
			b.Manifest.Units.Restart = b.Manifest.Units.Restart[:1]
		}), "stop imap"},
		"a socket changes": {build(files{"units/imap.socket": "# 1"}), build(files{"units/imap.socket": "# 2"}),
			"restart imap, restart imap.socket"},
		"systemd passes a restart on": {build(bound), build(with(bound, files{"bin/imap": "2", "etc/maps/aliases": "2"})),
			"restart imap, restart smtp"},
		"but not the other way": {build(bound), build(with(bound, files{"bin/smtp": "2"})), "restart smtp"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := words(All(c.from, c.to)); got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

func TestUnloaded(t *testing.T) {
	job := files{"units/purge.service": "[Service]\nExecStart=" + set + "bin/purge\n", "bin/purge": "2"}
	for name, c := range map[string]struct {
		from, to Build
		want     string
	}{
		"added":                {build(nil), build(files{"etc/extra/tls.cf": "1"}), "etc/extra/tls.cf"},
		"removed":              {build(files{"etc/extra/tls.cf": "1"}), build(nil), "etc/extra/tls.cf"},
		"unchanged":            {build(files{"etc/tls.cf": "1"}), build(files{"etc/tls.cf": "1", "bin/imap": "2"}), ""},
		"one service restarts": {build(nil), build(files{"etc/tls.cf": "1", "bin/imap": "2"}), "etc/tls.cf"},
		"all services restart": {build(nil), build(files{"etc/tls.cf": "1", "bin/imap": "2", "bin/smtp": "2"}), ""},
		"a listed file goes":   {build(nil), build(files{"etc/maps/aliases": ""}), ""},
		"a service takes any":  {build(nil, withoutInputs), build(files{"etc/tls.cf": "1"}, withoutInputs), ""},
		"the program of a job": {build(nil), build(job), ""},
		"named like a licence": {build(nil), build(files{"etc/license.key": "1"}), "etc/license.key"},
		"for people, and systemd": {build(nil), build(files{"LICENSE": "2", "share/doc/index.html": "2", "README.md": "1",
			"share/man/man8/smtp.8": "1", "COPYING.txt": "1", "tmpfiles.d/mail.conf": "1"}), ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := strings.Join(Unloaded(c.from, c.to, All(c.from, c.to)), " "); got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

// The version command runs anew each time, but a service whose own program is in no list keeps the old one.
func TestUnlistedProgram(t *testing.T) {
	b := build(files{"bin/version": "1"})
	b.Manifest.Units.Restart[0].Inputs = []string{"etc/smtp.cf"}
	b.Manifest.VersionCommand = []string{"bin/smtp"}
	b.Manifest.Gate.Probes = []contract.Probe{{Exec: []string{"bin/version"}}}
	if got := Unlisted(b); !slices.Equal(got, []string{"bin/smtp"}) {
		t.Errorf("%q", got)
	}
}
