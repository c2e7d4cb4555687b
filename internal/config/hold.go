package config

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

// A Hold is the owner's wish that the box, or one component, is left alone. Its file stays when it has ended.
type Hold struct {
	Until time.Time // by the box's clock; zero: until `sluice resume`
}

// The file of a hold that ends has one line: holdEndPrefix, and a time. A bare time would not do, since people note in
// such a file when they have made it.
const (
	holdEndPrefix = "SLUICE_UNTIL="
	maxHold       = 64 // bytes
)

// Encode returns the content of the hold's file.
func (h Hold) Encode() []byte {
	if h.Until.IsZero() {
		return nil
	}
	return []byte(holdEndPrefix + h.Until.UTC().Format(time.RFC3339) + "\n")
}

// Outlasts reports whether h ends later than other.
func (h Hold) Outlasts(other Hold) bool {
	return !other.Until.IsZero() && (h.Until.IsZero() || h.Until.After(other.Until))
}

// String says how long the hold lasts.
func (h Hold) String() string {
	if h.Until.IsZero() {
		return "until `sluice resume`"
	}
	return "until " + h.Until.UTC().Format(time.DateTime+" MST")
}

// ReadHold returns the hold of one file, and whether it is in force. A file that names no end, or can't be read, holds
// until it is removed.
func ReadHold(path string, now time.Time) (hold Hold, held bool) {
	st, err := os.Lstat(path)
	if err != nil || !st.Mode().IsRegular() {
		return Hold{}, !errors.Is(err, fs.ErrNotExist) // if the disk can't tell, nothing is installed
	}
	data, err := readLimited(path, maxHold)
	if err != nil {
		return Hold{}, !errors.Is(err, fs.ErrNotExist)
	}
	hold = decodeHold(data)
	if !hold.Until.IsZero() && !now.Before(hold.Until) {
		return Hold{}, false
	}
	return hold, true
}

func decodeHold(data []byte) Hold {
	text, ends := strings.CutPrefix(strings.TrimSpace(string(data)), holdEndPrefix)
	until, err := time.Parse(time.RFC3339, text)
	if !ends || err != nil {
		return Hold{}
	}
	return Hold{Until: until}
}

// HoldOn returns the hold of the box or that of a component, whichever ends later, and whether there is one.
func HoldOn(root layout.Root, name contract.Component, now time.Time) (hold Hold, held bool) {
	for _, place := range []layout.Place{layout.Hold, layout.HoldOf} {
		if one, inForce := ReadHold(root.Path(place, string(name)), now); inForce && (!held || one.Outlasts(hold)) {
			hold = one
			held = true
		}
	}
	return hold, held
}

// Held reports whether the box's owner wants a component left alone.
func Held(root layout.Root, name contract.Component, now time.Time) bool {
	_, held := HoldOn(root, name, now)
	return held
}
