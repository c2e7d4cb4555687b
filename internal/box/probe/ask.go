// Package probe asks the probes of a build, and says what a failure means after the soak: whether a service hangs, is
// starting, or does not run. The gate, the prober and root's repair all ask through it.
package probe

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"sluice/internal/contract"
)

// Limits of a probe.
const (
	ExecTime    = 10 * time.Second
	ExecOutput  = 1 << 10 // bytes of what an exec probe prints that are kept
	answerLimit = 4 << 20 // bytes of an answer that are read
)

// Ask asks a tcp or http probe; the callers have their own ways for others. HTTP is plain HTTP/1.1 to
// loopback, and of the answer the status line is all that is read: root links no HTTP library.
func Ask(ctx context.Context, p contract.Probe, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	switch {
	case p.TCP != "":
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", p.TCP)
		if err != nil {
			return err
		}
		return c.Close()
	case p.HTTP != "":
		return askHTTP(ctx, p)
	}
	return nil
}

func askHTTP(ctx context.Context, p contract.Probe) error {
	u, err := url.Parse(p.HTTP)
	if err != nil {
		return err
	}
	host := u.Host
	if u.Port() == "" {
		host = net.JoinHostPort(u.Hostname(), "80")
	}
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", host)
	if err != nil {
		return err
	}
	defer c.Close()
	if deadline, ok := ctx.Deadline(); ok {
		if err := c.SetDeadline(deadline); err != nil {
			return err
		}
	}
	if _, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: sluice\r\nConnection: close\r\n\r\n",
		u.RequestURI(), u.Host); err != nil {
		return err
	}
	in := bufio.NewReader(io.LimitReader(c, answerLimit))
	line, err := in.ReadString('\n')
	if err != nil {
		return fmt.Errorf("no status line: %w", err)
	}
	// The rest is read and thrown away, as far as it comes: a service whose
	// client hangs up in the middle of an answer may log that as an error.
	_, _ = io.Copy(io.Discard, in)
	fields := strings.Fields(line)
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "HTTP/1.") || len(fields[1]) != 3 {
		return fmt.Errorf("no status line: %q", contract.Clip(line))
	}
	status, err := strconv.Atoi(fields[1])
	if err != nil {
		return fmt.Errorf("no status line: %q", contract.Clip(line))
	}
	switch {
	case p.Status != 0 && status != p.Status:
		return fmt.Errorf("status %d, not %d", status, p.Status)
	case p.Status == 0 && (status < 200 || status > 399):
		return fmt.Errorf("status %d, which is an error", status)
	}
	return nil
}
