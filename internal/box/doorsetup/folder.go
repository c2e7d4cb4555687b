package doorsetup

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode"

	"sluice/internal/box/intake"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/token"
)

// A folder is a store on this machine, and who serves it.
type folder struct {
	path     string // without links
	uid, gid int    // of its owner
	door     account
}

// An account is a user of this machine.
type account struct {
	name     string // or the number, if /etc/passwd does not have the user
	uid, gid int
	groups   []string
}

// hidden are the folders that the unit's sandbox hides: ProtectHome=, PrivateTmp= and PrivateDevices=.
var hidden = []string{"/home", "/root", "/run/user", "/tmp", "/var/tmp", "/dev"}

// inspectFolder returns who is to serve a folder, or why the door can't. A missing folder will be root's.
func inspectFolder(name string) (*folder, error) {
	f := &folder{path: name}
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		f.path = resolved
	}
	if err := checkPath(name); err != nil {
		return nil, err
	}
	if err := checkPath(f.path); err != nil {
		return nil, err
	}
	info, err := os.Stat(f.path)
	if err == nil {
		f.uid, f.gid = ownerOf(info)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, outcome.Config("%w", err)
	}
	if f.door, err = doorAccount(f.uid, f.gid); err != nil {
		return nil, err
	}
	return f, f.door.checkReaches(f.path)
}

// checkPath returns an error if the unit can't be given a folder.
func checkPath(name string) error {
	for _, above := range hidden {
		if strings.HasPrefix(name+"/", above+"/") {
			return outcome.Config("the door's sandbox hides %s, and so the store %q: choose a folder such as /srv/sluice",
				above, name)
		}
	}
	if name == "/" || strings.ContainsAny(name, `"'\%:`) || strings.ContainsFunc(name, unicode.IsControl) {
		return outcome.Config("a unit can't be given the folder %q: choose one such as /srv/sluice", name)
	}
	return nil
}

func ownerOf(info fs.FileInfo) (uid, gid int) {
	stat := info.Sys().(*syscall.Stat_t)
	return int(stat.Uid), int(stat.Gid)
}

// doorAccount returns whom the door runs as, for the owner of a folder. It is never root.
func doorAccount(uid, gid int) (account, error) {
	if uid == 0 {
		found, err := user.Lookup(packageUser)
		if err != nil {
			// While the door runs, systemd may lend it a user of that name, and systemd-sysusers then makes none.
			return account{}, outcome.Config("this machine has no user %s: install the package sluice-door of this "+
				"version. If you have, run 'systemctl stop sluice-door; systemd-sysusers'", packageUser)
		}
		return accountOf(found)
	}
	found, err := user.LookupId(strconv.Itoa(uid))
	if err != nil { // it may be in a directory service, which only systemd can ask
		found = &user.User{Username: strconv.Itoa(uid), Uid: strconv.Itoa(uid), Gid: strconv.Itoa(gid)}
	}
	return accountOf(found)
}

func accountOf(u *user.User) (account, error) {
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	groups, _ := u.GroupIds() // without them, checkReaches is only stricter
	return account{u.Username, uid, gid, append(groups, u.Gid)}, errors.Join(uidErr, gidErr)
}

// checkReaches returns an error if the modes of a folder and of those above it keep the user out.
func (a account) checkReaches(name string) error {
	const read, search = 0o4, 0o1
	for needed := fs.FileMode(read | search); name != "/"; name = filepath.Dir(name) {
		if info, err := os.Stat(name); err == nil && a.rights(info)&needed != needed {
			return outcome.Config("the door runs as user %s, who may not enter %q: run 'chmod o+rx %[2]s'", a.name, name)
		}
		needed = search
	}
	return nil
}

// rights returns the three bits of a mode that count for the user, in the place of those for others.
func (a account) rights(info fs.FileInfo) fs.FileMode {
	switch uid, gid := ownerOf(info); {
	case uid == a.uid:
		return info.Mode().Perm() >> 6
	case slices.Contains(a.groups, strconv.Itoa(gid)):
		return info.Mode().Perm() >> 3
	}
	return info.Mode().Perm()
}

// What a door writes: in the store of each deployment, and at the top of what it serves.
var statusFolders = []string{"status/", contract.StatusPrefix, contract.EnrolmentPrefix, contract.LogsPrefix,
	contract.ReceiptsPrefix, contract.UsesPrefix, contract.TriesPrefix}

const (
	storeLock = ".lock" // which a conditional write takes
)

// share gives the door what it writes, and nothing else. The door, or the owner of the folder, could put a link to
// /etc there: so root follows none, and gives away only what it has opened.
func (f *folder) share(fleet contract.Label) error {
	root, err := intake.OpenFolder("/")
	if err != nil {
		return err
	}
	defer root.Close()
	top, err := root.Sub(strings.TrimPrefix(f.path, "/"))
	if err != nil {
		return err
	}
	defer top.Close()
	prefix := ""
	if fleet != "" {
		prefix = contract.FleetPrefix(string(fleet))
	}
	for _, name := range statusFolders {
		if err := f.shareFolder(top, path.Join(prefix, name)); err != nil {
			return err
		}
	}
	if err := f.shareFolder(top, token.ShardPrefix); err != nil {
		return err
	}
	return top.GiveFile(storeLock, f.door.uid, f.door.gid)
}

func (f *folder) shareFolder(top *intake.Folder, name string) error {
	below, err := top.MakeAll(name, f.uid, f.gid, 0o755)
	if err != nil {
		return err
	}
	defer below.Close()
	switch uid, _, mode, err := below.Stat(); {
	case err != nil:
		return err
	case uid == f.door.uid && mode&0o700 == 0o700:
		return nil
	case uid == f.door.uid || uid == 0:
		return below.Own(f.door.uid, -1, mode|0o755)
	default: // a box on this machine writes its heartbeat straight into the folder, and must go on
		return below.Own(uid, f.door.gid, mode|0o070)
	}
}
