package enter

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"sluice/internal/container"
)

// This file runs in the container. nspawn's own --user= needs a getent in the image, which many lack.

// What the container has of this program.
const (
	ownName     = "sluice"
	ownFolder   = "/run/" + ownName
	programName = "enter"
	ownProgram  = ownFolder + "/" + programName
	ordersName  = "orders.json"
	runName     = "run"    // a copy of the image's /run
	reportsName = "health" // a FIFO

	insideVerb = "inside"
	healthVerb = "inside-health"
)

// orders say what runs in the container.
type orders struct {
	container.Config
	Secrets []string
}

func readOrders() (o orders, _ error) {
	data, err := os.ReadFile(filepath.Join(ownFolder, ordersName))
	if err != nil {
		return o, err
	}
	return o, json.Unmarshal(data, &o)
}

// becomeProgram replaces the first process of the container by the image's program.
func becomeProgram() error {
	o, err := readOrders()
	if err != nil {
		return err
	}
	if err := restoreRun(); err != nil {
		return fmt.Errorf("filling /run: %w", err)
	}
	if err := os.MkdirAll(cmp.Or(o.WorkingDir, "/"), 0o755); err != nil {
		return err
	}
	if o.Health != nil {
		checker := exec.Command(ownProgram, healthVerb)
		checker.Stderr = os.Stderr
		checker.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // a signal to the program's group is not for it
		if err := checker.Start(); err != nil {
			return err
		}
	}
	if err := o.assume(); err != nil {
		return err
	}
	command := slices.Concat(o.Entrypoint, o.Cmd)
	program, err := exec.LookPath(command[0])
	if err == nil || errors.Is(err, exec.ErrDot) {
		err = unix.Exec(program, command, os.Environ())
	}
	return mistaken("the image can't start %q: %w", command[0], err)
}

// restoreRun puts what the image has in /run into the one that nspawn has mounted.
func restoreRun() error {
	own, err := os.OpenRoot(ownFolder)
	if err != nil {
		return err
	}
	defer own.Close()
	info, err := own.Stat(runName)
	if err != nil {
		return nil // it has none
	}
	entries, err := fs.ReadDir(own.FS(), runName)
	for _, entry := range entries {
		if to := "/run/" + entry.Name(); !exists(to) { // otherwise it is a volume, or nspawn's
			err = errors.Join(err, copyTree(own, filepath.Join(runName, entry.Name()), to))
		}
	}
	stat := info.Sys().(*syscall.Stat_t)
	return errors.Join(err, os.Chown("/run", int(stat.Uid), int(stat.Gid)), os.Chmod("/run", info.Mode()))
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// defaultPath is that of Docker.
const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// assume gives this thread the environment, the folder and the rights of the image's program.
func (o orders) assume() error {
	root, err := os.OpenRoot("/")
	if err != nil {
		return err
	}
	defer root.Close()
	user, err := findAccountIn(root, o.User)
	if err != nil {
		return err
	}
	hostname, _ := os.Hostname()
	variables := append([]string{defaultPath, "HOME=" + user.home, "HOSTNAME=" + hostname}, o.Env...)
	for _, name := range o.Secrets {
		secret, err := os.ReadFile(filepath.Join(secretsFolder, name))
		if err != nil {
			return mistaken("-env-secret %s: the unit has no LoadCredential= for it", name)
		}
		variables = append(variables, name+"="+strings.TrimSuffix(string(secret), "\n"))
	}
	os.Clearenv()
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		if err := os.Setenv(name, value); err != nil {
			return mistaken("the variable %q can't be set: %w", name, err)
		}
	}
	if err := os.Chdir(cmp.Or(o.WorkingDir, "/")); err != nil {
		return err
	}
	if err := dropRights(user); err != nil {
		return fmt.Errorf("giving up rights: %w", err)
	}
	return nil
}

// kept are Docker's capabilities without MKNOD, and without NET_RAW: the network is that of the box.
var kept = []uintptr{unix.CAP_AUDIT_WRITE, unix.CAP_CHOWN, unix.CAP_DAC_OVERRIDE, unix.CAP_FOWNER, unix.CAP_FSETID,
	unix.CAP_KILL, unix.CAP_NET_BIND_SERVICE, unix.CAP_SETFCAP, unix.CAP_SETGID, unix.CAP_SETPCAP, unix.CAP_SETUID,
	unix.CAP_SYS_CHROOT}

// dropRights leaves the programs that this thread starts no more than the kept capabilities. Under Docker every user
// may listen on a port below 1024, so another user than root keeps that one (capabilities(7)).
func dropRights(user account) error {
	for capability := uintptr(0); ; capability++ {
		if slices.Contains(kept, capability) {
			continue
		}
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, capability, 0, 0, 0); err == unix.EINVAL {
			break // the kernel has no more
		} else if err != nil {
			return err
		}
	}
	if err := errors.Join(unix.Prctl(unix.PR_SET_KEEPCAPS, 1, 0, 0, 0), syscall.Setgroups(user.groups),
		syscall.Setgid(user.gid), syscall.Setuid(user.uid)); err != nil {
		return err
	}
	var sets [2]unix.CapUserData
	if user.uid == 0 {
		for _, capability := range kept {
			sets[0].Permitted |= 1 << capability
		}
		sets[0].Effective = sets[0].Permitted
	} else {
		sets[0].Permitted = 1 << unix.CAP_NET_BIND_SERVICE
		sets[0].Inheritable = sets[0].Permitted
	}
	err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	if err != nil || user.uid == 0 {
		return err
	}
	return unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, unix.CAP_NET_BIND_SERVICE, 0, 0)
}
