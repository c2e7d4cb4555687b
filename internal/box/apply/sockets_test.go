package apply

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/systemd"
	"sluice/test/fault"
)

const (
	mailSocket  = "submission.socket"
	mailService = "mail.service"
)

// A socketBox has a service that only a socket of another name starts. As with systemd, the socket is refused while the
// service runs.
type socketBox struct {
	*testbox
	units     map[string]*systemd.Unit
	hasSocket bool   // the service got it when it last started
	portTaken bool   // the socket can't start
	broken    string // a version whose service fails
}

func newSocketBox(t *testing.T) *socketBox {
	b := &socketBox{testbox: newBox(t), units: map[string]*systemd.Unit{mailSocket: {}, mailService: {}}}
	var alreadyUp bool // to start such a socket does nothing
	b.manager.Fault = &fault.Points{Seen: func(_ int, op, _ string) {
		alreadyUp = op == "manager: start" && b.units[mailSocket].Active()
	}}
	b.manager.OnStart = func(name string, u *systemd.Unit) string {
		b.units[name] = u
		switch {
		case name == mailSocket && alreadyUp:
		case name == mailSocket && (b.portTaken || b.units[mailService].Active()):
			return failing(name, u)
		case name == mailService && b.target() == b.broken:
			return failing(name, u)
		case name == mailService:
			b.hasSocket = b.units[mailSocket].Active()
		}
		return systemd.JobDone
	}
	b.stageMail("1", "old", "587")
	b.must(b.apply())
	b.serves()
	return b
}

func (b *socketBox) stageMail(version, program, port string, probes ...contract.Probe) contract.Tuple {
	files := map[string]string{
		"bin/mail":             "#!" + program,
		"units/" + mailService: "[Service]\nExecStart=/x\n",
		"units/" + mailSocket: "[Socket]\nListenStream=" + port + "\nService=" + mailService +
			"\n[Install]\nWantedBy=sockets.target\n",
	}
	return b.stage(version, files, func(m *contract.Manifest) {
		m.Gate.Probes = probes
		m.Units.Enable = append(m.Units.Enable, mailSocket)
		m.Units.Restart = append(m.Units.Restart, contract.Restart{Unit: mailService, Inputs: []string{"bin/mail"}})
	})
}

func (b *socketBox) stop(units ...string) {
	b.t.Helper()
	for _, name := range units {
		b.must(b.manager.Stop(b.t.Context(), name))
	}
}

// serves checks that the socket listens, and that the service runs with it.
func (b *socketBox) serves() {
	b.t.Helper()
	if active := b.manager.Active(); !slices.Contains(active, mailSocket) || !slices.Contains(active, mailService) ||
		!b.hasSocket {
		b.t.Errorf("active: %v, the service has its socket: %t\n%q", active, b.hasSocket, b.manager.Calls())
	}
}

func TestARollStartsASocketBeforeItsService(t *testing.T) {
	for name, c := range map[string]struct {
		stopped       []string
		program, port string
	}{
		"both are stopped":             {[]string{mailSocket, mailService}, "new", "587"},
		"the service runs without it":  {[]string{mailSocket}, "new", "587"},
		"and the release leaves it be": {[]string{mailSocket}, "old", "587"},
		"only the socket changes":      {nil, "old", "465"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newSocketBox(t)
			b.stop(c.stopped...)
			two := b.stageMail("2", c.program, c.port)
			b.must(b.apply())
			b.ended(two, outcome.Applied, "")
			b.serves()
		})
	}
}

func TestTheWayBackStartsASocketThatWasStopped(t *testing.T) {
	for name, dies := range map[string]bool{"apply": false, "recovery": true} {
		t.Run(name, func(t *testing.T) {
			b := newSocketBox(t)
			b.stop(mailSocket)
			two := b.stageMail("2", "new", "587")
			ctx, die := context.WithCancel(t.Context())
			defer die()
			code := reason.Gate
			b.broken = "2"
			if dies {
				code = reason.Interrupted
				start := b.manager.OnStart
				b.manager.OnStart = func(name string, u *systemd.Unit) string {
					die()
					return start(name, u)
				}
				b.applyUntil(ctx)
			} else {
				_ = b.apply()
			}
			b.must(b.applier().Recover(t.Context(), false))
			b.ended(two, outcome.RolledBack, code)
			b.serves()
		})
	}
}

// A socket that was down before the roll, and stays so, keeps no journal open.
func TestASocketThatCannotStart(t *testing.T) {
	for name, c := range map[string]struct {
		broken  string
		outcome outcome.Outcome
		code    reason.Code
	}{
		"a good release": {"", outcome.Applied, reason.Arm},
		"a bad release":  {"2", outcome.RolledBack, reason.Gate},
	} {
		t.Run(name, func(t *testing.T) {
			b := newSocketBox(t)
			b.manager.Break(mailSocket, 1)
			b.portTaken = true
			b.broken = c.broken
			two := b.stageMail("2", "new", "587")
			_ = b.apply()
			b.ended(two, c.outcome, c.code)
			if !slices.Contains(b.manager.Active(), mailService) {
				t.Errorf("the service is left stopped: %q", b.manager.Calls())
			}
		})
	}
}

// That a probe fails while its socket is down says nothing of other causes, so it is no excuse for the next build.
func TestASocketThatIsDownExcusesNoProbe(t *testing.T) {
	b := newSocketBox(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !slices.Contains(b.manager.Active(), mailSocket) || b.target() == "3" {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer server.Close()
	probe := contract.Probe{HTTP: server.URL}
	b.stageMail("2", "old", "587", probe)
	b.must(b.apply())
	b.stop(mailSocket)
	three := b.stageMail("3", "new", "587", probe)
	_ = b.apply()
	b.ended(three, outcome.RolledBack, reason.Gate)
}

func TestRepairStartsASocketPastItsService(t *testing.T) {
	for name, byOwner := range map[string]bool{"it has failed": false, "sync": true} {
		t.Run(name, func(t *testing.T) {
			b := newSocketBox(t)
			if byOwner {
				b.stop(mailSocket)
			} else {
				b.manager.Break(mailSocket, 1)
			}
			b.must(errors.Join(b.manager.Start(t.Context(), mailService), b.applier().Repair(t.Context(), byOwner)))
			b.serves()
		})
	}
}
