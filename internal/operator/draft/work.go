package draft

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"sluice/internal/bundle"
	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// A workplace is a temporary folder of one run. Its lock tells the next run whether this one is still alive.
type workplace struct {
	dir  string
	lock *durable.Lock
}

// newWorkplace makes one on the filesystem of a bundle's folder: in that if it exists, and otherwise beside it. It
// removes those that killed runs have left, and refuses to work beside a run that is alive.
func newWorkplace(folder string, exists bool) (*workplace, error) {
	inside := filepath.Join(folder, bundle.DraftPrefix+".work.")
	outside := filepath.Join(filepath.Dir(folder), bundle.DraftPrefix+"."+filepath.Base(folder)+".")
	prefix := outside
	if exists {
		prefix = inside
	}
	// Nobody can guess its name: others may write there, too, and what they have made must not get into the bundle.
	dir, err := os.MkdirTemp(filepath.Dir(prefix), filepath.Base(prefix))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, outcome.Usage("there is no folder %q to make %q in", filepath.Dir(folder), filepath.Base(folder))
	}
	if err != nil {
		return nil, err
	}
	w := &workplace{dir: dir}
	if err = w.take(); err == nil {
		err = errors.Join(w.clearOthers(inside), w.clearOthers(outside))
	}
	if err != nil {
		w.remove()
		if errors.Is(err, durable.ErrBusy) {
			err = fmt.Errorf("another 'sluice bundle -from' is working on %q, so wait for it: %w", folder, err)
		}
		return nil, err
	}
	return w, nil
}

// take locks a workplace, and does not wait.
func (w *workplace) take() (err error) {
	once, cancel := context.WithCancel(context.Background())
	cancel()
	w.lock, err = durable.Acquire(once, filepath.Join(w.dir, "lock"))
	return err
}

var randomPart = regexp.MustCompile(`^[0-9]+$`)

func (w *workplace) clearOthers(prefix string) error {
	parent := filepath.Dir(prefix)
	entries, _ := os.ReadDir(parent) // what can't be read has nothing of ours
	for _, e := range entries {
		rest, matches := strings.CutPrefix(e.Name(), filepath.Base(prefix))
		if !matches || !randomPart.MatchString(rest) || e.Name() == filepath.Base(w.dir) {
			continue
		}
		if info, err := e.Info(); err != nil || !e.IsDir() || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
			continue
		}
		other := &workplace{dir: filepath.Join(parent, e.Name())}
		if err := other.take(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		other.remove()
	}
	return nil
}

// remove removes a workplace, also its read-only folders. What stays is never packed, and the next run tries again.
func (w *workplace) remove() {
	_ = (&durable.Disk{Scratch: true, Replace: true}).RemoveTree(w.dir)
	w.lock.Release()
}
