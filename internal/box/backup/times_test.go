package backup

import (
	"errors"
	"strconv"
	"testing"
	"time"
)

// A 32-bit system must not turn 2040 into 1904. test/arm runs this with 32 bits.
func TestTimesAreExactOrRefused(t *testing.T) {
	for year, fits32Bits := range map[int]bool{1900: false, 1969: true, 2037: true, 2040: false} {
		at := time.Date(year, 5, 6, 7, 8, 9, 10, time.UTC)
		specs, err := timespecs(at)
		if !fits32Bits && strconv.IntSize == 32 {
			if !errors.Is(err, ErrUnfit) {
				t.Errorf("%s becomes %v, %v", at, specs, err)
			}
		} else if err != nil || !time.Unix(specs[0].Unix()).Equal(at) {
			t.Errorf("%s becomes %v, %v", at, specs, err)
		}
	}
}
