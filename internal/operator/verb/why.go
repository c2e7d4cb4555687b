package verb

import (
	"context"
	"fmt"
	"strings"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/seal"
	"sluice/internal/secret"
	"sluice/internal/status"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// StatusOf is Status of one box, by its label or as FLEET/LABEL. It reads only what that needs.
func StatusOf(ctx context.Context, s *repo.Snapshot, name string) ([]status.Row, error) {
	label, err := contract.Parse[contract.Label](name[strings.LastIndex(name, "/")+1:])
	var rows []status.Row
	if err == nil {
		b, err := s.Heartbeat(ctx, label)
		if err != nil {
			return nil, err
		}
		if !store.IsNotExist(b.Err) {
			rows = s.RowsOf(ctx, []status.Heartbeat{b})
		}
	}
	if len(rows) > 0 && (rows[0].Label == name || rows[0].Fleet+"/"+rows[0].Label == name) {
		return rows, nil
	}
	all, err := s.Rows(ctx)
	if err != nil {
		return nil, err
	}
	return nil, fmt.Errorf("%w. If it is enrolled, it has never published a heartbeat: run 'sluice box' there",
		status.UnknownBox(name, all))
}

// Logs returns what the services that failed on a box logged last; "" if there is nothing. Only
// the keys that could sign pointers when the box published it can read it. It is one text for all components, so it is
// not for somebody who may read the logs of only some.
func Logs(ctx context.Context, s *repo.Snapshot, label contract.Label) (string, error) {
	object, err := s.Store.Get(ctx, contract.LogsKey(label), contract.MaxReport, "")
	if store.IsNotExist(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	if !s.Scope.ReadsAllLogs() {
		return "", outcome.Config("the whole log of a box is for owners, which %s is not", s.Actor)
	}
	known, err := s.Roster(ctx)
	if err != nil {
		return "", err
	}
	box, err := s.Reader().Keys(ctx, known, label)
	if err != nil {
		return "", err
	}
	sealed, err := trust.Logs(object.Data, label, box.Heartbeat)
	if err != nil {
		return "", err
	}
	if len(s.Keys) == 0 {
		return "", outcome.Config("they are encrypted: give your signing key, with -key")
	}
	own, err := seal.Keys(s.Keys...)
	if err != nil {
		return "", err
	}
	text, err := secret.Decrypt(sealed, contract.MaxLog, own...)
	if err != nil {
		return "", fmt.Errorf("they are encrypted to the keys that could promote when they were published, and yours was "+
			"none of them: %w", err)
	}
	return string(text), nil
}
