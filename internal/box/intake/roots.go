package intake

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"sluice/internal/layout"
)

// MaxLinks is how many links a path may have, as for the kernel (path_resolution(7)).
const MaxLinks = 40

// somebodys is an ErrRejected that says whose a path is, and nothing else.
type somebodys string

func (s somebodys) Error() string      { return string(s) }
func (somebodys) Is(target error) bool { return target == ErrRejected }

// OnlyRoots returns where a folder's path leads, without links, if nobody but root can change that:
// each folder and link on the way belongs to root, and nobody else may write there. So root may use the
// path that it returns by name. What is missing at its end, root may make. Otherwise the error is
// ErrRejected, and says which part of the path is somebody's.
func OnlyRoots(root layout.Root, folder string) (string, error) {
	at, rest := "/", strings.Split(folder, "/")
	for links := 0; len(rest) > 0; {
		// One name at a time: ".." after a link leads to the parent of the link's target.
		at, rest = path.Join(at, rest[0]), rest[1:]
		if at == "/" {
			continue
		}
		st, err := os.Lstat(root.Join(at))
		if errors.Is(err, fs.ErrNotExist) && !slices.Contains(rest, "..") {
			return path.Join(at, path.Join(rest...)), nil
		}
		if err != nil {
			return "", err
		}
		if err := RootsOwn(at, st); err != nil {
			return "", err
		}
		if st.IsDir() {
			continue
		}
		if links++; links > MaxLinks {
			return "", somebodys(fmt.Sprintf("%q has too many links", folder))
		}
		to, err := os.Readlink(root.Join(at))
		if err != nil {
			return "", err
		}
		at = path.Dir(at)
		if path.IsAbs(to) {
			at = "/"
		}
		rest = append(strings.Split(to, "/"), rest...)
	}
	return at, nil
}

// RootsOwn returns an ErrRejected unless one part of a path is root's link, or a folder that only root can write to.
func RootsOwn(at string, st fs.FileInfo) error {
	owner := int(st.Sys().(*syscall.Stat_t).Uid)
	switch {
	case owner != 0 && owner != os.Geteuid(): // run by hand on a tree of their own, a user stands for root
		return somebodys(fmt.Sprintf("%q belongs to uid %d", at, owner))
	case st.Mode()&fs.ModeSymlink != 0:
		return nil
	case !st.IsDir():
		return somebodys(fmt.Sprintf("%q is not a folder", at))
	case st.Mode().Perm()&0o022 != 0: // an access control list shows there, too (acl(5))
		return somebodys(fmt.Sprintf("users other than root can write to %q", at))
	}
	return nil
}
