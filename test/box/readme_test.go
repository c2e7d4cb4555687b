package box

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/test/suite"
)

// The README's first box, command by command as they stand there, in a fresh box: from a folder, from an
// S3 bucket, from behind a door, and with `make install` in the place of the package.
func TestReadme(t *testing.T) {
	t.Parallel()
	chapter, script := readmeWalk(t)
	const begin = "set -euo pipefail; export HOME=/root; cd\n"
	change := func(old, new string) {
		t.Helper()
		if strings.Count(script, old) != 1 {
			t.Fatalf("the README's commands have changed: no %q", old)
		}
		script = strings.Replace(script, old, new, 1)
	}
	folder := script
	// Elsewhere than in a folder, `sluice init` prints another line for the box. It is typed as it stands, but
	// without ssh.
	change("-components hello=stable\n", "-components hello=stable | tee said\n")
	const printed = `eval "$(sed -n 's|^ *ssh root@BOX ||p' said | sed "s| FILE | $proof |; s| BOX | box-1 |")"`
	change("sluice enroll ~/.config/sluice/default/deployment.json\n", printed+"\n")
	for name, shape := range map[string]func(t *testing.T, b *Box) string{
		"folder": func(*testing.T, *Box) string { return folder },
		"clone": func(t *testing.T, b *Box) string {
			makeInstall(t, b)
			install, rest, _ := strings.Cut(folder, "\n")
			if !strings.HasPrefix(install, "apt install ") || !strings.Contains(chapter, "`make install`") {
				t.Fatalf("the README begins with %q, or does not offer `make install`", install)
			}
			return rest
		},
		"S3": func(t *testing.T, b *Box) string {
			url, env, _ := startS3(t, b)
			return "export " + strings.Join(env, " ") + " proof=" + Operator + "/s3\n" +
				strings.Replace(script, "file:///srv/sluice", "'"+url+"'", 1)
		},
		"door": func(t *testing.T, b *Box) string {
			url, env, _ := startS3(t, b)
			authority := suite.NewAuthority(t)
			cert, key := authority.Write(t.TempDir(), "door", authority.Pair("127.0.0.1"))
			must[bool](t)(true, b.Copy(cert, "/etc/sluice-door/door.crt"))
			must[bool](t)(true, b.Copy(key, "/etc/sluice-door/door.key"))
			must[bool](t)(true, b.Write("/usr/local/share/ca-certificates/door.crt", string(authority.PEM), 0o644))
			copyPackage(t, b, "sluice-door")
			return "export " + strings.Join(env, " ") + " proof=token\n" +
				"apt install ./sluice-door_*.deb; update-ca-certificates\n" +
				"printf '%s\\n' 'SLUICE_STORE=" + url + "' " + strings.Join(env, " ") + " >>/etc/sluice-door/door.conf\n" +
				"systemctl enable --now sluice-door\n" +
				strings.NewReplacer("file:///srv/sluice", "'"+url+"' -box-store https://127.0.0.1:8443",
					"eval ", "sluice token box-1 >token\neval ").Replace(script)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := open(t)
			copyPackage(t, b, "sluice")
			ctx := t.Context()
			commands := shape(t, b)
			began := time.Now()
			out, err := b.Exec(ctx, "bash", "-c", begin+commands)
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			if !regexp.MustCompile(`hello +1\.0 +current`).MatchString(out) {
				t.Errorf("the box does not run hello 1.0: %s", out)
			}
			t.Logf("SHOW README, %s: from nothing to the first rolled box in %s", name, time.Since(began).Round(time.Second))
			switch name {
			case "clone":
				findsItsBundle(t, b)
				return
			case "folder":
				notifies(t, b)
				// By now the box has its link in /usr/local/bin, which comes first in PATH.
				must[string](t)(b.Exec(ctx, "bash", "-c", "dpkg --install /root/sluice_*.deb"))
				findsItsBundle(t, b)
			}
			// The box has its own copy of Sluice.
			must[string](t)(b.Exec(ctx, "apt-get", "purge", "-y", "sluice"))
			must[string](t)(b.Exec(ctx, "systemctl", "is-active", "hello.service", "sluice-fetch.service"))
			must[string](t)(b.Exec(ctx, "/usr/local/bin/sluice", "box"))
		})
	}
}

