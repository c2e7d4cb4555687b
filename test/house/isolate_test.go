package house

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// What test/isolate runs has a network of its own, with loopback and no route to anywhere else.
func TestIsolateLeavesOnlyLoopback(t *testing.T) {
	own, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(filepath.Join(top, "test/isolate"), "sh", "-c",
		"readlink /proc/self/ns/net; PATH=$PATH:/usr/sbin:/sbin; ip -oneline link show up; ip route").CombinedOutput()
	if err != nil || strings.HasPrefix(string(out), own) || !regexp.MustCompile(`^net:.*\n1: lo: .*\n$`).Match(out) {
		t.Errorf("%v: %s", err, out)
	}
}
