package console

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
)

const (
	maxUploads = 4         // of one person that no job has taken yet
	maxStored  = 8         // times MaxUpload: all that is on the disk for everybody, with what commands work on
	maxOwn     = 4         // times MaxUpload: of that, what one person has uploaded
	keepUpload = time.Hour // until a job takes it
	leastSent  = 32 << 10  // bytes that a sender must manage in half a minute
)

// An upload waits for a job to take it.
type upload struct {
	path  string
	who   contract.Label
	fleet string
	whole bool // it has arrived
}

// isFor reports whether somebody can take an upload, which may be nil.
func (u *upload) isFor(who visitor) bool {
	return u != nil && u.who == who.Label && u.fleet == who.fleet && u.whole
}

// receive takes a file, for a job of the same person.
func (c *Console) receive(w http.ResponseWriter, r *http.Request, who visitor) error {
	id, err := c.keepBody(w, r, who)
	if err != nil {
		return err
	}
	answer(w, http.StatusCreated, consoleapi.Answer{ID: id})
	return nil
}

// keepBody is keep for the body of a request.
func (c *Console) keepBody(w http.ResponseWriter, r *http.Request, who visitor) (string, error) {
	if r.ContentLength < 0 {
		return "", refuse(http.StatusLengthRequired, "an upload must say how long it is")
	}
	return c.keep(w, who, r.Body, r.ContentLength)
}

// keep keeps a file until a job takes it, and returns its id. It has at most size bytes.
func (c *Console) keep(w http.ResponseWriter, who visitor, from io.Reader, size int64) (string, error) {
	if size > c.MaxUpload {
		return "", c.tooLarge()
	}
	id := rand.Text()
	f, err := c.reserve(who, id, size)
	if err != nil {
		return "", err
	}
	control := http.NewResponseController(w)
	n, err := c.copySlowly(f, io.LimitReader(from, size+1), control)
	if n > size { // only a form can have more: it does not say how long its file is
		err = c.tooLarge()
	}
	err = errors.Join(err, f.Truncate(n), f.Close(), control.SetReadDeadline(time.Time{}))
	if err != nil {
		c.drop(who, id)
		return "", err
	}
	c.mu.Lock()
	c.uploads[id].whole = true
	c.mu.Unlock()
	time.AfterFunc(keepUpload, func() { c.drop(who, id) })
	return id, nil
}

func (c *Console) tooLarge() error {
	return refuse(http.StatusRequestEntityTooLarge, "the file has more than %d bytes, which is what this console takes: "+
		"its -max-upload says so", c.MaxUpload)
}

// reserve makes the file for an upload. It has its full length from the start, so that many at once can't promise
// themselves the same room.
func (c *Console) reserve(who visitor, id string, size int64) (*os.File, error) {
	c.reserving.Lock()
	defer c.reserving.Unlock()
	theirs, err := c.holds(who)
	if err != nil {
		return nil, err
	}
	stored, own := size, size
	err = filepath.WalkDir(c.Folder, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return ignoreGone(err)
		}
		info, err := e.Info()
		if err == nil {
			stored += info.Size()
			if slices.ContainsFunc(theirs, func(of string) bool { return strings.HasPrefix(path, of) }) {
				own += info.Size()
			}
		}
		return ignoreGone(err)
	})
	if err != nil {
		return nil, err
	}
	if own > maxOwn*c.MaxUpload {
		return nil, refuse(http.StatusTooManyRequests, "your commands that run hold too much of what you have uploaded: "+
			"answer their questions, or stop them")
	}
	if stored > maxStored*c.MaxUpload {
		return nil, refuse(http.StatusInsufficientStorage, "others are uploading, too, and there is no more room for it: "+
			"try again in a few minutes")
	}
	f, err := os.CreateTemp(c.Folder, "upload-*")
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(size); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	c.mu.Lock()
	c.uploads[id] = &upload{path: f.Name(), who: who.Label, fleet: who.fleet}
	c.mu.Unlock()
	return f, nil
}

