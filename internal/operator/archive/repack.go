package archive

import (
	"archive/zip"
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Limits of repacking.
const (
	maxRepacked = 1 << 30   // bytes of all entries of a zip, with those of the jars in it
	maxNested   = 128 << 20 // bytes of a jar in it, before and after. It is held in memory, and a larger one is left alone
)

// Of the header of an entry (APPNOTE.TXT, 4.4.4 and 4.5.2).
const (
	flagEncrypted = 1 << 0
	flagUTF8      = 1 << 11
	extraZip64    = 1
)

// A Zip is a zip file or a jar that can be written again without compression. Once an entry is deflated, a small change
// of it changes most of its bytes, and a delta has to carry all of those.
type Zip struct {
	list  *zip.Reader
	limit int64
	// keepsNested says that the jars in it must keep their bytes.
	keepsNested bool
}

// signatureFile is what a signed jar has. It covers the contents of the entries, and not how they are compressed.
var signatureFile = regexp.MustCompile(`(?i)^META-INF/[^/]+\.SF$`)

// OpenZip reads the list of a zip file. It returns an error if that can't be repacked.
func OpenZip(file io.ReaderAt, size int64) (*Zip, error) {
	if !begins(bufio.NewReader(io.NewSectionReader(file, 0, size)), zipMagic) { // a script before it would be lost
		return nil, errors.New("it does not begin as a zip file")
	}
	list, err := readZipList(file, size, ForBundle.Entries)
	if err != nil {
		return nil, fmt.Errorf("its list of files can't be read: %w", err)
	}
	z := &Zip{list: list, limit: maxRepacked}
	for _, entry := range list.File {
		if entry.Flags&flagEncrypted != 0 {
			return nil, errors.New("it is encrypted")
		}
		z.keepsNested = z.keepsNested || signatureFile.MatchString(entry.Name)
	}
	return z, nil
}

// Deflated returns how many of its bytes Repack would inflate.
func (z *Zip) Deflated() (size int64) {
	for _, entry := range z.list.File {
		if entry.Method != zip.Store {
			size += int64(entry.CompressedSize64)
		} else if inner := z.storedJar(entry); inner != nil {
			size += inner.Deflated()
		}
	}
	return size
}

// storedJar opens a library in place; nil if the entry is none.
func (z *Zip) storedJar(entry *zip.File) *Zip {
	if !z.isLibrary(entry) {
		return nil
	}
	raw, _ := entry.OpenRaw()
	if section, is := raw.(*io.SectionReader); is {
		return openNested(section, section.Size())
	}
	return nil
}

func openNested(file io.ReaderAt, size int64) *Zip {
	z, err := OpenZip(file, size)
	if err != nil {
		return nil
	}
	z.keepsNested = true // no class loader goes deeper
	z.limit = maxNested
	return z
}

// isLibrary reports whether an entry is a jar to repack. Launchers that keep theirs in META-INF may list their digests.
func (z *Zip) isLibrary(entry *zip.File) bool {
	return !z.keepsNested && path.Ext(entry.Name) == ".jar" && !strings.HasPrefix(entry.Name, "META-INF/") &&
		entry.UncompressedSize64 <= maxNested
}

// Repack writes the same entries in the same order, stored.
func (z *Zip) Repack(ctx context.Context, w io.Writer) error {
	out := zip.NewWriter(w)
	left := uint64(z.limit)
	for _, entry := range z.list.File {
		header, content, err := z.stored(ctx, entry)
		if err != nil {
			return fmt.Errorf("%q: %w", entry.Name, err)
		}
		if header.UncompressedSize64 > left { // package zip reads no more of an entry than its header says
			return errors.Join(fmt.Errorf("it unpacks to more than %d MiB", z.limit>>20), content.Close())
		}
		left -= header.UncompressedSize64
		// Create would put the sizes behind the content, which java.util.zip.ZipInputStream refuses if that is stored.
		to, err := out.CreateRaw(header)
		if err == nil {
			_, err = io.Copy(to, content)
		}
		if err := errors.Join(err, content.Close(), ctx.Err()); err != nil {
			return fmt.Errorf("%q: %w", entry.Name, err)
		}
	}
	return errors.Join(out.SetComment(z.list.Comment), out.Close())
}

// stored returns an entry as it is to be written.
func (z *Zip) stored(ctx context.Context, entry *zip.File) (*zip.FileHeader, io.ReadCloser, error) {
	header := entry.FileHeader
	header.Method = zip.Store
	header.Flags &= flagUTF8
	header.Extra = withoutZip64(header.Extra)
	header.CompressedSize64 = header.UncompressedSize64
	content, err := entry.Open()
	if err != nil || !z.isLibrary(entry) {
		return &header, content, err
	}
	defer content.Close()
	data, err := io.ReadAll(content)
	if err != nil {
		return nil, nil, err
	}
	var repacked bytes.Buffer
	if inner := openNested(bytes.NewReader(data), int64(len(data))); inner != nil && inner.Repack(ctx, &repacked) == nil {
		data = repacked.Bytes()
	}
	header.CRC32 = crc32.ChecksumIEEE(data)
	header.UncompressedSize64 = uint64(len(data))
	header.CompressedSize64 = uint64(len(data))
	return &header, io.NopCloser(bytes.NewReader(data)), nil
}

// withoutZip64 drops the extra field that has an entry's old sizes and place.
func withoutZip64(extra []byte) []byte {
	const head = 4 // an id and a length
	for at := 0; at+head <= len(extra); {
		end := min(len(extra), at+head+int(binary.LittleEndian.Uint16(extra[at+2:])))
		if binary.LittleEndian.Uint16(extra[at:]) == extraZip64 {
			return slices.Concat(extra[:at], extra[end:])
		}
		at = end
	}
	return extra
}
