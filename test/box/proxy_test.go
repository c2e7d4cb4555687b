package box

import (
	"encoding/base64"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/test/golden"
	"sluice/test/released"
	"sluice/test/sample"
	"sluice/test/tinyproxy"
)

// A proxiedSite is an operator, a door, an S3 server and a box. Each has one cable, which leads to a proxy.
type proxiedSite struct {
	*office
	proxy   *tinyproxy.Proxy
	env     []string // of the operator and of the door
	machine *Fleet
}

const proxiedS3 = "s3://fleet?endpoint=https://" + atBucket + "&region=eu-1"

func newProxiedSite(t *testing.T) *proxiedSite {
	gateway := os.Getenv("VERSITYGW")
	if gateway == "" {
		t.Skip("VERSITYGW does not name the S3 server: `make test` builds it")
	}
	s := &proxiedSite{office: emptyOffice(t)}
	s.wires = wire(t, "proxy box", "proxy operator", "proxy "+atDoor, "proxy "+atBucket)
	s.proxy = tinyproxy.New(t, s.wires.addresses["proxy"]+":3128")
	s.wires.runs("proxy", nil, s.proxy.Command...)
	s.write("ca.crt", string(s.authority.PEM), 0o644)
	s.env = []string{"HTTPS_PROXY=" + s.proxy.URL(tinyproxy.Password), "NO_PROXY=", "no_proxy=",
		"SSL_CERT_FILE=" + s.at("ca.crt"), "AWS_ACCESS_KEY_ID=operator", "AWS_SECRET_ACCESS_KEY=operator-secret"}

	cert, key := s.authority.Write(s.dir, "s3", s.authority.Pair(atBucket))
	s.write("s3/fleet/.keep", "", 0o644)
	s.wires.runs(atBucket, nil, gateway, "--access", "operator", "--secret", "operator-secret", "--port", ":443", "--cert",
		cert, "--key", key, "--quiet", "--region", "eu-1", "posix", s.at("s3"))
	s.waitFor("operator", "proxy", "3128")
	s.waitFor("proxy", atBucket, "443")
	s.operate("init", "-store", proxiedS3, "-components", "quick=stable", "-o", "s3.json")
	s.operate("init", "-box-store", "https://"+atDoor+":8443", "-o", "door.json")
	s.promote(builtBundle(t))
	s.write("token", s.operate("token", "by-door"), 0o600)
	s.write("credentials", "[default]\naws_access_key_id=operator\naws_secret_access_key=operator-secret\n", 0o600)

	cert, key = s.authority.Write(s.dir, "door", s.authority.Pair(atDoor))
	s.wires.runs(atDoor, s.env, filepath.Join(s.bin, "sluice-door"), "-store", proxiedS3, "-poll", "1s", "-cert", cert,
		"-tls-key", key)
	s.waitFor("proxy", atDoor, "8443")

	s.machine = &Fleet{Box: boot(t, t.Name(), s.wires.path("box"))}
	for _, file := range []string{s.at("s3.json"), s.at("door.json"), s.at("token"), s.at("credentials"),
		filepath.Join(s.bin, "sluice")} {
		must[bool](t)(true, s.machine.Copy(file, filepath.Join(Operator, filepath.Base(file))))
	}
	must[bool](t)(true, s.machine.Copy(s.at("ca.crt"), "/etc/ssl/certs/ca-certificates.crt"))
	return s
}

// waitFor waits until a server listens.
func (s *proxiedSite) waitFor(from, to, port string) {
	s.t.Helper()
	must[bool](s.t)(true, Until(s.t.Context(), to+" to listen", BootTime, func() (bool, error) {
		conn, err := s.wires.dials(from, to)(s.t.Context(), "tcp", net.JoinHostPort(to, port))
		return err == nil && conn.Close() == nil, err
	}))
}

// operate runs the operator's command.
func (s *proxiedSite) operate(args ...string) string {
	s.t.Helper()
	return s.run("env", slices.Concat(s.env, []string{"ip", "netns", "exec", s.wires.space("operator"),
		filepath.Join(s.bin, "sluice")}, args)...)
}

// enroll runs the command on the box, with no other variables than these.
func (s *proxiedSite) enroll(env []string, args ...string) (output string, status int) {
	s.t.Helper()
	c := s.machine.Command(s.t.Context(), append([]string{Operator + "/sluice", "enroll"}, args...)...)
	c.Env = append(env, "PATH="+os.Getenv("PATH"))
	out, err := c.CombinedOutput()
	if err != nil && !errors.As(err, new(*exec.ExitError)) {
		s.t.Fatal(err)
	}
	s.expectNoPassword("what enroll prints", string(out))
	return string(out), c.ProcessState.ExitCode()
}

// roll promotes a version, and waits until the box runs it. Its gate needs the store, and a probe without a proxy.
func (s *proxiedSite) roll(version string) {
	s.t.Helper()
	files := sleeper("quick", version, "1ms")
	files["bin/probe"] = "#!/bin/sh\necho quick " + version + "\n! env | grep -i _proxy\n"
	files["manifest.json"] = strings.Replace(files["manifest.json"], `"gate": {`,
		`"version_command": ["bin/probe"], "gate": {"probes": [{"store": "1m"}, {"exec": ["bin/probe"]}], `, 1)
	must[contract.Result](s.t)(s.machine.Ended(s.t.Context(), s.promote(s.bundle(version, files)), outcome.Applied))
}