// holds returns the files that somebody has uploaded, and the folders of their commands. It returns an error if too
// many files wait.
func (c *Console) holds(who visitor) (theirs []string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, u := range c.uploads {
		if u.who == who.Label && u.fleet == who.fleet {
			theirs = append(theirs, u.path)
		}
	}
	if waiting := len(theirs); waiting >= maxUploads {
		return nil, refuse(http.StatusTooManyRequests, "%d of your files wait for a command already: run it, or wait an hour",
			waiting)
	}
	for _, j := range c.jobs {
		if j.who.Label == who.Label && j.who.fleet == who.fleet {
			theirs = append(theirs, j.dir+"/")
		}
	}
	return theirs, nil
}

// ignoreGone ignores that a command has removed its file meanwhile.
func ignoreGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// copySlowly copies a body, but not for a sender who hardly goes on: many of those could use up all connections.
func (c *Console) copySlowly(to io.Writer, from io.Reader, control *http.ResponseController) (n int64, err error) {
	for {
		if err := control.SetReadDeadline(time.Now().Add(c.stall)); err != nil {
			return n, err
		}
		got, err := io.CopyN(to, from, leastSent)
		n += got
		var ours *fs.PathError
		switch {
		case errors.Is(err, io.EOF):
			return n, nil
		case errors.As(err, &ours):
			return n, fmt.Errorf("keeping an upload: %w", err)
		case err != nil:
			return n, refuse(http.StatusBadRequest, "the file did not arrive whole: after %d bytes the connection was lost, or "+
				"was too slow. Try again", n)
		}
	}
}

// take returns the path of somebody's upload, "" if there is none. The caller owns it from then on.
func (c *Console) take(who visitor, id string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	u := c.uploads[id]
	if !u.isFor(who) {
		return ""
	}
	delete(c.uploads, id)
	return u.path
}

// drop removes an upload, unless a job has taken it.
func (c *Console) drop(who visitor, id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if u := c.uploads[id]; u != nil {
		delete(c.uploads, id)
		if err := os.Remove(u.path); err != nil {
			c.Log.Warn("removing an upload: " + err.Error())
		}
	}
}

// place puts the uploads that an order names into the job's folder, under the names that they have where they come
// from, and these into the order.
func (c *Console) place(who visitor, o *consoleapi.Order, dir string) error {
	for i, arg := range o.Args {
		before, sent, names := strings.Cut(arg, consoleapi.UploadPrefix)
		afterFlag := strings.HasPrefix(before, "-") && strings.HasSuffix(before, "=") // and not after hello.MODE=
		if !names || before != "" && !afterFlag {
			continue
		}
		id, name, _ := strings.Cut(sent, "/")
		up := c.take(who, id)
		if o.Asks && id == "" { // an empty file will do
			up = filepath.Join(dir, "new")
			if err := os.WriteFile(up, nil, 0o600); err != nil {
				return err
			}
		}
		if up == "" {
			return refuse(http.StatusNotFound, "the file that you have uploaded is not there any more: the console may have "+
				"been restarted. Nothing was done. Run it again: that is safe")
		}
		name = harmless(name)
		to := name
		for n := 2; ; n++ { // those of two platforms may have one name
			if _, err := os.Lstat(filepath.Join(dir, to)); errors.Is(err, fs.ErrNotExist) {
				break
			}
			to = fmt.Sprint(n, "-", name)
		}
		if err := os.Rename(up, filepath.Join(dir, to)); err != nil {
			return err
		}
		o.Args[i] = before + to
	}
	return nil
}

// maxName is how long the name of an upload may be, in bytes. A file system takes 255.
const maxName = 200

// harmless returns the name of a file that somebody has sent as one for a folder here: they recognize it, but it leads
// nowhere else, and is neither a flag nor a list.
func harmless(name string) string {
	name = strings.Map(func(r rune) rune {
		if r == '/' || r == ',' || r == utf8.RuneError || !unicode.IsPrint(r) {
			return '_'
		}
		return r
	}, name)
	if len(name) > maxName { // its end says what it is
		name = strings.ToValidUTF8(name[len(name)-maxName:], "")
	}
	if name == "" || strings.ContainsRune(".-", rune(name[0])) {
		name = "_" + name
	}
	return name
}
