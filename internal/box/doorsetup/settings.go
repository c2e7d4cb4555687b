package doorsetup

import (
	"cmp"
	"fmt"
	"net"
	"path/filepath"
	"strconv"

	"sluice/internal/config"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

const (
	maxSettings   = 1 << 20 // bytes of door.conf
	defaultListen = ":8443" // of sluice-door
	firstFreePort = 1024    // a lower one takes a capability (ip(7))
)

// settings are what door.conf is to have.
type settings struct {
	text    []byte
	listen  string // where the door then listens
	newPort bool   // that is another port than so far
	address string // at which this machine reaches it there
}

// newSettings returns the current settings with the store and the port of the request. All other lines stay.
func (r Request) newSettings(current []byte) (settings, error) {
	storeKey, listenKey := config.Key("store"), config.Key("listen")
	text := current
	switch served := config.Lookup(current, storeKey); {
	case served == "":
		text = config.Replace(text, storeKey, r.Store)
	case !sameStore(served, r.Store): // it is not quoted: somebody may have put credentials there
		return settings{}, outcome.Config("the door of this machine serves another store than %s. If no box needs that "+
			"one, remove the line %s from %q", r.Store, storeKey, SettingsFile)
	}
	host, currentPort, err := net.SplitHostPort(cmp.Or(config.Lookup(current, listenKey), defaultListen))
	if err != nil {
		return settings{}, outcome.Config("%s in %q must be like %s: %w", listenKey, SettingsFile, defaultListen, err)
	}
	port := strconv.Itoa(int(r.Port))
	s := settings{text: text, listen: net.JoinHostPort(host, port), newPort: port != currentPort}
	if s.newPort {
		s.text = config.Replace(text, listenKey, s.listen)
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	s.address = net.JoinHostPort(host, port)
	return s, nil
}

// checkPortFree returns an error if the door could not listen. A door that works must not be stopped for that.
func (s settings) checkPortFree() error {
	listener, err := net.Listen("tcp", s.listen)
	if err != nil {
		return outcome.Config("the door can't have its port: %w. Choose another, with -door HOST:PORT", err)
	}
	return listener.Close()
}

// sameStore reports whether a URL that a person wrote means the store that calls itself canonical.
func sameStore(written, canonical string) bool {
	s, err := store.Open(written)
	return written == canonical || err == nil && s.String() == canonical
}

func (s settings) write() error {
	file := SettingsFile
	if target, err := filepath.EvalSymlinks(file); err == nil { // a link stays one
		file = target
	}
	return (&durable.Disk{Shared: true}).WriteFile(file, s.text, 0o600)
}

// dropIn returns what the unit of the package lacks for this door; "" if nothing.
func (p *Plan) dropIn() (text string) {
	if p.folder != nil {
		text += fmt.Sprintf(folderDropIn, p.folder.path, p.folder.door.name)
	}
	if p.Port < firstFreePort {
		text += lowPortDropIn
	}
	return text
}

const (
	dropInHead   = "# Written by 'sluice init -door', which replaces it. Your own changes: systemctl edit sluice-door\n"
	folderDropIn = `[Unit]
RequiresMountsFor="%[1]s"
[Service]
# The store is a folder, and what the door writes there needs an owner who stays.
DynamicUser=no
User=%[2]s
ReadWritePaths="%[1]s"
# DynamicUser=yes would imply these.
PrivateTmp=yes
RestrictSUIDSGID=yes
`
	lowPortDropIn = `[Service]
# The port is below 1024.
CapabilityBoundingSet=CAP_NET_BIND_SERVICE
AmbientCapabilities=CAP_NET_BIND_SERVICE
`
)

func writeDropIn(text string) error {
	disk := &durable.Disk{Shared: true, FollowLinks: true}
	if text == "" {
		return disk.Remove(dropInFile)
	}
	if err := disk.Mkdir(dropInFolder, 0o755); err != nil {
		return err
	}
	return disk.WriteFile(dropInFile, []byte(dropInHead+text), 0o644)
}
