package enter

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/internal/container"
	"sluice/test/oci"
)

const (
	passwd = "root:x:0:0::/root:/bin/sh\nweb:x:101:102:Web:/srv:/bin/false\nbroken\nshort:x:7\n"
	groups = "root:x:0:\nweb:x:102:\ntls:x:103:db,web\nother:x:104:webby\n"
)

func TestAccounts(t *testing.T) {
	for text, want := range map[string]string{
		"":          "{0 0 [0] /root}",
		"web":       "{101 102 [102 103] /srv}",
		"101":       "{101 102 [102 103] /srv}",
		"web:other": "{101 104 [104] /srv}",
		"65532":     "{65532 0 [0] /}",
		"65532:99":  "{65532 99 [99] /}",
		"short":     "{7 0 [0] /}",
		"nobody":    "", "web:none": "", "-1": "", "4294967295": "",
	} {
		got, err := findAccount(text, parseDatabase(passwd), parseDatabase(groups))
		if want == "" && !errors.As(err, new(mistake)) || want != "" && fmt.Sprint(got) != want {
			t.Errorf("%q is %v, want %s: %v", text, got, want, err)
		}
	}
	if got, err := findAccount("root", nil, nil); err != nil || got.uid != 0 {
		t.Errorf("root of an image without users is %v: %v", got, err)
	}
}

func FuzzAccounts(f *testing.F) {
	f.Add("web:tls", passwd, groups)
	f.Fuzz(func(t *testing.T, text, users, groups string) {
		if user, err := findAccount(text, parseDatabase(users), parseDatabase(groups)); err == nil &&
			(user.uid < 0 || slices.Min(user.groups) < 0) { // with -1, setuid(2) would change nothing
			t.Errorf("%+v", user)
		}
	})
}

func TestOptions(t *testing.T) {
	image := container.Config{User: "web", Entrypoint: []string{"/init"}, Cmd: []string{"serve"}, StopSignal: "SIGQUIT",
		Env: []string{"PATH=/app", "LEVEL=warn"}, Volumes: []string{"/data"}}
	service := []string{"PATH=/usr/bin", "INVOCATION_ID=1", "SYSTEMD_EXEC_PID=2", "LEVEL=info"}
	set := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(set, container.Folder), 0o755),
		os.WriteFile(filepath.Join(set, container.ConfigFile), oci.JSON(t, image), 0o644))
	const usual = "web [/init serve] 3 [PATH=/app LEVEL=warn LEVEL=info] [/data] []"
	for args, change := range map[string][2]string{
		"":                          {},
		"-user 0":                   {"web", "0"},
		"-- migrate -all":           {"serve", "migrate -all"},
		"-entrypoint /bin/sh":       {"/init serve", "/bin/sh"},
		"-entrypoint= -- sleep 1":   {"/init serve", "sleep 1"},
		"-stop-signal SIGRTMIN+3":   {" 3 ", " 37 "},
		"-stop-signal int":          {" 3 ", " 2 "},
		"-env PATH=/bin":            {"LEVEL=info", "LEVEL=info PATH=/bin"},
		"-volume /cache":            {"/data", "/data /cache"},
		"-volume /srv/www:/www/:ro": {"[]", "[{/srv/www /www true}]"},
	} {
		o, err := readOptions(set, strings.Fields(args), slices.Clone(service))
		got := fmt.Sprintf("%s %v %d %v %v %v", o.User, slices.Concat(o.Entrypoint, o.Cmd), o.Signal, o.Env, o.Volumes,
			o.Binds)
		if want := strings.Replace(usual, change[0], change[1], 1); err != nil || got != want {
			t.Errorf("%q: %s, want %s: %v", args, got, want, err)
		}
	}
	for _, args := range []string{"-p 80:80", "-entrypoint=", "-env PATH", "-volume data", "-volume data:/data",
		"-volume /data:ro", "-volume /a:/b:rw", "-stop-signal 0", "-stop-signal NONE"} {
		if _, err := readOptions(set, strings.Fields(args), nil); !errors.As(err, new(mistake)) {
			t.Errorf("%q: %v", args, err)
		}
	}
}

func TestHealthVerdicts(t *testing.T) {
	check := container.Health{Interval: time.Minute, Retries: 2}
	var record healthRecord
	var verdicts []byte
	for i, passes := range []bool{false, false, false, true, false, true, false, false, false, true} {
		verdict, pause := record.note(passes, check)
		if verdicts = append(verdicts, verdict); (pause == eagerInterval) != (i < 3) {
			t.Errorf("after check %d it waits for %s", i, pause)
		}
	}
	if string(verdicts) != "nnnyyyynny" {
		t.Errorf("%s", verdicts)
	}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func openTree(t *testing.T) *os.Root {
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { root.Close() })
	return root
}

