package fetch

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
)

// Pointer gets the envelope of one component's pointer for root and puts it,
// raw, into folder, or to out if there is no folder. It parses nothing: root
// trusts its own eyes only.
//
// It is a program run of its own, under a user id of its own, so that a
// captured fetch or verify can't choose what root sees.
func Pointer(ctx context.Context, root layout.Root, s store.Store, name contract.Component, folder string,
	out func([]byte) error) error {
	disk := &durable.Disk{Replace: true}
	answer := ""
	if folder != "" {
		answer = filepath.Join(folder, record.AnswerName)
		// First, so that an answer of an earlier run is never taken for this one's. What else
		// that run got may have been wrong, or is behind us.
		if err := disk.Only(folder); err != nil {
			return err
		}
	}
	conf, err := config.LoadComponent(root, name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestLimit)
	defer cancel()
	o, err := store.Pointer(ctx, s, contract.Spoken, name, conf.Channel)
	if err != nil {
		return outcome.Defer(reason.Store, "%w", err)
	}
	if folder == "" {
		return out(o.Data)
	}
	if err := trustDocuments(ctx, disk, s, record.State{Root: root, Disk: disk, Name: name}, folder); err != nil {
		return err
	}
	return disk.WriteFile(answer, o.Data, 0o644)
}

// Keep returns when root has read the answer in folder, which removes it, or when the answer is not fresh any more.
//
// The answer is asked for while verify works, which is before root needs it. As long as this program runs, the service
// manager does not start it again for stage. Afterwards it does, so root never acts on an old answer, however long
// verify takes.
func Keep(ctx context.Context, folder string) {
	end := time.Now().Add(record.Fresh)
	for time.Now().Before(end) && ctx.Err() == nil {
		if _, err := os.Lstat(filepath.Join(folder, record.AnswerName)); err != nil {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(record.Fresh / 100):
		}
	}
}

// trustDocuments gets the trust documents after the one that root has, for a
// walk of root's.
func trustDocuments(ctx context.Context, disk *durable.Disk, s store.Store, state record.State, folder string) error {
	set, err := state.Trust()
	if err != nil {
		return err
	}
	// Checked here only so that a store can't fill the folder: one that does not
	// count is the last that is got. Root sees it, and judges.
	var failed error
	_, _ = set.Walk(func(n int) ([]byte, error) {
		data, err := store.TrustDocument(ctx, s, n)
		if store.IsNotExist(err) {
			return nil, err
		}
		if failed = err; err != nil {
			failed = outcome.Defer(reason.Store, "%w", err)
		} else {
			failed = disk.WriteFile(filepath.Join(folder, layout.StepName(n)), data, 0o644)
		}
		return data, failed
	}, nil)
	return failed
}
