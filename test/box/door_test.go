package box

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/test/signed"
	"sluice/test/suite"
)

// An office is where an operator works: a folder with his key and his bucket, and a door to it. Its
// boxes live in a namespace that reaches nothing but the door.
type office struct {
	t           *testing.T
	dir, bin    string
	bucket, url string
	authority   *suite.Authority
	wires       *wiring
}

// emptyOffice has a folder to work in, and nothing else yet.
func emptyOffice(t *testing.T) *office {
	t.Helper()
	parallel(t)
	return &office{t: t, dir: t.TempDir(), bin: must[string](t)(filepath.Abs(os.Getenv("BIN"))),
		authority: suite.NewAuthority(t)}
}

// newOffice begins a deployment.
func newOffice(t *testing.T, components string) *office {
	t.Helper()
	o := emptyOffice(t)
	o.url, o.bucket = "https://"+doorAddress+":8443", "file://"+o.at("bucket")
	must[struct{}](t)(struct{}{}, os.Mkdir(o.at("bucket"), 0o755))
	pipelines, _ := filepath.Glob(filepath.Join(o.bin, "sluice_*.tar.zst"))
	o.sluice("keygen", "-o", "key")
	o.sluice("init", "-store", o.bucket, "-box-store", o.url, "-key", "key.key", "-components", components, "-o",
		"deployment.json")
	o.update("-file", pipelines[0])
	return o
}

func (o *office) at(name string) string { return filepath.Join(o.dir, name) }

func (o *office) write(name, text string, mode os.FileMode) {
	o.t.Helper()
	must[struct{}](o.t)(struct{}{}, os.MkdirAll(filepath.Dir(o.at(name)), 0o755))
	must[struct{}](o.t)(struct{}{}, os.WriteFile(o.at(name), []byte(text), mode))
}

// command returns a program that is to run in the office.
func (o *office) command(program string, args ...string) *exec.Cmd {
	c := exec.CommandContext(o.t.Context(), program, args...)
	c.Dir, c.Env = o.dir, append(os.Environ(), "XDG_CACHE_HOME="+o.at("cache"), "XDG_CONFIG_HOME="+o.at("config"))
	return c
}

// run runs a program in the office.
func (o *office) run(program string, args ...string) string {
	o.t.Helper()
	c := o.command(program, args...)
	var errs strings.Builder
	c.Stderr = &errs
	out, err := c.Output()
	if err != nil {
		o.t.Fatalf("%s %v: %v: %s", program, args, err, errs.String())
	}
	return string(out)
}

func (o *office) sluice(args ...string) string {
	o.t.Helper()
	return o.run(filepath.Join(o.bin, "sluice"), args...)
}

// bundle makes a bundle of files.
func (o *office) bundle(name string, files map[string]string) string {
	o.t.Helper()
	for path, text := range files {
		o.write("tree-"+name+"/"+path, text, modeInBundle(path))
	}
	out := o.at(name + ".tar.zst")
	o.sluice("bundle", o.at("tree-"+name), "-o", out)
	return out
}

func (o *office) update(args ...string) contract.Pointer {
	o.t.Helper()
	out := o.sluice(append([]string{"update", "-store", o.bucket, "-key", "key.key", "-yes", "-json"}, args...)...)
	return must[contract.Pointer](o.t)(contract.Spoken.DecodePointer([]byte(out)))
}

// opens starts the door, which is there as long as the test.
func (o *office) opens() {
	o.t.Helper()
	cert, key := o.authority.Write(o.dir, "door", o.authority.Pair(doorAddress))
	o.write("ca.crt", string(o.authority.PEM), 0o644)
	o.wires = wire(o.t, "box door")
	o.wires.runs("door", nil, filepath.Join(o.bin, "sluice-door"), "-store", o.bucket, "-listen", doorAddress+":8443",
		"-cert", cert, "-tls-key", key)
	o.wires.awaitPort("box", "door", "8443")
}

// awaitPort waits until one machine can connect to another.
func (w *wiring) awaitPort(from, to, port string) {
	w.t.Helper()
	ctx := w.t.Context()
	must[struct{}](w.t)(struct{}{}, Until(ctx, to+" to listen", RollTime, func() (bool, error) {
		c, err := w.dials(from, to)(ctx, "tcp", to+":"+port)
		if err != nil {
			return false, err
		}
		return true, c.Close()
	}))
}

// publish makes a vendor's release of one component, which a real minisign signs with vendor.key.
func (o *office) publish(component, version string, files map[string]string) {
	o.t.Helper()
	data := must[[]byte](o.t)(os.ReadFile(o.bundle(version, files)))
	asset, tag := fmt.Sprintf("%s_%s_%s.tar.zst", component, version, contract.Here()), "releases/v"+version+"/"
	o.write(tag+asset, string(data), 0o644)
	o.write(tag+"SHA256SUMS", fmt.Sprintf("%x  %s\n", sha256.Sum256(data), asset), 0o644)
	o.run("minisign", "-S", "-s", "vendor.key", "-m", tag+"SHA256SUMS")
	o.write("releases/latest.txt", "v"+version+"\n", 0o644)
}

// box boots a box behind the door, with all that it needs to enroll, and returns how.
func (o *office) box(label string) (f *Fleet, enroll []string) {
	o.t.Helper()
	b := boot(o.t, o.t.Name()+"-"+label, o.wires.path("box"))
	o.token(b, label)
	for _, name := range []string{"deployment.json", "ca.crt"} {
		must[struct{}](o.t)(struct{}{}, b.Copy(o.at(name), Operator+"/"+name))
	}
	must[struct{}](o.t)(struct{}{}, b.Copy(filepath.Join(o.bin, "sluice"), Operator+"/sluice"))
	return &Fleet{Box: b, Store: o.url}, []string{Operator + "/sluice", "enroll", Operator + "/deployment.json", "-label",
		label, "-ca", Operator + "/ca.crt"}
}

