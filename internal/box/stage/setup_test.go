package stage

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/reason"
)

// A release of component box has a setup and the secrets that it names, and nothing else.
func TestFilesOfASetup(t *testing.T) {
	id, other := contract.NewSecretID(), contract.NewSecretID()
	plain, secret := "hello=stable\n", "hello=stable\nhello.PW="+id.Value()+"\n"
	for name, c := range map[string]struct {
		setup string
		files []string
		right bool
	}{
		"no secret":                 {plain, []string{"setup"}, true},
		"a secret":                  {secret, []string{"secrets/" + string(id) + ".age", "setup"}, true},
		"a secret that is missing":  {secret, []string{"setup"}, false},
		"a secret that nobody has":  {plain, []string{"secrets/" + string(id) + ".age", "setup"}, false},
		"another secret":            {secret, []string{"secrets/" + string(other) + ".age", "setup"}, false},
		"a program":                 {plain, []string{"bin/evil", "setup"}, false},
		"a secret that has no name": {"hello.PW=secret:x\n", []string{"setup"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			set := t.TempDir()
			if err := os.WriteFile(filepath.Join(set, contract.SetupName), []byte(c.setup), 0o644); err != nil {
				t.Fatal(err)
			}
			m := contract.Manifest{Component: layout.Box}
			for _, f := range c.files {
				m.Files = append(m.Files, contract.File{Path: f})
			}
			s := &Stager{State: record.State{Root: layout.Root(t.TempDir())}}
			err := s.checkSetup(m, set)
			if c.right != (err == nil) || err != nil && !strings.HasPrefix(err.Error(), string(reason.BadBundle)) {
				t.Error(err)
			}
		})
	}
}
