// Package contract has every document that programs or machines exchange: the types,
// their strict decoding and the version check. It does no I/O.
//
// Formats and their history are in docs/contracts.md.
package contract

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// A Ladder is one series of versions, for one kind of document that is parsed as a whole.
type Ladder string

// The ladders. Each counts its versions for itself.
const (
	EnvelopeLadder  Ladder = "envelope"
	PointerLadder   Ladder = "pointer"
	ManifestLadder  Ladder = "manifest"
	HintLadder      Ladder = "hint"
	HeartbeatLadder Ladder = "heartbeat"
	LogsLadder      Ladder = "logs" // signed as such, but encrypted: no document with a version
	RecordsLadder   Ladder = "records"
	TrustLadder     Ladder = "trust"
	EnrolmentLadder Ladder = "enrolment"
	BoxesLadder     Ladder = "boxes"
	SetupLadder     Ladder = "setup"
	ReceiptLadder   Ladder = "receipt" // a heartbeat lists it only once its box has written and read one

	InvitationsLadder Ladder = "invitations"
	ActsLadder        Ladder = "acts"
)

var ladderForm = spelling{small, small, 32}

// UnmarshalText reads the name of a ladder. It accepts names that this build does not
// know: a newer build may have written them.
func (l *Ladder) UnmarshalText(b []byte) error {
	return parse(l, "kind of document", "up to 32 of a to z", string(b), ladderForm.fits(b))
}

// A Step is one version on a ladder: major.minor.
type Step struct{ Major, Minor int }

// maxStep is the highest major or minor.
const maxStep = 999_999

// UnmarshalText reads a step.
func (s *Step) UnmarshalText(b []byte) error {
	major, minor, _ := strings.Cut(string(b), ".")
	first, err1 := strconv.Atoi(major)
	second, err2 := strconv.Atoi(minor)
	read := Step{first, second}
	// Each step is written in one way only.
	if err1 != nil || err2 != nil || min(first, second) < 0 || max(first, second) > maxStep || read.String() != string(b) {
		return fmt.Errorf("%q is no schema version: it must be like 1.0", clip(string(b)))
	}
	*s = read
	return nil
}

// MarshalText writes a step.
func (s Step) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// before reports whether t is a later step than s.
func (s Step) before(t Step) bool {
	return s.Major < t.Major || s.Major == t.Major && s.Minor < t.Minor
}

// Max returns the later of two steps.
func (s Step) Max(t Step) Step {
	if s.before(t) {
		return t
	}
	return s
}

func (s Step) String() string { return strconv.Itoa(s.Major) + "." + strconv.Itoa(s.Minor) }

// Speaks says what a build can read: the highest minor of each major, for each ladder.
type Speaks map[Ladder][]Step

// Spoken says what this build can read.
var Spoken = Speaks{
	EnvelopeLadder: {{1, 0}}, PointerLadder: {{1, 4}}, ManifestLadder: {{1, 2}}, HintLadder: {{1, 0}},
	HeartbeatLadder: {{1, 0}}, RecordsLadder: {{1, 1}}, TrustLadder: {{1, 0}},
	EnrolmentLadder: {{1, 1}}, BoxesLadder: {{1, 0}}, SetupLadder: {{1, 1}}, ReceiptLadder: {{1, 0}},
	InvitationsLadder: {{1, 0}}, ActsLadder: {{1, 0}},
}

// heard has what builds said that they speak, by its JSON. All boxes of a release say the same, and to read it takes a
// fifth of the time for a heartbeat: an operator reads thousands.
var heard struct {
	sync.RWMutex
	known map[string]Speaks
}

// maxHeard is how many are remembered: a hostile box could say something else each time.
const maxHeard = 256

// UnmarshalJSONFrom reads what a build speaks. Others may get the same map: nobody may change it.
func (s *Speaks) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	text, err := d.ReadValue()
	if err != nil {
		return err
	}
	heard.RLock()
	known, is := heard.known[string(text)]
	heard.RUnlock()
	if is {
		*s = known
		return nil
	}
	said, read := string(text), map[Ladder][]Step{}
	f := structForms{}.formOf(reflect.TypeOf(read), "maxListed,maxListed")
	if _, err := strictDecodeAs(f, []byte(said), &read); err != nil {
		return err
	}
	*s = read
	heard.Lock()
	defer heard.Unlock()
	if heard.known == nil {
		heard.known = map[string]Speaks{}
	}
	if len(heard.known) < maxHeard {
		heard.known[said] = read
	}
	return nil
}

// One is the first step of every ladder. A writer uses the lowest step that has all the
// members it needs, so that old boxes can read the document. For most documents it is
// One.
var One = Step{1, 0}

// Majors returns the majors of a ladder that can be read, the highest first.
func (s Speaks) Majors(l Ladder) []int {
	var out []int
	for _, step := range s[l] {
		out = append(out, step.Major)
	}
	slices.Sort(out)
	slices.Reverse(out)
	return out
}

// An UpgradeError says that this build is too old for a document, or no longer reads
// its major. Its word is upgrade-needed.
type UpgradeError struct{ text string }

func (e *UpgradeError) Error() string { return e.text }

// IsUpgrade reports whether err is an UpgradeError.
func IsUpgrade(err error) bool {
	var e *UpgradeError
	return errors.As(err, &e)
}

// Check is the version check of every ladder. It refuses every version that this build
// does not know.
func (s Speaks) Check(l Ladder, found Step) error {
	var majors []string
	for _, step := range s[l] {
		if step.Major != found.Major {
			majors = append(majors, strconv.Itoa(step.Major))
			continue
		}
		if found.Minor > step.Minor {
			return &UpgradeError{fmt.Sprintf("%s %s is newer than this sluice reads (%d.0 to %s): upgrade sluice to read this",
				l, found, step.Major, step)}
		}
		return nil
	}
	slices.Sort(majors)
	return &UpgradeError{fmt.Sprintf("%s %s: unsupported major (this sluice reads %s)", l, found,
		strings.Join(majors, ", "))}
}

// probe finds the version in a document that may not decode. names leads to the member.
// If a newer document fails the strict decoder, the user must hear "upgrade", and not
// "unknown member".
func probe(data []byte, names ...string) (Step, bool) {
	var s Step
	if deeper(data, maxProbeDepth) {
		return s, false
	}
	member, ok := find(data, names...)
	return s, ok && member.Kind() == '"' && len(member) <= maxText && json.Unmarshal(member, &s) == nil
}

// decode reads a document. names leads to the member with its version. The document
// must pass the version check and the strict decoder, and may not use members that are
// newer than its own version.
func (s Speaks) decode(l Ladder, data []byte, limit int, v any, names ...string) error {
	if len(data) > limit {
		return fmt.Errorf("reading a %s document: it is over %d bytes", l, limit)
	}
	stamped, ok := probe(data, names...)
	if ok {
		if err := s.Check(l, stamped); err != nil {
			return err
		}
	}
	uses, err := strictDecode(data, v)
	if err != nil {
		return fmt.Errorf("reading a %s document: %w", l, err)
	}
	if stamped.before(uses.step) {
		return fmt.Errorf("reading a %s document: member %q came with %s %s, the document says that it is %s", l, uses.member,
			l, uses.step, stamped)
	}
	return nil
}