// token brings a new token to a box.
func (o *office) token(b *Box, label string) {
	o.t.Helper()
	o.write("token", o.sluice("token", label, "-store", o.bucket), 0o600)
	must[struct{}](o.t)(struct{}{}, b.Copy(o.at("token"), Operator+"/token"))
}

// A box in a namespace of its own that can reach nothing but the door: enrolled by a
// token, rolled from a release that was ingested from a host of releases, which a
// real minisign has signed.
func TestBehindADoor(t *testing.T) {
	if _, err := exec.LookPath("minisign"); err != nil {
		t.Skip("minisign is not installed: `make test` installs it")
	}
	o := newOffice(t, "quick=stable")
	ctx := t.Context()

	// The vendor.
	o.run("minisign", "-G", "-W", "-p", "vendor.pub", "-s", "vendor.key")
	// Each release loads its rules when it starts, as a firewall does: one of them cuts the box off.
	const rules = "Type=exec\nExecStartPre=-/sbin/ip route %s prohibit " + doorAddress + "/32\n"
	release := func(version string) {
		t.Helper()
		does, within := "del", "5m"
		if strings.HasSuffix(version, "-cut") {
			does, within = "add", "5s"
		}
		files := sleeper("quick", version, "1s")
		for path, text := range files {
			text = strings.Replace(text, "Type=exec\n", fmt.Sprintf(rules, does), 1)
			files[path] = strings.Replace(text, `"gate": {`, `"gate": {"probes": [{"store": "`+within+`"}], `, 1)
		}
		o.publish("quick", version, files)
	}
	release("1")
	releases := httptest.NewServer(http.FileServer(http.Dir(o.at("releases"))))
	defer releases.Close()
	fromVendor := []string{"quick", "-releases", releases.URL, "-vendor-key", "vendor.pub"}
	p := o.update(fromVendor...)
	if p.Payload.Current.Source != "release:v1" {
		t.Errorf("%+v", p.Payload.Current)
	}

	o.opens()
	f, enroll := o.box("box-1")
	if out, err := f.Exec(ctx, enroll...); lacks(err, []string{"exit status 78", " 401 "}) != nil {
		t.Errorf("without a token: %v: %s", err, out)
	}
	enroll = append(enroll, "-token-file", Operator+"/token")
	must[string](t)(f.Exec(ctx, enroll...))
	if st, err := os.Stat(filepath.Join(f.Root, "etc/sluice/identity/token")); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("the token is kept as %v, %v", st, err)
	}
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
	release("2")
	must[contract.Result](t)(f.Ended(ctx, o.update(fromVendor...), outcome.Applied))
	if f.running("quick") != "2" {
		t.Errorf("runs %s", f.running("quick"))
	}
	// What it says is heard, and it reaches nothing else.
	s := must[store.Store](t)(store.Open(o.bucket))
	must[struct{}](t)(struct{}{}, Until(ctx, "the heartbeat to say so", RollTime, func() (bool, error) {
		o, err := s.Get(ctx, contract.StatusKey("box-1"), contract.MaxReport, "")
		if store.IsNotExist(err) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		beat, err := signed.Heartbeat(o.Data)
		return beat.Components["quick"].Running == "2", err
	}))
	if out := o.sluice("status", "-store", o.bucket, "-check"); !strings.Contains(out, "current") {
		t.Error(out)
	}
	// A release that cuts the box off from the door takes itself back, and the operator hears of it.
	release("2-cut")
	r := must[contract.Result](t)(f.Ended(ctx, o.update(fromVendor...), outcome.RolledBack))
	if r.Reason.Code() != reason.Gate || f.running("quick") != "2" { // without it the box hears its store again
		t.Errorf("it runs %s: %+v", f.running("quick"), r)
	}
	must[struct{}](t)(struct{}{}, Until(ctx, "the operator to hear why", RollTime, func() (bool, error) {
		out := o.sluice("status", "-store", o.bucket)
		return strings.Contains(out, "rolled-back") && strings.Contains(out, "store was unreachable"), nil
	}))
	if routes := must[string](t)(f.Exec(ctx, "cat", "/proc/net/route")); strings.Count(routes, "\n") != 2 {
		t.Errorf("it has other ways out: %s", routes)
	}
	// A token that counts no more lets nobody in, and nothing of what runs is touched.
	o.sluice("token", "box-1", "-deny", "-store", o.bucket)
	// a request that waits for the bell is not cut off
	must[string](t)(f.Exec(ctx, "systemctl", "restart", "sluice-fetch.service"))
	must[struct{}](t)(struct{}{}, Until(ctx, "fetch to be turned away", RollTime, func() (bool, error) {
		out, err := f.Exec(ctx, "systemctl", "show", "-p", "StatusText", "sluice-fetch.service")
		return strings.Contains(out, "401"), err
	}))
	release("3") // only now: until the door has read the denial, the box could still begin to roll
	o.update(fromVendor...)
	o.token(f.Box, "box-1")
	began := time.Now()
	must[string](t)(f.Exec(ctx, enroll...))
	must[struct{}](t)(struct{}{}, Until(ctx, "the third release", RollTime, func() (bool, error) {
		return f.running("quick") == "3", nil
	}))
	t.Logf("rolled %s after it was let in again", time.Since(began).Round(time.Second))
}
