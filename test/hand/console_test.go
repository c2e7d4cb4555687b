package hand

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"sluice/internal/contract"
	"sluice/test/suite"
)

// A desk is a console with people at it, who have neither the key nor the store.
type desk struct {
	w    *world
	url  string
	ca   string
	args []string
	cmd  *exec.Cmd
	t    *testing.T // for as long as which it runs
}

func openDesk(w *world, flags ...string) *desk {
	w.t.Helper()
	address := suite.Address(w.t)
	authority := suite.NewAuthority(w.t)
	cert, key := authority.Write(w.dir, "console", authority.Pair("127.0.0.1"))
	d := &desk{w: w, t: w.t, url: "https://" + address, ca: filepath.Join(w.dir, "console-ca.crt"), args: []string{
		"-listen", address, "-cert", cert, "-tls-key", key, "-folder", filepath.Join(w.dir, "uploads"),
		"-max-upload", "1000000", "-health", ""}}
	d.args = append(d.args, flags...)
	w.must(os.WriteFile(d.ca, authority.PEM, 0o600))
	d.start()
	return d
}

func (d *desk) start() {
	d.t.Helper()
	d.cmd = command(d.t, homes(d.t), "sluice-console", d.args...)
	d.cmd.Env = append(d.cmd.Env, "XDG_CACHE_HOME="+filepath.Join(d.w.dir, "cache"))
	said := &strings.Builder{}
	d.cmd.Stdout, d.cmd.Stderr = said, said
	d.w.must(d.cmd.Start())
	d.t.Cleanup(func() {
		_ = d.cmd.Process.Signal(os.Interrupt)
		_ = d.cmd.Wait()
		if d.t.Failed() {
			d.t.Log(said.String())
		}
	})
	d.w.await("the console to open", func() bool {
		c, err := net.Dial("tcp", strings.TrimPrefix(d.url, "https://"))
		if err == nil {
			c.Close()
		}
		return err == nil
	})
}

// token lets somebody in at the console.
func (w *world) token(name string, args ...string) string {
	w.t.Helper()
	args = append([]string{"token", name, "-deployment", w.name}, args...)
	out, err := command(w.t, homes(w.t), "sluice", args...).Output()
	w.must(err)
	return strings.TrimSpace(string(out))
}

// joins gives somebody a token, and returns his home.
func (d *desk) joins(name string, args ...string) string {
	d.w.t.Helper()
	home, file := filepath.Join(d.w.dir, "home-"+name), filepath.Join(d.w.dir, name+".token")
	d.w.must(os.WriteFile(file, []byte(d.w.token(name, args...)), 0o600))
	if status, out := runAt(d.w.t, home, "sluice", "join", d.url+"/"+d.w.name, "-token-file", file, "-ca",
		d.ca); status != 0 {
		d.w.t.Fatal(out)
	}
	return home
}

