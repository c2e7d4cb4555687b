package systemd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	sd "github.com/coreos/go-systemd/v22/dbus"

	"sluice/internal/contract"
	"sluice/internal/unit"
)

// A setupStep is one thing that the manager does to a process before it runs the program.
type setupStep struct {
	name       string
	directives string // that ask for it, separated by spaces
}

// setupSteps has each step under the exit status of a process in which it has failed (systemd.exec(5), "Process exit
// codes"). SetCredential= is left out because its value may be a secret.
var setupSteps = map[int]setupStep{
	200: {"CHDIR", "WorkingDirectory"},
	201: {"NICE", "Nice"},
	202: {"FDS", "Sockets OpenFile"},
	203: {"EXEC", "ExecStartPre ExecStart ExecStartPost NoExecPaths"},
	204: {"MEMORY", "MemoryMax"},
	205: {"LIMITS", "LimitNOFILE LimitNPROC LimitMEMLOCK LimitCORE LimitSTACK LimitAS LimitRTPRIO LimitNICE"},
	206: {"OOM_ADJUST", "OOMScoreAdjust"},
	208: {"STDIN", "StandardInput"},
	209: {"STDOUT", "StandardOutput"},
	210: {"CHROOT", "RootDirectory RootImage"},
	211: {"IOPRIO", "IOSchedulingClass IOSchedulingPriority"},
	212: {"TIMERSLACK", "TimerSlackNSec"},
	213: {"SECUREBITS", "SecureBits"},
	214: {"SETSCHEDULER", "CPUSchedulingPolicy CPUSchedulingPriority"},
	215: {"CPUAFFINITY", "CPUAffinity"},
	216: {"GROUP", "Group SupplementaryGroups"},
	217: {"USER", "User DynamicUser PrivateUsers"},
	218: {"CAPABILITIES", "CapabilityBoundingSet AmbientCapabilities"},
	219: {"CGROUP", "Slice Delegate"},
	222: {"STDERR", "StandardError"},
	224: {"PAM", "PAMName"},
	225: {"NETWORK", "PrivateNetwork NetworkNamespacePath"},
	226: {"NAMESPACE", "ReadWritePaths ReadOnlyPaths InaccessiblePaths ExecPaths NoExecPaths BindPaths " +
		"BindReadOnlyPaths TemporaryFileSystem RootDirectory RootImage ProtectSystem ProtectHome PrivateTmp " +
		"PrivateDevices PrivateMounts PrivateIPC ProtectProc ProcSubset ProtectHostname ProtectKernelTunables " +
		"ProtectKernelModules ProtectKernelLogs ProtectControlGroups DynamicUser"},
	227: {"NO_NEW_PRIVILEGES", "NoNewPrivileges"},
	228: {"SECCOMP", "SystemCallFilter SystemCallArchitectures MemoryDenyWriteExecute RestrictNamespaces " +
		"RestrictRealtime RestrictSUIDSGID LockPersonality"},
	229: {"SELINUX_CONTEXT", "SELinuxContext"},
	230: {"PERSONALITY", "Personality"},
	231: {"APPARMOR", "AppArmorProfile"},
	232: {"ADDRESS_FAMILIES", "RestrictAddressFamilies"},
	233: {"RUNTIME_DIRECTORY", "RuntimeDirectory"},
	236: {"SMACK_PROCESS_LABEL", "SmackProcessLabel"},
	237: {"KEYRING", "KeyringMode"},
	238: {"STATE_DIRECTORY", "StateDirectory"},
	239: {"CACHE_DIRECTORY", "CacheDirectory"},
	240: {"LOGS_DIRECTORY", "LogsDirectory"},
	241: {"CONFIGURATION_DIRECTORY", "ConfigurationDirectory"},
	242: {"NUMA_POLICY", "NUMAPolicy NUMAMask"},
	243: {"CREDENTIALS", "LoadCredential LoadCredentialEncrypted ImportCredential"},
	244: {"BPF", "RestrictFileSystems"},
}

// beforeFork is what the manager does before there is a process. If it fails, the result is "resources".
var beforeFork = setupStep{directives: "EnvironmentFile"}

// StatusText returns an exit status, with its name if it is one of the manager's own: 226/NAMESPACE.
func StatusText(status int) string {
	if step, known := setupSteps[status]; known {
		return fmt.Sprintf("%d/%s", status, step.name)
	}
	return strconv.Itoa(status)
}

// failedStep returns the step at which the last start of a service has ended, if its program never ran.
func (u Unit) failedStep() (step setupStep, failed bool) {
	code, status := u.ExitCode, u.ExitStatus
	if u.Culprit.Directive != "" {
		code, status = u.Culprit.Code, u.Culprit.Status
	}
	switch {
	case u.Result == "resources":
		return beforeFork, true
	case u.Result == "success" || code != cldExited:
		return setupStep{}, false
	}
	step, failed = setupSteps[status]
	return step, failed
}

// SetupFailed reports whether the last start of a service has ended as it does when the manager can't set it up.
func (u Unit) SetupFailed() bool {
	_, failed := u.failedStep()
	return failed
}

// A SetupFailure says why the manager could not start the program of a service. The zero value: nothing is known.
type SetupFailure struct {
	Said       []string // by the manager; only who may read the journal gets it
	Directives []string // of the unit, that can be the cause
}

