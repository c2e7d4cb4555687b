package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/layout"
	"sluice/internal/program"
)

// enclosed returns the bundles of Sluice that were installed together with this command, one for each
// platform.
func enclosed() []string {
	path, err := executable()
	if err != nil {
		return nil
	}
	dir := filepath.Join(filepath.Dir(path), "../share/sluice")
	if strings.HasPrefix(path, string(layout.Opt)+"/") { // on a box, its own command hides that of the package
		dir = "/usr/share/sluice"
	}
	files, _ := fs.Glob(os.DirFS(dir), "sluice_"+program.Version+"_*"+bundle.Suffix) // dir itself is no pattern
	for i, name := range files {
		files[i] = filepath.Join(dir, name)
	}
	return files
}

// executable returns the file of this command. On macOS, os.Executable names the link by which it was started.
func executable() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(path)
}
