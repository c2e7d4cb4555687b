package probe

import (
	"bufio"
	"iter"
	"os"
	"strconv"
	"strings"
)

// Clients says which listening sockets of the box have a client, accepted or waiting. The keys are TCP ports, and the
// names of Unix sockets.
type Clients map[string]bool

// maxRows is how much of a table is read, so that a box with many connections pays no more than an idle one. TCP's
// listeners come first, so a client that waits for accept(2) is always seen.
const maxRows = 4096

// More of the kernel's tables (proc_net(5)). The receive queue of a TCP listener counts the clients that wait.
const (
	columnQueues = 4
	established  = "01"
	listening    = "0A"
	noneWaiting  = ":00000000"

	columnUnixState = 5
	columnUnixName  = 7
	unixConnecting  = "02"
	unixConnected   = "03"
)

// ReadClients asks the kernel, which no service notices. It takes some milliseconds. What can't be read has no clients.
func ReadClients() Clients {
	clients := Clients{}
	for _, table := range tcpTables {
		for row := range rows(table, columnQueues, maxRows) {
			state := row[columnState]
			if state == established || state == closeWait ||
				state == listening && !strings.HasSuffix(row[columnQueues], noneWaiting) {
				_, hex, _ := strings.Cut(row[columnLocal], ":")
				port, _ := strconv.ParseUint(hex, 16, 16)
				clients[strconv.FormatUint(port, 10)] = true
			}
		}
	}
	for row := range rows(unixTable, columnUnixName, maxRows) {
		if state := row[columnUnixState]; state == unixConnecting || state == unixConnected {
			clients[row[columnUnixName]] = true
		}
	}
	return clients
}

// They are below self, because ProcSubset=pid hides /proc/net.
var tcpTables = []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"}

const unixTable = "/proc/self/net/unix"

// rows yields those of the first lines of a table that have a column.
func rows(table string, column, first int) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		file, err := os.Open(table)
		if err != nil {
			return
		}
		defer file.Close()
		lines := bufio.NewScanner(file)
		for read := 0; read < first && lines.Scan(); read++ {
			if row := strings.Fields(lines.Text()); len(row) > column && !yield(row) {
				return
			}
		}
	}
}
