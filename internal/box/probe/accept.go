package probe

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"strings"
	"time"

	"sluice/internal/contract"
)

// AnswerTime is how long a tcp or http probe may take after the soak. It is longer than at the gate: by then the
// service has its real load.
const AnswerTime = 2 * time.Second

// AskRunning asks a tcp or http probe of a service that has passed its gate. Its errors name no address, so that the
// same failure has the same text each time.
func AskRunning(ctx context.Context, p contract.Probe, within time.Duration) error {
	var err error
	if p.TCP != "" {
		err = askAccepts(ctx, p.TCP, within)
	} else {
		err = Ask(ctx, p, within)
	}
	var network *net.OpError
	switch {
	case !errors.As(err, &network):
		return err
	case network.Timeout():
		return fmt.Errorf("no answer within %s", within)
	}
	return network.Err
}

// askAccepts connects, and sees that a process takes the connection. The kernel completes connections for a process
// that hangs, too, until its backlog is full (listen(2)): that can take a day of probes.
func askAccepts(ctx context.Context, address string, within time.Duration) error {
	deadline := time.Now().Add(within)
	conn, err := (&net.Dialer{Deadline: deadline, KeepAlive: -1}).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	// Nearly every service greets a client, or hangs up on one that has nothing to say.
	_ = conn.(*net.TCPConn).CloseWrite() // it may have hung up already
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	if queued(conn.RemoteAddr().(*net.TCPAddr).Port, conn.LocalAddr().(*net.TCPAddr).Port) {
		return fmt.Errorf("the port is open, but no process has accepted the connection within %s", within)
	}
	return nil
}

// The columns of the kernel's tables of TCP sockets (proc_net(5)), and the state of a socket whose peer has closed.
const (
	columnLocal  = 1
	columnRemote = 2
	columnState  = 3
	columnInode  = 9
	closeWait    = "08"
)

// queued reports whether the server's end of a connection still waits for accept(2): only that gives it an inode. If
// the tables don't tell, it does not. They are slow to read.
func queued(serverPort, clientPort int) bool {
	local := fmt.Sprintf(":%04X", serverPort)
	remote := fmt.Sprintf(":%04X", clientPort)
	for _, table := range tcpTables {
		for row := range rows(table, columnInode, math.MaxInt) {
			if strings.HasSuffix(row[columnLocal], local) && strings.HasSuffix(row[columnRemote], remote) &&
				row[columnState] == closeWait && row[columnInode] == "0" {
				return true
			}
		}
	}
	return false
}
