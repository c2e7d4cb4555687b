package rollout

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed testdata/server.py
var serverProgram string

// A trait is how a release differs from one that just works.
type trait string

const (
	cued  trait = "cued"  // its start waits until the test gives the cue
	slow  trait = "slow"  // it is away for a moment at each restart
	fails trait = "fails" // it exits when it starts
	loops trait = "loops" // it exits again and again, from the moment at which its bake begins
	hangs trait = "hangs" // it answers nothing from that moment on

	watched    trait = "watched"     // its probe goes on after the soak, so a bake takes a round of the prober
	cutsOff    trait = "cuts-off"    // it takes the way to the store from its box, until another release starts
	reconnects trait = "reconnects"  // it gives that back
	needsStore trait = "needs-store" // its gate has a probe of the store
)

// The commands with which a box loses and regains the store, as by the rules of a firewall.
const (
	disconnect = "/sbin/ip address del " + storeHost + "/32 dev lo"
	connect    = "/sbin/ip address replace " + storeHost + "/32 dev lo"
)

const unit = `[Unit]
StartLimitIntervalSec=0

[Service]
Type=notify
TimeoutStartSec=5m
EnvironmentFile=/opt/sluice/@NAME@/environment
ExecStart=/usr/bin/python3 -IS /opt/sluice/@NAME@/current/share/server.py @NAME@ @VERSION@ @PORT@ @TRAITS@
@SETTINGS@

[Install]
WantedBy=multi-user.target
`

const manifest = `{
  "component": "@NAME@",
  "version": "@VERSION@",
  "platform": "any",
  "units": {"enable": ["@NAME@.service"], "restart": [{"unit": "@NAME@.service"}]},
  "values": {"GREETING": {"default": "hello"}},
  "gate": {"pass_within": "5m", "soak": "200ms",
    "probes": [{"http": "http://127.0.0.1:@PORT@/", "watch": "@WATCH@"}@PROBES@]}
}
`

// pack makes a release of the scenario's component, and returns the arguments that promote it.
func (s *scene) pack(version string, traits ...trait) []string {
	s.Helper()
	var names []string
	watch := "off"
	settings := ""
	probes := ""
	for _, t := range traits {
		names = append(names, string(t))
		switch t {
		case watched:
			watch = "report"
		case loops:
			settings = "Restart=always\nRestartSec=1"
		case cutsOff:
			settings = "ExecStartPre=-" + disconnect
		case reconnects:
			settings = "ExecStartPre=" + connect
		case needsStore:
			probes = `, {"store": "3s"}`
		}
	}
	fill := strings.NewReplacer("@NAME@", string(s.component), "@VERSION@", version, "@PORT@", fmt.Sprint(s.port),
		"@TRAITS@", strings.Join(names, " "), "@SETTINGS@", settings, "@WATCH@", watch, "@PROBES@", probes).Replace
	tree := filepath.Join(s.folder, string(s.component)+"-"+version)
	for name, text := range map[string]string{
		"share/server.py":            serverProgram,
		fill("units/@NAME@.service"): fill(unit),
		"manifest.json":              fill(manifest),
	} {
		s.check(os.MkdirAll(filepath.Dir(filepath.Join(tree, name)), 0o755))
		s.check(os.WriteFile(filepath.Join(tree, name), []byte(text), 0o644))
	}
	s.sluice("bundle", tree, "-o", tree+".tar.zst")
	return []string{"update", "-file", tree + ".tar.zst"}
}

// cue lets a version start on all boxes.
func (s *scene) cue(version string) {
	s.Helper()
	for _, m := range s.machines {
		s.check(m.Write(fmt.Sprintf("/srv/cue-%s-%s", s.component, version), "", 0o644))
	}
}

// with returns a command line with more arguments.
func with(args []string, more ...string) []string { return slices.Concat(args, more) }
