package enter

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/container"
)

// run runs the image until it ends or is told to stop, and returns its exit status. This process stays its parent: the
// gate compares the main process of a service with the program that was signed.
func run(args []string) (status int, _ error) {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, unix.SIGTERM, unix.SIGINT)
	self, err := os.Executable() // in its set, wherever `current` leads by now
	if err != nil {
		return 0, err
	}
	set := strings.TrimSuffix(self, container.Program)
	o, err := readOptions(set, args, os.Environ())
	if err := cmp.Or(err, checkBox(), checkNetwork(set)); err != nil {
		return 0, err
	}
	runtime := os.Getenv("RUNTIME_DIRECTORY")
	if runtime == "" || strings.Contains(runtime, ":") {
		return 0, mistaken("the unit needs one RuntimeDirectory=")
	}
	work := filepath.Join(runtime, "mounts")
	unix.Umask(0o022)
	if err := os.MkdirAll(work, 0o700); err != nil {
		return 0, err
	}
	root, err := mountTree(set, work)
	if err != nil {
		return 0, err
	}
	defer root.Close()
	binds, err := prepare(root, work, self, o)
	if err != nil {
		return 0, err
	}
	if o.Health != nil {
		if err := publishHealth(filepath.Join(work, ownName, reportsName), runtime, *o.Health); err != nil {
			return 0, err
		}
	}
	return supervise(command(root.Name(), filepath.Base(runtime), binds, o), stop, o.StopTimeout)
}

// canary is on loopback, and not in the unit's IPAddressAllow=.
var canary = unix.SockaddrInet4{Addr: [4]byte{127, 255, 255, 254}, Port: 9}

