package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// whole writes a file that somebody has named. It is there only once it is whole, and takes the place of what had the
// name. So that must be a file: root would lose /dev/null or /dev/stdout, and with it much of the machine.
func whole(ctx context.Context, path string, mode fs.FileMode, write func(io.Writer) error) error {
	if err := nameable(path); err != nil {
		return err
	}
	disk := durable.Disk{Shared: true} // another command may write the same file
	temp, err := disk.Create(path, mode)
	if err != nil {
		return fmt.Errorf("writing %q: %w", path, cmp.Or(errors.Unwrap(err), err)) // without the temporary name
	}
	if err := write(untilStopped{ctx, temp}); err != nil {
		return errors.Join(err, temp.Abandon())
	}
	return temp.Commit()
}

// nameable returns an error if whole would not write a file of this name.
func nameable(path string) error {
	if path == "-" {
		return outcome.Usage("this can't be written to standard output: give the name of a file")
	}
	if st, err := os.Lstat(path); err == nil && !st.Mode().IsRegular() {
		return outcome.Usage("%q is a folder, a link or a device, and not a file to write: give another name", path)
	}
	return nil
}

// untilStopped writes until somebody stops the command.
type untilStopped struct {
	ctx context.Context
	w   io.Writer
}

func (u untilStopped) Write(p []byte) (int, error) {
	if u.ctx.Err() != nil {
		return 0, outcome.Stopped
	}
	return u.w.Write(p)
}

// all writes data, for whole.
func all(data []byte) func(io.Writer) error {
	return func(w io.Writer) error { _, err := w.Write(data); return err }
}