// Whoever holds nothing works through a console as if he held all, as far as he may.
func TestConsole(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	d := openDesk(w)
	ann, ci := d.joins("ann", "-role", "owner"), d.joins("ci", "-role", "build", "-only", "edge@canary")
	eve := d.joins("eve", "-role", "viewer")
	two := w.bundle("2", script("2"))

	// The same text, question and exit status.
	_, here := run(t, "sluice", "history", "-json", "-deployment", w.name)
	if status, out := runAt(t, ann, "sluice", "history", "-json"); status != 0 || out != here {
		t.Errorf("exit status %d: %s\nand not\n%s", status, out, here)
	}
	if status, out := runAt(t, ann, "sluice", "history", "-deployment", "all"); status != 0 ||
		!strings.Contains(out, " "+w.name+":") {
		t.Errorf("all deployments: exit status %d: %s", status, out)
	}
	p := terminal(t, ann, "sluice", "update", "-file", two)
	if !p.reads("[y/N]") {
		t.Fatal(p.ends())
	}
	p.types("y\r")
	if status, out := p.ends(); status != 0 || w.promoted() != "2" {
		t.Errorf("exit status %d: %s", status, out)
	}
	if out := w.ok("sluice", "history", "edge", "-deployment", w.name); !strings.Contains(out, " ann\n") {
		t.Errorf("the history does not have her name: %s", out)
	}
	if status, out := runAt(t, ann, "sluice", "update", "-file", filepath.Join(w.dir, "none")); status == 0 ||
		!strings.Contains(out, "none") {
		t.Errorf("exit status %d: %s", status, out)
	}

	for name, c := range map[string]struct {
		home   string
		args   string
		status int
	}{
		"a viewer looks":                  {eve, "status", 0},
		"a viewer promotes":               {eve, "update -file " + two + " -yes", 77},
		"an upload that would be refused": {ann, "update -file " + w.dir + "/none -key x", 77},
		"what is no bundle":               {ann, "update -file " + w.own() + ".key", 2},
		"an owner forgets herself":        {ann, "forget ann -yes", 1},
		"an owner forgets somebody":       {ann, "forget eve", 2},
		"a viewer rolls back":             {eve, "rollback edge -yes", 77},
		"a build server does its work":    {ci, "update edge -file " + two + " -channel canary -yes", 0},
		"a build server on another":       {ci, "update edge -file " + two + " -yes", 77},
		"a build server without a name":   {ci, "update -file " + two + " -channel canary -yes", 0},
		"a build server for another":      {ci, "update -file " + w.dir + "/sluice.tar.zst -channel canary -yes", 78},
		"a build server rolls back":       {ci, "rollback edge -channel canary -yes", 77},
		"an owner brings his own key":     {ann, "rollback edge -key " + w.own() + ".key -yes", 77},
		"an owner runs a command":         {ann, "status -watch -exec id", 77},
		"an owner changes who is trusted": {ann, "trust threshold 2 -family trust", 2},
		"a mistake":                       {ann, "rollback egde -yes", 2},
		"a viewer lets somebody else in":  {eve, "token bob -role owner", 77},
	} {
		t.Run(name, func(t *testing.T) {
			// Through a console, the two outputs come in any order.
			status, said, stderr := runApart(t, c.home, strings.Fields(c.args)...)
			if status != c.status {
				t.Errorf("exit status %d: %s%s", status, said, stderr)
			}
			if status != 0 {
				said = stderr
			}
			tells(t, lastLine(said))
		})
	}
	if status, out := runAt(t, ann, "sluice", "token", "bob", "-role", "viewer"); status != 0 ||
		!strings.Contains(out, "join "+d.url+"/"+w.name) {
		t.Errorf("an owner lets somebody else in: exit status %d: %s", status, out)
	}

	// A bundle for a platform that no box has is a matter for the command, as on the console itself.
	w.report(contract.Heartbeat{Label: "box-1", Components: map[contract.Component]contract.ComponentStatus{
		"edge": {Channel: "stable", Running: "2"}}})
	foreign, _, _ := w.pack("3", func(m *contract.Manifest, _ *[]entry) { m.Platform = other })
	file := filepath.Join(w.dir, "foreign.tar.zst")
	w.must(os.WriteFile(file, foreign, 0o600))
	_, here = run(t, "sluice", "update", "-plan", "-file", file, "-deployment", w.name)
	if _, out := runAt(t, ann, "sluice", "update", "-plan", "-file", file); out != here {
		t.Errorf("%s\nand not\n%s", out, here)
	}
	tells(t, here)

	w.report(contract.Heartbeat{Label: "eve"}) // a box can have the name of a person
	var forgotten struct{ Box, User bool }
	status, _ := w.decode(&forgotten, "forget", "eve", "-deployment", w.name, "-yes", "-json")
	if status != 0 || !forgotten.Box || !forgotten.User {
		t.Errorf("exit status %d, forgotten: %+v", status, forgotten)
	}
	status, out := runAt(t, eve, "sluice", "status")
	if status != 1 {
		t.Errorf("exit status %d: %s", status, out)
	}
	tells(t, out)
}

// Whoever joins has his token, and an address that he may have mistyped, or copied from his browser. Another deployment
// that this machine knows stays what it is.
func TestJoinConsole(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	d := openDesk(w)
	home := d.joins("ann", "-role", "owner")
	file := filepath.Join(w.dir, "ann.token")
	address, other := strings.TrimPrefix(d.url, "https://"), strings.Replace(d.url, "127.0.0.1", "localhost", 1)
	for name, c := range map[string]struct {
		home, args string
		joins      bool
	}{
		"without https":             {"new", address + "/" + w.name, false},
		"with http":                 {"new", "http://" + address, false},
		"without a port":            {"new", "https://127.0.0.1/" + w.name, false},
		"without the authority":     {"new", d.url + "/" + w.name, false},
		"with a wrong name":         {"new", d.url + "/defualt -ca " + d.ca, false},
		"with a page's address":     {"page", d.url + "/" + w.name + "/history?of=edge -ca " + d.ca, true},
		"with no token":             {"new", d.url + " -token-file /dev/null", false},
		"with nothing piped in":     {"new", d.url + " -token-file=", false},
		"a second one of this name": {home, other + "/" + w.name, false},
		"a file of this name":       {home, filepath.Join(w.dir, "deployment.json") + " -deployment " + w.name, false},
		"again, with a new token":   {home, d.url + "/" + w.name + " -ca " + d.ca, true},
	} {
		t.Run(name, func(t *testing.T) {
			at := c.home
			if !filepath.IsAbs(at) {
				at = filepath.Join(w.dir, at)
			}
			args := append([]string{"join", "-token-file", file}, strings.Fields(c.args)...)
			status, out := runAt(t, at, "sluice", args...)
			if (status == 0) != c.joins {
				t.Errorf("exit status %d: %s", status, out)
			}
			tells(t, out)
		})
	}
	if status, out := runAt(t, home, "sluice", "status"); status != 0 {
		t.Errorf("she can't work any more: %s", out)
	}
}

