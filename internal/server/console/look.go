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
	"sluice/internal/ui/screen"
)

const (
	lookTime = 2 * time.Minute // the first look at a large fleet is slow, above all on a busy machine
	keepLook = 2 * time.Second // for which all who may see the same see the same look
	maxLooks = 6               // at the same time

	maxOwnLooks = 2 // of one person
)

// A look is what a verb has shown somebody.
type look struct {
	page screen.Document
	text string // what else it has printed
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
	shown, err := c.runForPage(ctx, who, args)
	if err != nil {
		return look{}, err
	}
	at.at = time.Now()
	at.look = shown
	return shown, nil
}

// runForPage runs a verb that changes nothing. If it fails, the page says why.
func (c *Console) runForPage(ctx context.Context, who visitor, args []string) (look, error) {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return look{}, err
	}
	defer ours.Close()
	defer theirs.Close()
	var shown look
	var stdout, stderr bytes.Buffer
	var unreadable error
	cmd := c.command(ctx, who, consoleapi.Order{Args: args, Plain: true}, c.Folder, consolejob.Page)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.ExtraFiles = []*os.File{theirs}
	events := newEventReader(ours, func(event consolejob.Event) { shown.page = append(shown.page, event.Page...) },
		func(err error) { unreadable = err })
	err = cmd.Run()
	events.finish()
	switch {
	case cmd.ProcessState == nil:
		return look{}, err
	case ctx.Err() != nil:
		return look{}, refuse(http.StatusGatewayTimeout, "The store was too slow for this page. Load it again.")
	case cmd.ProcessState.ExitCode() == consoleapi.Denied:
		return look{}, refuse(http.StatusForbidden, "%s", stderr.String())
	}
	shown.text = stdout.String()
	shown.said = strings.TrimSpace(stderr.String())
	return shown, unreadable
}