// A table that somebody has written by hand changes nothing outside of the tree.
func TestATableStaysInItsTree(t *testing.T) {
	outside := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(outside, nil, 0o600))
	own := func(e container.Entry) container.Entry {
		e.UID = uint32(os.Getuid())
		e.GID = uint32(os.Getgid())
		e.Mode = 0o777
		return e
	}
	for name, e := range map[string]container.Entry{
		"a mode":      {Kind: container.File, Path: "out/file"},
		"of the link": {Kind: container.Dir, Path: "out"},
		"a folder":    {Kind: container.Dir, Path: "out/new"},
		"a FIFO":      {Kind: container.FIFO, Path: "out/new"},
		"a link":      {Kind: container.Symlink, Path: "out/new", Target: "x"},
		"a hard link": {Kind: container.HardLink, Path: "new", Target: "out/file"},
		"a move":      {Kind: container.File, Path: "new", Target: "out/file"},
	} {
		root := openTree(t)
		must(t, apply(root, own(container.Entry{Kind: container.Symlink, Path: "out", Target: filepath.Dir(outside)})))
		err := apply(root, own(e))
		info, _ := os.Stat(outside)
		if all, _ := os.ReadDir(filepath.Dir(outside)); err == nil || len(all) != 1 || info.Mode() != 0o600 {
			t.Errorf("%s: %v, %v", name, all, err)
		}
	}
}

func TestVolumes(t *testing.T) {
	root, state := openTree(t), t.TempDir()
	must(t, root.MkdirAll("srv/db", 0o750), root.WriteFile("srv/db/seed", []byte("1"), 0o600),
		root.Symlink("/srv/db", "data"), os.MkdirAll(filepath.Join(state, "data.new/half"), 0o700))
	o := container.Options{Config: container.Config{Volumes: []string{"/data/", "data", "/a-b", "/a/b", "/own"}},
		Binds: []container.Bind{{Source: "/srv", Target: "/own"}}}
	must(t, os.Chmod(state, 0o755))
	if _, err := bindVolumes(root, state, o); !errors.As(err, new(mistake)) {
		t.Errorf("in a folder that all can enter: %v", err)
	}
	must(t, os.Chmod(state, 0o700))
	seed := filepath.Join(state, "data/seed")
	for _, want := range []string{"1", "written"} { // only a new volume gets the files of the image
		binds, err := bindVolumes(root, state, o)
		must(t, err)
		made, _ := filepath.Glob(filepath.Join(state, "*"))
		inData, _ := os.ReadDir(filepath.Dir(seed))
		if text, _ := os.ReadFile(seed); string(text) != want || len(binds) != 3 || len(made) != 3 || len(inData) != 1 {
			t.Errorf("%q, %v, %v", text, binds, made)
		}
		must(t, os.WriteFile(seed, []byte("written"), 0o600))
	}
}

func TestAVolumeThatTheImageLacksIsItsUsers(t *testing.T) {
	needsRoot(t)
	root, state := openTree(t), t.TempDir()
	must(t, root.Mkdir("etc", 0o755), root.WriteFile("etc/passwd", []byte(passwd), 0o644), os.Chmod(state, 0o700))
	_, err := bindVolumes(root, state, container.Options{Config: container.Config{User: "web", Volumes: []string{"/a"}}})
	must(t, err)
	if info, err := os.Stat(filepath.Join(state, "a")); err != nil || info.Sys().(*syscall.Stat_t).Uid != 101 {
		t.Errorf("%+v, %v", info, err)
	}
}

func TestAVolumeBehindALinkHidesNoOtherMount(t *testing.T) {
	root := openTree(t)
	must(t, root.Mkdir("var", 0o755), root.Symlink("../run", "var/run"))
	binds := []container.Bind{{Target: "/var/run"}, {Target: secretsFolder}, {Target: ownFolder}}
	must(t, sortBinds(root, binds))
	if binds[0].Target != "/run" {
		t.Errorf("%+v", binds)
	}
}

func TestPlacesThatAreNoVolumes(t *testing.T) {
	root, state := openTree(t), t.TempDir()
	must(t, root.Symlink("/", "top"), root.Symlink(ownProgram, "data"), os.Chmod(state, 0o700))
	for _, target := range []string{"/", "/top", ownFolder, ownProgram, "/data"} {
		_, err := bindVolumes(root, state, container.Options{Config: container.Config{Volumes: []string{target}}})
		if !errors.As(err, new(mistake)) {
			t.Errorf("%s: %v", target, err)
		}
	}
}
