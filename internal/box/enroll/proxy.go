package enroll

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/proxy"
	"sluice/internal/store"
)

// keepProxy gives the box's programs the proxy by which this run has reached the store. A run without the variables
// leaves the box the proxy that it has, because sudo and ssh drop them.
func (e *Enroller) keepProxy() error {
	settings, err := store.Proxies(e.identity())
	if err != nil {
		return err
	}
	path := filepath.Join(e.Root.Path(layout.Identity, ""), store.ProxyFile)
	if !settings.Direct() {
		e.Log.Info("this box uses a proxy. To do without, enroll it with NO_PROXY='*'", "proxy", settings.String())
		return e.Disk.WriteFile(path, settings.Encode(), 0o600)
	}
	if !there(path) {
		return nil
	}
	e.Log.Info("this box uses no proxy any more")
	return e.Disk.Remove(path)
}

// checkWayOut returns an error if the first request has shown that this machine does not get to the store: the proxy
// does not let it through, or it may need one that sudo has hidden.
func (e *Enroller) checkWayOut(first error) error {
	if proxyErr, ok := errors.AsType[*proxy.Error](first); ok {
		if proxyErr.Misconfigured {
			return outcome.Config("%w. Nothing was changed", proxyErr)
		}
		return fmt.Errorf("%w. Nothing was changed", proxyErr)
	}
	if !errors.Is(first, store.ErrTransient) || os.Getenv("SUDO_USER") == "" {
		return nil
	}
	if settings, err := store.Proxies(e.identity()); err == nil && settings.Direct() {
		e.Log.Warn("the store does not answer. If this machine needs a proxy, use 'sudo -E': sudo drops HTTPS_PROXY")
	}
	return nil
}
