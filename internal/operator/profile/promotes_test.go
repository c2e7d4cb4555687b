package profile

import (
	"strconv"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/test/signed"
)

// A machine remembers what new versions are made of however many there were before: a thief who
// signs other bytes under a known version is noticed after a hundred releases, too.
func TestVersionsAreRememberedForEver(t *testing.T) {
	h := &Home{Dir: t.TempDir()}
	release := func(n int, manifest string) contract.Pointer {
		a := contract.Artifact{ManifestSHA256: contract.Sum([]byte(manifest))}
		return signed.Pointer("edge", "stable", contract.At(time.Unix(int64(n), 0)), contract.Release{
			Version:   contract.Version(strconv.Itoa(n)),
			Artifacts: map[contract.Platform]contract.Artifact{contract.Here(): a}})
	}
	last := contract.MaxVersions + 3
	for n := 1; n <= last; n++ {
		if _, err := h.CheckVersions(release(n, "ours"), true); err != nil {
			t.Fatal(err)
		}
	}
	if fresh, err := h.CheckVersions(release(last, "ours"), false); err != nil || len(fresh) > 0 {
		t.Errorf("version %d is new: %v, %v", last, fresh, err)
	}
	if _, err := h.CheckVersions(release(last, "the thief's"), false); !outcome.IsRefused(err) {
		t.Errorf("version %d with other bytes: %v", last, err)
	}
}
