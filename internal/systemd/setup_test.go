package systemd

import (
	"strings"
	"testing"

	"sluice/internal/unit"
)

func TestSuspects(t *testing.T) {
	options, err := unit.Parse([]byte(`[Service]
ExecStart=/opt/app/bin/app -password secret
ExecPaths=/opt/app /lib /lib64
ReadWritePaths=-/data
ProtectSystem=strict
ProtectHome=yes
ProcSubset=pid
LoadCredential=old:/etc/old
LoadCredential=
LoadCredential=key:/etc/key
SetCredential=word:secret
`))
	if err != nil {
		t.Fatal(err)
	}
	const step = "Failed at step NAMESPACE spawning /opt/app/bin/app: No such file or directory"
	for name, c := range map[string]struct {
		status int
		said   []string
		want   string
	}{
		"a path is named": {226, []string{"Failed to set up mount namespacing: /run/systemd/unit-root/lib64: No such file",
			step}, "ExecPaths=/lib64"},
		"none is named":      {226, []string{step}, "ExecPaths= ReadWritePaths= ProtectSystem= ProtectHome= ProcSubset="},
		"one was taken back": {243, nil, "LoadCredential=key:/etc/key"},
		"no arguments":       {203, nil, "ExecStart=/opt/app/bin/app …"},
		"none is set":        {217, nil, ""},
	} {
		if got := strings.Join(setupSteps[c.status].suspects(options, c.said), " "); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestAnOldSystemdHasNoCredentialsBeforeTheStart(t *testing.T) {
	options := unit.Opts{{Name: "ExecStartPre", Value: "/bin/true"}, {Name: "DynamicUser", Value: "yes"}}
	said := []string{"Failed to set up mount namespacing: /run/systemd/unit-root/run/credentials/a.service: No such file"}
	if got := setupSteps[226].suspects(options, said); len(got) != 1 || !strings.HasPrefix(got[0], "ExecStartPre=") {
		t.Errorf("%q", got)
	}
}

func TestSetupFailed(t *testing.T) {
	const cldKilled = 2
	before := CommandExit{Directive: execStartPre, Code: cldExited, Status: 217}
	for name, c := range map[string]struct {
		unit Unit
		want bool
	}{
		"the main process":  {Unit{Result: "exit-code", ExitCode: cldExited, ExitStatus: 226}, true},
		"a command before":  {Unit{Result: "exit-code", Culprit: before}, true},
		"without a process": {Unit{Result: "resources"}, true},
		"the program":       {Unit{Result: "exit-code", ExitCode: cldExited, ExitStatus: 3}, false},
		"a signal":          {Unit{Result: "signal", ExitCode: cldKilled, ExitStatus: 9}, false},
		"an earlier run":    {Unit{Result: "success", ExitCode: cldExited, ExitStatus: 226}, false},
	} {
		if got := c.unit.SetupFailed(); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
