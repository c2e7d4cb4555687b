package enter

import (
	"cmp"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
)

// An account is as whom the image's program runs.
type account struct {
	uid, gid int
	groups   []int
	home     string
}

// A database is /etc/passwd or /etc/group: the fields of each line.
type database [][]string

// The fields that are used (passwd(5), group(5)).
const (
	nameField    = 0
	idField      = 2
	groupField   = 3 // of a user
	membersField = 3 // of a group
	homeField    = 5
)

// maxDatabase is how many bytes of one are read.
const maxDatabase = 4 << 20

// readDatabase reads one. An image need not have it, and may have a FIFO in its place.
func readDatabase(root *os.Root, name string) database {
	name, err := resolve(root, name)
	if info, missing := root.Stat(name); err != nil || missing != nil || !info.Mode().IsRegular() {
		return nil
	}
	file, err := root.Open(name)
	if err != nil {
		return nil
	}
	defer file.Close()
	text, _ := io.ReadAll(io.LimitReader(file, maxDatabase))
	return parseDatabase(string(text))
}

// findAccountIn is findAccount with the databases of an image.
func findAccountIn(root *os.Root, text string) (account, error) {
	return findAccount(text, readDatabase(root, "etc/passwd"), readDatabase(root, "etc/group"))
}

func parseDatabase(text string) (lines database) {
	for line := range strings.Lines(text) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", homeField+2)
		if len(fields) > idField {
			lines = append(lines, append(fields, make([]string, homeField)...))
		}
	}
	return lines
}

func parseID(text string) (int, bool) {
	id, err := strconv.ParseUint(text, 10, 31)
	return int(id), err == nil
}

// find returns the id for a name or a number, and its line. A number needs none.
func (d database) find(name string) (id int, line []string, found bool) {
	id, found = parseID(name)
	field := nameField
	if found {
		field = idField
	}
	at := slices.IndexFunc(d, func(line []string) bool { return line[field] == name })
	if at < 0 {
		return id, nil, found
	}
	id, found = parseID(d[at][idField])
	return id, d[at], found
}

// findAccount reads USER[:GROUP] as the OCI image specification says: with a group, the user has no others.
func findAccount(text string, users, groups database) (account, error) {
	userName, groupName, _ := strings.Cut(text, ":")
	uid, line, found := users.find(cmp.Or(userName, "0"))
	if !found && userName != "root" {
		return account{}, mistaken("the image has no user %q: give another one with -user", userName)
	}
	user := account{uid: uid, home: "/"}
	if line != nil {
		user.gid, _ = parseID(line[groupField])
		user.home = cmp.Or(line[homeField], "/")
	}
	if groupName != "" {
		if user.gid, _, found = groups.find(groupName); !found && groupName != "root" {
			return account{}, mistaken("the image has no group %q: give another one with -user", groupName)
		}
	}
	// With its own group among them: a set-group-id program could otherwise shed it (CVE-2022-36109).
	user.groups = []int{user.gid}
	for _, group := range groups {
		gid, valid := parseID(group[idField])
		if valid && line != nil && groupName == "" && !slices.Contains(user.groups, gid) &&
			slices.Contains(strings.Split(group[membersField], ","), line[nameField]) {
			user.groups = append(user.groups, gid)
		}
	}
	return user, nil
}