// kill kills the console and what it runs, as a power cut does, or the service manager after a console that died.
func (d *desk) kill() {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", d.cmd.Process.Pid))
	var children []string
	for _, f := range files {
		text, _ := os.ReadFile(f)
		children = append(children, strings.Fields(string(text))...)
	}
	_ = d.cmd.Process.Kill()
	for _, child := range children {
		if pid, err := strconv.Atoi(child); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	_ = d.cmd.Wait()
}

// The console is killed at each step of an update, and started again. The command says that to run it again is safe,
// and so it is: the history has one entry, the store has whole bundles, and boxes are told.
func TestConsoleIsKilled(t *testing.T) {
	t.Parallel()
	buckets := t.TempDir()
	m := newMallory(t, serveS3(t, buckets))
	w := &world{t: t, dir: t.TempDir(), bucket: filepath.Join(buckets, "bucket")}
	w.must(os.Mkdir(w.bucket, 0o755))
	w.deploy(s3URL("bucket", strings.TrimPrefix(m.URL, "http://")))
	v := newVendor(w)
	settings, err := os.OpenFile(filepath.Join(homes(t), "sluice", w.name, "settings"), os.O_APPEND|os.O_WRONLY, 0)
	w.must(err)
	_, err = fmt.Fprintf(settings, "SLUICE_RELEASES=%q\nSLUICE_VENDOR_KEY=%q\n", v.URL, filepath.Join(w.dir, "vendor.pub"))
	w.must(errors.Join(err, settings.Close()))
	d := openDesk(w)
	ann := d.joins("ann", "-role", "owner")
	put := func(part string) func(string) bool {
		return func(request string) bool {
			return strings.HasPrefix(request, "PUT ") && strings.Contains(request, part)
		}
	}
	for i, c := range []struct {
		name    string
		at      func(request string) bool
		arrives bool // the request at which it dies
	}{
		{"before it fetches the sums", func(r string) bool { return strings.HasSuffix(r, "SHA256SUMS") }, false},
		{"while it fetches the bundle", func(r string) bool { return strings.HasSuffix(r, ".zst") && r[0] == '/' }, false},
		{"before it mirrors", put("/bootstrap/"), false},
		{"after it has mirrored", put("/bootstrap/"), true},
		{"before it promotes", put(pointerKey), false},
		{"after it has promoted", put(pointerKey), true},
		{"before it rings", put(contract.SerialKey), false},
	} {
		w.row(c.name, func(t *testing.T) {
			version := fmt.Sprint(i + 1)
			v.release(version, contract.Here())
			var struck atomic.Bool
			killed := make(chan struct{})
			dies := sync.OnceFunc(func() { struck.Store(true); d.kill(); close(killed) })
			v.mu.Lock()
			v.told = func(path string) {
				if c.at(path) {
					dies()
				}
			}
			v.mu.Unlock()
			m.answers(func(rw http.ResponseWriter, r *http.Request) bool {
				if !c.at(r.Method + " " + r.URL.Path) {
					return false
				}
				if c.arrives {
					m.Through.ServeHTTP(httptest.NewRecorder(), r)
				}
				dies()
				suite.CutOff(rw)
				return true
			})
			var status int
			var out string
			ended := make(chan struct{})
			go func() { defer close(ended); status, out = runAt(t, ann, "sluice", "update", "edge", "-yes") }()
			select {
			case <-killed:
			case <-ended:
				if !struck.Load() {
					t.Fatalf("it was not killed: exit status %d: %s", status, out)
				}
				<-killed // the command ends at once if the console had not answered its order yet
			}
			m.answers(nil)
			v.mu.Lock()
			v.told = nil
			v.mu.Unlock()
			bell := string(w.raw(contract.SerialKey))
			d.start()
			<-ended
			if status != 1 || strings.Contains(out, "rollback") {
				t.Errorf("exit status %d: %s", status, out)
			}
			tells(t, afterLast(out, ". ")) // how it hears of the end depends on timing
			if status, out := runAt(t, ann, "sluice", "update", "edge", "-yes"); status != 0 {
				t.Errorf("again: exit status %d: %s", status, out)
			}
			p, err := contract.Spoken.DecodePointer(mustPayload(w, w.raw(pointerKey)))
			w.must(err)
			all, entries := append([]contract.Release{p.Payload.Current}, p.Payload.History...), 0
			for _, r := range all {
				if string(r.Version) == version {
					entries++
				}
			}
			if entries != 1 || string(p.Payload.Current.Version) != version || len(all) != i+1 {
				t.Errorf("%d entries of %s in %d, current is %s", entries, version, len(all), p.Payload.Current.Version)
			}
			if string(w.raw(contract.SerialKey)) == bell {
				t.Error("nobody has told the boxes")
			}
			a := w.current()
			o, err := w.store.Get(t.Context(), a.Key, a.Size, "")
			if err != nil || contract.Sum(o.Data) != a.SHA256 {
				t.Errorf("the bundle is not whole: %v", err)
			}
			keys, err := w.store.List(t.Context(), "bootstrap/edge/")
			if err != nil || len(keys) != i+1 {
				t.Errorf("the store has %q, %v", keys, err)
			}
		})
	}
}
