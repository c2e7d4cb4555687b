package box

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// A drop-in lets a test put strace in front of apply's command line: apply then gets SIGSTOP each time that it has
// written its journal. With -I 1, strace lets go of it when the box shuts down.
const (
	prefix   = "/srv/stepwise"
	renames  = "rename,renameat,renameat2"
	stepwise = "strace -D -f -q -I 1 -o /dev/null -P /opt/sluice/%s/journal.json -e trace=" + renames + " -e inject=" +
		renames + ":signal=STOP"
)

func applyCommand(component contract.Component) string {
	return `exec $(cat ` + prefix + ` || :) /opt/sluice/sluice/good/bin/apply -component ` + string(component)
}

// StopApply does what begins a roll, and returns once apply has stopped in the phase. It stays there until it is ended.
func (f *Fleet) StopApply(ctx context.Context, component contract.Component, phase contract.Phase, begin func()) error {
	if err := errors.Join(f.makeTraceable(ctx, component),
		f.Write(prefix, fmt.Sprintf(stepwise, component), 0o644)); err != nil {
		return err
	}
	begin()
	var continued fs.FileInfo // one SIGCONT for each journal: a second one would carry apply past the next
	err := Until(ctx, "phase "+string(phase), RollTime, func() (bool, error) {
		written, err := os.Stat(f.State(component).Path(layout.Journal))
		if err != nil || os.SameFile(written, continued) {
			return false, err
		}
		j, _, err := record.Load[contract.Journal](f.State(component), layout.Journal)
		if err != nil || j.Phase == phase {
			return err == nil, err
		}
		continued = written
		_, err = f.Exec(ctx, "sh", "-c", "kill -CONT $(pidof apply)")
		return false, errors.Join(err, fmt.Errorf("it is in phase %s", j.Phase))
	})
	return errors.Join(err, os.Remove(filepath.Join(f.Root, prefix)))
}

func (f *Fleet) makeTraceable(ctx context.Context, component contract.Component) error {
	dropIn := fmt.Sprintf("/etc/systemd/system/sluice-apply@%s.service.d/traceable.conf", component)
	if _, err := os.Stat(filepath.Join(f.Root, dropIn)); err == nil {
		return nil
	}
	text := "[Service]\nExecStart=\nExecStart=/bin/sh -c '" + strings.ReplaceAll(applyCommand(component), "$", "$$") +
		"'\nExecPaths=/bin /usr/bin\nSystemCallFilter=@debug\n"
	if err := f.Write(dropIn, text, 0o644); err != nil {
		return err
	}
	_, err := f.Exec(ctx, "systemctl", "daemon-reload")
	return err
}
