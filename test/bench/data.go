package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"sluice/internal/box/backup"
	"sluice/internal/durable"
	"sluice/internal/layout"
)

const dataMethod = `
One run each, on a loop device. A hundredth of the data changes after the first copy. No service runs: "service away"
is the time of the second copy, for which a roll stops it. The time of cp -a includes a sync.`

// keepData measures how long a service is away while its data is kept, beside `cp -a` of the same, for which it would
// have to be stopped too. A hundredth of the data changes while the first copy is made.
func keepData(ctx context.Context, _ bench, t *table) error {
	t.title = "Data that is kept for going back, ms"
	t.head = []string{"", "first copy", "service away", "cp -a"}
	for _, kind := range []string{"ext4", "xfs"} {
		if err := errors.Join(keptOn(ctx, t, kind, "10,000 files of 4 KiB", manyFiles),
			keptOn(ctx, t, kind, "one file of 5 GiB", oneFile)); err != nil {
			return err
		}
	}
	return nil
}

func keptOn(ctx context.Context, t *table, kind, name string, fill func(string) error) (err error) {
	d, err := newDisk(kind)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.remove()) }()
	at := d.path
	folder := filepath.Join(at, "lib/hello")
	if err := errors.Join(os.MkdirAll(folder, 0o755), fill(folder), run("sync", "-f", at)); err != nil {
		return err
	}
	time.Sleep(3 * time.Second) // what has just been written would be copied again
	f, err := backup.Open(layout.Root(at), &durable.Disk{}, "/lib/hello")
	if err != nil {
		return err
	}
	took := func(do func() error) int64 {
		began := time.Now()
		err = errors.Join(err, do())
		return time.Since(began).Milliseconds()
	}
	first := took(func() error { return f.Begin(ctx) })
	err = errors.Join(err, change(folder))
	away := took(func() error { return f.Complete(ctx, "1.0") })
	copied := took(func() error { return errors.Join(run("cp", "-a", folder, folder+".cp"), run("sync", "-f", at)) })
	t.add(kind+", "+name, first, away, copied)
	return err
}

func manyFiles(folder string) error {
	data := make([]byte, 4<<10)
	for i := range 10_000 {
		at := filepath.Join(folder, fmt.Sprint(i%100), fmt.Sprint(i))
		if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.WriteFile(at, data, 0o644)); err != nil {
			return err
		}
	}
	return nil
}

func oneFile(folder string) error {
	f, err := os.Create(filepath.Join(folder, "db"))
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, rand.NewChaCha8([32]byte{}), 5<<30)
	return errors.Join(err, f.Close())
}

// change writes to a hundredth of the data.
func change(folder string) error {
	return filepath.WalkDir(folder, func(path string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() || e.Name() != "db" && rand.IntN(100) > 0 {
			return err
		}
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		st, err := f.Stat()
		for at := int64(0); err == nil && at < st.Size(); at += 400 << 10 {
			_, err = f.WriteAt(make([]byte, 4<<10), at)
		}
		return errors.Join(err, f.Close())
	})
}
