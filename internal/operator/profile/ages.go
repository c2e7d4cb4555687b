package profile

import (
	"errors"
	"io/fs"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
)

// maxLook is the most that a release can age from one look to the next. A clock that has jumped ahead can't make it
// old at once.
const maxLook = 30 * 24 * time.Hour

// Aged says since when releases are as they are now, given what was known at the last look.
func Aged(last contract.Ages, releases []string, now contract.Time) contract.Ages {
	next := contract.Ages{Schema: contract.One, At: now, Since: map[string]contract.Time{}}
	for _, r := range releases {
		next.Since[r] = now
		if since, known := last.Since[r]; known && !now.Before(last.At.Time) { // otherwise one of the clocks was wrong
			next.Since[r] = contract.At(since.Add(max(0, now.Sub(last.At.Time)-maxLook)))
		}
	}
	return next
}

// Ages reads since when this machine has found releases as they are.
func (h *Home) Ages(file string) (contract.Ages, error) {
	data, err := durable.ReadFile(h.Path(file), contract.MaxAges)
	if errors.Is(err, fs.ErrNotExist) {
		return contract.Ages{}, nil
	}
	if err != nil {
		return contract.Ages{}, err
	}
	a, err := contract.Spoken.DecodeAges(data)
	if err != nil && !contract.IsUpgrade(err) {
		return contract.Ages{}, nil // it is damaged: the ages start from zero
	}
	return a, err
}
