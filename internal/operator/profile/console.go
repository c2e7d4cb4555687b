package profile

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"sluice/internal/config"
	"sluice/internal/durable"
	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// ConsoleTokens returns where a home keeps the tokens of those who may use it through a console. That is not the
// bucket: write access to it would otherwise be enough to become an owner.
func ConsoleTokens(home string) (store.Store, error) {
	dir := filepath.Join(home, "people")
	if err := userfile.Disk.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	return store.Open("file://" + dir)
}

// ConsoleTokens is People of this home.
func (h *Home) ConsoleTokens() (store.Store, error) {
	if h.Dir == "" {
		return nil, outcome.Config("only a machine that has joined the deployment can grant access: run 'sluice join' first")
	}
	return ConsoleTokens(h.Dir)
}

// A Console is a deployment that this machine works with through a console, and what it needs for that.
type Console struct {
	Name, URL, Token string
	CA               []byte
}

// Names of files in the folder of a seat, beside its settings.
const (
	tokenFile = "token"
	caFile    = "ca.crt"
	MaxCA     = 1 << 20 // bytes
	maxToken  = 1 << 10 // bytes
)

// FindConsole returns the seat that -deployment and -store mean, or nil if they mean a deployment that this machine
// holds itself.
func FindConsole(which, url string) (*Console, error) {
	if url != "" || which == AllDeployments || strings.ContainsRune(which, filepath.Separator) ||
		strings.HasSuffix(which, ".json") {
		return nil, nil
	}
	if which != "" {
		dir, err := HomeOf(which)
		if err != nil {
			return nil, err
		}
		return openConsole(dir)
	}
	seats, err := consoles()
	if err != nil || len(seats) == 0 {
		return nil, err
	}
	names, err := Deployments()
	if err != nil {
		return nil, err
	}
	if len(names) == 1 {
		return openConsole(seats[0])
	}
	return nil, outcome.Usage("this machine knows %d deployments: name one with -deployment: %s", len(names),
		strings.Join(names, ", "))
}

// consoles returns the folders of all.
func consoles() ([]string, error) {
	one, err := HomeOf(DefaultName)
	if err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(filepath.Dir(one), "*", tokenFile))
	for i, file := range files {
		files[i] = filepath.Dir(file)
	}
	return files, err
}

func openConsole(dir string) (*Console, error) {
	token, err := durable.ReadFile(filepath.Join(dir, tokenFile), maxToken)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	settings, serr := config.Operator(filepath.Join(dir, SettingsFile))
	ca, cerr := durable.ReadFile(filepath.Join(dir, caFile), MaxCA)
	if errors.Is(cerr, fs.ErrNotExist) {
		cerr = nil
	}
	s := &Console{filepath.Base(dir), settings["console"], strings.TrimSpace(string(token)), ca}
	return s, errors.Join(err, serr, cerr)
}

// Place returns the folder of a remote profile. A user may join the same console again, with another token.
func (c Console) Place() (string, error) {
	dir, err := HomeOf(c.Name)
	if err != nil {
		return "", err
	}
	if there, err := openConsole(dir); err == nil && there != nil && there.URL == c.URL {
		return dir, nil
	}
	return NewHomeOf(c.Name)
}

// Save makes the folder of a seat.
func (c Console) Save() error {
	dir, err := c.Place()
	if err != nil {
		return err
	}
	err = errors.Join(userfile.Disk.Mkdir(dir, 0o700),
		userfile.Disk.WriteFile(filepath.Join(dir, SettingsFile), []byte(config.Line("console", c.URL)+"\n"), 0o600))
	if err == nil && len(c.CA) > 0 {
		err = userfile.Disk.WriteFile(filepath.Join(dir, caFile), c.CA, 0o600)
	}
	if err != nil {
		return err
	}
	// Last: this file makes the profile valid.
	return userfile.Disk.WriteFile(filepath.Join(dir, tokenFile), []byte(c.Token+"\n"), 0o600)
}
