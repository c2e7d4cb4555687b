package backup

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
)

// A Kept is a copy that is whole.
type Kept struct {
	Path    string    `json:"path"`    // of the copy
	Version string    `json:"version"` // that it belongs to
	Began   time.Time `json:"began"`   // when the roll began that it was made for
	Failed  bool      `json:"failed"`  // that version has written it, and then failed
}

func (k Kept) name() string { return path.Base(k.Path) }

// List returns the copies, the oldest first. Only root can see any.
func (f Folder) List() ([]Kept, error) {
	entries, err := os.ReadDir(Holder(f.at))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var out []Kept
	for _, e := range entries {
		if version, began := parse(e.Name()); version != "" && e.IsDir() {
			out = append(out, Kept{Holder(f.path) + "/" + e.Name(), version, began, strings.HasSuffix(e.Name(), failed)})
		}
	}
	slices.SortFunc(out, func(a, b Kept) int { return a.Began.Compare(b.Began) })
	return out, err
}

// parse reads what Name or Failed has made; "" for another name.
func parse(name string) (version string, began time.Time) {
	version, when, _ := strings.Cut(name, "@")
	began, err := time.Parse(stamp, strings.TrimSuffix(when, failed))
	if err != nil {
		return "", began
	}
	return version, began
}

// Prune removes copies that are older than contract.DataRetention, and what killed runs have left. No roll of the
// folder's component may be open. With the last copy goes the folder that they were in.
func (f Folder) Prune(ctx context.Context, now time.Time) error {
	if !f.HasHolder() {
		return nil
	}
	lock, err := f.lock(ctx)
	if err != nil {
		return err
	}
	defer lock.Release()
	entries, err := os.ReadDir(Holder(f.at))
	if err != nil {
		return err
	}
	left := 0
	for _, e := range entries {
		version, began := parse(e.Name())
		switch {
		case e.Name() == locked:
		case version != "" && now.Sub(began) < contract.DataRetention: // also that there was none
			left++
		case version != "":
			err = errors.Join(err, f.discard(ctx, e.Name()))
		default:
			err = errors.Join(err, f.erase(ctx, e.Name()))
		}
	}
	if left > 0 || err != nil {
		return err
	}
	return f.disk.RemoveTree(Holder(f.at))
}

// discard removes a whole copy. It loses its name first: what an interrupted removal leaves must not pass for a copy.
func (f Folder) discard(ctx context.Context, name string) error {
	if err := f.erase(ctx, discarded); err != nil {
		return err
	}
	if err := f.disk.Rename(f.in(name), f.in(discarded)); err != nil {
		return err
	}
	return f.erase(ctx, discarded)
}

// erase removes an entry of the holder. It belongs to a service, and may be large: ctx ends it.
func (f Folder) erase(ctx context.Context, name string) error {
	dir, err := f.openHolder()
	if err != nil {
		return err
	}
	defer dir.Close()
	return durable.Erase(dir, name, ctx.Err)
}
