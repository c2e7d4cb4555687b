package fetch

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
)

// A service that logs much does not push the last line of another component's out.
func TestEachLogKeepsItsEnd(t *testing.T) {
	long := strings.Repeat("ä chatter\n", contract.MaxLog/12)
	text := joinLogs([]failedLog{{"db", time.Unix(1, 0), []byte(long + "disk gone\n")},
		{"web", time.Unix(3, 0), []byte(long + "port taken\n")}, {"job", time.Unix(2, 0), []byte("no input\n")}})
	if len(text) > contract.MaxLog || len(text) < contract.MaxLog-10 {
		t.Errorf("%d bytes", len(text))
	}
	for _, line := range []string{"component web", "port taken", "no input", "component db", "disk gone"} {
		var found bool
		if _, text, found = bytes.Cut(text, []byte(line)); !found {
			t.Fatalf("%q is missing, or out of order", line)
		}
	}
}
