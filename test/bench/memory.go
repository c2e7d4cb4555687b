package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"sluice/internal/outcome"
	"sluice/test/box"
)

// Bytes of a small box, and of the files of its release.
const (
	smallMemory = 128 << 20
	hugeFile    = 900 << 20
	patchedFile = 90 << 20
)

const memoryMethod = `
One run. The kernel limits all of Sluice's programs together, with their page cache and without swap, as MemoryMax= of a
slice does. /opt and /data are ext4 on a loop device. The release has a file of 900 MiB, of which each release changes a
few bytes, and rclone at its patch releases, padded to 90 MiB. The time is from the promote to the good build. The bench
fails if the kernel kills a process, or if the box does not use the delta.`

// memory shows that a box needs little memory, however large a release is.
func memory(ctx context.Context, b bench, t *table) error {
	t.title = "A large release on a box with 128 MiB"
	t.head = []string{"", "bytes downloaded", "seconds", "MiB at most", "processes killed"}
	listed, err := fromTestRun(ctx, "large-program")
	if err != nil {
		return err
	}
	programs := strings.Split(listed, "\n")
	return b.aBoxOnDisk(ctx, "ext4", "large=stable", func(f *box.Fleet, _ disk) error {
		if err := f.LimitMemory(smallMemory); err != nil {
			return err
		}
		if _, err := f.Exec(ctx, "systemctl", "restart", "sluice-fetch", "sluice-upkeep", "sluice-probe"); err != nil {
			return err
		}
		for i, step := range []struct {
			name    string
			byDelta bool
		}{{"the first install", false}, {"a roll by delta", true}, {"a roll by bundle", false}} {
			took, downloaded, err := rollLarge(ctx, f, fmt.Sprint(i+1), programs[i%len(programs)], step.byDelta)
			peak, killed, unread := f.MemoryUse()
			if err := errors.Join(err, unread); err != nil {
				return err
			}
			t.add(step.name, humanize.Comma(downloaded), int(took.Seconds()), peak>>20, killed)
			if killed > 0 || step.byDelta != (downloaded < patchedFile) {
				return fmt.Errorf("%s has not gone as it should", step.name)
			}
		}
		return nil
	})
}

func rollLarge(ctx context.Context, f *box.Fleet, version, program string, byDelta bool) (took time.Duration,
	downloaded int64, _ error) {
	const dir = box.Operator + "/trees/large"
	tree := filepath.Join(f.Root, dir)
	if err := errors.Join(fill(tree, "large", "0", 1, hugeFile, 1), f.Copy(program, dir+"/share/program"),
		os.Truncate(filepath.Join(tree, "share/program"), patchedFile)); err != nil {
		return 0, 0, err
	}
	huge, err := os.OpenFile(filepath.Join(tree, "share/0/0"), os.O_WRONLY, 0)
	if err != nil {
		return 0, 0, err
	}
	_, err = huge.WriteAt([]byte("release "+version), hugeFile/3)
	if err := errors.Join(err, huge.Close()); err != nil {
		return 0, 0, err
	}
	if _, err := f.Sluice(ctx, "bundle", dir, "-version", version, "-o", dir+".tar.zst"); err != nil {
		return 0, 0, err
	}
	operator := *f
	operator.Env = append(slices.Clone(f.Env), "TMPDIR=/data") // which has room to make the delta
	p, err := operator.Promote(ctx, dir+".tar.zst", fmt.Sprintf("-now=%t", !byDelta))
	if err != nil {
		return 0, 0, err
	}
	began := time.Now()
	if _, err := f.Ended(ctx, p, outcome.Applied); err != nil {
		return 0, 0, err
	}
	took = time.Since(began)
	if err := f.Reported(ctx, "large", version); err != nil {
		return 0, 0, err
	}
	row, err := f.Row(ctx, "large")
	return took, row.Downloaded, err
}
