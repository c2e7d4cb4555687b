package profile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"sluice/internal/contract"
	"sluice/internal/outcome"
)

// NewHomeOf returns the folder for a deployment that is new to this machine, and an error if the name is taken.
func NewHomeOf(name string) (string, error) {
	dir, err := HomeOf(name)
	if err != nil {
		return "", err
	}
	if _, err := os.Lstat(filepath.Join(dir, DeploymentFile)); err == nil {
		return "", outcome.Usage("this machine already knows a deployment %q: give this one another name, with -deployment",
			name)
	}
	there, err := openConsole(dir)
	if err == nil && there != nil {
		err = outcome.Usage("%q is %s already on this machine: give this one another name, with -deployment. If that "+
			"console is gone, remove %q first", name, there.URL, dir)
	}
	return dir, err
}

// DefaultName is the name of a deployment that was given none.
const DefaultName = "default"

// AllDeployments stands for each deployment that this machine knows, so none can have this name.
const AllDeployments = "all"

// HomeOf returns where the home of a deployment is.
func HomeOf(name string) (string, error) {
	if _, err := contract.Parse[contract.Label](name); err != nil {
		return "", outcome.Usage("-deployment %q: a name has a to z, 0 to 9, . and -", name)
	}
	if name == AllDeployments {
		return "", outcome.Usage("-deployment all stands for all that this machine knows, and this is for one: name it")
	}
	dir, ok := configFolder()
	if !ok {
		return "", outcome.Config("no folder for what this machine knows of deployments: set HOME or XDG_CONFIG_HOME")
	}
	return filepath.Join(dir, "sluice", name), nil
}

// configFolder returns $XDG_CONFIG_HOME or ~/.config, on every system. On macOS, os.UserConfigDir would ignore the
// variable and choose "Application Support", whose space breaks the commands that are printed for copying.
func configFolder() (dir string, ok bool) {
	if dir := os.Getenv("XDG_CONFIG_HOME"); dir != "" {
		return dir, filepath.IsAbs(dir)
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".config"), err == nil
}

// Names returns the names of all deployments that this machine holds, also of those whose folder it can't read: so
// nobody takes one for unknown because its mode is wrong.
func Names() ([]string, error) {
	one, err := HomeOf(DefaultName)
	if err != nil {
		return nil, err
	}
	all, err := os.ReadDir(filepath.Dir(one))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var names []string
	for _, entry := range all {
		dir, err := HomeOf(entry.Name())
		if err != nil { // nobody could name it
			continue
		}
		_, err = os.Lstat(filepath.Join(dir, DeploymentFile))
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}

// homes returns what this machine knows of each deployment.
func homes() ([]*Home, error) {
	names, err := Names()
	if err != nil {
		return nil, err
	}
	var all []*Home
	for _, name := range names {
		dir, err := HomeOf(name)
		if err != nil {
			return nil, err
		}
		h, err := Open(dir)
		if err != nil {
			return nil, err
		}
		all = append(all, h)
	}
	return all, nil
}

// FindHome returns the home that -deployment means: the name of one, or a deployment file.
// Without it, it is the home with the store that was given, or the only one that there is.
func FindHome(which, url string) (*Home, error) {
	if strings.ContainsRune(which, filepath.Separator) || strings.HasSuffix(which, ".json") {
		if dir := filepath.Dir(which); filepath.Base(which) == DeploymentFile {
			if _, err := os.Lstat(filepath.Join(dir, SettingsFile)); err == nil { // it lies in a home, which remembers more
				return Open(dir)
			}
		}
		d, err := ReadDeployment(which)
		return &Home{Deployment: d}, err
	}
	if which != "" {
		dir, err := HomeOf(which)
		if err != nil {
			return nil, err
		}
		h, err := Open(dir)
		if near := nearHome(which); errors.Is(err, ErrUnknown) && near != "" {
			err = &outcome.UsageError{Err: unknownHome{which, near}}
		}
		return h, err
	}
	if h, err := HomeWith(url, nil); !errors.Is(err, ErrUnknown) {
		return h, err
	}
	all, err := homes()
	switch {
	case err != nil:
		return nil, err
	case len(all) == 0:
		return nil, ErrUnknown
	case len(all) == 1:
		return all[0], nil
	}
	return nil, outcome.Usage("this machine knows %d deployments: name one with -deployment: %s", len(all),
		strings.Join(namesOf(all), ", "))
}

// Deployments returns the names of all that this machine knows, also of those that it reaches through a console.
func Deployments() ([]string, error) {
	all, err := homes()
	there, serr := consoles()
	names := namesOf(all)
	for _, dir := range there {
		names = append(names, filepath.Base(dir))
	}
	slices.Sort(names)
	if err = errors.Join(err, serr); err == nil && len(names) == 0 {
		err = ErrUnknown
	}
	return names, err
}

func namesOf(all []*Home) []string {
	var names []string
	for _, h := range all {
		names = append(names, filepath.Base(h.Dir))
	}
	return names
}

// An unknownHome is the name of a deployment that is near to another one. It may still be a new one.
type unknownHome struct{ name, near string }

func (u unknownHome) Error() string {
	return fmt.Sprintf("this machine knows no deployment %q: did you mean %q?", u.name, u.near)
}

func (u unknownHome) Is(target error) bool { return target == ErrUnknown }

// nearHome returns the deployment that was probably meant by a name that none has.
func nearHome(name string) string {
	names, _ := Deployments()
	return outcome.Nearest(name, names)
}

// HomeWith returns the home of the deployment that has a store, or an enrolment key. Each
// deployment has its own.
func HomeWith(url string, enrolment []byte) (*Home, error) {
	all, err := homes()
	if err != nil {
		return nil, err
	}
	for _, h := range all {
		if url != "" && h.Settings["store"] == url || bytes.Equal(h.Deployment.Enrolment, enrolment) {
			return h, nil
		}
	}
	return nil, ErrUnknown
}

// ErrUnknown says that nothing on this machine tells which keys are trusted.
var ErrUnknown = &outcome.ConfigError{Err: errors.New("this machine does not know the deployment. To begin one " +
	"in an empty store, run 'sluice init -store URL'. For one that is there, run 'sluice join' with the address of its " +
	"console, or with its deployment file: get that from a colleague, and never from the store")}
