package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
)

// DebMagic begins a Debian package: an ar archive, and the name of its first member (deb(5)).
const DebMagic = arMagic + "debian-binary"

const (
	arMagic = "!<arch>\n"
	// The header of a member has its name at the start, and its size in decimal.
	arHeader    = 60
	arNameEnd   = 16
	arSizeStart = 48
	arSizeEnd   = 58
)

// UnpackDeb unpacks a Debian package into two new folders: its control file and scripts, and what it installs.
func UnpackDeb(ctx context.Context, name, control, data string, limits Limits) (Contents, error) {
	file, err := os.Open(name)
	if err != nil {
		return Contents{}, err
	}
	defer file.Close()
	if _, err := into(ctx, control, limits, func(t *tree) error { return t.member(file, "control.tar") }); err != nil {
		return Contents{}, err
	}
	return into(ctx, data, limits, func(t *tree) error { return t.member(file, "data.tar") })
}

// member unpacks the first member of an ar archive whose name begins so.
func (t *tree) member(file io.ReaderAt, prefix string) error {
	header := make([]byte, arHeader)
	for at := int64(len(arMagic)); ; {
		if err := t.count(); err != nil {
			return err
		}
		if _, err := file.ReadAt(header, at); err == io.EOF {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		size, err := strconv.ParseUint(strings.TrimSpace(string(header[arSizeStart:arSizeEnd])), 10, 63)
		if err != nil {
			return errors.New("it is damaged, so download it again: a part of it has no size")
		}
		at += arHeader
		if name := strings.TrimSpace(string(header[:arNameEnd])); strings.HasPrefix(name, prefix) {
			err := t.stream(io.NewSectionReader(file, at, int64(size)))
			if err == nil && t.contents.Single {
				return fmt.Errorf("its %q is in no format that Sluice reads: unpack it with 'dpkg-deb -x', and give the folder",
					name)
			}
			return err
		}
		at += int64(size + size%2)
	}
}
