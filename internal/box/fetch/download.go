package fetch

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/intake"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// partSuffix ends the name of a download that is not whole yet.
const partSuffix = ".part"

const (
	chunk    = 64 << 10 // bytes that are read at once, so memory does not grow with the object
	spare    = 16 << 20 // bytes that a download leaves free on the disk
	progress = chunk    // bytes that a try must bring to be tried again soon
	// So often a delta is tried of which nothing comes, before the whole bundle is.
	deltaTries = 3

	// How often a download says how far it is. The service manager reads all that before it starts verify.
	tellEvery = time.Second
)

// A haul is a download that is under way, in a goroutine of its own.
type haul struct {
	stop context.CancelFunc
	done chan landing // of one
}

// A landing is how a download ended.
type landing struct {
	got int64 // bytes
	err error
}

// fetch begins to download an artifact, or a delta. If the store does not have that as it was signed, or does not
// give it, the whole bundle follows.
func (c *component) fetch(ctx context.Context, v contract.Version, a, whole contract.Artifact) {
	ctx, stop := context.WithCancel(ctx)
	h := &haul{stop, make(chan landing, 1)}
	c.haul = h
	tired := c.errand.Failures >= deltaTries
	go func() {
		var l landing
		defer func() { h.done <- l }() // also when a test has it die halfway
		var known *outcome.Error
		part := partSuffix
		if a.Key != whole.Key { // what there is of a delta must not go on as another one, or as the bundle
			part = "." + string(a.SHA256) + partSuffix
		}
		l.got, l.err = c.download(ctx, v, a, part)
		other := errors.As(l.err, &known) && known.Code == reason.DigestMismatch
		// Whatever keeps a delta from coming, the bundle may be all right. But a store that is only busy would be more so if
		// all boxes took the bundle.
		other = other || l.got == 0 && (tired || !errors.Is(l.err, store.ErrTransient))
		if a.Key != whole.Key && l.err != nil && ctx.Err() == nil && other {
			c.Log.Warn(string(reasonOf(l.err))+"; taking the whole bundle instead", "component", c.state.Name)
			var more int64
			more, l.err = c.download(ctx, v, whole, partSuffix)
			l.got += more
		}
	}()
}

// drop ends the download that is under way. What has come of it stays, until
// another version takes its place.
func (c *component) drop() {
	if c.haul != nil {
		c.haul.stop()
		c.downloaded += (<-c.haul.done).got
		c.haul = nil
	}
}

// landed takes into account how a download ended. One that was cut and has made
// progress is soon tried again: a bad link gets there too.
func (c *component) landed(ctx context.Context, l landing) error {
	c.haul.stop()
	c.haul = nil
	c.downloaded += l.got
	if l.err == nil {
		c.errand.Cause, c.errand.Failures = "", 0
		return nil
	}
	if l.got >= progress {
		c.errand.Failures = 0
	}
	c.errand.Failures++
	var known *outcome.Error
	if errors.As(l.err, &known) && known.Code == reason.NoSpace {
		l.err = errors.Join(l.err, c.makeRoom())
	}
	c.broken = local(l.err)
	cause := reasonOf(l.err)
	if cause != c.errand.Cause && ctx.Err() == nil {
		c.Log.Warn(string(cause), "component", c.state.Name)
	}
	c.errand = c.errand.PutOff(c.errand.Failures, cause, time.Now())
	c.tell()
	return l.err
}

// makeRoom has verify remove all that it keeps: there is no pointer that asks for any of it.
func (c *component) makeRoom() error {
	if err := c.Disk.RemoveTree(c.state.Path(layout.Pointer)); err != nil {
		return err
	}
	return intake.Raise(c.state.Path(layout.Fetched))
}

func (c *component) objectPath(v contract.Version) string {
	return filepath.Join(c.Root.Download(string(c.state.Name), string(v)), layout.ObjectName)
}

// present reports whether nothing has to be downloaded: verify has the tree, or root
// the set, or the bundle is here.
func (c *component) present(v contract.Version, a contract.Artifact, mend bool) bool {
	places := []string{c.Root.Tree(string(c.state.Name), string(v)), c.state.Set(v)}
	if mend {
		places = places[:1] // root has it, and it is no use
	}
	for _, dir := range places {
		if data, err := durable.ReadFile(filepath.Join(dir, contract.ManifestName), contract.MaxManifest); err == nil &&
			contract.Sum(data) == a.ManifestSHA256 {
			return true
		}
	}
	st, err := os.Stat(c.objectPath(v))
	return err == nil && st.Size() == a.Size
}

