package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/test/box"
)

const disksMethod = `
Five files, with /opt and /data on one loop device. A box also keeps the build before; dpkg does not. What a roll
writes includes its download: here the whole bundle, of 12.5 MiB. dpkg's package is on another disk. What is kept is
one reading, after the last update.`

// disks measures how much an update writes to a disk, and how much room the software takes after it. The peer is
// `dpkg -i` of the same files.
func disks(ctx context.Context, b bench, t *table) error {
	t.title = "What an update of 25 MiB costs the disk, MiB"
	t.head = []string{"", "a roll writes", "the box keeps", "dpkg -i writes", "and keeps"}
	on := func(kind string) error {
		return b.aBoxOnDisk(ctx, kind, "all=stable,one=stable", func(f *box.Fleet, d disk) error {
			return b.wearOf(ctx, t, kind, f, d)
		})
	}
	return errors.Join(on("ext4"), on("xfs"))
}

// aBoxOnDisk is aBox with /opt and /data on a filesystem of a kind.
func (b bench) aBoxOnDisk(ctx context.Context, kind, components string, do func(*box.Fleet, disk) error) (err error) {
	d, err := newDisk(kind)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.remove()) }()
	at, err := b.bareBox(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, at.Remove()) }()
	if err := at.Cut(); err != nil {
		return err
	}
	for _, name := range []string{"opt", "data"} {
		from, to := filepath.Join(d.path, name), filepath.Join(at.Root, name)
		if err := errors.Join(os.Mkdir(from, 0o755), os.MkdirAll(to, 0o755), run("mount", "--bind", from, to)); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, unix.Unmount(to, unix.MNT_DETACH)) }()
	}
	if err := at.Boot(ctx); err != nil {
		return err
	}
	f, err := b.enrolled(ctx, at, components)
	if err != nil {
		return err
	}
	return do(f, d)
}

func (b bench) wearOf(ctx context.Context, t *table, kind string, f *box.Fleet, d disk) error {
	const files, size = 5, 5 << 20
	for _, load := range []struct {
		name, text string
		changed    int
	}{{"all", "all files are new", files}, {"one", "one file is new", 1}} {
		var rolled, packaged wear
		for i := range b.rounds + 1 {
			version := fmt.Sprint(i + 1)
			dir := box.Operator + "/trees/" + load.name + version
			tree := filepath.Join(f.Root, dir)
			if err := errors.Join(fill(tree, load.name, "0", files, size, 1),
				fill(tree, load.name, version, load.changed, size, 1),
				rolled.add(d, func() error { return rollAndTidy(ctx, f, dir, load.name) }),
				packaged.add(d, func() error { _, err := install(ctx, f, dir, load.name, version); return err }),
				os.RemoveAll(tree)); err != nil {
				return err
			}
		}
		t.add(append([]any{kind + ", " + load.text}, append(rolled.cells(), packaged.cells()...)...)...)
	}
	return nil
}

// rollAndTidy rolls, and waits until the box has removed what it no longer needs.
func rollAndTidy(ctx context.Context, f *box.Fleet, dir, name string) error {
	if _, err := roll(ctx, f, dir); err != nil {
		return err
	}
	return box.Until(ctx, "the box to tidy up", box.RollTime, func() (bool, error) {
		_, pending := os.Stat(layout.Root(f.Root).Path(layout.Pending, name))
		state, err := f.Exec(ctx, "systemctl", "show", "-P", "ActiveState", "sluice-apply@"+name+".service")
		return errors.Is(pending, os.ErrNotExist) && strings.TrimSpace(state) == "inactive", err
	})
}

// wear is what an install and the updates after it have cost a disk, in bytes.
type wear struct {
	written []int64 // by each
	kept    int64   // after all
}

func (w *wear) add(d disk, update func() error) error {
	written, free, err := d.state()
	if err != nil {
		return err
	}
	if err := update(); err != nil {
		return err
	}
	writtenNow, freeNow, err := d.state()
	w.written, w.kept = append(w.written, writtenNow-written), w.kept+free-freeNow
	return err
}

func (w *wear) cells() []any {
	mib := func(n int64) string { return fmt.Sprintf("%.1f", float64(n)/(1<<20)) }
	return []any{mib(median(w.written[1:])), mib(w.kept)}
}

// diskSize is the size of a disk, in bytes. Only what is written takes room.
const diskSize = 24 << 30

// A disk is a filesystem on a loop device.
type disk struct{ path string }

func newDisk(kind string) (disk, error) {
	dir, err := os.MkdirTemp("/var/tmp", "sluice-bench-disk-")
	if err != nil {
		return disk{}, err
	}
	d, image := disk{filepath.Join(dir, "mnt")}, filepath.Join(dir, "image")
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, diskSize), run("mkfs."+kind, "-q", image),
		os.Mkdir(d.path, 0o755), run("mount", "-o", "loop", image, d.path)); err != nil {
		return d, errors.Join(err, os.RemoveAll(dir))
	}
	return d, nil
}

func (d disk) remove() error {
	return errors.Join(run("umount", d.path), os.RemoveAll(filepath.Dir(d.path)))
}

// state returns how many bytes the device has written, and how many are free.
func (d disk) state() (written, free int64, _ error) {
	var st unix.Stat_t
	// After a sync, xfs may still be freeing the blocks of removed files. A freeze waits for that.
	if err := errors.Join(run("fsfreeze", "-f", d.path), run("fsfreeze", "-u", d.path),
		unix.Stat(d.path, &st)); err != nil {
		return 0, 0, err
	}
	stat, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	if err != nil {
		return 0, 0, err
	}
	const writeSectors, sector = 6, 512 // the kernel's Documentation/block/stat.rst
	sectors, err := strconv.ParseInt(strings.Fields(string(stat))[writeSectors], 10, 64)
	if err != nil {
		return 0, 0, err
	}
	free, err = durable.Free(d.path)
	return sectors * sector, free, err
}

// run runs a command to its end, also if the bench is to end: it may be one that tidies up.
func run(argv ...string) error {
	if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", argv, err, out)
	}
	return nil
}
