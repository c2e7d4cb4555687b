package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/program"
)

// offerSelfUpdate offers the person at the terminal to replace this command by the newer one that is promoted
// for boxes, and then begins anew with that one. It is checked as on a box, and more: the pointer is signed by those
// who may sign everything, and has the digest of what is installed.
func offerSelfUpdate(ctx context.Context, snapshot *repo.Snapshot) error {
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		return nil
	}
	next, newer := verb.Successor(ctx, snapshot, contract.Version(program.Version), verb.DefaultChannel)
	if !newer {
		return nil
	}
	path, err := executable()
	if err != nil || strings.HasPrefix(path, string(layout.Opt)+"/") { // a box replaces its own
		return nil
	}
	news := fmt.Sprintf("This is sluice %s, and %s is promoted for your boxes.", program.Version, next.Version)
	if packaged(path) {
		program.Eprintf("%s Install the package of that version.\n", news)
		return nil
	}
	if unix.Access(filepath.Dir(path), unix.W_OK) != nil {
		program.Eprintf("%s Let the administrator replace %s.\n", news, path)
		return nil
	}
	if ask(ctx, fmt.Sprintf("%s Replace %s?", news, path), "") != nil {
		return ctx.Err()
	}
	if err := verb.ReplaceCommand(ctx, snapshot, next, path); err != nil {
		return fmt.Errorf("replacing %q: %w", path, err)
	}
	return unix.Exec(path, os.Args, os.Environ())
}

// packaged reports whether a file is a package manager's: /usr is theirs, except /usr/local (hier(7)).
func packaged(path string) bool {
	return strings.HasPrefix(path, "/usr/") && !strings.HasPrefix(path, "/usr/local/")
}
