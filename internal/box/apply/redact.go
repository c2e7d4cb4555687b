package apply

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/secret"
	"sluice/internal/systemd"
)

// redact takes the secrets that lie on this box out of what a service or a probe has printed. They are those of the
// good build and of the one that rolls, and of every component: a unit may load the secret of another. It must come
// before anything that shortens or joins the text.
func (a *Applier) redact(text string) (string, error) {
	every := record.State{Root: a.State.Root, Name: "*"}
	files, err := filepath.Glob(filepath.Join(every.SecretsFolder("*"), "*"))
	if err != nil {
		return "", err
	}
	var redactor secret.Redactor
	for _, file := range files {
		value, err := durable.ReadFile(file, contract.MaxSecret)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the roll of another component may remove one
			return "", fmt.Errorf("secrets can't be redacted from it: %w", err)
		}
		redactor.Add(value)
	}
	return redactor.Redact(text), nil
}

// tail returns the end of a unit's log, without secrets.
func (a *Applier) tail(ctx context.Context, u systemd.Unit) (string, error) {
	lines, err := a.Manager.Tail(ctx, u, failedLines)
	if err != nil {
		return "", err
	}
	return a.redact(lines)
}
