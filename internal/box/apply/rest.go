package apply

import (
	"time"

	"golang.org/x/sys/unix"
)

// A repair that has found nothing to do rests before it ends. Whoever has taken over upkeep can raise markers without
// end, and a large set is read each time. But no other repair of the component begins meanwhile, so a service that dies
// then is neither told nor started.
const (
	restShare = 9 // times the processor time of the look. To wait for a hung service or the manager costs nothing
	maxRest   = 15 * time.Second
)

// restAfter returns how long a repair rests that has used so much processor time in vain.
func restAfter(used time.Duration) time.Duration { return min(restShare*used, maxRest) }

// processorTime returns how much of it this process has used.
func processorTime() time.Duration {
	var used unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &used) // it fails only for a clock that does not exist
	return time.Duration(used.Nano())
}
