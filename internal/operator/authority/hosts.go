package authority

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"sluice/internal/operator/profile"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
)

// A Host is a DNS name in lower case, or an IP address in its usual form. Make one with ParseHost.
type Host string

const (
	maxHostName  = 253     // bytes (RFC 1035, 2.3.4)
	maxHostsFile = 8 << 10 // bytes. All of it goes into a certificate, and so into each handshake
)

var (
	hostName = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	// numeric matches a mistyped address: no top-level domain is a number.
	numeric = regexp.MustCompile(`(^|\.)[0-9]+$`)
)

// ParseHost returns the host that a text names, if a box could connect to it.
func ParseHost(text string) (Host, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		if address.Unmap().IsUnspecified() || address.IsMulticast() || address.Zone() != "" {
			return "", fmt.Errorf("%q is no address at which boxes can reach a door", text)
		}
		return Host(address.Unmap().String()), nil
	}
	name := strings.TrimSuffix(strings.ToLower(text), ".")
	if len(name) > maxHostName || !hostName.MatchString(name) || numeric.MatchString(name) {
		return "", fmt.Errorf("%q is neither a host name nor an IP address", text)
	}
	return Host(name), nil
}

// hostOf returns the host of a store's URL, if that is of a door.
func hostOf(storeURL string) (_ Host, isDoor bool) {
	u, err := url.Parse(storeURL)
	if err != nil || u.Scheme != "https" {
		return "", false
	}
	host, err := ParseHost(u.Hostname())
	return host, err == nil
}

// readHosts returns the hosts for which a home has issued.
func readHosts(h *profile.Home) ([]Host, error) {
	data, err := userfile.Read(h.Path(HostsFile), maxHostsFile, "")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var hosts []Host
	for word := range strings.FieldsSeq(string(plaintext.Clean(data))) {
		host, err := ParseHost(word)
		if err != nil {
			return nil, outcome.Config("in %q: %w: correct or remove that line", h.Path(HostsFile), err)
		}
		hosts = append(hosts, host)
	}
	return hosts, nil
}

// rememberHost adds a host to those of a home, whose lock the caller holds. It returns all of them.
func rememberHost(h *profile.Home, host Host) ([]Host, error) {
	hosts, err := readHosts(h)
	if err != nil || slices.Contains(hosts, host) {
		return hosts, err
	}
	hosts = append(hosts, host)
	var text []byte
	for _, host := range hosts {
		text = append(text, host+"\n"...)
	}
	if len(text) > maxHostsFile {
		return nil, outcome.Config("%q is full: remove the hosts that no box uses", h.Path(HostsFile))
	}
	return hosts, userfile.Disk.WriteFile(h.Path(HostsFile), text, 0o644)
}
