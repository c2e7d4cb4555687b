package box

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/creack/pty"

	"sluice/internal/contract"
)

// Machines of a customer, and of his vendor.
const (
	atConsole = "console.example.com"
	atBucket  = "s3.example.com"
	atDoor    = "door.example.com"
	atVendor  = "releases.example.com"
	atLaptop  = "laptop"
	atShop    = "shop-1"
)

// The guide to the console, typed as it stands: from an empty server to a first promote by somebody who holds neither
// key nor credentials. Then a box behind a door is updated and rolled back from there, by command and in a browser,
// also to what a vendor publishes.
func TestConsoleGuide(t *testing.T) {
	gateway, web := os.Getenv("VERSITYGW"), os.Getenv("NGINX")
	if _, err := exec.LookPath("minisign"); err != nil || gateway == "" || web == "" {
		t.Skip("needs minisign, VERSITYGW and NGINX: `make test` has them")
	}
	o := emptyOffice(t)
	w := wire(t, atLaptop+" "+atConsole, atConsole+" "+atBucket, atConsole+" "+atVendor, atDoor+" "+atBucket,
		atShop+" "+atDoor)
	o.write("ca.crt", string(o.authority.PEM), 0o644)
	certificate := func(name string) (cert, key string) {
		return o.authority.Write(o.dir, name, o.authority.Pair(name))
	}

	cert, key := certificate(atBucket)
	o.write("s3/fleet/.keep", "", 0o644)
	w.runs(atBucket, nil, gateway, "--access", "operator", "--secret", "operator-secret", "--port", ":443", "--cert", cert,
		"--key", key, "--quiet", "--region", "eu-1", "posix", o.at("s3"))
	w.awaitPort(atDoor, atBucket, "443")
	cert, key = certificate(atDoor)
	w.runs(atDoor, []string{"AWS_ACCESS_KEY_ID=operator", "AWS_SECRET_ACCESS_KEY=operator-secret",
		"SSL_CERT_FILE=" + o.at("ca.crt")}, filepath.Join(o.bin, "sluice-door"), "-store",
		"s3://fleet?endpoint=https://s3.example.com&region=eu-1", "-cert", cert, "-tls-key", key)
	w.awaitPort(atShop, atDoor, "8443")
	wanted := o.vendor(w)

	machine := func(name string, system System) *Box {
		b := bootWith(t, t.Name()+"-"+name, Options{NetNS: w.path(name), System: system})
		known := must[[]byte](t)(os.ReadFile("/etc/ssl/certs/ca-certificates.crt"))
		must[bool](t)(true, b.Write("/etc/ssl/certs/ca-certificates.crt", string(known)+string(o.authority.PEM), 0o644))
		must[bool](t)(true, b.Write("/etc/hosts", w.hosts(), 0o644))
		must[bool](t)(true, b.Write("/etc/apt/apt.conf.d/yes", "APT::Get::Assume-Yes \"true\";\n", 0o644))
		// The root of a container lets no package start a service.
		must[bool](t)(true, b.Write("/usr/sbin/policy-rc.d", "#!/bin/sh\n", 0o755))
		return b
	}
	server, laptop, shop := machine(atConsole, Stock), machine(atLaptop, Minimal), machine(atShop, Minimal)

	guide := string(must[[]byte](t)(os.ReadFile("../../docs/console.md")))
	blocks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(guide, -1)
	for i, b := range blocks {
		blocks[i] = regexp.MustCompile(`(?m)^    `).ReplaceAllString(b, "")
	}
	byHand := regexp.MustCompile("`(systemd-run .*) trust …`").FindStringSubmatch(guide)
	if len(blocks) != 8 || byHand == nil {
		t.Fatalf("the guide has other commands: %q", blocks)
	}
	copyPackage(t, server, "sluice")
	copyPackage(t, server, "sluice-console")
	copyPackage(t, laptop, "sluice")
	cert, key = certificate(atConsole)
	began := time.Now()
	typed(t, server, blocks[0])
	typed(t, server, "install -D -o sluice-console -m 600 /dev/stdin /var/lib/sluice-console/.aws/credentials <<'END'\n"+
		"[default]\naws_access_key_id = operator\naws_secret_access_key = operator-secret\nEND\n")
	token := regexp.MustCompile(`(?m)^[A-Za-z0-9_-]{43}$`).FindString(typed(t, server, blocks[1]))
	must[bool](t)(true, server.Copy(cert, "/etc/sluice-console/console.crt"))
	must[bool](t)(true, server.Copy(key, "/etc/sluice-console/console.key"))
	typed(t, server, blocks[2])
	archives, _ := filepath.Glob(filepath.Join(web, "*.deb"))
	for _, file := range archives { // no mirror of Debian can be reached
		must[bool](t)(true, server.Copy(file, "/var/cache/apt/archives/"+filepath.Base(file)))
	}
	typed(t, server, blocks[3])
	typed(t, laptop, "apt install ./sluice_*.deb")
	if out := asked(t, laptop, blocks[4], "Your token", token); !strings.Contains(out, " owner") {
		t.Fatal(out)
	}
	release := func(version string) map[string]string {
		files := sleeper("hello", version, "1s")
		noise := make([]byte, 2<<20) // more than nginx takes if nobody tells it
		_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
		files["share/noise"] = string(noise)
		return files
	}
	must[bool](t)(true, laptop.Copy(o.bundle("1", release("1")), "/root/hello.tar.zst"))
	out := asked(t, laptop, blocks[5], "[y/N]", "y")
	if !strings.Contains(typed(t, laptop, "sluice history hello -json"), `"to": "1"`) {
		t.Fatal(out)
	}
	t.Logf("SHOW the console's guide: from an empty server to a first promote in %s", time.Since(began).Round(time.Second))

	// From now on the signing key is encrypted.
	typed(t, server, blocks[7])
	typed(t, server, byHand[1]+" refresh hello -expires 30d")

	// A box behind the door. Nobody reaches what is not for him.
	typed(t, server, "runuser - sluice-console -s /bin/sh -c 'sluice init -box-store https://door.example.com:8443'")
	const home = "/var/lib/sluice-console/.config/sluice/default/"
	must[bool](t)(true, shop.Copy(filepath.Join(server.Root, home, "deployment.json"), "/root/deployment.json"))
	must[bool](t)(true, shop.Write("/root/token", typed(t, laptop, "sluice token shop-1"), 0o600))
	must[bool](t)(true, shop.Copy(filepath.Join(o.bin, "sluice"), "/root/sluice"))
	typed(t, shop, "./sluice enroll deployment.json -label shop-1 -token-file token")
	for from, b := range map[string]*Box{atLaptop: laptop, atShop: shop, atConsole: server} {
		for to, port := range map[string]string{atConsole: "443", atBucket: "443", atDoor: "8443", atVendor: "443"} {
			_, err := b.Exec(t.Context(), "curl", "-sS", "-o", "/dev/null", "-H", "X-Real-IP: 192.0.2.66",
				"https://"+to+":"+port+"/")
			may := from == atLaptop && to == atConsole || from == atShop && to == atDoor || from == atConsole && to != atDoor
			if may != (err == nil) {
				t.Errorf("%s reaches %s: %t, %v", from, to, !may, err)
			}
		}
	}

	// By command.
	f := &Fleet{Box: shop}
	runs := func(version string) {
		t.Helper()
		must[struct{}](t)(struct{}{}, Until(t.Context(), "the box to run "+version, RollTime, func() (bool, error) {
			return f.running("hello") == version && !f.State("hello").Open(), errors.New("it runs " + f.running("hello"))
		}))
	}
	runs("1")
	must[bool](t)(true, laptop.Copy(o.bundle("2", release("2")), "/root/2.tar.zst"))
	if out := typed(t, laptop, "sluice update -file 2.tar.zst -yes -wait"); f.running("hello") != "2" {
		t.Errorf("it runs %s: %s", f.running("hello"), out)
	}
	typed(t, laptop, "sluice rollback hello -yes")
	runs("1")
	// The console itself says what is too large, and not the proxy.
	typed(t, laptop, "truncate -s 200M large")
	if out, err := laptop.Exec(t.Context(), "env", "HOME=/root", "sluice", "update", "-file", "/root/large",
		"-yes"); err == nil || !strings.Contains(err.Error(), "-max-upload") {
		t.Errorf("200 MiB: %v: %s", err, out)
	}

	// What a vendor publishes, in a browser.
	must[bool](t)(true, server.Copy(o.at("vendor.pub"), home+"vendor.pub"))
	typed(t, server, blocks[6])
	o.publish("hello", "3", release("3"))
	p := newFormClient(t, &http.Transport{DialContext: w.dials(atLaptop, atConsole),
		TLSClientConfig: &tls.Config{RootCAs: o.authority.Pool}})
	p.opens("https://" + atConsole + "/default/")
	p.sends("token", token)
	for _, c := range []struct{ line, version string }{{"update", "3"}, {"rollback hello", "1"}} {
		p.opens("https://" + atConsole + "/default/run")
		p.sends("line", c.line)
		p.shows("[y/N]")
		p.sends("say", "y")
		p.shows("Done.")
		runs(c.version)
	}
	if out := typed(t, laptop, "sluice history hello"); strings.Count(out, "  ann") != 5 {
		t.Errorf("the history does not have her name at each promote: %s", out)
	}
	asset := fmt.Sprintf("/hello/v3/hello_3_%s.tar.zst", contract.Here())
	if got, want := wanted(), map[string]int{"/hello/latest.txt": 1, "/hello/v3/SHA256SUMS": 1,
		"/hello/v3/SHA256SUMS.minisig": 1, asset: 1}; !maps.Equal(got, want) {
		t.Errorf("the vendor was asked for %v, and not for %v", got, want)
	}
	logs := must[string](t)(server.Exec(t.Context(), "journalctl", "--no-pager", "-q", "-u", "sluice-console"))
	if !strings.Contains(logs, w.addresses[atLaptop]) || strings.Contains(logs, "192.0.2.66") {
		t.Errorf("the console's log does not say from where somebody asked: %s", logs)
	}
}

