package apply

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/box/probe"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/test/golden"
)

func TestProbes(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, err := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/"))
		if err != nil {
			status = http.StatusTeapot
		}
		w.WriteHeader(status)
	}))
	defer s.Close()
	liar, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer liar.Close()
	go func() {
		for {
			c, err := liar.Accept()
			if err != nil {
				return
			}
			fmt.Fprint(c, "220 mail.example.com\r\n")
			c.Close()
		}
	}()
	for name, c := range map[string]struct {
		probe contract.Probe
		fails bool
	}{
		"nothing to say": {contract.Probe{HTTP: s.URL + "/204"}, false},
		"it leads away":  {contract.Probe{HTTP: s.URL + "/302"}, false}, // as to a page for the login
		"not found":      {contract.Probe{HTTP: s.URL + "/404"}, true},
		"broken":         {contract.Probe{HTTP: s.URL + "/500"}, true},
		"the status":     {contract.Probe{HTTP: s.URL, Status: 418}, false},
		"another status": {contract.Probe{HTTP: s.URL, Status: 200}, true},
		"a port":         {contract.Probe{TCP: s.Listener.Addr().String()}, false},
		"a closed port":  {contract.Probe{TCP: "127.0.0.1:1"}, true},
		"nobody listens": {contract.Probe{HTTP: "http://127.0.0.1:1/"}, true},
		"not HTTP":       {contract.Probe{HTTP: "http://" + liar.Addr().String()}, true},
	} {
		t.Run(name, func(t *testing.T) {
			err := probe.Ask(context.Background(), c.probe, time.Minute) // a stall outlasts the second of a roll
			golden.Refusal(t, err, c.fails)
		})
	}
}

// However long a manager is busy, the connections that wait for it do not close a socket.
func TestProbesAreSeldom(t *testing.T) {
	const burst = 200 // TriggerLimitBurst= of systemd.socket(5)
	asked := 0
	for _, often := range []time.Duration{lookEvery, downEvery} {
		for waited := time.Duration(0); waited < 10*time.Second; waited += seldom(often, waited) {
			asked++
		}
	}
	if asked >= burst {
		t.Errorf("asked %d times in 10 s", asked)
	}
}

// The time without an answer is told, also when the gate has the answer first.
func TestDowntime(t *testing.T) {
	var up atomic.Bool
	up.Store(true)
	var asked atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		if !up.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer s.Close()
	d := watchDowntime([]contract.Probe{{HTTP: s.URL, Status: 200}})
	up.Store(false)
	for n := asked.Load(); asked.Load() < n+3; { // until it has missed an answer
		time.Sleep(time.Millisecond)
	}
	d.stop()
	if d.took() <= 0 {
		t.Errorf("%s without an answer", d.took())
	}
	never := watchDowntime([]contract.Probe{{TCP: "127.0.0.1:1"}})
	never.stop()
	if never.took() >= 0 {
		t.Errorf("%s, and there was no last good answer", never.took())
	}
}

// The result of a roll says how long its service did not answer.
func TestResultHasTheDowntime(t *testing.T) {
	b := newBox(t)
	tuple := b.stage("1", nil, probing(listen(t).Addr().String()))
	b.must(b.apply())
	if r := b.ended(tuple, outcome.Applied, ""); r.DownMS < 0 {
		t.Errorf("%d ms", r.DownMS)
	}
}
