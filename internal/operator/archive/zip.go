package archive

import (
	"archive/zip"
	"bufio"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"strings"
)

// bytesPerEntry is how much of a zip's list of files an entry may take on average. Package zip reads all of that list
// into memory before anybody can count it.
const bytesPerEntry = 192

// minList is what package zip may read beside the list, to find it.
const minList = 128 << 10

// The systems whose zip files have modes (APPNOTE.TXT, 4.4.2).
const (
	madeOnUnix  = 3
	madeOnMacOS = 19
)

// rationed reads no more than so many bytes of a file.
type rationed struct {
	file io.ReaderAt
	left int64
}

func (r *rationed) ReadAt(p []byte, offset int64) (int, error) {
	if r.left -= int64(len(p)); r.left < 0 {
		return 0, fmt.Errorf("%w: its list of files is too long", ErrTooLarge)
	}
	return r.file.ReadAt(p, offset)
}

// readZipList reads the list of a zip file that has about so many entries at most.
func readZipList(file io.ReaderAt, size int64, entries int) (*zip.Reader, error) {
	in := &rationed{file: file, left: minList + int64(entries)*bytesPerEntry}
	list, err := zip.NewReader(in, size)
	if err == zip.ErrFormat { // it begins as one, and its list is at the end
		return nil, io.ErrUnexpectedEOF
	}
	in.left = math.MaxInt64
	return list, err
}

func (t *tree) zip(file *os.File) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	list, err := readZipList(file, info.Size(), t.limits.Entries)
	if err != nil {
		return err
	}
	for _, entry := range list.File {
		if err := t.zipEntry(entry); err != nil {
			return err
		}
	}
	return nil
}

func (t *tree) zipEntry(entry *zip.File) error {
	if entry.Flags&flagEncrypted != 0 {
		return fmt.Errorf("%q is encrypted: unpack the archive yourself, and give the folder", entry.Name)
	}
	opened, err := entry.Open()
	if err != nil {
		return fmt.Errorf("%q: %w", entry.Name, err)
	}
	defer opened.Close()
	content := bufio.NewReader(opened)
	name, mode := entry.Name, entry.Mode()
	system := entry.CreatorVersion >> 8
	hasModes := (system == madeOnUnix || system == madeOnMacOS) && mode.Perm() != 0
	if !hasModes {
		name = strings.ReplaceAll(name, `\`, "/")
		mode = 0o644
		if strings.HasSuffix(name, "/") {
			mode = fs.ModeDir
		}
	}
	// Many tools that write zip files lose the modes, and not all say so.
	if mode.IsRegular() && (begins(content, "\x7fELF") || !hasModes && begins(content, "#!")) {
		mode |= 0o111
	}
	var target []byte
	if mode.Type() == fs.ModeSymlink {
		if target, err = io.ReadAll(io.LimitReader(content, maxName+1)); err != nil {
			return err
		}
	}
	return t.add(name, mode, int64(entry.UncompressedSize64), string(target), content)
}
