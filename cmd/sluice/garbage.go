package main

import (
	"os"
	"runtime/debug"

	"sluice/internal/operator/profile"
)

// How much garbage there may be, in % of the memory that is in use. The command reads heartbeats, prints some lines and
// ends. So it spends little time on freeing memory, unless that would come to gigabytes.
const (
	usualGarbage      = 400
	largeFleetGarbage = 100
	largeRoster       = 5 << 20 // bytes: about 20,000 boxes
)

// fitGarbage keeps the memory down if a home is that of a large fleet.
func fitGarbage(home *profile.Home) {
	if info, err := os.Stat(home.Path(profile.RosterFile)); home.Dir != "" && err == nil && info.Size() > largeRoster {
		debug.SetGCPercent(largeFleetGarbage)
	}
}