// readmeWalk returns the README's chapter on the first box, and its commands.
func readmeWalk(t *testing.T) (chapter, script string) {
	t.Helper()
	data, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, chapter, found := strings.Cut(string(data), "## Two minutes to the first box")
	chapter, _, ends := strings.Cut(chapter, "\n## ")
	if !found || !ends {
		t.Fatal("the README's chapter is not where it was")
	}
	for _, m := range regexp.MustCompile("(?s)```\n(.*?)```").FindAllStringSubmatch(chapter, -1) {
		script += m[1]
	}
	return chapter, strings.ReplaceAll(script, "_amd64.deb", "_"+runtime.GOARCH+".deb")
}

// makeInstall runs `make install` into a box, with the programs that are built already.
func makeInstall(t *testing.T, b *Box) {
	t.Helper()
	c := exec.CommandContext(t.Context(), "make", "-C", "../..", "--assume-old", "pipeline", "install", "DESTDIR="+b.Root,
		"PREFIX=/usr/local", "OUT="+os.Getenv("BIN"), "BUNDLES="+builtBundle(t), "VERSION="+builtVersion(t))
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", c, err, out)
	}
}

// findsItsBundle checks that `sluice` is the command that was installed, and not the box's own, which has no bundle.
func findsItsBundle(t *testing.T, b *Box) {
	t.Helper()
	out := must[string](t)(b.Exec(t.Context(), "env", "HOME=/root", "sluice", "update", "sluice", "-yes", "-json"))
	if want := `"version": "` + builtVersion(t) + `"`; !strings.Contains(out, want) {
		t.Errorf("want %q: %s", want, out)
	}
}

// notifies has the package's service tell somebody that a document expires soon.
func notifies(t *testing.T, b *Box) {
	t.Helper()
	ctx := t.Context()
	must[string](t)(b.Exec(ctx, "bash", "-c", `set -eu; export HOME=/root
		sluice refresh hello -expires 24h
		cp ~/.config/sluice/default/deployment.json /etc/sluice-notify/
		echo 'SLUICE_EXEC="cat >>$XDG_CACHE_HOME/events"' >>/etc/sluice-notify/notify.conf
		systemctl start sluice-notify`))
	must[struct{}](t)(struct{}{}, Until(ctx, "somebody to be told", RollTime, func() (bool, error) {
		out, err := b.Exec(ctx, "cat", "/var/cache/private/sluice-notify/events")
		return strings.Contains(out, `"event": "expires"`) || strings.Contains(out, `"event":"expires"`),
			errors.Join(err, errors.New(out))
	}))
}

// packaged returns the package of a program for this machine.
func packaged(t *testing.T, form string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(os.Getenv("BIN"), "packages", form))
	if err != nil || len(files) != 1 {
		t.Fatalf("%d packages %s, want one: run `make packages`: %v", len(files), form, err)
	}
	return files[0]
}

func copyPackage(t *testing.T, b *Box, name string) {
	t.Helper()
	file := packaged(t, name+"_*_"+runtime.GOARCH+".deb")
	must[bool](t)(true, b.Copy(file, "/root/"+filepath.Base(file)))
}

// What rpm installs is what dpkg installs.
func TestPackagesAreTheSame(t *testing.T) {
	if os.Getenv("BIN") == "" {
		t.Skip("BIN does not name the folder of the programs: `make test` does")
	}
	machine := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	for _, name := range []string{"sluice", "sluice-door", "sluice-console"} {
		t.Run(name, func(t *testing.T) {
			unpacked := func(file, command string) map[string]string {
				dir, tree := t.TempDir(), map[string]string{}
				if out, err := exec.Command("bash", "-c", command, "", file, dir).CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", file, err, out)
				}
				err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
					if err != nil || e.IsDir() { // an .rpm names only the folders of its own
						return err
					}
					info, err := e.Info()
					data, rerr := os.ReadFile(path)
					tree[strings.TrimPrefix(path, dir)] = info.Mode().String() + info.ModTime().UTC().String() + string(data)
					return errors.Join(err, rerr)
				})
				if err != nil {
					t.Fatal(err)
				}
				return tree
			}
			deb := unpacked(packaged(t, name+"_*_"+runtime.GOARCH+".deb"), `dpkg-deb -x "$1" "$2"`)
			rpm := unpacked(packaged(t, name+"-[0-9]*."+machine+".rpm"), `bsdtar -xpf "$1" -C "$2"`)
			if names := slices.Sorted(maps.Keys(deb)); !maps.Equal(deb, rpm) || len(names) < 4 {
				t.Errorf("dpkg installs %q\nrpm installs %q", names, slices.Sorted(maps.Keys(rpm)))
			}
		})
	}
}
