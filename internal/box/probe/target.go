package probe

import (
	"cmp"
	"net"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/unit"
)

// A Target is a probe, with the services that may be the ones that answer it.
type Target struct {
	contract.Probe
	// Services are the one that the probe names, or else the one whose socket it connects to, or else all that a roll
	// restarts. A template stands for its instances.
	Services []string
	// Wakes says that a socket starts one of them, so that to ask may wake it.
	Wakes bool
	// OnDemand says that only sockets start them. Such a service may end when it has had no client for some time.
	OnDemand bool

	passWithin time.Duration
	addresses  []string // of their sockets, and the probe's own: as in Clients
}

// HasClients reports whether somebody is connected to the services, so that they are not about to end.
func (t Target) HasClients(clients Clients) bool {
	return slices.ContainsFunc(t.addresses, func(address string) bool { return clients[address] })
}

// Targets returns the probes of a build that are watched. set is its folder, and the probes have their values.
func Targets(m contract.Manifest, set string) []Target {
	var targets []Target
	for _, p := range m.Gate.Probes {
		if p.Watched() {
			targets = append(targets, TargetOf(m, set, p))
		}
	}
	return targets
}

// TargetOf returns one probe of a build with its services, whether it is watched or not.
func TargetOf(m contract.Manifest, set string, p contract.Probe) Target {
	sockets := socketsOf(m, set)
	hasSocket := func(service string) bool {
		return slices.ContainsFunc(sockets, func(s socket) bool { return s.service == service })
	}
	startsAnyway := func(service string) bool { return !hasSocket(service) || slices.Contains(m.Units.Enable, service) }
	listener := slices.IndexFunc(sockets, func(s socket) bool { return slices.Contains(s.addresses, Port(p)) })
	t := Target{Probe: p}
	t.passWithin, _ = m.Gate.Windows(0)
	switch {
	case p.Unit != "":
		t.Services = []string{p.Unit}
	case listener >= 0:
		t.Services = []string{sockets[listener].service}
	default:
		t.Services = daemonsOf(m, set)
	}
	t.Wakes = slices.ContainsFunc(t.Services, hasSocket)
	t.OnDemand = t.Wakes && !slices.ContainsFunc(t.Services, startsAnyway)
	t.addresses = []string{Port(p)}
	for _, s := range sockets {
		if slices.Contains(t.Services, s.service) {
			t.addresses = append(t.addresses, s.addresses...)
		}
	}
	return t
}

// A socket is a socket unit of a build.
type socket struct {
	service   string   // that it starts
	addresses []string // TCP ports, and names of Unix sockets
}

// socketsOf reads the socket units of a build: systemd.socket(5).
func socketsOf(m contract.Manifest, set string) []socket {
	var sockets []socket
	for _, name := range m.UnitFiles() {
		if path.Ext(name) != ".socket" {
			continue
		}
		options := readUnit(set, name)
		stem := strings.TrimSuffix(name, ".socket")
		if unit.IsTrue(options, "Socket", "Accept") { // an instance for each connection
			stem += "@"
		}
		s := socket{service: cmp.Or(unit.Last(options, "Socket", "Service"), stem+".service")}
		for _, address := range unit.Options(options, "Socket", "ListenStream") {
			if !strings.HasPrefix(address, "@") && !strings.HasPrefix(address, "/") {
				address = address[strings.LastIndex(address, ":")+1:]
			}
			if address != "" {
				s.addresses = append(s.addresses, address)
			}
		}
		sockets = append(sockets, s)
	}
	return sockets
}

// daemonsOf returns the services that a roll restarts, except jobs, which are inactive once they have done their work.
func daemonsOf(m contract.Manifest, set string) []string {
	var daemons []string
	for _, r := range m.Units.Restart {
		options := readUnit(set, r.Unit)
		if !unit.Oneshot(options) || unit.IsTrue(options, "Service", "RemainAfterExit") {
			daemons = append(daemons, r.Unit)
		}
	}
	return daemons
}

// readUnit returns the lines of a unit's file; none if the build has no such file, or a damaged one.
func readUnit(set, name string) unit.Opts {
	data, err := durable.ReadFile(filepath.Join(set, contract.UnitsFolder, contract.UnitFile(name)), unit.MaxFile)
	if err != nil {
		return nil
	}
	options, _ := unit.Parse(data)
	return options
}

// Port returns the port that a probe connects to; "" for an exec probe.
func Port(p contract.Probe) string {
	if u, err := url.Parse(p.HTTP); err == nil && p.HTTP != "" {
		return cmp.Or(u.Port(), "80")
	}
	_, port, _ := net.SplitHostPort(p.TCP)
	return port
}
