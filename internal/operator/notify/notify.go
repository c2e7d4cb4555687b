// Package notify turns surveys of a fleet into events, and delivers each once.
package notify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/status"
)

// maxTold is how many bytes the record of what was told may have: enough for trouble with ten components on each of
// 100,000 boxes.
const maxTold = 256 << 20

// A Notifier lets listeners hear what is new in one deployment. It remembers what it has told in the folder for caches.
type Notifier struct {
	Listeners []Listener

	file  string // "" until it is read
	told  Told
	saved []byte // in the file
}

// Notify tells what is new in a survey, and returns what the listeners have heard. If one of them fails, all of it is
// told again the next time.
func (n *Notifier) Notify(ctx context.Context, s status.Survey) ([]Event, error) {
	if err := n.load(s.Deployment); err != nil {
		return nil, err
	}
	events, told := News(n.told, s)
	for i, e := range events {
		for _, hears := range n.Listeners {
			if err := persist(ctx, hears, contract.EncodeJSON(e)); err != nil {
				return events[:i], &ListenerError{err}
			}
		}
	}
	n.told = told // also if the disk is full: that is no reason to repeat everything at each look
	return events, n.save()
}

func (n *Notifier) load(deployment contract.DeploymentID) error {
	cache, err := os.UserCacheDir()
	if err != nil {
		return outcome.Config("no folder to remember what was told: set HOME or XDG_CACHE_HOME: %w", err)
	}
	file := filepath.Join(cache, "sluice", "told", string(deployment))
	if file == n.file {
		return nil
	}
	data, err := durable.ReadFile(file, maxTold)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("reading what was told: %w", err)
	}
	n.file = file
	n.saved = data
	n.told = decodeTold(data)
	return nil
}

func (n *Notifier) save() error {
	data := n.told.encode()
	if bytes.Equal(data, n.saved) {
		return nil
	}
	err := os.MkdirAll(filepath.Dir(n.file), 0o700)
	if err == nil {
		err = userfile.Disk.WriteFile(n.file, data, 0o600)
	}
	if err != nil {
		return fmt.Errorf("remembering what was told: %w", err)
	}
	n.saved = data
	return nil
}
