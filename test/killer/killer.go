// Package killer kills a real process right before one of its writes, by ptrace(2). strace can inject a signal too,
// but counts the calls of each thread apart, and a Go program moves between threads.
package killer

import (
	"errors"
	"os/exec"
	"runtime"
	"slices"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Calls are the numbers of system calls.
type Calls []uint64

var (
	// Renames end each durable write.
	Renames = Calls{unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2}
	// Changes also has those that make and remove folders and temporary files.
	Changes = slices.Concat(Renames, Calls{unix.SYS_MKDIRAT, unix.SYS_FCHMOD, unix.SYS_UNLINKAT, unix.SYS_SYMLINKAT})
)

// Run runs a command, and kills it before the nth of its calls, from 1. It reports false if the command ended first.
// The command's output must go to files or nowhere.
func Run(c *exec.Cmd, calls Calls, n int) (killed bool, _ error) {
	runtime.LockOSThread() // only the thread that started it may trace it
	defer runtime.UnlockOSThread()
	c.SysProcAttr = &syscall.SysProcAttr{Ptrace: true, Setpgid: true}
	if err := c.Start(); err != nil {
		return false, err
	}
	pid := c.Process.Pid
	defer func() { _ = c.Process.Release() }()
	for first := true; ; first = false {
		var status unix.WaitStatus
		thread, err := unix.Wait4(-pid, &status, unix.WALL, nil)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return killed, err
		case !status.Stopped() && thread == pid:
			return killed, nil
		case !status.Stopped():
			continue
		}
		if first {
			const options = unix.PTRACE_O_TRACECLONE | unix.PTRACE_O_TRACESYSGOOD | unix.PTRACE_O_EXITKILL
			if err := unix.PtraceSetOptions(pid, options); err != nil {
				return false, errors.Join(err, c.Process.Kill())
			}
		}
		signal := status.StopSignal()
		if signal == unix.SIGTRAP|0x80 && calls.enteredBy(thread) {
			if n--; n == 0 {
				killed = unix.Kill(pid, unix.SIGKILL) == nil
				continue
			}
		}
		if signal&^0x80 == unix.SIGTRAP || signal == unix.SIGSTOP { // these are the tracer's, and not the program's
			signal = 0
		}
		_ = unix.PtraceSyscall(thread, int(signal)) // another thread may have ended the process meanwhile
	}
}

// enteredBy reports whether a stopped thread is about to make one of the calls.
func (calls Calls) enteredBy(thread int) bool {
	var info struct { // the beginning of struct ptrace_syscall_info
		op     uint8
		_      [23]byte
		number uint64
	}
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_GET_SYSCALL_INFO, uintptr(thread), unsafe.Sizeof(info),
		uintptr(unsafe.Pointer(&info)), 0, 0)
	return errno == 0 && info.op == unix.PTRACE_SYSCALL_INFO_ENTRY && slices.Contains(calls, info.number)
}
