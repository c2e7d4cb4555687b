// Package userfile reads and writes the files of an operator's machine, with errors that say what to do.
package userfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// Disk writes an operator's files. Two commands may run at once, and most files have no lock.
var Disk = &durable.Disk{Shared: true, FollowLinks: true}

// A NoFile is a file that the user has named, and that is not there.
type NoFile struct{ Path, Do string }

func (e *NoFile) Error() string { return fmt.Sprintf("there is no file %q. %s", e.Path, e.Do) }

// Is makes it one of the errors that mean so.
func (e *NoFile) Is(target error) bool { return target == fs.ErrNotExist }

// Read reads a file that the user has named. do says what to do if it is not there.
func Read(path string, limit int64, do string) ([]byte, error) {
	data, err := durable.ReadFile(path, limit)
	return data, Explain(path, do, err)
}

// Explain puts an error about a file that the user has named into words for a person.
func Explain(path, do string, err error) error {
	var system *fs.PathError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		err = &NoFile{path, do}
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("%q belongs to another user: run this as that user", path)
	case errors.As(err, &system):
		err = fmt.Errorf("%q can't be read: %w", path, system.Err)
	}
	return &outcome.ConfigError{Err: err}
}

// Exists reports whether a name is taken, be it by a link that leads nowhere.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
