package contract

import (
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
)

// Keys of a setup that are no keys of box.conf. They are spelt like those, so that a release which does not know them
// says that it is too old.
const (
	GroupKey  = "SLUICE_GROUP"     // the group of a box
	MemberKey = "SLUICE_GROUP_KEY" // the key of its receipts, in base64. `sluice set` adds it for an accepted box
	SchemaKey = "SLUICE_SCHEMA"    // the version of the setup, if it is not 1.0. Encode adds it
)

// groupsSince is the version of the setup that has groups.
var groupsSince = Step{1, 1}

// MaxGroup is how many boxes a group can have. Each reads the receipts of all others.
const MaxGroup = 32

// A GroupName names a group.
type GroupName string

// UnmarshalText parses the name of a group.
func (g *GroupName) UnmarshalText(b []byte) error {
	return parse(g, "name of a group", "up to 32 of a to z, digits and -, a letter first", string(b), nameForm.fits(b))
}

// A Group is boxes that never roll at once.
type Group struct {
	Name    GroupName        // "": none
	Members map[Label][]byte // with the keys of their receipts
}

// Needs returns the lowest version that has all that the setup uses, and the key that makes this version necessary.
func (s Setup) Needs() (Step, string) {
	for _, section := range s {
		if section[GroupKey] != "" {
			return groupsSince, GroupKey
		}
	}
	return One, ""
}

// GroupOf returns the name of a box's group; "" if it has none.
func (s Setup) GroupOf(label Label) GroupName {
	if name, own := s[label][GroupKey]; own {
		return GroupName(name)
	}
	return GroupName(s[""][GroupKey])
}

// Groups returns all groups that have a member with a key.
func (s Setup) Groups() map[GroupName]Group {
	groups := map[GroupName]Group{}
	for label, section := range s {
		name := s.GroupOf(label)
		key, err := memberKey(section[MemberKey])
		if label == "" || name == "" || err != nil {
			continue
		}
		if groups[name].Name == "" {
			groups[name] = Group{name, map[Label][]byte{}}
		}
		groups[name].Members[label] = key
	}
	return groups
}

// Members returns the boxes that have a place in the order of some group, sorted.
func (s Setup) Members() (all []Label) {
	for _, group := range s.Groups() {
		all = slices.AppendSeq(all, maps.Keys(group.Members))
	}
	slices.Sort(all)
	return all
}

// MemberValue returns the value of MemberKey.
func MemberValue(key []byte) string { return base64.StdEncoding.EncodeToString(key) }

func memberKey(value string) ([]byte, error) {
	key, err := base64.StdEncoding.DecodeString(value)
	if err != nil || len(key) != keySize {
		return nil, fmt.Errorf("%s must be %d bytes in base64", MemberKey, keySize)
	}
	return key, nil
}

// checkGroupLine returns what is wrong with a line, if it is about groups.
func checkGroupLine(key, value string) (err error) {
	switch key {
	case GroupKey:
		_, err = Parse[GroupName](value)
	case MemberKey:
		_, err = memberKey(value)
	}
	return err
}

func (s Setup) checkGroups() error {
	for name, group := range s.Groups() {
		if len(group.Members) > MaxGroup {
			return fmt.Errorf("group %s has %d boxes, and the limit is %d: for more, use waves", name, len(group.Members),
				MaxGroup)
		}
	}
	return nil
}
