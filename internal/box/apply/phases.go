// Package apply turns "the box is on set A" into "the box is on set B, and B has proved itself", or
// puts A back. This page says what each phase means; the rest of the package is how.
//
//	opening ──► converging ──► gating ──► gated ──► (recorded: applied)
//	                │             │
//	                └──────┬──────┘ failed, or found open by recover
//	                       ▼
//	                   reverting ──► reverted ──► (recorded: rolled-back)
//	                       └──► (recorded: rollback-failed, if the good build does not pass either)
//	removing ──► removed ──► (recorded: removed)
//
// The switch is the rename of `current`, which readers see; it is one node of the forward walk. The
// commit is the durable write of phase gated. Before the commit every crash ends on the old build,
// after it every crash ends on the new one (I1). Each is marked once in the code, in capitals.
package apply

import "sluice/internal/contract"

// The phases of a transaction, as journal.json names them.
const (
	Opening    contract.Phase = "opening"
	Converging contract.Phase = "converging"
	Gating     contract.Phase = "gating"
	Gated      contract.Phase = "gated"
	Reverting  contract.Phase = "reverting"
	Reverted   contract.Phase = "reverted"
	Removing   contract.Phase = "removing"
	Removed    contract.Phase = "removed"
)

// A Remedy is what recovery does with an open journal.
type Remedy string

// The remedies.
const (
	Back    Remedy = "back"    // converge to the good set, and record why
	Forward Remedy = "forward" // arm and record
	Record  Remedy = "record"  // only record
	Remove  Remedy = "remove"  // go on with taking the component off the box
)

// Phases is what each phase means: what the disk may be, and what recovery does.
var Phases = []struct {
	Phase    contract.Phase
	Disk     string
	Recovery Remedy
}{
	{Opening, "only what going back needs has been written; nothing that runs has changed", Back},
	{Converging, "changing; the switch is in here", Back},
	{Gating, "all of the new build is in place; its gate or soak is running", Back},
	{Gated, "the same, proved: to undo it because its recorder was killed would be a rollback with no reason", Forward},
	{Reverting, "going back", Back},
	{Reverted, "all of the good build is in place, and has passed its gate, unless the box was booting", Record},
	{Removing, "the component is being taken off the box, which nothing undoes", Remove},
	{Removed, "only root's state of it is left", Remove},
}

// Recovery returns what recovery does in a phase. If it does not know it: back to good is always right.
func Recovery(p contract.Phase) Remedy {
	for _, row := range Phases {
		if row.Phase == p {
			return row.Recovery
		}
	}
	return Back
}
