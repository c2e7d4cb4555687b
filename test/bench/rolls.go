package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/internal/outcome"
	"sluice/test/box"
)

// slowFlush is what a flush is assumed to take on a slow disk.
const slowFlush = 50 * time.Millisecond

const rollsMethod = `
The box is a container whose disk is in memory, so a flush costs nothing there. A roll is timed from the end of its
download, with a soak of 1 ms in place of the default. dpkg installs the same files and restarts the same services.
Flushes are the calls of fsync, fdatasync, syncfs, sync, sync_file_range and msync.

**The columns "computed" are not measured**: they are time + flushes × 50 ms, a model of a slow disk. It gives every
call the same price, whether it flushes one small file or, as syncfs does, a whole build. dpkg runs with
--force-unsafe-io, so its one call for each file only starts the write, and does not wait. By default, dpkg also calls
fsync for each file, after it has started all writes. On a real disk, it may take far less than the model says.`

// rolls measures a roll, from the moment at which its bundle is there until the box has recorded that it works. The
// peer is `dpkg -i` of the same files, whose scripts restart the same services. The box is in memory, so what its disk
// would take is counted.
func rolls(ctx context.Context, b bench, t *table) error {
	t.title = "From downloaded to working"
	t.head = []string{"", "a roll, ms", "flushes", "computed, ms", "dpkg -i, ms", "flushes", "computed, ms", "roll ÷ dpkg"}
	return b.aBox(ctx, "small=stable,many=stable,large=stable", func(f *box.Fleet) error {
		for _, load := range []struct {
			name, text      string
			files, services int
			size            int // bytes of each file
		}{
			{"small", "25 MiB, four services", 1, 4, 25 << 20},
			{"many", "1,000 files of 4 KiB, one service", 1_000, 1, 4 << 10},
			{"large", "187 MiB, one service", 3, 1, 187 << 20 / 3},
		} {
			var rolled, packaged moves
			for i := range b.rounds + 1 { // the first installs
				version := fmt.Sprint(i + 1)
				dir := box.Operator + "/trees/" + load.name + version
				if err := fill(filepath.Join(f.Root, dir), load.name, version, load.files, load.size,
					load.services); err != nil {
					return err
				}
				one, err := roll(ctx, f, dir)
				if err != nil {
					return err
				}
				two, err := install(ctx, f, dir, load.name, version)
				if err != nil {
					return err
				}
				if i > 0 {
					rolled.add(one)
					packaged.add(two)
				}
				if err := os.RemoveAll(filepath.Join(f.Root, dir)); err != nil {
					return err
				}
			}
			t.add(slices.Concat([]any{load.text}, rolled.cells(), packaged.cells(),
				[]any{ratio(rolled.took, packaged.took)})...)
		}
		return nil
	})
}

// A move is what it took to change a box once.
type move struct {
	took    time.Duration
	flushes int
}

// moves has what each round took.
type moves struct {
	took    []time.Duration
	flushes []int
}

func (c *moves) add(m move) {
	c.took, c.flushes = append(c.took, m.took), append(c.flushes, m.flushes)
}

func (c *moves) cells() []any {
	took, flushes := median(c.took), median(c.flushes)
	return []any{spread(c.took), flushes, (took + time.Duration(flushes)*slowFlush).Milliseconds()}
}

// fill makes a release: a folder that can be packed as a bundle and as a package. Half of each file can be compressed.
func fill(dir, name, version string, files, size, services int) error {
	seed := [32]byte{}
	copy(seed[:], name+version)
	random := rand.NewChaCha8(seed)
	for i := range files {
		data := make([]byte, size)
		_, _ = random.Read(data[:size/2])
		path := filepath.Join(dir, "share", fmt.Sprint(i/100), fmt.Sprint(i))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)); err != nil {
			return err
		}
	}
	var enable, restart []string
	for i := range services {
		unit := fmt.Sprintf("%s-%d.service", name, i)
		text := fmt.Sprintf("[Unit]\nDescription=%s\n[Service]\nType=exec\nExecStart=/bin/sleep infinity\n"+
			"[Install]\nWantedBy=multi-user.target\n", unit)
		path := filepath.Join(dir, "units", unit)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			return err
		}
		enable, restart = append(enable, fmt.Sprintf("%q", unit)), append(restart, fmt.Sprintf(`{"unit": %q}`, unit))
	}
	manifest := fmt.Sprintf(`{"component": %q, "version": %q, "units": {"enable": [%s], "restart": [%s]},
		"gate": {"pass_within": "1m", "soak": "1ms"}}`, name, version, strings.Join(enable, ","), strings.Join(restart, ","))
	return os.WriteFile(filepath.Join(dir, "manifest.json"), []byte(manifest), 0o644)
}

