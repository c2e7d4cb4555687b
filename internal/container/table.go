package container

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"strings"
)

// Limits of a table.
const (
	MaxEntries = 1 << 17 // files, folders and links of an image
	MaxPath    = 4096    // bytes of a path, and of the target of a link: PATH_MAX
	maxLine    = 16 * MaxPath
)

// Moved is the folder of Root with the files whose names a bundle, or a Mac, can't hold.
const Moved = ".sluice-moved"

// A Kind is the type of an entry.
type Kind rune

// The kinds.
const (
	Dir      Kind = 'd'
	File     Kind = 'f'
	Symlink  Kind = 'l'
	HardLink Kind = 'h'
	FIFO     Kind = 'p'
)

// An Entry is what the files of a bundle don't say of one path of an image. Parents come before their children.
type Entry struct {
	Kind         Kind
	Path         string // relative, and through no link
	Mode         uint32 // with the set-id and sticky bits, as for chmod(2)
	UID, GID     uint32
	Modified     int64  // in seconds; 0: it does not matter
	Capabilities []byte // the attribute security.capability
	// Target is what a symbolic link has in it, the other name of a hard link, or where Moved has a file.
	Target string
}

const lineForm = "%c %o %d %d %d %q %q %q"

func (e Entry) String() string {
	return fmt.Sprintf(lineForm, e.Kind, e.Mode, e.UID, e.GID, e.Modified, hex.EncodeToString(e.Capabilities), e.Path,
		e.Target)
}

// ReadTable calls do for each entry of a table, which has a line for each.
func ReadTable(r io.Reader, do func(Entry) error) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLine)
	for number := 1; lines.Scan(); number++ {
		if number > MaxEntries {
			return fmt.Errorf("the table has over %d entries", MaxEntries)
		}
		e, err := parseEntry(lines.Text())
		if err != nil {
			return fmt.Errorf("line %d of the table: %w", number, err)
		}
		if err := do(e); err != nil {
			return fmt.Errorf("%q: %w", "/"+e.Path, err)
		}
	}
	return lines.Err()
}

func parseEntry(line string) (e Entry, err error) {
	var capabilities string
	if _, err := fmt.Sscanf(line, lineForm, &e.Kind, &e.Mode, &e.UID, &e.GID, &e.Modified, &capabilities, &e.Path,
		&e.Target); err != nil {
		return e, err
	}
	if e.Capabilities, err = hex.DecodeString(capabilities); err != nil {
		return e, err
	}
	targetIsPath := e.Kind == HardLink || e.Kind == File && e.Target != ""
	switch {
	case e.String() != line, e.Mode > 0o7777, !strings.ContainsRune("dflhp", rune(e.Kind)):
		return e, fmt.Errorf("it is not as 'sluice bundle' writes it")
	case !staysInside(e.Path), targetIsPath && !staysInside(e.Target):
		return e, fmt.Errorf("%q leads out of the image", e.Path)
	}
	return e, nil
}

func staysInside(name string) bool { return filepath.IsLocal(name) && path.Clean(name) == name }
