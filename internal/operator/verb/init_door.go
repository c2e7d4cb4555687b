package verb

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/operator/authority"
	"sluice/internal/operator/profile"
	"sluice/internal/store"
)

// DefaultDoorPort is where a door listens unless it is told otherwise.
const DefaultDoorPort = 8443

// A DoorAddress is where boxes reach a door. The zero value is none.
type DoorAddress struct {
	Host authority.Host
	Port uint16
}

// ParseDoorAddress reads HOST or HOST:PORT. An IPv6 address with a port stands in brackets.
func ParseDoorAddress(text string) (DoorAddress, error) {
	if strings.ContainsAny(text, "/@") {
		return DoorAddress{}, errors.New("give only the host, and perhaps a port, such as door.example.com:8443")
	}
	name, portText, err := net.SplitHostPort(text)
	if err != nil { // it has no port
		name = strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")
		portText = strconv.Itoa(DefaultDoorPort)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || port == 0 {
		return DoorAddress{}, fmt.Errorf("%q is no port: give a number from 1 to 65535", portText)
	}
	host, err := authority.ParseHost(name)
	if err != nil {
		return DoorAddress{}, err
	}
	return DoorAddress{host, uint16(port)}, nil
}

// boxStore returns the URL by which boxes reach a store through this door.
func (a DoorAddress) boxStore(s store.Store) string {
	url := "https://" + net.JoinHostPort(string(a.Host), strconv.Itoa(int(a.Port)))
	if _, fleet := SplitFleet(s); fleet != "" {
		url += "/" + contract.FleetsPrefix + string(fleet)
	}
	return url
}

var fleetStore = regexp.MustCompile(`^([^?]*[^/?])/` + contract.FleetsPrefix + `([^/?]+)/?(\?.*)?$`)

// SplitFleet returns the URL of the store that a door serves for s. If s is below fleets/NAME, that is the whole
// bucket, and fleet is NAME.
func SplitFleet(s store.Store) (served string, fleet contract.Label) {
	if parts := fleetStore.FindStringSubmatch(s.String()); parts != nil {
		if fleet, err := contract.Parse[contract.Label](parts[2]); err == nil {
			return parts[1] + parts[3], fleet
		}
	}
	return s.String(), ""
}

// authorityHome returns the home that has the authority, or is to. That of a new deployment is unfinished.
func (i Init) authorityHome() (*profile.Home, error) {
	if i.Home != nil {
		return i.Home, nil
	}
	dir, err := profile.NewHomeOf(i.Name)
	return &profile.Home{Dir: dir}, err
}

// checkDoor returns why the door can't get a certificate.
func (i Init) checkDoor() error {
	home, err := i.authorityHome()
	if err != nil {
		return err
	}
	return authority.Request{Home: home, Host: i.Door.Host, Folder: i.DoorFiles}.Check()
}

// makeAuthority makes the deployment's authority, if a door needs it.
func (i Init) makeAuthority(ctx context.Context) error {
	if i.Door.Host == "" {
		return nil
	}
	home, err := i.authorityHome()
	if err != nil {
		return err
	}
	return authority.Make(ctx, home)
}
