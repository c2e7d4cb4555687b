package box

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"sluice/test/browser"
	"sluice/test/suite"
)

// An owner runs real boxes from a real browser, and types no command but that which enrolls each of them.
func TestPagesWithRealBoxes(t *testing.T) {
	o := newOffice(t, "")
	chromium := browser.Start(t)
	o.opens()
	s := &story{office: o, home: o.opensConsole() + "/default/", boxes: map[string]*Fleet{}}
	token := strings.TrimSpace(o.sluice("token", "ann", "-role", "owner"))

	t.Log("with JavaScript, and by keyboard alone")
	s.tab = browser.Open(t, chromium, s.home, true, true)
	s.signsIn(token)
	s.addsBoxes("shop-1", "shop-2", "shop-3")
	s.installs()
	s.promotesInVain("1.1")
	s.tab.Inspect("real-rollout-stopped")
	s.rollsBack("1.1")
	s.setsSecret()

	t.Log("without JavaScript")
	s.tab = browser.Open(t, chromium, s.home, false, false)
	s.signsIn(token)
	s.addsBoxes("shop-4")
	s.allRun(goodVersion)
	s.promotesInVain("1.2")
	s.rollsBack("1.2")
	s.setsSecret()
	s.goesTo("Values")
	s.tab.Inspect("real-values")
}

// opensConsole starts a console on loopback, which is there as long as the test, and returns its address.
func (o *office) opensConsole() string {
	o.t.Helper()
	address := suite.Address(o.t)
	cert, key := o.authority.Write(o.dir, "console", o.authority.Pair("127.0.0.1"))
	c := o.command(filepath.Join(o.bin, "sluice-console"), "-listen", address, "-health", "", "-cert", cert,
		"-tls-key", key, "-folder", o.at("uploads"))
	c.Cancel = nil // it has to outlast the tabs, which note each request that fails
	var said strings.Builder
	c.Stdout, c.Stderr = &said, &said
	must[bool](o.t)(true, c.Start())
	o.t.Cleanup(func() {
		if err := errors.Join(c.Process.Signal(os.Interrupt), c.Wait()); err != nil {
			o.t.Errorf("sluice-console: %v", err)
		}
		if o.t.Failed() {
			o.t.Logf("sluice-console: %s", said.String())
		}
	})
	must[bool](o.t)(true, Until(o.t.Context(), "the console to listen", RollTime, func() (bool, error) {
		connection, err := net.Dial("tcp", address)
		if err != nil {
			return false, err
		}
		return true, connection.Close()
	}))
	return "https://" + address
}

// A story is an owner at the pages of his console, and what he has made there so far.
type story struct {
	*office
	home    string // the address of the overview
	tab     *browser.Tab
	boxes   map[string]*Fleet // by label
	secrets []string          // the last one is in force
}

const (
	goodVersion = "1.0"
	lastWords   = "no table named orders" // of all other versions
	// helloStarts has a line for each start of the service: its version, and the secret that it got.
	helloStarts = "/var/lib/hello/starts"
)

// hello makes a release of a service with a secret.
func (s *story) hello(version string) string {
	s.t.Helper()
	then := "systemd-notify --ready; exec sleep infinity"
	if version != goodVersion {
		then = "echo " + lastWords + "; exit 3"
	}
	return s.bundle("hello-"+version, map[string]string{
		"bin/hello": fmt.Sprintf(`#!/bin/sh
[ "$1" != version ] || exec echo %s
echo "%[1]s $(cat "$CREDENTIALS_DIRECTORY/PASSWORD")" >>%s
%s
`, version, helloStarts, then),
		"units/hello.service": `[Service]
Type=notify
NotifyAccess=all
ExecStart=/opt/sluice/hello/current/bin/hello
LoadCredential=PASSWORD:/opt/sluice/hello/secrets/PASSWORD
StateDirectory=hello
[Install]
WantedBy=multi-user.target
`,
		"manifest.json": fmt.Sprintf(`{"component": "hello", "version": %q, "version_command": ["bin/hello", "version"],
  "values": {"PASSWORD": {"secret": true}}, "gate": {%s},
  "units": {"enable": ["hello.service"], "restart": [{"unit": "hello.service"}]}}`, version, Quick),
	})
}

