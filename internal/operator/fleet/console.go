package fleet

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"sluice/internal/config"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// People returns where a home keeps the tokens of those who may use it through a console. That is not the bucket:
// whoever writes there could otherwise make himself an owner.
func People(home string) (store.Store, error) {
	dir := filepath.Join(home, "people")
	if err := unlocked.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	return store.Open("file://" + dir)
}

// People is People of this home.
func (h *Home) People() (store.Store, error) {
	if h.Dir == "" {
		return nil, outcome.Config("only a machine that has joined the deployment lets people in: run 'sluice join' first")
	}
	return People(h.Dir)
}

// A Seat is a deployment that this machine works with through a console, and what it needs for that.
type Seat struct {
	Name, URL, Token string
	CA               []byte
}

// Names of files in the folder of a seat, beside its settings.
const (
	seatToken = "token"
	seatCA    = "ca.crt"
	maxCA     = 1 << 20 // bytes
	maxToken  = 1 << 10 // bytes
)

// FindSeat returns the seat that -deployment and -store mean, or nil if they mean a deployment that this machine holds
// itself.
func FindSeat(which, url string) (*Seat, error) {
	if url != "" || which == AllDeployments || strings.ContainsRune(which, filepath.Separator) ||
		strings.HasSuffix(which, ".json") {
		return nil, nil
	}
	if which != "" {
		dir, err := HomeOf(which)
		if err != nil {
			return nil, err
		}
		return openSeat(dir)
	}
	seats, err := seats()
	if err != nil || len(seats) == 0 {
		return nil, err
	}
	names, err := Deployments()
	if err != nil {
		return nil, err
	}
	if len(names) == 1 {
		return openSeat(seats[0])
	}
	return nil, outcome.Usage("this machine knows %d deployments: name one with -deployment: %s", len(names),
		strings.Join(names, ", "))
}

// seats returns the folders of all.
func seats() ([]string, error) {
	one, err := HomeOf(DefaultName)
	if err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(filepath.Dir(one), "*", seatToken))
	for i, file := range files {
		files[i] = filepath.Dir(file)
	}
	return files, err
}

func openSeat(dir string) (*Seat, error) {
	token, err := durable.ReadFile(filepath.Join(dir, seatToken), maxToken)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	settings, serr := config.Operator(filepath.Join(dir, settingsFile))
	ca, cerr := durable.ReadFile(filepath.Join(dir, seatCA), maxCA)
	if errors.Is(cerr, fs.ErrNotExist) {
		cerr = nil
	}
	s := &Seat{filepath.Base(dir), settings["console"], strings.TrimSpace(string(token)), ca}
	return s, errors.Join(err, serr, cerr)
}

// NewHomeOf returns the folder for a deployment that is new to this machine, and an error if the name is taken.
func NewHomeOf(name string) (string, error) {
	dir, err := HomeOf(name)
	if err != nil {
		return "", err
	}
	if _, err := os.Lstat(filepath.Join(dir, deploymentFile)); err == nil {
		return "", outcome.Usage("this machine already knows a deployment %q: give this one another name, with -deployment",
			name)
	}
	there, err := openSeat(dir)
	if err == nil && there != nil {
		err = outcome.Usage("%q is %s already on this machine: give this one another name, with -deployment. If that "+
			"console is gone, remove %q first", name, there.URL, dir)
	}
	return dir, err
}

// Place returns the folder of a seat. Somebody may sit down again where he was, with another token.
func (s Seat) Place() (string, error) {
	dir, err := HomeOf(s.Name)
	if err != nil {
		return "", err
	}
	if there, err := openSeat(dir); err == nil && there != nil && there.URL == s.URL {
		return dir, nil
	}
	return NewHomeOf(s.Name)
}

// Save makes the folder of a seat.
func (s Seat) Save() error {
	dir, err := s.Place()
	if err != nil {
		return err
	}
	err = errors.Join(unlocked.Mkdir(dir, 0o700),
		unlocked.WriteFile(filepath.Join(dir, settingsFile), []byte(config.Line("console", s.URL)+"\n"), 0o600))
	if err == nil && len(s.CA) > 0 {
		err = unlocked.WriteFile(filepath.Join(dir, seatCA), s.CA, 0o600)
	}
	if err != nil {
		return err
	}
	return unlocked.WriteFile(filepath.Join(dir, seatToken), []byte(s.Token+"\n"), 0o600) // last: it counts from now on
}
