package unit

import (
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"

	"sluice/internal/contract"
	"sluice/test/golden"
)

// A sample is a build with one service, web.service, of which there is nothing to say.
type sample struct {
	contract.Manifest
	tree fstest.MapFS
}

func (s *sample) add(path, text string, mode fs.FileMode) {
	s.tree[path] = &fstest.MapFile{Data: []byte(text)}
	s.Files = append(s.Files, contract.File{Path: path, Mode: contract.Mode(mode)})
}

func (s *sample) advice(t *testing.T) []string {
	b, err := Open(s.Manifest, s.tree.ReadFile)
	if err != nil {
		t.Fatal(err)
	}
	lines, err := b.Advice(s.tree)
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

// Each line of advice is given where it applies, and only there.
func TestAdvice(t *testing.T) {
	const (
		current = "/opt/sluice/web/current/"
		always  = "Restart=always\n"
		able    = always + "ExecStart=" + current + "bin/able"
	)
	probed := func(s *sample) { s.Gate.Probes = []contract.Probe{{TCP: "127.0.0.1:80"}} }
	socket := func(s *sample) { probed(s); s.add("units/web.socket", "", 0o644) }
	private := func(s *sample) { s.add("etc/key", "", 0o600) }
	for name, c := range map[string]struct {
		service string
		change  func(*sample)
		want    int
	}{
		"a probed server":         {able, probed, 1},
		"told where to listen":    {able + " --listen :80", nil, 1},
		"with an interpreter":     {always + "ExecStart=/usr/bin/perl " + current + "bin/able", probed, 1},
		"no sign that it listens": {able, nil, 0},
		"it has a socket":         {able, socket, 0},
		"it can't take a socket":  {always + "ExecStart=" + current + "bin/plain", probed, 0},
		"an image":                {always + "ExecStart=" + current + "lib/image/enter", probed, 0},
		"another one is probed": {able, func(s *sample) {
			s.Gate.Probes = []contract.Probe{{TCP: "127.0.0.1:80", Unit: "other.service"}}
		}, 0},

		"a firewall":           {always + "ExecStart=/usr/sbin/nft -f " + current + "etc/rules", nil, 1},
		"a route":              {always + "ExecStartPre=-/sbin/ip -6 route add prohibit 2001:db8::1", nil, 1},
		"in a script":          {always + "ExecStart=/bin/sh -ec 'sleep 1; wg-quick up a'", nil, 1},
		"the right":            {always + "AmbientCapabilities=CAP_NET_RAW CAP_NET_ADMIN", nil, 1},
		"without the right":    {always + "CapabilityBoundingSet=~CAP_NET_ADMIN", nil, 0},
		"only a look":          {always + "ExecStartPost=/usr/sbin/nft list ruleset", nil, 0},
		"only such a name":     {always + "ExecStart=/opt/nft/bin/nft-shop --dns unbound", nil, 0},
		"a network of its own": {always + "PrivateNetwork=yes\nExecStart=/usr/sbin/nft -f a", nil, 0},
		"nothing starts it":    {"ExecStart=/usr/sbin/nft -f a", func(s *sample) { s.Units.Restart = nil }, 0},

		"no Restart=":        {"", nil, 1},
		"a oneshot":          {"Type=oneshot", nil, 0},
		"a socket starts it": {"", socket, 0},

		"an account":  {always + "User=web", nil, 1},
		"a number":    {always + "User=1000", nil, 0},
		"a specifier": {always + "User=%i", nil, 0},
		"a member":    {always + "User=web", func(s *sample) { s.add("sysusers.d/web.conf", "m web adm", 0o644) }, 0},

		"a closed file":       {always + "DynamicUser=yes", private, 1},
		"for root":            {always + "User=0", private, 0},
		"for root's command":  {always + "DynamicUser=yes\nExecStartPre=+/bin/prepare", private, 0},
		"that systemd reads":  {always + "DynamicUser=yes\nLoadCredential=key:" + current + "etc/key", private, 0},
		"a comment":           {always + "ExecStart=/bin/a -b # why", nil, 1},
		"a comment in quotes": {always + "ExecStart=/bin/sh -c 'a # why' #b", nil, 0},
		"an empty default":    {always, func(s *sample) { s.Values = map[string]contract.Value{"A": {Default: new("")}} }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := &sample{tree: fstest.MapFS{}}
			s.Component = "web"
			s.Units.Restart = []contract.Restart{{Unit: "web.service"}}
			s.add("units/web.service", "[Service]\n"+c.service+"\n", 0o644)
			s.add("bin/able", strings.Repeat("x", scanBuffer-4)+"LISTEN_FDS", 0o755)
			s.add("bin/plain", "LISTEN", 0o755)
			s.add(imageEntry, "LISTEN_FDS", 0o755)
			if c.change != nil {
				c.change(s)
			}
			lines := s.advice(t)
			if len(lines) != c.want {
				t.Errorf("%q", lines)
			}
			for _, line := range lines {
				golden.Verbatim(t, line)
			}
		})
	}
}
