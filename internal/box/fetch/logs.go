package fetch

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"os"
	"slices"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/seal"
	"sluice/internal/secret"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// logs publishes what the services that failed logged last, when that has changed: the newest
// first. Logs may be secret, and others read the store: only those who
// may promote can decrypt them. The box signs them, since everybody could encrypt some.
func (f *Fetcher) logs(ctx context.Context, label contract.Label, key ed25519.PrivateKey,
	names []contract.Component) error {
	if f.Box.LogLines == 0 { // the owner of the box keeps them
		return nil
	}
	var all []failedLog
	var newest trust.Set
	for _, name := range names {
		state := record.State{Root: f.Root, Name: name}
		if set, err := state.Trust(); err == nil && set.Number > newest.Number {
			newest = set
		}
		st, err := os.Stat(state.Path(layout.FailedLog))
		if err != nil {
			continue // no service has failed
		}
		if text, err := durable.ReadFile(state.Path(layout.FailedLog), contract.MaxLog); err == nil {
			all = append(all, failedLog{name, st.ModTime(), text})
		}
	}
	text := joinLogs(all)
	said := contract.Sum(fmt.Appendf(text[:len(text):len(text)], "%d", newest.Number)) // other keys may count
	if len(text) == 0 || said == f.heart.logged {
		return nil
	}
	var sealed []byte
	readers, err := seal.For(newest, contract.Target{})
	if err == nil {
		sealed, err = secret.Encrypt(text, readers...)
	}
	if err == nil {
		_, err = store.PutBytes(ctx, f.Store, contract.LogsKey(label), trust.Sign(contract.LogsLadder, sealed, key).Encode(),
			store.Condition{})
	}
	if err != nil && !f.heart.mute {
		f.Log.Warn(fmt.Sprintf("the log of what failed can't be published: %s", err))
	}
	if f.heart.mute = err != nil; err == nil {
		f.heart.logged = said
	}
	return err
}

// A failedLog is what root has kept of the services of a component that failed last.
type failedLog struct {
	component contract.Component
	at        time.Time
	text      []byte
}

// joinLogs returns logs as one of at most contract.MaxLog bytes, the newest first. Each has an equal share of the room,
// and what a short one leaves. Of a longer one the end stays.
func joinLogs(logs []failedLog) []byte {
	slices.SortFunc(logs, func(a, b failedLog) int { return cmp.Compare(len(a.text), len(b.text)) })
	room := contract.MaxLog
	for i, l := range logs {
		if share := room / (len(logs) - i); len(l.text) > share {
			head := fmt.Appendf(nil, "Of component %s, there is only room for this:\n", l.component)
			end := l.text[len(l.text)-max(0, share-len(head)):]
			logs[i].text = append(head, bytes.ToValidUTF8(end, nil)...)
		}
		room -= len(logs[i].text)
	}
	slices.SortFunc(logs, func(a, b failedLog) int { return b.at.Compare(a.at) })
	var text []byte
	for _, l := range logs {
		text = append(text, l.text...)
	}
	return text
}
