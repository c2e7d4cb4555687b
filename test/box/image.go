package box

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

// An Image is the disk of a box, from which other boxes can start. It is kept in memory until this process ends.
//
// Each of them gets a copy. One more layer of the overlay would not do: a folder of a lower layer can't be renamed.
type Image struct {
	archive *os.File
	size    int64
}

// everything has tar keep owners, and the attributes with which the overlay hides folders.
var everything = []string{"--numeric-owner", "--xattrs", "--xattrs-include=*"}

// Save shuts the box down, and returns its disk.
func (b *Box) Save(ctx context.Context) (*Image, error) {
	if err := b.Halt(); err != nil {
		return nil, err
	}
	fd, err := unix.MemfdCreate(b.Name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	archive := os.NewFile(uintptr(fd), b.Name)
	tar := exec.CommandContext(ctx, "tar", append(everything, "-C", b.upper(), "-c", ".")...)
	tar.Stdout = archive
	if err := tar.Run(); err != nil {
		return nil, errors.Join(fmt.Errorf("archiving the disk of %s: %w", b.Name, err), archive.Close())
	}
	size, err := archive.Seek(0, io.SeekEnd)
	return &Image{archive, size}, err
}

// install unpacks the image into the upper layer of an overlay.
func (i *Image) install(upper string) error {
	tar := exec.Command("tar", append(everything, "-C", upper, "-x")...)
	tar.Stdin = io.NewSectionReader(i.archive, 0, i.size)
	if said, err := tar.CombinedOutput(); err != nil {
		return fmt.Errorf("unpacking the disk of %s: %w: %s", i.archive.Name(), err, said)
	}
	return nil
}