// checkNetwork finds out whether IPAddressDeny= holds, unless the image is meant to be open. Without BPF and the
// unified cgroup hierarchy systemd only warns, and a port that its author took for private would be open to all.
func checkNetwork(set string) error {
	var source container.Source
	if err := readDocument(set, container.SourceFile, &source); err != nil || source.Network == container.HostNetwork {
		return err
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	if err := unix.Sendto(socket, nil, 0, &canary); err != unix.EPERM {
		return mistaken("IPAddressDeny= does not keep this service to loopback: this box can't enforce it, or the unit " +
			"allows all of 127.0.0.0/8. To run it on the open network, make the bundle with -network host")
	}
	return nil
}

// prepare completes the tree, and returns what is bound into it, parents first.
func prepare(root *os.Root, work, self string, o container.Options) ([]container.Bind, error) {
	if err := furnish(root); err != nil {
		return nil, err
	}
	volumes, err := bindVolumes(root, os.Getenv("STATE_DIRECTORY"), o)
	if err != nil {
		return nil, err
	}
	secrets, err := bindSecrets(os.Getenv("CREDENTIALS_DIRECTORY"), work)
	if err != nil {
		return nil, err
	}
	own := filepath.Join(work, ownName)
	orders, err := json.Marshal(orders{Config: o.Config, Secrets: o.Secrets})
	if err := errors.Join(err, os.Mkdir(own, 0o755), os.WriteFile(filepath.Join(own, ordersName), orders, 0o600),
		os.WriteFile(filepath.Join(own, programName), nil, 0o755)); err != nil {
		return nil, err
	}
	// nspawn hides the image's /run, where many have a folder for their sockets.
	if name, err := resolve(root, "run"); err == nil {
		if err := copyTree(root, name, filepath.Join(own, runName)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	binds := slices.Concat(o.Binds, volumes, secrets, []container.Bind{
		{Source: own, Target: ownFolder, ReadOnly: true}, {Source: self, Target: ownProgram, ReadOnly: true}})
	for _, b := range o.Binds {
		if _, err := os.Stat(b.Source); err != nil {
			return nil, mistaken("-volume %s:%s: %w", b.Source, b.Target, err)
		}
	}
	return binds, sortBinds(root, binds)
}

// sortBinds puts parents first. nspawn sorts by the names that it is given, so those must have no links: /var/run leads
// to /run, and would be mounted over the secrets and over this program.
func sortBinds(root *os.Root, binds []container.Bind) error {
	for i, b := range binds {
		name, err := resolve(root, b.Target)
		if err != nil {
			return err
		}
		if !strings.HasPrefix(b.Target, "/run/") { // nspawn hides the links that the image has there
			binds[i].Target = filepath.Join("/", name)
		}
	}
	slices.SortStableFunc(binds, func(a, b container.Bind) int { return cmp.Compare(a.Target, b.Target) })
	return nil
}

// dropped are the capabilities that nspawn grants by default, without the kept ones. dropRights does not suffice: it is
// for one thread, and an image can have a volume mounted over the program that calls it.
const dropped = "CAP_AUDIT_CONTROL,CAP_DAC_READ_SEARCH,CAP_IPC_OWNER,CAP_LEASE,CAP_LINUX_IMMUTABLE,CAP_MKNOD," +
	"CAP_NET_BROADCAST,CAP_NET_RAW,CAP_SYS_ADMIN,CAP_SYS_BOOT,CAP_SYS_NICE,CAP_SYS_PTRACE,CAP_SYS_RESOURCE," +
	"CAP_SYS_TTY_CONFIG"

// command returns the command that runs the container. It has nothing of the image but the paths of its volumes: no
// variable, and so no secret.
func command(tree, machine string, binds []container.Bind, o container.Options) *exec.Cmd {
	hostname, _ := os.Hostname()
	args := []string{"--quiet", "--directory=" + tree, "--machine=" + machine, "--hostname=" + cmp.Or(hostname, machine),
		"--keep-unit", "--register=no", "--settings=no", "--console=pipe", "--link-journal=no", "--resolv-conf=off",
		"--timezone=off", fmt.Sprintf("--kill-signal=%d", o.Signal),
		"--drop-capability=" + dropped,
		// As under Docker. This filter can't see the flags of clone(2): that is for RestrictNamespaces= in the unit.
		"--system-call-filter=~mount umount2 pivot_root unshare setns"}
	escape := strings.NewReplacer(`\`, `\\`, ":", `\:`).Replace
	for _, b := range binds {
		flag := "--bind="
		if b.ReadOnly {
			flag = "--bind-ro="
		}
		args = append(args, flag+escape(b.Source)+":"+escape(b.Target))
	}
	cmd := exec.Command(nspawn, append(args, "--", ownProgram, insideVerb)...)
	// The tree is this process's alone, and /tmp is the image's. See systemd's docs/ENVIRONMENT.md.
	cmd.Env = []string{"SYSTEMD_NSPAWN_LOCK=0", "SYSTEMD_NSPAWN_TMPFS_TMP=0", "SYSTEMD_LOG_LEVEL=warning"}
	return cmd
}

// supervise runs the container. If it does not stop in time, it is killed: the first process of a PID namespace
// ignores a signal for which it has no handler.
func supervise(cmd *exec.Cmd, stop <-chan os.Signal, patience time.Duration) (status int, _ error) {
	var logs sync.WaitGroup
	stdout, err := logPipe(&logs, os.Stdout)
	if err != nil {
		return 0, err
	}
	stderr, err := logPipe(&logs, os.Stderr)
	if err != nil {
		return 0, err
	}
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	if err := errors.Join(cmd.Start(), stdout.Close(), stderr.Close()); err != nil {
		return 0, err
	}
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait() // its state tells
		logs.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		if status = cmd.ProcessState.ExitCode(); status < 0 {
			return 0, fmt.Errorf("systemd-nspawn: %s", cmd.ProcessState)
		}
		return status, nil
	case <-stop:
	}
	_ = cmd.Process.Signal(unix.SIGTERM) // it passes the stop signal on, unless it has just ended
	select {
	case <-ended:
	case <-time.After(patience): // with KillMode=mixed, systemd kills all that this process leaves
		fmt.Fprintf(os.Stderr, "enter: the image has not stopped within %s, and is killed. See -stop-timeout\n", patience)
	}
	return 0, nil
}

// logPipe returns a pipe to the journal. Images open /dev/stdout, which fails for the journal's socket, and for a pipe
// that is only root's.
func logPipe(logs *sync.WaitGroup, journal io.Writer) (*os.File, error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	logs.Go(func() {
		if _, err := io.Copy(journal, reader); err != nil { // the container must not block for that
			_, _ = io.Copy(io.Discard, reader)
		}
	})
	return writer, writer.Chmod(0o666)
}