// starts returns the lines of helloStarts on a box.
func starts(f *Fleet) []string {
	text, _ := os.ReadFile(filepath.Join(f.Root, helloStarts)) // it may never have started
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

// allRun waits until the service has started on each box with a version and the newest secret, and the page knows it.
func (s *story) allRun(version string) {
	s.t.Helper()
	want := version + " " + s.secrets[len(s.secrets)-1]
	for label, f := range s.boxes {
		must[bool](s.t)(true, Until(s.t.Context(), label+" to run "+want, RollTime, func() (bool, error) {
			all := starts(f)
			return all[len(all)-1] == want && !f.State("hello").Open(), errors.New(strings.Join(all, ", "))
		}))
	}
	s.tab.Go(s.home)
	s.tab.See("RootWebArea", fmt.Sprintf("All %d boxes are well", len(s.boxes)))
}

// goesTo follows the navigation to a page.
func (s *story) goesTo(page string) {
	s.t.Helper()
	s.tab.Press("link", page)
	s.tab.See("RootWebArea", page)
}

func (s *story) signsIn(token string) {
	s.t.Helper()
	s.tab.Write("Your token", token)
	s.tab.Press("button", "Sign in")
	s.tab.See("button", "Sign out")
}

func (s *story) addsBoxes(labels ...string) {
	s.t.Helper()
	var enrolling sync.WaitGroup
	defer enrolling.Wait()
	s.goesTo("Boxes")
	for _, label := range labels {
		s.tab.Press("link", "Add a box")
		s.tab.Write("Name", label)
		s.tab.Press("button", "Make an invitation")
		s.tab.Press("button", "Invite "+label)
		s.tab.See("link", "Done")
		enrolling.Go(s.enrolment(label, browser.Eval[string](s.tab, `document.getElementById("secret").textContent`)))
		s.tab.Press("link", "Done")
	}
	enrolling.Wait()
	for _, label := range labels {
		s.tab.See("link", label)
	}
	s.tab.Go(s.home + "boxes?new=true") // the console accepts them by itself
	s.tab.See("heading", "No box matches")
}

// enrolment boots a machine, and returns how to do there what the page says. That takes seconds.
func (s *story) enrolment(label, invitation string) func() {
	s.t.Helper()
	b := boot(s.t, s.t.Name()+"-"+label, s.wires.path("box"))
	must[bool](s.t)(true, errors.Join(b.Copy(filepath.Join(s.bin, "sluice"), "/root/sluice"),
		b.Copy(s.at("ca.crt"), "/root/ca.crt")))
	s.boxes[label] = &Fleet{Box: b}
	return func() {
		c := b.Command(s.t.Context(), "/root/sluice", "enroll", "-ca", "/root/ca.crt")
		c.Stdin = strings.NewReader(invitation)
		if out, err := c.CombinedOutput(); err != nil {
			s.t.Errorf("enrolling %s: %v: %s", label, err, out)
		}
	}
}

// uploads chooses the bundle of a version in the form, and does not send that yet.
func (s *story) uploads(version string) {
	s.t.Helper()
	s.goesTo("Releases")
	s.tab.Upload("Bundles", s.hello(version))
}

// installs promotes the first release, and lets the boxes run it.
func (s *story) installs() {
	s.t.Helper()
	s.uploads(goodVersion)
	s.tab.Press("button", "Review")
	s.tab.Press("button", "Promote "+goodVersion+" to channel stable")
	s.tab.See("heading", "No box follows this channel")
	s.goesTo("Values")
	s.tab.Type("combobox", "Channel of hello", "stable")
	s.tab.Press("button", "Save the channel of hello")
	s.tab.Press("button", "Apply to 3 boxes")
	s.tab.See("heading", "Values on stable")
	s.setsSecret()
}

// promotesInVain promotes a bad release in waves, and finds out why they have stopped.
func (s *story) promotesInVain(version string) {
	s.t.Helper()
	s.uploads(version)
	s.tab.Write("Waves", "1")
	s.tab.Write("Bake time", "2s")
	s.tab.Press("button", "Review")
	promote := fmt.Sprintf("Promote %s to %d boxes", version, len(s.boxes))
	s.tab.See("button", promote)
	s.tab.Inspect("real-card")
	s.tab.Press("button", promote)
	s.tab.See("heading", "hello "+version+" on stable")
	s.tab.See("heading", "Stopped in wave 1 of 2")
	s.tab.See("heading", "Wave 1 Failed")
	s.tab.See("heading", "Wave 2 Not begun")
	s.tab.See("RootWebArea", "1 box needs you")
	s.tab.See("heading", "hello "+version+" failed on "+s.onlyOneTried(version))
	s.tab.None("", lastWords)
	s.tab.Press("DisclosureTriangle", "Last lines of the log")
	s.tab.See("StaticText", lastWords)
}

// onlyOneTried asks the boxes themselves which one has ever started a version.
func (s *story) onlyOneTried(version string) (label string) {
	s.t.Helper()
	var tried []string
	for label, f := range s.boxes {
		if slices.ContainsFunc(starts(f), func(line string) bool { return strings.HasPrefix(line, version+" ") }) {
			tried = append(tried, label)
		}
	}
	if len(tried) != 1 {
		s.t.Fatalf("%s was tried by %q, and not by one box", version, tried)
	}
	return tried[0]
}

func (s *story) rollsBack(from string) {
	s.t.Helper()
	s.tab.Press("button", "Roll back hello")
	s.tab.Press("button", " to "+goodVersion)
	s.tab.See("heading", "hello "+goodVersion+" on stable")
	s.tab.See("heading", fmt.Sprintf("Healthy on all %d boxes", len(s.boxes)))
	s.allRun(goodVersion)
	s.onlyOneTried(from)
}

// setsSecret gives the service a new one.
func (s *story) setsSecret() {
	s.t.Helper()
	s.secrets = append(s.secrets, "secret-"+rand.Text())
	s.goesTo("Values")
	s.tab.Write("Secret hello.PASSWORD", s.secrets[len(s.secrets)-1])
	s.tab.Press("button", "Save hello.PASSWORD")
	apply := fmt.Sprintf("Apply to %d boxes", len(s.boxes))
	s.tab.See("button", apply)
	s.showsNoSecret()
	s.tab.Press("button", apply)
	s.tab.See("heading", "Values on stable")
	s.showsNoSecret()
	// The page can't shorten the waves of values, which bake for a minute each.
	s.tab.Press("DisclosureTriangle", "Other ways to steer it")
	s.tab.Press("button", "Skip the waves")
	s.tab.See("button", "Cancel")
	s.tab.Press("button", "Skip")
	s.tab.See("heading", "Values on stable")
	s.allRun(goodVersion)
	for _, page := range []string{"values", "boxes", "boxes/shop-1", "releases/box/stable", "history", ""} {
		s.tab.Go(s.home + page)
		s.tab.See("button", "Sign out")
		s.showsNoSecret()
	}
}

// showsNoSecret looks at the address and all of the page, also at what is folded or hidden.
func (s *story) showsNoSecret() {
	s.t.Helper()
	page := browser.Eval[string](s.tab, `location.href + "\n" + document.documentElement.outerHTML`)
	if slices.ContainsFunc(s.secrets, func(secret string) bool { return strings.Contains(page, secret) }) {
		s.t.Errorf("a secret is in %s", page)
	}
}
