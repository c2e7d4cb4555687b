// Package debian takes a server out of Debian's packages. Installing them would start it.
package debian

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Unpack unpacks all packages of a folder into root. It returns the variable by which their programs find the libraries
// among them, as NAME=VALUE.
func Unpack(ctx context.Context, folder, root string) (env string, _ error) {
	packages, err := filepath.Glob(filepath.Join(folder, "*.deb"))
	if err != nil {
		return "", err
	}
	for _, file := range packages {
		if out, err := exec.CommandContext(ctx, "dpkg", "-x", file, root).CombinedOutput(); err != nil {
			return "", fmt.Errorf("unpacking %q: %w: %s", file, err, out)
		}
	}
	libraries, err := filepath.Glob(filepath.Join(root, "usr/lib/*-linux-gnu*"))
	return "LD_LIBRARY_PATH=" + strings.Join(libraries, ":"), err
}
