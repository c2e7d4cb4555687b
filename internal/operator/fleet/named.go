package fleet

import (
	"errors"
	"fmt"
	"io/fs"

	"sluice/internal/durable"
	"sluice/internal/outcome"
)

// A NoFile is a file that somebody has named, and that is not there.
type NoFile struct{ Path, Do string }

func (e *NoFile) Error() string { return fmt.Sprintf("there is no file %q. %s", e.Path, e.Do) }

// Is makes it one of the errors that mean so.
func (e *NoFile) Is(target error) bool { return target == fs.ErrNotExist }

// named reads a file that somebody has named. do says what to do if it is not there.
func named(path string, limit int64, do string) ([]byte, error) {
	data, err := durable.ReadFile(path, limit)
	return data, explain(path, do, err)
}

// explain puts an error about a file that somebody has named into words for a person.
func explain(path, do string, err error) error {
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
