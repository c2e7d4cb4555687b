package confine

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"sluice/internal/systemd"
)

const (
	namespaces = unix.CLONE_NEWNS | unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC | unix.CLONE_NEWUTS
	nobody     = 65534 // the user and the group
)

// Run runs a command confined. If the kernel does not allow that, the error is ErrImpossible.
func Run(ctx context.Context, command Command) (output systemd.Output, err error) {
	if command.Folder, err = filepath.Abs(command.Folder); err != nil {
		return output, err
	}
	for _, way := range ways() {
		if output, err = start(ctx, command, way); !errors.Is(err, ErrImpossible) {
			break
		}
	}
	return output, err
}

// ways returns how the caller may get the namespaces, the most likely first.
func ways() []*syscall.SysProcAttr {
	if os.Geteuid() != 0 {
		return []*syscall.SysProcAttr{{
			Cloneflags:  namespaces | unix.CLONE_NEWUSER,
			UidMappings: []syscall.SysProcIDMap{{ContainerID: nobody, HostID: os.Geteuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{ContainerID: nobody, HostID: os.Getegid(), Size: 1}},
			AmbientCaps: []uintptr{unix.CAP_SYS_ADMIN}, // or execve(2) would take it from a user who is not root
		}}
	}
	// Root must really become nobody: without any capability it would still own the machine's files. In a container it
	// may lack CAP_SYS_ADMIN, and gets that in a user namespace.
	same := []syscall.SysProcIDMap{{Size: nobody + 1}}
	return []*syscall.SysProcAttr{
		{Cloneflags: namespaces},
		{Cloneflags: namespaces | unix.CLONE_NEWUSER, UidMappings: same, GidMappings: same, GidMappingsEnableSetgroups: true},
	}
}

// start runs this program again, as the first process of the namespaces: Go can't mount between fork and exec. When
// that process ends, the kernel kills all others in there (pid_namespaces(7)).
func start(ctx context.Context, command Command, way *syscall.SysProcAttr) (systemd.Output, error) {
	order, err := json.Marshal(command)
	if err != nil {
		return systemd.Output{}, err
	}
	way.Setsid = true // without the caller's terminal, into which it could type
	first := exec.CommandContext(ctx, "/proc/self/exe")
	first.Args = []string{firstProcess}
	first.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	first.Stdin = bytes.NewReader(order)
	first.SysProcAttr = way
	printed, err := first.Output()
	if ctx.Err() != nil {
		return systemd.Output{}, ctx.Err()
	}
	var told report
	if json.Unmarshal(printed, &told) != nil {
		return systemd.Output{}, fmt.Errorf("%w (making namespaces: %v)", ErrImpossible, err)
	}
	if told.Obstacle != "" {
		return systemd.Output{}, fmt.Errorf("%w (%s)", ErrImpossible, told.Obstacle)
	}
	return told.Output, nil
}
