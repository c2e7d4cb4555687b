package doorsetup

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"sluice/internal/box/intake"
	"sluice/internal/outcome"
	"sluice/test/golden"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSettings(t *testing.T) {
	const ours = "SLUICE_STORE=file:///srv/sluice\n"
	for name, c := range map[string]struct {
		current       string
		port          uint16
		want, address string // "": refused
	}{
		"fresh": {"#SLUICE_STORE=s3://b\nNO_PROXY=\n", 8443, "#SLUICE_STORE=s3://b\nNO_PROXY=\n" + ours, "127.0.0.1:8443"},
		"as written": {`SLUICE_STORE="file:///srv/sluice/"`, 8443, `SLUICE_STORE="file:///srv/sluice/"`,
			"127.0.0.1:8443"},
		"another port":  {ours, 443, ours + "SLUICE_LISTEN=:443\n", "127.0.0.1:443"},
		"the port back": {ours + "SLUICE_LISTEN=[::]:443\n", 8443, ours + "SLUICE_LISTEN=[::]:8443\n", "127.0.0.1:8443"},
		"one address":   {ours + "SLUICE_LISTEN=192.0.2.1:1\n", 2, ours + "SLUICE_LISTEN=192.0.2.1:2\n", "192.0.2.1:2"},
		"another store": {ours + "SLUICE_STORE=file:///srv/other\n", 8443, "", ""},
		"no address":    {"SLUICE_LISTEN=8443\n", 8443, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Request{Store: "file:///srv/sluice", Port: c.port}.newSettings([]byte(c.current))
			golden.Refusal(t, err, c.want == "")
			if string(got.text) != c.want || got.address != c.address {
				t.Errorf("at %q, with:\n%s", got.address, got.text)
			}
		})
	}
}

func TestCheckPath(t *testing.T) {
	for name, usable := range map[string]bool{"/srv/sluice": true, "/srv/my bucket": true, "/homes/ops": true,
		"/home/ops/store": false, "/tmp": false, "/var/tmp/store": false, "/root/store": false, "/": false,
		"/srv/%h": false, "/srv/a\nUser=root": false} {
		if err := checkPath(name); (err == nil) != usable || err != nil && outcome.Exit(err) != outcome.ExitConfig {
			t.Errorf("%q: %v", name, err)
		}
	}
}

const doorUser, boxUser = 61001, 61002

func sharedFolder(t *testing.T) *folder {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	return &folder{path: t.TempDir(), door: account{uid: doorUser, gid: doorUser}}
}

func TestCheckReaches(t *testing.T) {
	f := sharedFolder(t)
	above := filepath.Dir(f.path)
	for _, c := range []struct {
		above, own fs.FileMode
		reaches    bool
	}{{0o711, 0o755, true}, {0o700, 0o755, false}, {0o711, 0o751, false}} {
		must(t, errors.Join(os.Chmod(above, c.above), os.Chmod(f.path, c.own)))
		if err := f.door.checkReaches(f.path); (err == nil) != c.reaches {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestShare(t *testing.T) {
	f := sharedFolder(t)
	at := func(name string) string { return filepath.Join(f.path, name) }
	must(t, os.MkdirAll(at("fleets/acme/status/boxes"), 0o755))
	must(t, os.Chown(at("fleets/acme/status/boxes"), boxUser, 0))
	must(t, os.Mkdir(at("control"), 0o700)) // as an interrupted run leaves it
	must(t, errors.Join(f.share("acme"), f.share("acme")))
	type state struct {
		uid, gid int
		mode     fs.FileMode
	}
	doors, roots := state{doorUser, 0, 0o755}, state{0, 0, 0o755}
	want := map[string]state{".lock": {doorUser, doorUser, 0o600}, "control": roots, "control/door": roots,
		"control/door/tokens": doors, "fleets": roots, "fleets/acme": roots, "fleets/acme/status": doors,
		"fleets/acme/status/boxes": {boxUser, doorUser, 0o775}}
	for _, name := range []string{"keys", "logs", "receipts", "invitations", "tries"} {
		want["fleets/acme/status/"+name] = doors
	}
	got := map[string]state{}
	must(t, fs.WalkDir(os.DirFS(f.path), ".", func(name string, _ fs.DirEntry, err error) error {
		if info, err := os.Lstat(at(name)); err == nil && name != "." {
			uid, gid := ownerOf(info)
			got[name] = state{uid, gid, info.Mode().Perm()}
		}
		return err
	}))
	if !maps.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

func TestShareFollowsNoLink(t *testing.T) {
	for name, link := range map[string]func(target, store string) error{
		"a folder":  func(target, store string) error { return os.Symlink(filepath.Dir(target), store+"/status") },
		"above one": func(target, store string) error { return os.Symlink(filepath.Dir(target), store+"/control") },
		"the lock":  func(target, store string) error { return os.Symlink(target, store+"/.lock") },
		"hard":      func(target, store string) error { return os.Link(target, store+"/.lock") },
	} {
		t.Run(name, func(t *testing.T) {
			f := sharedFolder(t)
			target := filepath.Join(t.TempDir(), "precious")
			must(t, errors.Join(os.WriteFile(target, nil, 0o600), link(target, f.path)))
			if err := f.share(""); !errors.Is(err, intake.ErrRejected) {
				t.Errorf("got %v", err)
			}
			for _, file := range []string{target, filepath.Dir(target)} {
				info, err := os.Stat(file)
				must(t, err)
				if uid, _ := ownerOf(info); uid != 0 {
					t.Errorf("%s was given away", file)
				}
			}
		})
	}
}