// vendor opens the host of a vendor's releases. wanted returns how often each file was asked for.
func (o *office) vendor(w *wiring) (wanted func() map[string]int) {
	o.t.Helper()
	o.run("minisign", "-G", "-W", "-p", "vendor.pub", "-s", "vendor.key")
	var mu sync.Mutex
	asked := map[string]int{}
	files := http.StripPrefix("/hello", http.FileServer(http.Dir(o.at("releases"))))
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/" { // which only a test of the wiring asks for
			mu.Lock()
			asked[r.URL.Path]++
			mu.Unlock()
		}
		files.ServeHTTP(w, r)
	})}
	cert, key := o.authority.Write(o.dir, atVendor, o.authority.Pair(atVendor))
	l := w.listens(atVendor, "443")
	go func() { _ = server.ServeTLS(l, cert, key) }()
	o.t.Cleanup(func() { _ = server.Close() })
	return func() map[string]int {
		mu.Lock()
		defer mu.Unlock()
		return asked
	}
}

// typed types lines at a box, as root and in its home, and returns what they print.
func typed(t *testing.T, b *Box, lines string) string {
	t.Helper()
	c := b.Command(t.Context(), "env", "HOME=/root", "bash", "-e")
	c.Stdin = strings.NewReader("cd\n" + lines + "\n")
	var errs strings.Builder
	c.Stderr = &errs
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s%s", lines, err, out, errs.String())
	}
	return string(out)
}

// asked runs a command at a terminal of a box, and answers its question.
func asked(t *testing.T, b *Box, command, question, answer string) string {
	t.Helper()
	c := b.Command(t.Context(), "env", "HOME=/root", "TERM=xterm", "bash", "-ec", "cd\n"+command)
	terminal := must[*os.File](t)(pty.Start(c))
	defer terminal.Close()
	var seen strings.Builder
	buf := make([]byte, 4096)
	for answered := false; ; {
		n, err := terminal.Read(buf)
		seen.Write(buf[:n])
		if err != nil { // nobody has it open any more
			break
		}
		if !answered && strings.Contains(seen.String(), question) {
			answered = true
			must[int](t)(fmt.Fprintf(terminal, "%s\r", answer))
		}
	}
	if err := c.Wait(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, seen.String())
	}
	return seen.String()
}
