package enter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/container"
)

// A probe runs on the box, without rights, and can't get into the container. So a process in there runs the image's
// HEALTHCHECK, and writes a byte for each verdict to a FIFO. While that says that all is well, the main process keeps a
// file in its runtime folder, and the probe looks for that.

const (
	healthy   = 'y'
	unhealthy = 'n'

	healthyFile = "healthy"
)

// eagerInterval is the time between two checks while the last one has failed: a gate should not wait for half a minute.
const eagerInterval = time.Second

// askHealth is the probe.
func askHealth(runtime string) error {
	if !exists(filepath.Join(runtime, healthyFile)) {
		return errors.New("the HEALTHCHECK of the image does not pass: its output is in the log of the service")
	}
	return nil
}

// reportSlack is how late a verdict may be on a busy box. Without one, the container is not healthy.
const reportSlack = 30 * time.Second

// publishHealth makes the FIFO, and from then on keeps the file of the probe.
func publishHealth(fifo, runtime string, check container.Health) error {
	if err := unix.Mkfifo(fifo, 0o600); err != nil {
		return err
	}
	reports, err := os.OpenFile(fifo, os.O_RDWR, 0) // so that it never ends (fifo(7))
	if err != nil {
		return err
	}
	file := filepath.Join(runtime, healthyFile)
	go func() {
		verdicts := make([]byte, 512)
		for {
			_ = reports.SetReadDeadline(time.Now().Add(check.Interval + check.Timeout + reportSlack))
			// If neither works the file is not there, or the folder has gone with it.
			if count, _ := reports.Read(verdicts); count > 0 && verdicts[count-1] == healthy {
				_ = os.WriteFile(file, nil, 0o644)
			} else {
				_ = os.Remove(file)
			}
		}
	}()
	return nil
}

// checkHealthForEver runs in the container, with the rights of its program.
func checkHealthForEver() error {
	o, err := readOrders()
	if err != nil {
		return err
	}
	reports, err := os.OpenFile(filepath.Join(ownFolder, reportsName), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	if err := o.assume(); err != nil {
		return err
	}
	time.Sleep(min(eagerInterval, o.Health.Interval)) // or it could pass on what an earlier run has left in a volume
	var record healthRecord
	for told := ""; ; {
		err := checkHealth(*o.Health)
		verdict, pause := record.note(err == nil, *o.Health)
		if err == nil {
			told = ""
		} else if err.Error() != told {
			told = err.Error()
			fmt.Fprintln(os.Stderr, "HEALTHCHECK:", told)
		}
		if _, err := reports.Write([]byte{verdict}); err != nil {
			return err
		}
		time.Sleep(pause)
	}
}

// A healthRecord is how the last checks have ended.
type healthRecord struct {
	passed   bool // ever
	failures int  // in a row
}

// note returns the verdict after one more check, and how long it is until the next.
func (r *healthRecord) note(passes bool, check container.Health) (verdict byte, pause time.Duration) {
	if r.failures++; passes {
		*r = healthRecord{passed: true}
	}
	switch {
	case !r.passed:
		return unhealthy, min(eagerInterval, check.Interval)
	case r.failures >= check.Retries:
		return unhealthy, check.Interval
	}
	return healthy, check.Interval
}

// maxHealthOutput is how many bytes of a check's output are logged.
const maxHealthOutput = 400

type firstBytes []byte

func (b *firstBytes) Write(data []byte) (int, error) {
	*b = append(*b, data[:min(len(data), maxHealthOutput-len(*b))]...)
	return len(data), nil
}

func checkHealth(check container.Health) error {
	ctx, cancel := context.WithTimeout(context.Background(), check.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, check.Command[0], check.Command[1:]...)
	var output firstBytes
	cmd.Stdout = &output
	cmd.Stderr = &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return unix.Kill(-cmd.Process.Pid, unix.SIGKILL) } // with the children of its shell
	cmd.WaitDelay = time.Second
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("%w: %q", err, []byte(output))
	}
	return nil
}
