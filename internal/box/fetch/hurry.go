package fetch

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"sluice/internal/box/intake"
	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// SyncTime is how long `sluice sync` waits for a release that fetch has kept back.
const SyncTime = 5 * time.Minute

// Hurry is root's. If fetch keeps a release back until the box's window opens, it has that handed over, and returns
// once root has answered. An error says what else it waits for: the owner overrules neither waves nor groups.
func Hurry(ctx context.Context, state record.State) error {
	waits := func() reason.List {
		if contact := record.Optional[contract.Contact](state, layout.Contact); contact != nil {
			return contact.Waits[state.Name].List()
		}
		return nil
	}
	answer := func() time.Time {
		if result := record.Optional[contract.Result](state, layout.Result); result != nil {
			return result.At.Time
		}
		return time.Time{}
	}
	if !keptBack(state) || len(waits()) == 0 || config.Held(state.Root, state.Name, time.Now()) {
		return nil
	}
	before := answer()
	disk, marker := &durable.Disk{Scratch: true}, state.Path(layout.Syncing)
	if err := disk.WriteFile(marker, []byte(state.Name), 0o644); err != nil {
		return err
	}
	defer func() { _ = disk.Remove(marker) }() // fetch ignores an old one
	ctx, cancel := context.WithTimeout(ctx, SyncTime)
	defer cancel()
	for answer().Equal(before) {
		for _, wait := range waits() {
			if wait.Code.AwaitsOthers() || wait.Code.Severity() >= reason.Obstacle {
				return outcome.Defer(wait.Code, "%s has to wait: %s", state.Name, wait.Code.Entry().Means)
			}
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return outcome.Stopped
			}
			return outcome.Defer(reason.Downloading, "%s is not ready yet: see 'sluice box', and run this again", state.Name)
		}
	}
	return nil
}

// keptBack reports whether fetch waits for its turn with a promote that root has not staged.
func keptBack(state record.State) bool {
	folder, err := intake.OpenFolder(state.Path(layout.Incoming))
	if err != nil {
		return false
	}
	defer folder.Close()
	owner, _, _, err := folder.Stat()
	if err != nil {
		return false
	}
	data, err := folder.Read(filepath.Base(string(layout.Turn)), owner, contract.MaxRecord)
	var turn contract.Turn
	if err != nil || contract.Spoken.DecodeRecord(data, &turn) != nil {
		return false
	}
	staged := record.Optional[contract.Staged](state, layout.StagedRecord)
	return staged == nil || !staged.Equal(turn.Tuple)
}