// download brings an artifact to incoming/, resuming what is there of it. At most
// its signed size and one byte are read. Until it is whole, its name ends in suffix. It returns how many bytes it got,
// and touches nothing that the component's own goroutine owns.
func (c *component) download(ctx context.Context, v contract.Version, a contract.Artifact, suffix string) (int64,
	error) {
	path := c.objectPath(v)
	folder := filepath.Dir(path)
	if err := c.sift(folder, suffix, a.Size); err != nil {
		return 0, err
	}
	if free, err := durable.Free(filepath.Dir(folder)); err == nil && free < a.Size+a.TarSize+spare {
		return 0, outcome.Defer(reason.NoSpace,
			"the bundle and its tree need %d bytes below %q, and there is not enough free space",
			a.Size+a.TarSize+spare, filepath.Dir(folder))
	}
	if err := c.Disk.Mkdir(folder, folderMode); err != nil {
		return 0, err
	}
	part, err := os.OpenFile(path+suffix, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o640)
	if err != nil {
		return 0, err
	}
	defer part.Close()
	have, err := part.Seek(0, io.SeekEnd)
	if err != nil {
		return 0, err
	}
	var got int64
	if have < a.Size {
		got, err = c.receive(ctx, v, a, have, part)
		var known *outcome.Error
		if errors.As(err, &known) {
			return got, err
		}
		if err != nil {
			return got, outcome.Defer(reason.OfDisk(err, reason.Store), "downloading %q: %w", a.Key, err)
		}
	}
	// Judged whole, and not while it comes: what resumes costs no more than what is left.
	if _, err := part.Seek(0, io.SeekStart); err != nil {
		return got, err
	}
	if digest, size, err := contract.SumOf(io.LimitReader(part, a.Size+1)); err != nil {
		return got, err
	} else if size != a.Size || digest != a.SHA256 { // nothing of it is worth resuming
		return got, errors.Join(outcome.Defer(reason.DigestMismatch, "%q in the store is not the object that was signed",
			a.Key), c.Disk.Remove(part.Name()))
	}
	return got, c.Disk.Rename(part.Name(), path)
}

// folderMode is that of the folder of a download. verify reads what is in it.
const folderMode = 0o750 | fs.ModeSetgid

// sift removes all from the folder of a download that could not be resumed. An attacker may
// have left it to fill the disk, or to be in the way.
func (c *component) sift(folder, suffix string, size int64) error {
	if st, err := os.Lstat(folder); err != nil || st.Mode() != fs.ModeDir|folderMode {
		return c.Disk.RemoveTree(folder)
	}
	var names []string
	for _, name := range []string{layout.ObjectName, layout.ObjectName + suffix} {
		st, err := os.Lstat(filepath.Join(folder, name))
		if err == nil && st.Mode().IsRegular() && st.Mode()&0o600 == 0o600 && st.Size() <= size {
			names = append(names, name)
		}
	}
	return c.Disk.Only(folder, names...)
}

// receive streams an object from an offset, at the box's rate.
func (c *component) receive(ctx context.Context, v contract.Version, a contract.Artifact, offset int64, to io.Writer) (
	int64, error) {
	body, err := c.Store.Open(ctx, a.Key, offset)
	if err != nil {
		return 0, err
	}
	defer body.Close()
	if body.Size != a.Size {
		return 0, outcome.Defer(reason.DigestMismatch, "%q has %d bytes in the store, %d were signed", a.Key, body.Size,
			a.Size)
	}
	buf := make([]byte, chunk)
	limited := io.LimitReader(body, a.Size-offset+1)
	var n int64
	var told time.Time
	for {
		got, err := limited.Read(buf)
		if got > 0 {
			if _, err := to.Write(buf[:got]); err != nil {
				return n, err
			}
			n += int64(got)
			if time.Since(told) >= tellEvery {
				c.Status("%s %s: downloading, %d of %d bytes", c.state.Name, v, offset+n, a.Size)
				told = time.Now()
			}
			if err := c.rate.wait(ctx, got, c.Box.Rate); err != nil {
				return n, err
			}
		}
		if err == io.EOF {
			return n, nil
		}
		if err != nil {
			return n, err
		}
	}
}

// A rate is what all downloads of a box share.
type rate struct {
	mu  sync.Mutex
	due time.Time // when the next bytes are
}

// wait waits until n more bytes are due, of so many a second.
func (r *rate) wait(ctx context.Context, n int, perSecond int64) error {
	if perSecond == 0 {
		return nil
	}
	r.mu.Lock()
	if now := time.Now(); r.due.Before(now) {
		r.due = now
	}
	r.due = r.due.Add(time.Duration(float64(n) / float64(perSecond) * float64(time.Second)))
	ahead := time.Until(r.due)
	r.mu.Unlock()
	select {
	case <-time.After(ahead):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
