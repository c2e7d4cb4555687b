package main

import (
	"debug/buildinfo"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/contract"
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

// enterInPipeline is where a bundle of Sluice has the program that runs images.
const enterInPipeline = "libexec/enter"

// enclosedEnter returns that program for a platform: of an enclosed bundle, or else the one that was built or installed
// together with this command.
func enclosedEnter(platform contract.Platform) ([]byte, error) {
	for _, name := range enclosed() {
		if strings.HasSuffix(name, "_"+string(platform)+bundle.Suffix) {
			file, err := os.Open(name)
			if err != nil {
				return nil, err
			}
			defer file.Close()
			return bundle.File(file, enterInPipeline)
		}
	}
	path, err := executable()
	if err != nil {
		return nil, err
	}
	for _, beside := range []string{filepath.Base(enterInPipeline), "../" + enterInPipeline} {
		if name := filepath.Join(filepath.Dir(path), beside); isEnter(name) && bundle.PlatformOf(name) == platform {
			return os.ReadFile(name)
		}
	}
	return nil, fs.ErrNotExist
}

// isEnter reports whether a file is that program. Another one of its name must not run as root on all boxes.
func isEnter(name string) bool {
	info, err := buildinfo.ReadFile(name)
	return err == nil && info.Path == "sluice/cmd/enter"
}
