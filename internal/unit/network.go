package unit

import (
	"bytes"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/contract"
)

// What a service does with the network, as far as its build shows that. Advice rests on it.

// mayCutOff reports whether a roll starts a service that may cut a box off from its store, and no probe would notice.
func (b Build) mayCutOff(f file) bool {
	if b.Gate.HearsStore() != 0 || IsTrue(f.opts, "Service", "PrivateNetwork") {
		return false
	}
	started := restarted(b.Manifest, f.name) || b.enables(f) ||
		slices.ContainsFunc(b.files, func(other file) bool { return b.enables(other) && other.startsFile(f) })
	return started && slices.ContainsFunc(f.opts, changesNetwork)
}

func (b Build) enables(f file) bool {
	return slices.ContainsFunc(b.Units.Enable, func(name string) bool { return contract.UnitFile(name) == f.name })
}

func (f file) startsFile(other file) bool { return contract.UnitFile(f.starts()) == other.name }

var (
	// networkCommand matches a command that changes rules, routes or names, and captures its arguments.
	networkCommand = regexp.MustCompile(`^(?:\S*/)?(?:nft|ip6?tables(?:-restore)?|wg(?:-quick)?|openvpn|` +
		`ip(?: -\S+)* (?:route|rule|link|addr)\w*|firewalld|tailscaled|dnsmasq|unbound|resolvectl|networkctl)( .*|)$`)
	// onlyLooks matches the arguments with which such a command changes nothing.
	onlyLooks = regexp.MustCompile(`^( -\S+)* (list|show|get|status|query|-L|-S)( |$)`)
	// shellCall matches a command line up to the script that it gives to a shell.
	shellCall = regexp.MustCompile(`^(?:\S*/)?(?:ba|da)?sh(?: -\w+)+ `)
	// commandEnd matches what parts the commands of a script.
	commandEnd = regexp.MustCompile(`[;&|"'()]|\b(?:then|do|else|exec) `)
)

// changesNetwork reports whether a directive runs such a command, or gives the right to change the network. A service
// that runs as root has that right anyway, and most make no use of it.
func changesNetwork(o Option) bool {
	if o.Name == "AmbientCapabilities" || o.Name == "CapabilityBoundingSet" {
		return strings.Contains(o.Value, "CAP_NET_ADMIN") && !strings.HasPrefix(o.Value, "~")
	}
	if !command.MatchString(o.Name) {
		return false
	}
	line := strings.Join(strings.Fields(strings.TrimLeft(o.Value, commandPrefixes)), " ")
	commands := []string{line}
	if call := shellCall.FindString(line); call != "" {
		commands = commandEnd.Split(line[len(call):], -1)
	}
	return slices.ContainsFunc(commands, func(text string) bool {
		m := networkCommand.FindStringSubmatch(strings.TrimSpace(text))
		return m != nil && !onlyLooks.MatchString(m[1])
	})
}

// imageEntry is the program that starts a container image. It hands on no socket.
const imageEntry = "lib/image/enter"

// needsSocket reports whether a socket unit would keep a service's clients waiting in a roll, and it has none.
func (b Build) needsSocket(f file, tree fs.FS) bool {
	start := f.last("Service", "ExecStart")
	if !restarted(b.Manifest, f.name) || Oneshot(f.opts) || b.hasSocket(f) || !b.listens(f) ||
		path.Clean(Program(start)) == path.Join(b.current(), imageEntry) {
		return false
	}
	// Not only the program: that may be an interpreter.
	return slices.ContainsFunc(inSluice.FindAllString(start, -1), func(named string) bool {
		program, there := b.File(strings.TrimPrefix(path.Clean(named), b.current()+"/"))
		return there && takesSockets(tree, program.Path)
	})
}

func (b Build) hasSocket(f file) bool {
	return slices.ContainsFunc(b.files, func(s file) bool { return path.Ext(s.name) == ".socket" && s.startsFile(f) })
}

// listenOption matches an argument that tells a server where to listen.
var listenOption = regexp.MustCompile(`\s--?(listen|bind)\b`)

// listens reports whether there is evidence that a service accepts connections.
func (b Build) listens(f file) bool {
	probed := slices.ContainsFunc(b.Gate.Probes, func(p contract.Probe) bool {
		answers := contract.UnitFile(p.Unit) == f.name || p.Unit == "" && len(b.Units.Restart) == 1
		return answers && (p.TCP != "" || p.HTTP != "")
	})
	return probed || listenOption.MatchString(f.last("Service", "ExecStart")) ||
		strings.Contains(f.last("Service", "AmbientCapabilities"), "CAP_NET_BIND_SERVICE")
}

// scanBuffer is how many bytes of a program are searched at once.
const scanBuffer = 1 << 20

// takesSockets reports whether a program knows the protocol of sd_listen_fds(3): it has the name of its variable, or
// that of the function. One that can't be read does not.
func takesSockets(tree fs.FS, name string) bool {
	f, err := tree.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	const variable, function = "LISTEN_FDS", "listen_fds"
	buffer := make([]byte, scanBuffer)
	for kept := 0; ; kept = copy(buffer, buffer[len(buffer)-len(variable):]) { // a name may span two reads
		n, err := io.ReadFull(f, buffer[kept:])
		if read := buffer[:kept+n]; bytes.Contains(read, []byte(variable)) || bytes.Contains(read, []byte(function)) {
			return true
		}
		if err != nil {
			return false
		}
	}
}
