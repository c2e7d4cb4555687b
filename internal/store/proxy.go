package store

import (
	"errors"
	"io/fs"
	"net/http"
	"os"

	"sluice/internal/outcome"
	"sluice/internal/proxy"
)

// ProxyFile is the name of the file with the proxy variables that a box was enrolled with. It is part of the identity
// because it may hold a password.
const ProxyFile = "proxy"

// Proxies returns the proxy settings of the environment, or else those of the identity.
func Proxies(id Identity) (proxy.Settings, error) {
	return proxy.FromEnvironment().Over(func() (proxy.Settings, error) {
		path := id(ProxyFile)
		// Only root can look into a box's folder. Others, who run fetch by hand, bring all they need in the environment.
		if _, err := os.Stat(path); errors.Is(err, fs.ErrPermission) {
			return proxy.Settings{}, nil
		}
		data, err := readIdentity(path)
		if err != nil {
			return proxy.Settings{}, err
		}
		settings, err := proxy.Decode(data)
		if err != nil {
			return settings, outcome.Config("%q: %w", origin(path), err)
		}
		return settings, nil
	})
}

// throughProxy returns a transport like base that obeys Proxies.
func throughProxy(base *http.Transport, id Identity) (http.RoundTripper, error) {
	settings, err := Proxies(id)
	return settings.Transport(base), err
}

// proxyFault returns the error of a request that did not get past the proxy, and nil for any other error.
// It is transient: the store has denied nothing, and what a proxy refuses now it may allow later.
func proxyFault(err error) error {
	if proxyErr, ok := errors.AsType[*proxy.Error](err); ok {
		return broken{proxyErr}
	}
	return nil
}
