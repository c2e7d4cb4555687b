package contract

import (
	"fmt"
	"reflect"
	"strings"
)

// maxTag names the limit of a member: `max:"MaxProbes"`. A list or a map must have one, for its items. So must a type
// that decodes itself, for its bytes. A text has maxText without one. What is nested names a limit for each level, from
// the outside in: `max:"maxNeeds,maxNeeded"`.
const maxTag = "max"

// Limits of all documents.
const (
	maxText = 1 << 20 // bytes of a text, a name or a number, as it is written
	// maxDecoded is how many bytes of memory the items of all lists and maps take together, without their texts. Lists
	// in lists would otherwise multiply their limits.
	maxDecoded = 32 << 20

	// maxListed is for a list without a rule of its own. No program has written as many items into 64 KiB.
	maxListed = 4096
	// maxFleet is for a list that grows with the fleet. No such document has room for as many items.
	maxFleet = 1 << 19

	// Of the record that `sluice bundle -from` keeps in a folder.
	maxDrafted     = 4 * MaxFiles // files: a folder that has too many for a bundle can still be updated
	maxDraftedText = 4 << 20      // bytes of one file's text, in which an escape takes up to six
)

// limits has what a tag can name.
var limits = map[string]int{
	"maxListed": maxListed,
	"maxFleet":  maxFleet,

	"maxDrafted":     maxDrafted,
	"maxDraftedText": maxDraftedText,

	"MaxFiles":  MaxFiles,
	"MaxProbes": MaxProbes,
	"MaxValues": MaxValues,
	"maxInputs": maxInputs,
	"maxNeeds":  maxNeeds,
	"maxNeeded": maxNeeded,

	"MaxHistory":   MaxHistory,
	"MaxHistory+1": MaxHistory + 1,
	"MaxAudit":     MaxAudit,
	"MaxDeltas":    MaxDeltas,
	"MaxWaves":     MaxWaves,
	"MaxWaves+1":   MaxWaves + 1,
	"MaxWitnesses": MaxWitnesses,
	"MaxGroup":     MaxGroup,
	"MaxActNames":  MaxActNames,

	"MaxComponents":     MaxComponents,
	"MaxReceiptEntries": MaxReceiptEntries,

	"MaxRecord":    MaxRecord,
	"MaxHeartbeat": MaxHeartbeat,
	"MaxBoxes":     MaxBoxes,
}

// firstLimit returns the first limit of a tag, and the rest of the tag. Without one it returns 0.
func firstLimit(tag string) (limit int, rest string) {
	name, rest, _ := strings.Cut(tag, ",")
	limit, known := limits[name]
	if !known && name != "" {
		panic(fmt.Sprintf("contract: there is no limit %q", name)) // a mistake in a type
	}
	return limit, rest
}

// unlimited is the panic for a type that lacks a limit. Whichever test decodes its document meets it.
func unlimited(t reflect.Type) string {
	return fmt.Sprintf("contract: a member of type %s needs a tag %q", t, maxTag)
}

// A LimitError says that a part of a document is larger than it may be.
type LimitError struct {
	Place string
	Limit int
	Unit  string
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("%s has more than %d %s, which is the limit", e.Place, e.Limit, e.Unit)
}
