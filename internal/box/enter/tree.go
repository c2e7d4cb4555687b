package enter

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"sluice/internal/container"
)

// mountTree makes the tree of an image, in a mount namespace that only this thread and its children have. So nothing of
// it is left, however the service ends. work is an empty folder, and the tree is returned below it. What the container
// writes stays in memory, and the set is never written.
func mountTree(set, work string) (*os.Root, error) {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return nil, mistaken("making a mount namespace: %w. The unit must run as root", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return nil, fmt.Errorf("keeping mounts from the box: %w", err)
	}
	if err := unix.Mount("tmpfs", work, "tmpfs", unix.MS_NODEV, "mode=0700"); err != nil {
		return nil, fmt.Errorf("mounting a tmpfs on %s: %w", work, err)
	}
	upper, scratch, tree := filepath.Join(work, "upper"), filepath.Join(work, "scratch"), filepath.Join(work, "root")
	if err := errors.Join(os.Mkdir(upper, 0o755), os.Mkdir(scratch, 0o700), os.Mkdir(tree, 0o755)); err != nil {
		return nil, err
	}
	// With metacopy, a file that gets another owner or name is not copied.
	layers := fmt.Sprintf("lowerdir=%s,upperdir=%s,workdir=%s,metacopy=on", filepath.Join(set, container.Root), upper,
		scratch)
	if err := unix.Mount("overlay", tree, "overlay", unix.MS_NODEV, layers); err != nil {
		return nil, fmt.Errorf("mounting the image, which takes a kernel with overlayfs: %w", err)
	}
	root, err := os.OpenRoot(tree)
	if err != nil {
		return nil, err
	}
	return root, applyTable(root, filepath.Join(set, container.TableFile))
}

// applyTable completes the tree. The table is that of a stranger's image, and this is root: os.Root lets no path out.
func applyTable(root *os.Root, name string) error {
	table, err := os.Open(name)
	if err != nil {
		return err
	}
	defer table.Close()
	if err := container.ReadTable(table, func(e container.Entry) error { return apply(root, e) }); err != nil {
		return err
	}
	return root.RemoveAll(container.Moved)
}

func apply(root *os.Root, e container.Entry) (err error) {
	switch {
	case e.Kind == container.Symlink:
		return errors.Join(root.Symlink(e.Target, e.Path), root.Lchown(e.Path, int(e.UID), int(e.GID)))
	case e.Kind == container.HardLink:
		return root.Link(e.Target, e.Path)
	case e.Kind == container.Dir:
		if err = root.Mkdir(e.Path, 0o700); errors.Is(err, fs.ErrExist) {
			err = nil
		}
	case e.Kind == container.FIFO:
		err = makeFIFO(root, e.Path)
	case e.Target != "":
		err = root.Rename(e.Target, e.Path)
	}
	if err != nil {
		return err
	}
	file, err := root.OpenFile(e.Path, os.O_RDONLY|unix.O_NONBLOCK|unix.O_LARGEFILE, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	return setAttributes(file, e)
}

func makeFIFO(root *os.Root, name string) error {
	folder, err := root.Open(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer folder.Close()
	return unix.Mkfifoat(int(folder.Fd()), filepath.Base(name), 0o600)
}

const capabilityAttribute = "security.capability"

// setAttributes sets them in this order because a new owner clears set-id bits and capabilities (chown(2)).
func setAttributes(file *os.File, e container.Entry) error {
	descriptor := int(file.Fd())
	if err := errors.Join(unix.Fchown(descriptor, int(e.UID), int(e.GID)), unix.Fchmod(descriptor, e.Mode)); err != nil {
		return err
	}
	if len(e.Capabilities) > 0 {
		if err := unix.Fsetxattr(descriptor, capabilityAttribute, e.Capabilities, 0); err != nil {
			return fmt.Errorf("setting its capabilities: %w", err)
		}
	}
	if e.Modified == 0 {
		return nil
	}
	at := unix.NsecToTimeval(e.Modified * 1e9)
	return unix.Futimes(descriptor, []unix.Timeval{at, at})
}

// resolve returns where a path of the container is in its tree. No process of it runs yet that could change a link.
func resolve(root *os.Root, name string) (string, error) {
	return container.Resolve(name, func(name string) string {
		target, _ := root.Readlink(name)
		return target
	})
}

// furnish adds what an engine would: the box's way to find hosts. And /usr, without which nspawn refuses a tree.
func furnish(root *os.Root) error {
	for _, folder := range []string{"usr", "etc"} {
		if err := root.Mkdir(folder, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	etc, err := resolve(root, "etc")
	if err != nil {
		return err
	}
	for name, otherwise := range map[string]string{"resolv.conf": "", "hosts": "127.0.0.1 localhost\n::1 localhost\n"} {
		text, err := os.ReadFile("/etc/" + name)
		if err != nil || len(text) == 0 {
			text = []byte(otherwise)
		}
		name = filepath.Join(etc, name)
		if err := errors.Join(root.RemoveAll(name), root.WriteFile(name, text, 0o644)); err != nil {
			return err
		}
	}
	return nil
}
