package enter

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"sluice/internal/container"
)

// volumeName returns the folder of a volume: var-lib-db for /var/lib/db. No two paths have the same one.
func volumeName(target string) string {
	return strings.NewReplacer("%", "%25", "-", "%2d", ".", "%2e", "/", "-").Replace(strings.TrimPrefix(target, "/"))
}

// bindVolumes returns the binds of the volumes for which the unit has none. They are folders of state.
func bindVolumes(root *os.Root, state string, o container.Options) (binds []container.Bind, _ error) {
	for _, target := range o.Volumes {
		target = path.Join("/", target)
		if slices.ContainsFunc(slices.Concat(binds, o.Binds), func(b container.Bind) bool { return b.Target == target }) {
			continue
		}
		if err := cmp.Or(checkTarget(root, target), checkState(state)); err != nil {
			return nil, err
		}
		source := filepath.Join(state, volumeName(target))
		if err := seed(root, target, source, o.User); err != nil {
			return nil, fmt.Errorf("making the volume %s: %w", target, err)
		}
		binds = append(binds, container.Bind{Source: source, Target: target})
	}
	return binds, nil
}

// checkTarget refuses a volume that would hide the tree, or the program that takes the container's rights away.
func checkTarget(root *os.Root, target string) error {
	name, err := resolve(root, target)
	if err != nil {
		return err
	}
	own, err := resolve(root, ownFolder)
	if err == nil && (path.Join("/", name) == "/" || strings.HasPrefix(name+"/", own+"/")) {
		return mistaken("%s can't be a volume: it is the root of the image, or in %s", target, ownFolder)
	}
	return err
}

// checkState refuses a folder that others can enter: the container's root can leave a set-id program in a volume.
func checkState(state string) error {
	if info, err := os.Stat(state); err != nil || info.Mode().Perm()&0o077 != 0 {
		return mistaken("the image has volumes, so its unit needs one StateDirectory=, with StateDirectoryMode=0700")
	}
	return nil
}

// seed makes a volume that is not there yet of what the image has in its place, as Docker does. A power cut leaves all
// of it or nothing.
func seed(root *os.Root, target, volume, user string) error {
	if _, err := os.Lstat(volume); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	name, err := resolve(root, target)
	if err != nil {
		return err
	}
	unfinished := volume + ".new"
	if err := errors.Join(os.RemoveAll(unfinished), makeMountPoint(root, name, user)); err != nil {
		return err
	}
	if err := copyTree(root, name, unfinished); err != nil {
		return err
	}
	state, err := os.Open(filepath.Dir(volume))
	if err != nil {
		return err
	}
	defer state.Close()
	if err := unix.Syncfs(int(state.Fd())); err != nil {
		return err
	}
	return errors.Join(os.Rename(unfinished, volume), state.Sync())
}

// makeMountPoint makes the folder of a volume that the image lacks. It is that of the user, who could not write there
// otherwise.
func makeMountPoint(root *os.Root, name, user string) error {
	if _, err := root.Lstat(name); err == nil {
		return nil
	}
	if err := root.MkdirAll(name, 0o755); err != nil || user == "" {
		return err
	}
	owner, err := findAccountIn(root, user)
	if err != nil {
		return err
	}
	return root.Lchown(name, owner.uid, owner.gid)
}

// copyTree copies a folder, a file or a link, with its owner and mode.
func copyTree(root *os.Root, from, to string) error {
	info, err := root.Lstat(from)
	if err != nil {
		return err
	}
	stat := info.Sys().(*syscall.Stat_t)
	if info.Mode().Type() == fs.ModeSymlink {
		target, err := root.Readlink(from)
		return errors.Join(err, os.Symlink(target, to), os.Lchown(to, int(stat.Uid), int(stat.Gid)))
	}
	if !info.IsDir() && !info.Mode().IsRegular() {
		return nil // a FIFO, which its program makes again
	}
	source, err := root.OpenFile(from, os.O_RDONLY|unix.O_LARGEFILE, 0)
	if err != nil {
		return err
	}
	defer source.Close()
	if info.IsDir() {
		err = copyFolder(root, source, from, to)
	} else {
		err = copyFile(source, to)
	}
	if err != nil {
		return err
	}
	copied, err := os.Open(to)
	if err != nil {
		return err
	}
	defer copied.Close()
	return setAttributes(copied, container.Entry{Mode: stat.Mode & 0o7777, UID: stat.Uid, GID: stat.Gid})
}

func copyFolder(root *os.Root, folder *os.File, from, to string) error {
	names, err := folder.Readdirnames(0)
	if err := errors.Join(err, os.Mkdir(to, 0o700)); err != nil {
		return err
	}
	for _, name := range names {
		if err := copyTree(root, filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return nil
}

func copyFile(source io.Reader, to string) error {
	file, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, source)
	return errors.Join(err, file.Close())
}

// secretsFolder is where Docker has them, too.
const secretsFolder = "/run/secrets"

// bindSecrets shows the credentials of the service to all users of the container. systemd gives them to root alone.
func bindSecrets(credentials, work string) ([]container.Bind, error) {
	if credentials == "" {
		return nil, nil
	}
	copies := filepath.Join(work, "secrets")
	if err := os.CopyFS(copies, os.DirFS(credentials)); err != nil {
		return nil, fmt.Errorf("reading the secrets: %w", err)
	}
	return []container.Bind{{Source: copies, Target: secretsFolder, ReadOnly: true}}, nil
}
