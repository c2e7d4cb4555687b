package hand

import "sluice/internal/operator/repo"

// later returns a snapshot that has read nothing yet, under the same trust document.
func later(s *repo.Snapshot) *repo.Snapshot { return s.Under(s.Trust) }
