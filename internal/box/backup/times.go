package backup

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// settled is how old the last change of a file must be so that a later one has another ctime: a filesystem may count
// in whole seconds.
const settled = 2 * time.Second

// times gives a copy the times of its source or, the first time, those by which the second time knows it.
func (c *copier) times(st unix.Statx_t, dst *os.File, name string) error {
	times, err := timespecs(timeOf(st.Atime), timeOf(st.Mtime))
	if err != nil {
		return err
	}
	if !c.last {
		if times, err = known(st); err != nil || c.looked.Sub(ctime(st)) < settled {
			times = make([]unix.Timespec, 2) // it will be copied again
		}
	}
	return unix.UtimesNanoAt(int(dst.Fd()), name, times, unix.AT_SYMLINK_NOFOLLOW)
}

func timeOf(t unix.StatxTimestamp) time.Time { return time.Unix(t.Sec, int64(t.Nsec)) }

func ctime(st unix.Statx_t) time.Time { return timeOf(st.Ctime) }

// timespecs returns times as utimensat(2) takes them. On a 32-bit system that has only 32 bits for the seconds.
func timespecs(times ...time.Time) ([]unix.Timespec, error) {
	specs := make([]unix.Timespec, len(times))
	for i, t := range times {
		var err error
		if specs[i], err = unix.TimeToTimespec(t); err != nil {
			return nil, fmt.Errorf("%w: it is dated %s, and a 32-bit system can only set times from 1901 to 2038: run "+
				"'touch' on it", ErrUnfit, t.UTC().Format(time.DateOnly))
		}
	}
	return specs, nil
}

// known are the times by which a copy is known.
func known(st unix.Statx_t) ([]unix.Timespec, error) {
	const nano = 1e9
	return timespecs(time.Unix(int64(st.Ino/nano), int64(st.Ino%nano)), ctime(st))
}

// same reports whether there is a copy of this very file in this very state.
func (c *copier) same(st unix.Statx_t, dst *os.File, name string) bool {
	if !c.last || !ctimeShowsWrites(c.fsType, st) {
		return false
	}
	want, err := known(st)
	if err != nil {
		return false
	}
	var is unix.Stat_t
	err = unix.Fstatat(int(dst.Fd()), name, &is, unix.AT_SYMLINK_NOFOLLOW)
	return err == nil && is.Mode&unix.S_IFMT == uint32(st.Mode)&unix.S_IFMT && is.Size == int64(st.Size) &&
		is.Atim == want[0] && is.Mtim == want[1]
}
