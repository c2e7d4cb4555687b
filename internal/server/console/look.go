package console

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/ui/consolejob"
)

const (
	lookTime = 2 * time.Minute // the first look at a large fleet is slow, above all on a busy machine
	keepLook = 2 * time.Second // for which all who may see the same see the same look
	maxLooks = 6               // at the same time

	maxOwnLooks = 2 // of one person
)

// A look is what a verb has shown somebody.
type look struct {
	text string
	said string
}

// A window is where all look who ask for the same.
type window struct {
	sync.Mutex // held while the verb runs
	at         time.Time
	look
}

// look runs a verb that shows something. Many who look at the same time share one run, and a slow one holds up only
// those who wait for the same.
func (c *Console) look(ctx context.Context, who visitor, args []string) (look, error) {
	key := strings.Join(append([]string{who.fleet, string(who.Role), fmt.Sprint(who.Only)}, args...), "\x00")
	c.mu.Lock()
	maps.DeleteFunc(c.windows, func(_ string, old *window) bool {
		if !old.TryLock() {
			return false
		}
		defer old.Unlock()
		return time.Since(old.at) > keepLook
	})
	at := c.windows[key]
	if at == nil {
		at = &window{}
		c.windows[key] = at
	}
	c.mu.Unlock()
	at.Lock()
	defer at.Unlock()
	if time.Since(at.at) < keepLook {
		return at.look, nil
	}
	// Who waits may go, and the others go on to wait.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookTime)
	defer cancel()
	release, free := c.takes(who, "look", maxOwnLooks)
	if !free {
		return look{}, refuse(http.StatusTooManyRequests, "You wait for %d other pages already.", maxOwnLooks)
	}
	defer release()
	c.looking <- struct{}{}
	defer func() { <-c.looking }()
	shown, err := c.runUnattended(ctx, who, args, consolejob.Page)
	if err != nil {
		return look{}, err
	}
	at.at = time.Now()
	at.look = shown
	return shown, nil
}

// runUnattended runs a verb that asks nothing. If it fails, the look says why.
func (c *Console) runUnattended(ctx context.Context, who visitor, args []string,
	purpose consolejob.Purpose) (look, error) {
	var stdout, stderr bytes.Buffer
	nowhere, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return look{}, err
	}
	defer nowhere.Close()
	cmd := c.command(ctx, who, consoleapi.Order{Args: args, Plain: true}, c.Folder, purpose)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.ExtraFiles = []*os.File{nowhere} // for its events
	err = cmd.Run()
	switch {
	case cmd.ProcessState == nil:
		return look{}, err
	case ctx.Err() != nil:
		return look{}, refuse(http.StatusGatewayTimeout, "The store was too slow for this page. Load it again.")
	case cmd.ProcessState.ExitCode() == consoleapi.Denied:
		return look{}, refuse(http.StatusForbidden, "%s", stderr.String())
	}
	return look{stdout.String(), strings.TrimSpace(stderr.String())}, nil
}
