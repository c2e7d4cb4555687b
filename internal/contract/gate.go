package contract

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"
)

// MaxProbes is how many probes a build may have.
const MaxProbes = 16

// A Gate says what must become true after the restart, and stay true.
type Gate struct {
	PassWithin Duration `json:"pass_within,omitzero"`
	Soak       Duration `json:"soak,omitzero"`
	Probes     []Probe  `json:"probes,omitzero" max:"MaxProbes"`
}

// HearsStore is the time within which the box must hear its store; 0: it is not asked.
func (g Gate) HearsStore() (window time.Duration) {
	for _, p := range g.Probes {
		window = max(window, time.Duration(p.Store))
	}
	return window
}

// Windows returns the times for the gate and the soak. minSoak is the shortest that the box allows.
func (g Gate) Windows(minSoak time.Duration) (pass, soak time.Duration) {
	soak = time.Duration(cmp.Or(g.Soak, DefaultSoak))
	return time.Duration(cmp.Or(g.PassWithin, DefaultPassWithin)), max(soak, minSoak)
}

// A Probe is one question: exactly one of TCP, HTTP, Exec and Store. The first three are for a
// service.
type Probe struct {
	TCP    string   `json:"tcp,omitzero"`
	HTTP   string   `json:"http,omitzero"`
	Status int      `json:"status,omitzero"` // of HTTP; 200 to 399, if left out
	Exec   []string `json:"exec,omitzero" max:"maxListed"`
	Store  Duration `json:"store,omitzero"` // within which the box must hear its store

	Watch Watch  `json:"watch,omitzero" since:"1.2"` // what becomes of it after the soak
	Unit  string `json:"unit,omitzero" since:"1.2"`  // the service that answers; any that a roll restarts, if left out
}

// A Watch says whether a probe is asked for as long as its build runs, and what follows if it fails. If it is left out,
// tcp and http probes are reported, and others are off.
type Watch string

// The ways to watch a probe.
const (
	WatchOff     Watch = "off"
	WatchReport  Watch = "report"
	WatchRestart Watch = "restart" // its service is restarted, too
)

// UnmarshalText reads a way to watch.
func (w *Watch) UnmarshalText(b []byte) error {
	if !slices.Contains([]Watch{WatchOff, WatchReport, WatchRestart}, Watch(b)) {
		return fmt.Errorf("%q is no way to watch a probe: it must be off, report or restart", clip(string(b)))
	}
	*w = Watch(b)
	return nil
}

// Watched reports whether a probe is asked after the soak.
func (p Probe) Watched() bool {
	if p.Watch == "" {
		return p.TCP != "" || p.HTTP != ""
	}
	return p.Watch != WatchOff
}

func (p Probe) String() string {
	switch {
	case p.TCP != "":
		return "tcp " + p.TCP
	case p.HTTP != "":
		return "http " + p.HTTP
	case p.Store != 0:
		return "store " + time.Duration(p.Store).String()
	}
	return "exec " + strings.Join(p.Exec, " ")
}

func (m Manifest) checkGate() error {
	pass, soak := m.Gate.Windows(0)
	left := time.Duration(MaxGate)
	for _, window := range []time.Duration{pass, soak, m.Gate.HearsStore()} {
		if window > left { // compared one by one: a sum of three could overflow
			return Blame(fmt.Errorf("pass_within, soak and the probe of the store together are over %s: make one shorter",
				time.Duration(MaxGate)), "gate")
		}
		left -= window
	}
	if len(m.Gate.Probes) > MaxProbes {
		return Blame(fmt.Errorf("there are %d, but the limit is %d: leave some out", len(m.Gate.Probes), MaxProbes), "gate",
			"probes")
	}
	defaults := map[string]string{}
	for name, v := range m.Values {
		if v.Default != nil {
			defaults[name] = *v.Default
		}
	}
	_, err := m.With(defaults)
	return err
}

func (m Manifest) checkProbe(p Probe) error {
	kinds := 0
	for _, there := range []bool{p.TCP != "", p.HTTP != "", len(p.Exec) > 0, p.Store != 0} {
		if there {
			kinds++
		}
	}
	if kinds != 1 {
		return errors.New("a probe must have exactly one of tcp, http, exec and store")
	}
	if p.Status != 0 && p.HTTP == "" {
		return fmt.Errorf("probe %s: only an http probe has a status", p)
	}
	if p.Status != 0 && (p.Status < 100 || p.Status > 599) {
		return fmt.Errorf("probe %s: %d is not an HTTP status", p, p.Status)
	}
	if err := m.checkWatch(p); err != nil {
		return err
	}
	switch {
	case p.TCP != "":
		return loopback(p.TCP)
	case p.HTTP != "":
		u, err := url.Parse(p.HTTP)
		if err != nil || u.Scheme != "http" || u.User != nil || u.Fragment != "" || strings.ContainsAny(p.HTTP, " \r\n\t") {
			return fmt.Errorf("probe %q must be a plain http:// URL", clip(p.HTTP))
		}
		host := u.Host
		if u.Port() == "" {
			host = net.JoinHostPort(u.Hostname(), "80")
		}
		return loopback(host)
	case p.Store != 0:
		return nil
	}
	return Blame(m.checkCommand(p.Exec), "exec")
}

func (m Manifest) checkWatch(p Probe) error {
	restarted := func(r Restart) bool { return r.Unit == p.Unit || r.Unit == UnitFile(p.Unit) }
	switch {
	case p.Store != 0 && (p.Watch != "" || p.Unit != ""):
		return errors.New("the probe of the store is only asked in a roll: leave out watch and unit")
	case p.Unit != "" && (!unitForm.MatchString(p.Unit) || !slices.ContainsFunc(m.Units.Restart, restarted)):
		return Blame(fmt.Errorf("%q is no service of units.restart: correct the name, or add it there", clip(p.Unit)), "unit")
	case p.Watch == WatchRestart && p.Unit == "" && len(m.Units.Restart) != 1:
		return Blame(fmt.Errorf("units.restart has %d services: say with unit which one is restarted when the probe fails",
			len(m.Units.Restart)), "watch")
	}
	return nil
}

func loopback(hostport string) error {
	a, err := netip.ParseAddrPort(hostport)
	if err != nil || !a.Addr().IsLoopback() {
		return fmt.Errorf("probe of %q: it must be a loopback address and a port, such as 127.0.0.1:8080", clip(hostport))
	}
	return nil
}