// String quotes the manager's words: a service can write to the journal, too.
func (f SetupFailure) String() string {
	var parts []string
	if len(f.Said) > 0 {
		parts = append(parts, fmt.Sprintf("systemd says %q", strings.Join(f.Said, "; ")))
	}
	if len(f.Directives) > 0 {
		parts = append(parts, "check "+strings.Join(f.Directives, ", "))
	}
	return strings.Join(parts, ": ")
}

// SetupFailure asks the journal, and reads the files of the unit.
func (l *Live) SetupFailure(ctx context.Context, u Unit) SetupFailure {
	step, failed := u.failedStep()
	if !failed {
		return SetupFailure{}
	}
	said := loggedErrors(ctx, u)
	return SetupFailure{Said: said, Directives: step.suspects(l.options(ctx, u), said)}
}

// SetupFailure knows nothing.
func (o *Offline) SetupFailure(context.Context, Unit) SetupFailure { return SetupFailure{} }

// maxSaid is how many messages explain a failure: the manager logs the cause, and then the step.
const maxSaid = 2

// A logEntry is a warning or an error of the manager about a unit (systemd.journal-fields(7)).
type logEntry struct {
	Message  string `json:"MESSAGE"`
	Errno    string `json:"ERRNO"`
	PID      string `json:"_PID"`
	Function string `json:"CODE_FUNC"`
}

// isSystemError tells the error of a call from the manager's other complaints, which may quote a line of an environment
// file, and so a secret. Release 247 leaves out ERRNO=: there they come from the new process, or from what forks it.
func (e logEntry) isSystemError() bool {
	return e.Errno != "" || e.PID != "1" || e.Function == "exec_spawn"
}

// loggedErrors returns the last system errors that the manager has logged in the life that u shows.
func loggedErrors(ctx context.Context, u Unit) []string {
	if u.InvocationID == "" {
		return nil
	}
	_, _ = journalctl(ctx, "--sync") // only root may
	// The manager sets INVOCATION_ID=. What the service prints has _SYSTEMD_INVOCATION_ID= instead.
	entries, _ := journalctl(ctx, "-q", "--no-pager", "-o", "json", "--output-fields=MESSAGE,ERRNO,_PID,CODE_FUNC",
		"-p", "warning", "INVOCATION_ID="+u.InvocationID)
	var said []string
	for line := range strings.Lines(entries) {
		var entry logEntry
		if contract.DecodeLenient([]byte(line), &entry) == nil && entry.isSystemError() {
			said = append(said, strings.TrimPrefix(entry.Message, u.Name+": "))
		}
	}
	return said[max(0, len(said)-maxSaid):]
}

// options returns the lines of a unit's file and of its drop-ins, as far as they can be read.
func (l *Live) options(ctx context.Context, u Unit) unit.Opts {
	var dropIns []string
	_ = l.talk(ctx, func(c *sd.Conn) error {
		property, err := c.GetUnitPropertyContext(ctx, u.Name, "DropInPaths")
		if err == nil {
			dropIns, _ = property.Value.Value().([]string)
		}
		return err
	})
	var options unit.Opts
	for _, path := range append([]string{u.FragmentPath}, dropIns...) {
		text, _ := os.ReadFile(path)
		parsed, _ := unit.Parse([]byte(strings.ReplaceAll(string(text), "%i", instance(u.Name))))
		options = append(options, parsed...)
	}
	return options
}

// instance returns what stands between the @ and the type in the name of a unit.
func instance(name string) string {
	_, rest, _ := strings.Cut(name, "@")
	return strings.TrimSuffix(rest, ".service")
}

// maxQuoted is how many directives are told with their values.
const maxQuoted = 4

// suspects returns the directives of a unit that ask for a step. If the manager has named a path that some of them
// have, it returns only those.
func (s setupStep) suspects(options unit.Opts, said []string) []string {
	if hasPre := slices.ContainsFunc(options, func(o unit.Option) bool { return o.Name == execStartPre }); hasPre &&
		s.name == "NAMESPACE" && strings.Contains(strings.Join(said, " "), "/run/credentials/") {
		return []string{"ExecStartPre= beside LoadCredential=, which takes systemd 252"}
	}
	var set unit.Opts
	for _, option := range options {
		switch {
		case !slices.Contains(strings.Fields(s.directives), option.Name):
		case option.Value == "": // it takes back those before it
			set = slices.DeleteFunc(set, func(earlier unit.Option) bool { return earlier.Name == option.Name })
		default:
			set = append(set, option)
		}
	}
	var named, lines, names []string
	for _, option := range set {
		if path := namedPath(option.Value, said); path != "" {
			named = append(named, option.Name+"="+path)
		}
		first, _, more := strings.Cut(option.Value, " ") // the arguments of a command are nobody's business
		if more {
			first += " …"
		}
		lines = append(lines, option.Name+"="+first)
		if !slices.Contains(names, option.Name+"=") {
			names = append(names, option.Name+"=")
		}
	}
	switch {
	case len(named) > 0:
		return named
	case len(lines) <= maxQuoted:
		return lines
	}
	return names
}

// namedPath returns the path in the value of a directive that the manager has named; "" if there is none. The manager
// may put the root of the sandbox before it.
func namedPath(value string, said []string) string {
	words := func(text string) []string {
		return strings.FieldsFunc(text, func(r rune) bool { return strings.ContainsRune(` :'"`, r) })
	}
	for _, path := range words(value) {
		path = strings.TrimLeft(path, "-+@!")
		if len(path) > 1 && path[0] == '/' && slices.ContainsFunc(words(strings.Join(said, " ")), func(word string) bool {
			return strings.HasSuffix(word, path)
		}) {
			return path
		}
	}
	return ""
}
