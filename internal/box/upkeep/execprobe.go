package upkeep

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"sluice/internal/box/probe"
	"sluice/internal/contract"
	"sluice/internal/systemd"
)

// execPath is the search path of an exec probe, as the manager gives it to one at the gate (systemd.exec(5)).
const execPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// outputTime is how long the output of a probe that has ended is waited for: a child of it may hold the pipe.
const outputTime = time.Second

// runExecProbe runs a program of the build in folder set, as the prober's own user and in its sandbox. Only root could
// have the manager run it as a throwaway user. Its error quotes at most so many bytes of the output.
func runExecProbe(ctx context.Context, set string, argv []string, within time.Duration, quoted int) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	output := &firstBytes{limit: quoted}
	command := exec.CommandContext(ctx, filepath.Join(set, filepath.FromSlash(argv[0])), argv[1:]...)
	command.Dir = "/"
	command.Env = []string{execPath}
	command.Stdout = output
	command.Stderr = output
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	command.WaitDelay = outputTime
	err := command.Run()
	if command.ProcessState == nil {
		return err
	}
	// What it has left would pile up. No new process gets the id of a group that still has members.
	_ = syscall.Kill(-command.Process.Pid, syscall.SIGKILL)
	ended := systemd.Output{Text: string(output.data), Status: command.ProcessState.ExitCode()}
	switch {
	case command.ProcessState.Exited():
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		ended.Ended = fmt.Sprintf("it did not end in %s", within)
	default:
		ended.Ended = "it was killed"
	}
	return ended.Err()
}

// quotedOutput returns how many bytes of what an exec probe prints are reported. A probe may have got a secret from its
// service, and the prober, which can read none, could not take it out.
func quotedOutput(m contract.Manifest) int {
	for _, value := range m.Values {
		if value.Secret {
			return 0
		}
	}
	return probe.ExecOutput
}

// firstBytes keeps the beginning of what is written to it.
type firstBytes struct {
	limit int
	data  []byte
}

func (f *firstBytes) Write(p []byte) (int, error) {
	f.data = append(f.data, p[:min(len(p), f.limit-len(f.data))]...)
	return len(p), nil
}
