package reason

import (
	"errors"
	"slices"
	"syscall"
)

// An Entry says what a code means.
type Entry struct {
	Code     Code
	Actor    Actor
	Severity Severity
	Retry    Retry
	Means    string
	Do       string // what the actor does about it
}

// An Actor is who has to act.
type Actor int

// The actors.
const (
	Nobody   Actor = iota
	Author         // of the release
	Operator       // who promotes, and keeps the store and the keys
	Owner          // root on the box
)

// A Severity says how soon a person is needed. The worst is last.
type Severity int

// The severities.
const (
	Remark   Severity = iota // never
	Pause                    // never: the box waits because somebody has decided so
	Progress                 // if it lasts: it is a step of every update
	Obstacle                 // if it lasts: something is in the way that may go by itself
	Fault                    // now
)

// A Retry says whether the box tries again by itself. The zero value is for what is no failed try.
type Retry int

// The kinds of retry.
const (
	RetryNever   Retry = iota + 1
	RetryLimited       // MaxAttempts times once it has changed the box, and before that for as long as it takes
	RetryAlways        // with exponential backoff
)

// MaxAttempts is how often a box tries a promote if each try fails for a reason that says nothing about the build.
const MaxAttempts = 3

// maxCode is how many bytes a code has at most.
const maxCode = 32

var entries = func() map[Code]Entry {
	byCode := map[Code]Entry{}
	for _, e := range table {
		byCode[e.Code] = e
	}
	return byCode
}()

// Table returns the entries of all codes.
func Table() []Entry { return slices.Clone(table) }

// Known reports whether this build has an entry for the code.
func (c Code) Known() bool {
	if len(c) > maxCode {
		return false
	}
	_, known := entries[c]
	return known
}

// Entry returns the entry of a code. That of an unknown one is a Remark without texts.
func (c Code) Entry() Entry { return entries[c] }

// Severity returns how soon the code needs a person.
func (c Code) Severity() Severity { return entries[c].Severity }

// Lasts reports whether a box that waits for this takes no update at all until a person has acted.
func (c Code) Lasts() bool { return c.Severity() == Fault && entries[c].Retry == RetryAlways }

// AwaitsOthers reports whether a box that waits for this waits for other boxes, or for the operator of a rollout.
func (c Code) AwaitsOthers() bool { return c == Wave || c == Group || c == Paused || c == Stopped }

// TriedAgain reports whether a box tries a promote again that it has rolled back so often, the last time for this code.
func (c Code) TriedAgain(attempts int) bool {
	retry := entries[c].Retry
	return retry == RetryAlways || retry == RetryLimited && attempts < MaxAttempts
}

// Blames reports whether a promote that ends with this code speaks against the release, and not against the box, its
// disk, its store or its values.
func (c Code) Blames() bool { return c.Severity() != Obstacle && c != Values }

// OfDisk returns the code for an error of the disk, which says nothing about the build. For any other error it returns
// otherwise.
func OfDisk(err error, otherwise Code) Code {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return NoSpace
	case errors.Is(err, syscall.EIO), errors.Is(err, syscall.EROFS):
		return IO
	}
	return otherwise
}
