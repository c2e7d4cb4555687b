package stage

import "sluice/internal/layout"

// This page is the way of a promote from the store to root. The roll that follows has a
// page of its own, internal/box/apply/phases.go.
//
//	fetch ──fetched──► verify ──requested──► stage ──staged──► apply
//
// What the arrows name are markers. `fetched` is raised last. `requested` is raised before verify unpacks, and stage
// waits for it a moment; `staged` before stage copies, and apply waits for the lock. No marker is
// durable, so a power cut can lose any of them, and also what fetch and verify have written: they
// flush nothing, because it can all be had again. One program makes up for all: until root has
// recorded how the promote ended, fetch raises `fetched` when it starts, and again every
// minute. Each program then finds what is done already, does the rest, and raises its own
// marker. So a cut on this page costs time, and nothing that runs is touched.

// A Fate is what becomes of a thing after a cut.
type Fate string

// The fates.
const (
	Used    Fate = "used"    // it is durable, checked, and taken as it is
	Resumed Fate = "resumed" // the download goes on where it ended
	Redone  Fate = "redone"  // used if its marker was not lost; otherwise it is made again
	Taken   Fate = "taken"   // used, and removed as soon as root has a copy
)

// Way is what comes to be on the disk, in this order. Wherever the power fails, the last
// one that is there says how far the promote has come.
var Way = []struct {
	Program string
	Place   layout.Place // {version} is the version that is promoted
	Is      string
	Fate    Fate
}{
	{"fetch", layout.Incoming + "/{version}/" + layout.ObjectName + ".part", "part of the bundle", Resumed},
	{"fetch", layout.Incoming + "/{version}/" + layout.ObjectName, "the bundle, with the digest that was signed", Used},
	{"fetch", layout.Pointer, "the pointer that names it, for verify", Redone},
	{"verify", layout.Verified + "/{version}/.tree.partial", "some of its files", Redone},
	{"verify", layout.Verified + "/{version}/" + layout.TreeName, "all of its files, each with its digest", Taken},
	{"verify", layout.Hint, "which version stage is to look at", Redone},
	{"stage", layout.Seen, "when it was promoted: nothing older is taken from now on", Used},
	{"stage", layout.Sets + "/.{version}.partial", "root's own copy of some files", Redone},
	{"stage", layout.Sets + "/{version}", "root's own copy of all files, checked again", Used},
	{"stage", layout.StagedRecord, "that apply may roll to it", Redone},
}
