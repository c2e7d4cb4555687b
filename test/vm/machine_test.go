//go:build vm

package vm

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const (
	// stepLimit is the most that a boot, a script or a wait may take. On a very busy machine one took 12 minutes.
	stepLimit = 20 * time.Minute
	// pollInterval is long, because each question takes time from the one processor that also rolls.
	pollInterval = 5 * time.Second
)

// A platform is a kind of machine that qemu emulates.
type platform struct {
	arch    string   // as Go and Debian name it
	qemu    []string // the program, and how it is told the machine
	console string   // the kernel's name of the first serial port
}

// The processors are plain ones, without the instructions that came later.
var platforms = []platform{
	{"amd64", []string{"qemu-system-x86_64", "-machine", "pc", "-cpu", "qemu64"}, "ttyS0"},
	{"arm64", []string{"qemu-system-aarch64", "-machine", "virt", "-cpu", "cortex-a72"}, "ttyAMA0"},
}

// A machine is one virtual machine, with /opt and /data on disks of their own.
type machine struct {
	platform
	t      *testing.T
	dir    string // has its disks, and what its console and qemu have printed
	kernel string

	process *exec.Cmd // nil while it is off
	scripts io.Writer
	answers *bufio.Reader
}

// newMachine makes a machine and boots it. It goes with the test.
func newMachine(t *testing.T, p platform) *machine {
	t.Helper()
	m := &machine{platform: p, t: t, dir: t.TempDir()}
	m.kernel = makeDisks(t, m.dir, p.arch)
	t.Cleanup(func() {
		if t.Failed() {
			m.logDiagnosis()
		}
		m.cutPower()
	})
	m.boot()
	return m
}

func (m *machine) path(name string) string { return filepath.Join(m.dir, name) }

func (m *machine) commandLine() []string {
	kernelOptions := []string{
		"root=/dev/nvme0n1", "rootwait", "rw", "console=" + m.console, "quiet",
		"systemd.wants=shell.service",
		"panic=-1",                             // with -no-reboot, qemu ends
		"no_timer_check",                       // it fails if this machine is busy
		"mitigations=off", "cryptomgr.notests", // they are slow under emulation
	}
	return slices.Concat(m.qemu, []string{
		"-accel", "tcg", "-m", "1024", "-nodefaults", "-nic", "none", "-display", "none", "-no-reboot",
		// The machine's clock counts a nanosecond for each instruction. By this one's, an emulated processor is so slow
		// that a version command misses its ten seconds, and more so when this machine is busy.
		"-icount", "shift=0",
		"-kernel", m.kernel, "-append", strings.Join(kernelOptions, " "),
		// There is no initramfs. Debian's cloud kernel has NVMe built in, and udev loads the modules for virtio.
		"-drive", "format=raw,if=none,id=root,file=" + m.path("root.img"), "-device", "nvme,drive=root,serial=root",
		"-drive", "format=raw,if=virtio,file=" + m.path("opt.img"),
		"-drive", "format=raw,if=virtio,file=" + m.path("data.img"),
		"-device", "virtio-rng-pci",
		"-serial", "file:" + m.path("console"),
		"-chardev", "stdio,id=shell", "-device", "virtio-serial-pci", "-device", "virtserialport,chardev=shell,name=shell",
	})
}

// boot starts the machine on the disks that it has, and waits until all of its units have started.
func (m *machine) boot() {
	m.t.Helper()
	argv := m.commandLine()
	process := exec.Command(argv[0], argv[1:]...)
	process.Stderr = os.Stderr
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a test that is killed takes it along
	scripts, scriptsErr := process.StdinPipe()
	answers, answersErr := process.StdoutPipe()
	if err := errors.Join(scriptsErr, answersErr); err != nil {
		m.t.Fatal(err)
	}
	if err := process.Start(); err != nil {
		m.t.Fatal(err)
	}
	m.process = process
	m.scripts = scripts
	m.answers = bufio.NewReader(answers)
	// qemu reads the script only once the machine has opened the port.
	m.run("uname -rm; systemctl --version | sed -n 1p; findmnt -n /opt; findmnt -n /data")
}

// cutPower kills the machine, if it is on.
func (m *machine) cutPower() {
	if m.process == nil {
		return
	}
	_ = m.process.Process.Kill() // it may have ended by itself
	_ = m.process.Wait()
	used := m.process.ProcessState.UserTime() + m.process.ProcessState.SystemTime()
	m.t.Logf("the power is off, after %s of processor time", used.Round(time.Second))
	m.process = nil
}

// try runs a script of bash in the machine, as root, and returns what it has printed.
func (m *machine) try(script string) (string, error) {
	qemu := m.process.Process
	limit := time.AfterFunc(stepLimit, func() { _ = qemu.Kill() })
	_, writeErr := io.WriteString(m.scripts, script+"\x00")
	status, statusErr := m.answers.ReadString(0)
	output, outputErr := m.answers.ReadString(0)
	if !limit.Stop() {
		return "", fmt.Errorf("the machine has not answered within %s", stepLimit)
	}
	if err := errors.Join(writeErr, statusErr, outputErr); err != nil {
		return "", fmt.Errorf("the machine has ended: %w", err)
	}
	output = strings.TrimSuffix(output, "\x00")
	if status = strings.TrimSuffix(status, "\x00"); status != "0" {
		return output, fmt.Errorf("exit status %s", status)
	}
	return output, nil
}

// run is try for a script that must succeed. It logs the script and what it has printed.
func (m *machine) run(script string) string {
	m.t.Helper()
	began := time.Now()
	output, err := m.try(script)
	m.t.Logf("$ %s\n%s\n(%s)", strings.TrimSpace(script), output, time.Since(began).Round(time.Second))
	if err != nil {
		m.t.Fatal(err)
	}
	return output
}

// await runs a command until its output is as wanted, whatever its exit status.
func (m *machine) await(what, command string, wanted func(output string) bool) {
	m.t.Helper()
	began := time.Now()
	for {
		output, err := m.try(command + " || true")
		if err != nil {
			m.t.Fatalf("waiting for %s: %v", what, err)
		}
		if wanted(output) {
			m.t.Logf("waited %s for %s", time.Since(began).Round(time.Second), what)
			return
		}
		if time.Since(began) > stepLimit {
			m.t.Fatalf("waited %s for %s: %s", stepLimit, what, output)
		}
		time.Sleep(pollInterval)
	}
}

func (m *machine) logDiagnosis() {
	console, err := os.ReadFile(m.path("console"))
	m.t.Logf("the console (%v):\n%s", err, console)
	if m.process != nil {
		output, err := m.try("sluice box || true; systemctl --failed; journalctl --no-pager --lines 300")
		m.t.Logf("the box and its journal (%v):\n%s", err, output)
	}
}
