package node

import (
	"strings"
	"testing"
	"time"

	"sluice/test/golden"
)

// A service that went down while dpkg removed or replaced a package was stopped by that, and any other by a person.
func TestRemoval(t *testing.T) {
	log := `2026-12-18 03:00:00 startup packages remove
2026-12-18 03:00:00 status installed redis-server:amd64 5:7.0.15-1
2026-12-18 03:00:01 remove redis-server:amd64 5:7.0.15-1 <none>
2026-12-18 03:00:01 status half-configured redis-server:amd64 5:7.0.15-1
2026-12-18 03:00:09 status half-installed redis-server:amd64 5:7.0.15-1
2026-12-18 03:00:10 status config-files redis-server:amd64 5:7.0.15-1
2026-12-18 03:00:10 startup packages configure
2026-12-18 03:00:20 trigproc man-db:amd64 2.11.2-2 <none>
2026-12-18 03:00:25 status installed man-db:amd64 2.11.2-2
2026-12-18 04:00:00 upgrade nginx:amd64 1 2
2026-12-18 04:00:05 status unpacked nginx:amd64 2
2026-12-18 05:00:00 purge redis-server:amd64 5:7.0.15-1 <none>
`
	for at, want := range map[string]string{
		"03:00:00.9": "",
		"03:00:01.2": "redis-server",
		"03:00:05":   "redis-server",
		"03:00:10.9": "redis-server",
		"03:00:11":   "",
		"03:00:22":   "", // a trigger stops nothing
		"04:00:02":   "nginx",
		"05:00:01":   "", // it is not over yet: the next look can tell
	} {
		t.Run(at, func(t *testing.T) {
			moment, err := time.ParseInLocation("2006-01-02 15:04:05.9", "2026-12-18 "+at, time.Local)
			if err != nil {
				t.Fatal(err)
			}
			got := removal(log, moment)
			if (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%q, want package %q", got, want)
			}
			if got != "" {
				golden.Verbatim(t, got)
			}
		})
	}
}
