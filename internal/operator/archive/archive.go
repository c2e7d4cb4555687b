// Package archive unpacks what projects publish: tar, zip, Debian packages and single compressed files. It knows them
// by their first bytes, and not by their names. Its limits hold while it reads. It writes nothing outside of its
// folder, and no link that it makes leads out of that. It keeps no owners, times or attributes.
package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/mikelolasagasti/xz"

	"sluice/internal/contract"
)

// maxWindow is the memory that a decompressor may ask for: twice that of `xz -9`, and that of `zstd --long`.
const maxWindow = 128 << 20

// Limits say how much an archive may unpack to.
type Limits struct {
	Entries int // files, links and folders
	Bytes   int64
}

// ForBundle are the limits of an archive that is to become a bundle, with room for its folders.
var ForBundle = Limits{Entries: 2 * contract.MaxFiles, Bytes: contract.MaxUnpacked}

// Why an archive is refused.
var (
	ErrTooLarge = errors.New("it is too large for a bundle")
	ErrOutside  = errors.New("leads out of the archive's folder")
)

// Contents says what Unpack has found.
type Contents struct {
	Single  bool     // it was no archive, but one compressed file, which is now SingleName
	LeftOut []string // devices, pipes, and links that lead outside
}

// SingleName is the name under which one compressed file is unpacked.
const SingleName = "file"

// The first bytes of the formats.
const (
	zipMagic   = "PK\x03\x04"
	gzipMagic  = "\x1f\x8b"
	bzip2Magic = "BZh"
	xzMagic    = "\xfd7zXZ\x00"
	zstdMagic  = "\x28\xb5\x2f\xfd"
	tarMagic   = "ustar" // at tarMagicAt
	tarMagicAt = 257
)

// Is reports whether a file is one for Unpack.
func Is(name string) bool {
	file, err := os.Open(name)
	if err != nil {
		return false
	}
	defer file.Close()
	in := bufio.NewReader(file)
	return isTar(in) || begins(in, zipMagic, gzipMagic, bzip2Magic, xzMagic, zstdMagic)
}

func begins(in *bufio.Reader, magics ...string) bool {
	for _, magic := range magics {
		if head, _ := in.Peek(len(magic)); string(head) == magic {
			return true
		}
	}
	return false
}

func isTar(in *bufio.Reader) bool {
	head, err := in.Peek(tarMagicAt + len(tarMagic))
	return err == nil && bytes.HasSuffix(head, []byte(tarMagic))
}

// Unpack unpacks a file into a new folder. After an error, the caller removes that.
func Unpack(ctx context.Context, name, dir string, limits Limits) (Contents, error) {
	file, err := os.Open(name)
	if err != nil {
		return Contents{}, err
	}
	defer file.Close()
	return into(ctx, dir, limits, func(t *tree) error {
		if in := bufio.NewReader(file); !begins(in, zipMagic) {
			return t.stream(in)
		}
		return t.zip(file)
	})
}

// stream unpacks a tar or a single file, which may be compressed.
func (t *tree) stream(compressed io.Reader) error {
	plain, _, err := Decompress(compressed)
	if err != nil {
		return err
	}
	defer plain.Close()
	in := bufio.NewReader(&metered{ctx: t.ctx, in: plain, left: t.limits.Bytes + int64(t.limits.Entries)*maxHeaders})
	if !isTar(in) {
		t.contents.Single = true
		return t.file(SingleName, 0o644, in)
	}
	if err := t.tar(tar.NewReader(in)); err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, in) // the checksum is at the end
	return err
}

// maxHeaders is how many bytes of a tar an entry may take on average, beside its content.
const maxHeaders = 4 << 10

// Decompress returns the plain bytes of a stream, by how it begins. It sets no limit to their number.
func Decompress(stream io.Reader) (_ io.ReadCloser, compressed bool, _ error) {
	switch in := bufio.NewReaderSize(stream, 64<<10); {
	case isTar(in): // whose first name may begin like anything
		return io.NopCloser(in), false, nil
	case begins(in, gzipMagic):
		plain, err := gzip.NewReader(in)
		return plain, true, err
	case begins(in, bzip2Magic):
		return io.NopCloser(bzip2.NewReader(in)), true, nil
	case begins(in, xzMagic):
		plain, err := xz.NewReader(in, maxWindow)
		return io.NopCloser(plain), true, err
	case begins(in, zstdMagic):
		plain, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, true, err
		}
		return plain.IOReadCloser(), true, nil
	default:
		return io.NopCloser(in), false, nil
	}
}

func (t *tree) tar(in *tar.Reader) error {
	for {
		header, err := in.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		switch header.Typeflag {
		case tar.TypeXGlobalHeader: // git archive has its commit there
			err = t.count()
		case tar.TypeLink:
			err = t.hardLink(header.Name, header.Linkname)
		default:
			err = t.add(header.Name, header.FileInfo().Mode(), header.Size, header.Linkname, in)
		}
		if err != nil {
			return err
		}
	}
}

// metered reads no more than so many bytes, and stops with its context.
type metered struct {
	ctx  context.Context
	in   io.Reader
	left int64
}

func (m *metered) Read(p []byte) (int, error) {
	if err := m.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := m.in.Read(p)
	if m.left -= int64(n); m.left < 0 {
		return 0, fmt.Errorf("%w: it unpacks to more than one can hold", ErrTooLarge)
	}
	return n, err
}

// kept are the bits of a mode that an unpacked file has.
const kept = fs.ModePerm | fs.ModeSetuid | fs.ModeSetgid