func roll(ctx context.Context, f *box.Fleet, dir string) (m move, _ error) {
	bundle := dir + ".tar.zst"
	if _, err := f.Sluice(ctx, "bundle", dir, "-o", bundle); err != nil {
		return m, err
	}
	defer os.Remove(filepath.Join(f.Root, bundle))
	// Not fetch: its heartbeats go to the store, which is a folder here.
	counted, err := countFlushes("verify|stage|apply|recover")
	if err != nil {
		return m, err
	}
	p, err := f.Promote(ctx, bundle, "-now")
	if err != nil {
		return m, errors.Join(err, counted(nil))
	}
	if _, err := f.Ended(ctx, p, outcome.Applied); err != nil {
		return m, errors.Join(err, counted(nil))
	}
	// fetch asks once the bundle is there.
	out, err := f.Exec(ctx, "sh", "-c", fmt.Sprintf("journalctl --sync; journalctl -q -o short-unix "+
		"SLUICE_COMPONENT=%s | grep -e ' asking for a promote' -e ' ended' | tail -n 2 | cut -d ' ' -f 1", p.Component))
	var asked, ended float64
	if err == nil {
		_, err = fmt.Sscan(out, &asked, &ended)
	}
	m.took = time.Duration((ended - asked) * float64(time.Second))
	return m, errors.Join(err, counted(&m.flushes))
}

// install does with dpkg what roll does.
func install(ctx context.Context, f *box.Fleet, dir, name, version string) (m move, _ error) {
	root := filepath.Join(f.Root, dir)
	post := "#!/bin/sh\nset -e\nsystemctl daemon-reload\ncd /lib/systemd/system\n" +
		"systemctl enable -q deb-" + name + "-*\nsystemctl restart deb-" + name + "-*\n"
	deb := filepath.Join(root, "DEBIAN")
	if err := errors.Join(os.MkdirAll(deb, 0o755), os.MkdirAll(filepath.Join(root, "lib/systemd/system"), 0o755),
		os.MkdirAll(filepath.Join(root, "opt/deb"), 0o755), os.Remove(filepath.Join(root, "manifest.json")),
		os.Rename(filepath.Join(root, "share"), filepath.Join(root, "opt/deb", name)),
		os.WriteFile(filepath.Join(deb, "postinst"), []byte(post), 0o755),
		os.WriteFile(filepath.Join(deb, "control"), []byte(fmt.Sprintf("Package: deb-%s\nVersion: %s\nArchitecture: all\n"+
			"Maintainer: Bench <bench@example.com>\nDescription: the same files\n", name, version)), 0o644)); err != nil {
		return m, err
	}
	units, err := os.ReadDir(filepath.Join(root, "units"))
	for _, u := range units {
		err = errors.Join(err, os.Rename(filepath.Join(root, "units", u.Name()),
			filepath.Join(root, "lib/systemd/system/deb-"+u.Name())))
	}
	if err = errors.Join(err, os.Remove(filepath.Join(root, "units"))); err != nil {
		return m, err
	}
	if _, err := f.Exec(ctx, "dpkg-deb", "-Zzstd", "--root-owner-group", "-b", dir, dir+".deb"); err != nil {
		return m, err
	}
	defer os.Remove(filepath.Join(f.Root, dir+".deb"))
	counted, err := countFlushes("dpkg|dpkg-deb|systemctl")
	if err != nil {
		return m, err
	}
	began := time.Now()
	// Some machines set this option in dpkg.cfg.d. Without it, each file would count three times.
	_, err = f.Exec(ctx, "dpkg", "--force-unsafe-io", "-i", dir+".deb")
	m.took = time.Since(began)
	return m, errors.Join(err, counted(&m.flushes))
}

// tracing is where the kernel counts.
const tracing = "/sys/kernel/tracing/instances"

// countFlushes begins to count how often programs with these names ask for a flush. What it returns ends that.
func countFlushes(names string) (func(*int) error, error) {
	dir := filepath.Join(tracing, fmt.Sprintf("sluice-bench-%d", os.Getpid()))
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, fmt.Errorf("counting flushes (mount -t tracefs tracefs /sys/kernel/tracing): %w", err)
	}
	var err error
	for _, call := range []string{"fsync", "fdatasync", "syncfs", "sync", "sync_file_range", "msync"} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, "events/syscalls/sys_enter_"+call+"/enable"), []byte("1"), 0))
	}
	return func(n *int) error {
		data, rerr := os.ReadFile(filepath.Join(dir, "trace"))
		if n != nil {
			*n = len(regexp.MustCompile(`(?m)^ *(`+names+`)-\d+ `).FindAll(data, -1))
		}
		return errors.Join(err, rerr, os.Remove(dir))
	}, err
}
