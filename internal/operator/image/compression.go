package image

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"sluice/internal/contract"
)

// Limits of what is unpacked.
const (
	maxWritten = 4 * contract.MaxUnpacked // bytes of all layers, with what later ones replace
	// An image does not say to how much it unpacks. Real ones shrink to a third, and a bomb to a thousandth.
	maxRatio  = 200
	anyRatio  = 256 << 20 // bytes up to which that does not count
	headerFee = 512       // bytes that an entry counts at least
)

// A budget is how many bytes may come out of some that are packed.
type budget struct {
	ctx         context.Context
	limit, used int64
}

func newBudget(ctx context.Context, packed, most int64) *budget {
	return &budget{ctx: ctx, limit: min(most, max(anyRatio, min(packed, maxWritten)*maxRatio))}
}

func (b *budget) spend(bytes int64) error {
	if bytes > b.limit-b.used {
		return fmt.Errorf("it unpacks to over %d bytes, which is more than its size allows or a bundle holds", b.limit)
	}
	b.used += bytes
	return b.ctx.Err()
}

func (b *budget) reader(r io.Reader) io.Reader { return spending{r, b} }

type spending struct {
	io.Reader
	*budget
}

func (s spending) Read(data []byte) (int, error) {
	count, err := s.Reader.Read(data)
	if over := s.spend(int64(count)); over != nil {
		return 0, over
	}
	return count, err
}

// isCorrupt reports whether an error is that of a decompressor about its input.
func isCorrupt(err error) bool {
	return errors.Is(err, gzip.ErrChecksum) || errors.Is(err, gzip.ErrHeader) || errors.Is(err, zstd.ErrCRCMismatch) ||
		errors.As(err, new(flate.CorruptInputError))
}
