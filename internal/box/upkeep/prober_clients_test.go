package upkeep

import (
	"net"
	"os"
	"strconv"
	"testing"

	"sluice/internal/contract"
)

// However long the prober has let a service rest, a client ends that.
func TestAServiceWithClientsIsAskedInEachRound(t *testing.T) {
	for name, c := range map[string]struct {
		network, address string
		accepts, givesUp bool
	}{
		"a client waits":             {network: "tcp", address: "127.0.0.1:0"},
		"it gets no answer":          {network: "tcp", address: ":0", accepts: true},
		"it has given up":            {network: "tcp", address: "127.0.0.1:0", accepts: true, givesUp: true},
		"a client waits, Unix":       {network: "unix", address: "@shop-waits-" + strconv.Itoa(os.Getpid())},
		"it gets no answer, on Unix": {network: "unix", address: "@shop-" + strconv.Itoa(os.Getpid()), accepts: true},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen(c.network, c.address)
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			b := newProbedBox(t, func(m *contract.Manifest, files map[string]string) {
				files["units/shop.socket"] = "[Socket]\nListenStream=" + listener.Addr().String() + "\n"
				m.Units.Enable = []string{"shop.socket"}
			})
			b.pass(3*firstOnDemand + 1) // three asks, and the next is eight rounds away
			b.broken.Store(true)
			b.pass(untilFault)
			b.tells("")

			client, err := net.Dial(c.network, listener.Addr().String())
			b.must(err)
			defer client.Close()
			if c.accepts {
				accepted, err := listener.Accept()
				b.must(err)
				defer accepted.Close()
			}
			if c.givesUp {
				client.Close()
			}
			b.pass(untilFault)
			b.tells(contract.NodeDown)
		})
	}
}
