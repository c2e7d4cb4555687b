package unit

import (
	"testing"

	"sluice/internal/contract"
	"sluice/test/golden"
)

// Whoever ships what may cut a box off is told of the probe, and of a service that nobody starts
// again.
func TestAdvice(t *testing.T) {
	for text, want := range map[string]int{
		"ExecStart=/usr/sbin/nft -f /opt/sluice/fw/current/etc/rules\nRestart=always": 1,
		"ExecStartPre=-/sbin/ip route add prohibit 192.0.2.1\nRestart=always":         1,
		"AmbientCapabilities=CAP_NET_BIND_SERVICE CAP_NET_ADMIN\nRestart=always":      1,
		"CapabilityBoundingSet=~CAP_NET_ADMIN\nRestart=always":                        0,
		"ExecStart=/opt/sluice/fw/current/bin/shift\nRestart=on-failure":              0,
		"# ExecStart=/usr/sbin/nft -f x\nRestart=always":                              0,
		"ExecStart=/opt/sluice/fw/current/bin/shift":                                  1,
		"Type=oneshot\nExecStart=/opt/sluice/fw/current/bin/shift":                    0,
	} {
		t.Run(text, func(t *testing.T) {
			files := map[string]string{"units/fw.service": "[Service]\n" + text + "\n", "units/fw.socket": ""}
			m := contract.Manifest{Files: []contract.File{{Path: "units/fw.service"}, {Path: "units/fw.socket"}},
				Units: contract.Units{Restart: []contract.Restart{{Unit: "fw.service"}}}}
			b, err := Open(m, func(path string) ([]byte, error) { return []byte(files[path]), nil })
			if err != nil {
				t.Fatal(err)
			}
			lines, err := b.Advice()
			if err != nil || len(lines) != want {
				t.Errorf("%q, %v", lines, err)
			}
			for _, line := range lines {
				golden.Verbatim(t, line)
			}
		})
	}
}