func (s *proxiedSite) promote(bundle string) contract.Pointer {
	s.t.Helper()
	out := s.operate("update", "-file", bundle, "-yes", "-json")
	return must[contract.Pointer](s.t)(contract.Spoken.DecodePointer([]byte(out)))
}

func (s *proxiedSite) expectNoPassword(what, text string) {
	s.t.Helper()
	basic := base64.StdEncoding.EncodeToString([]byte(tinyproxy.User + ":" + tinyproxy.Password))
	if strings.Contains(text, tinyproxy.Password) || strings.Contains(text, basic) {
		s.t.Errorf("%s has the proxy's password", what)
	}
}

// A box whose only way out is a proxy with a password enrols and rolls, by a door and by S3.
func TestBehindAProxy(t *testing.T) {
	s := newProxiedSite(t)
	ctx := t.Context()
	kept := filepath.Join(string(layout.Identity), store.ProxyFile)
	right := []string{"https_proxy=" + s.proxy.URL(tinyproxy.Password)}
	wrong := []string{"https_proxy=" + s.proxy.URL(tinyproxy.Password+"-typo")}
	byDoor := []string{Operator + "/door.json", "-label", "by-door", "-token-file", Operator + "/token"}
	byS3 := []string{Operator + "/s3.json", "-label", "by-s3", "-s3-credentials", Operator + "/credentials"}
	expect := func(status int, says string, env, args []string) (lastLine string) {
		t.Helper()
		out, got := s.enroll(env, args...)
		if got != status || !strings.Contains(out, says) {
			t.Fatalf("enroll ends with %d, want %d and %q:\n%s", got, status, says, out)
		}
		lines := strings.Split(strings.TrimSpace(out), "\n")
		return lines[len(lines)-1]
	}

	expect(outcome.ExitFailed, "sudo -E", []string{"SUDO_USER=owner"}, byDoor)
	expect(outcome.ExitConfig, "407 Proxy Authentication Required", []string{"https_proxy=" + s.proxy.Address}, byDoor)
	expect(outcome.ExitDone, "HTTPS_PROXY=http://"+s.proxy.Address, right, byDoor)
	s.roll("1")

	// Neither a wrong password nor a run without the variables takes the proxy from the box.
	said := expect(outcome.ExitConfig, s.proxy.Address, wrong, byDoor)
	refusal := regexp.MustCompile(`401 Unauthorized|407 Proxy Authentication Required`).FindString(said) // by version
	if refusal == "" {
		t.Fatalf("the proxy's answer is not told: %s", said)
	}
	golden.Wording(t, said, s.proxy.Address, "PROXY", refusal, "REFUSAL")
	expect(outcome.ExitDone, "NO_PROXY=", nil, byDoor)

	// The proxy's password changes.
	must[bool](t)(true, s.machine.Write(kept, wrong[0], 0o600))
	must[string](t)(s.machine.Exec(ctx, "systemctl", "restart", "sluice-fetch"))
	must[bool](t)(true, Until(ctx, "`sluice box` to name the proxy", RollTime, func() (bool, error) {
		out, err := s.machine.Sluice(ctx, "box")
		s.expectNoPassword("sluice box", out)
		return strings.Contains(out, refusal), err
	}))

	must[string](t)(s.machine.Sluice(ctx, "leave", "-yes"))
	if _, err := os.Stat(filepath.Join(s.machine.Root, kept)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after leave: %v", err)
	}
	expect(outcome.ExitDone, "NO_PROXY=", right, byS3)
	s.roll("2")

	if info, err := os.Stat(filepath.Join(s.machine.Root, kept)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the proxy is kept as %v, %v", info, err)
	}
	// grep exits with 2 if fetch removes its download meanwhile.
	holders, _ := s.machine.Exec(ctx, "grep", "-rslF", tinyproxy.Password, string(layout.Etc), string(layout.Opt),
		string(layout.Data), "/etc/systemd")
	if holders != kept+"\n" {
		t.Errorf("the password is in:\n%s", holders)
	}
	s.expectNoPassword("the journal, a unit or a process", must[string](t)(s.machine.Exec(ctx, "sh", "-c",
		"journalctl -o export && systemctl show 'sluice*' && ps axeww")))
	s.expectNoPassword("a heartbeat", s.operate("status", "-json"))

	if sample.Exhaustive() {
		s.goBackToRelease()
		s.roll("3")
	}
}

// goBackToRelease promotes a pipeline that knows no proxy. It can't pass its trial, so the box returns by itself.
func (s *proxiedSite) goBackToRelease() {
	t, ctx := s.t, s.t.Context()
	bundles := must[[]string](t)(filepath.Glob(released.SecondFormat.Tree(t).Bin("sluice_*.tar.zst")))
	pointer := s.promote(bundles[0])
	must[contract.Result](t)(s.machine.Ended(ctx, pointer, outcome.Applied))
	s.machine.ageTrial(t)
	must[bool](t)(true, s.machine.healTrial(t, "sluice-trial.service"))
	must[contract.Result](t)(s.machine.Ended(ctx, pointer, outcome.RolledBack))
}
