package draft

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// What a source says reaches the folder, or is named; what it must not bring along does not.
func TestNothingIsLostOrLeaked(t *testing.T) {
	const (
		tree = `mkdir -p p/usr/bin p/usr/share/a p/var/lib/a p/lib/systemd/system; printf '#!/bin/sh\n' >p/usr/bin/a
			chmod +x p/usr/bin/a; u=p/lib/systemd/system/a.service; printf '[Service]\nExecStart=/usr/bin/a\n' >$u
			deb() { mkdir p/DEBIAN; printf '#!/bin/sh\n%s\n' "$1" >p/DEBIAN/postinst; chmod +x p/DEBIAN/postinst
				printf 'Package: a\nVersion: 1\nArchitecture: all\nMaintainer: a\nDescription: a\n' >p/DEBIAN/control
				dpkg-deb -Znone -b p a.deb; rm -r p; mv a.deb p; }
			`
		node       = `mkdir p; touch p/s.js; start() { printf '{"scripts": {"start": "%s"}}' "$1" >p/package.json; }; `
		python     = `mkdir p; echo gunicorn >p/requirements.txt; `
		virtualenv = `mkdir -p p/venv/bin; touch p/venv/pyvenv.cfg p/main.py; `
	)
	// The check runs in the folder. ../said has the guesses and the warnings.
	for name, c := range map[string]struct{ source, check string }{
		"a secret behind two links": {tree + `cd p/usr/share/a; echo hush >.env; ln -s .env now; ln -s now settings`,
			`! grep -r hush .`},
		"a secret behind a linked folder": {tree + `cd p/usr/share/a; mkdir .aws; echo hush >.aws/x; ln -s .aws d
			ln -s d/x settings`, `! grep -r hush .`},
		"a command that leads outside": {virtualenv + `echo hush >own; ln -s "$PWD/own" p/venv/bin/a`,
			`grep -q venv/bin/a ../said; ! grep -r hush .`},
		"a command that leads to a secret": {virtualenv + `echo hush >p/.env; ln -s ../../.env p/venv/bin/a`,
			`! grep -r hush .`},
		"a virtualenv named .env": {`s=p/.env/lib/python3.11/site-packages; mkdir -p $s
			touch p/.env/pyvenv.cfg p/main.py $s/x.py`, `test -e site-packages/x.py`},
		"only a virtualenv": {virtualenv + `rm p/main.py; echo pass >p/venv/bin/a`, `test -e bin/a`},

		"files below var":   {tree + `touch p/var/lib/a/seed.db`, `grep -q var/lib/a/seed.db ../said`},
		"a folder for data": {tree, `grep -q '^d /var/lib/a 0755' tmpfiles.d/*`},
		"drop-ins": {tree + `e=p/etc/systemd/system/a.service.d; mkdir -p $e $u.d; echo Nice=1 >$u.d/1.conf
			echo Nice=2 >$u.d/2.conf; echo Nice=3 >$e/2.conf; echo Nice=4 >$e/3.conf
			echo Nice=5 >$u.d/4.conf; ln -s /dev/null $e/4.conf`,
			`test "$(grep Nice units/a.service | xargs)" = 'Nice=1 Nice=3 Nice=4'`},

		"options behind the account": {tree + `deb 'useradd --system b -g nogroup -c "The b" 2>/dev/null'`,
			`test "$(ls sysusers.d)" = a-b.conf`},
		"an empty description":  {tree + `deb 'adduser --gecos "" b --system --group'`, `test -e sysusers.d/a-b.conf`},
		"options in a variable": {tree + `deb 'adduser --system $quiet b'`, `test -e sysusers.d/a-b.conf`},
		"a private folder":      {tree + `deb 'chmod 700 /var/lib/a'`, `grep -q '^d /var/lib/a 0700' tmpfiles.d/*`},
		"a mode in letters": {tree + `deb 'chmod -R g+w,o= /var/lib/a/'`,
			`grep -q '^d /var/lib/a 0770' tmpfiles.d/*`},
		"a private folder of a user": {tree + `echo User=a >>$u; deb 'install -d -m 0750 -o a /var/lib/a'`,
			`grep -qx StateDirectoryMode=0750 units/a.service`},

		"arguments for node": {node + `start 'node s.js --config 100%.json'`,
			`grep -q 's.js --config 100%%.json$' units/a.service`},
		"arguments that need a shell": {node + `start 'node s.js | tee out'`,
			`grep -q 's.js$' units/a.service; grep -q 'tee out' ../said`},
		"a version with a build": {node + `echo '{"version": "1.0.0+b5", "main": "s.js"}' >p/package.json`,
			`grep -q '"1.0.0-b5"' manifest.json`},
		"defaults in a Procfile": {python + `echo 'web: gunicorn -w ${N:-2} -b ${AT:-0.0.0.0}:${PORT:-5000} a' >p/Procfile`,
			`grep -qx Environment=N=2 units/*; grep -qx Environment=AT=0.0.0.0 units/*
			grep -qF -- '-w ${N} -b ${AT}:${PORT} a' units/*; grep -q '"default": "5000"' manifest.json`},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath("dpkg-deb"); err != nil {
				t.Skip("it needs dpkg-deb")
			}
			t.Chdir(t.TempDir())
			shell(t, ".", c.source)
			result, err := From(t.Context(), Request{Source: "./p", Folder: "a"})
			if err != nil {
				t.Fatal(err)
			}
			said := strings.Join(append(result.Guesses, result.Warnings...), "\n")
			if err := os.WriteFile("said", []byte(said), 0o644); err != nil {
				t.Fatal(err)
			}
			shell(t, "a", c.check)
			folder, _ := filepath.Abs("a")
			if refused := refusal(t, folder); refused != "" {
				t.Error(refused)
			}
		})
	}
}

func TestLimitsOfARecord(t *testing.T) {
	if _, err := decodeRecord([]byte(`{"format":1,"files":{},"guesses":[` + strings.Repeat(`"",`, 1<<20) +
		`""]}`)); err == nil {
		t.Error("a list without end is read")
	}
	largest := `{"format":1,"files":{"a":{"text":"` + strings.Repeat(`\u0001`, maxText) + `"}}}`
	if _, err := decodeRecord([]byte(largest)); err != nil {
		t.Error(err)
	}
}
