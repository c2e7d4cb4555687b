package enroll

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"sluice/internal/outcome"
)

// kernelNeeds is what a box can't do without. Each is tried, since a vendor may have added it to an older kernel, or
// left it out of a newer one. The calls get arguments with which they can do nothing.
var kernelNeeds = []struct {
	what    string
	since   string
	missing func() bool
}{
	{"the call syncfs", "2.6.39", func() bool { return errors.Is(unix.Syncfs(-1), unix.ENOSYS) }},
	{"the call renameat2", "3.15", func() bool {
		return errors.Is(unix.Renameat2(-1, "", -1, "", unix.RENAME_EXCHANGE), unix.ENOSYS)
	}},
	{"user namespaces (CONFIG_USER_NS)", "3.8", func() bool { // for PrivateUsers=
		_, err := os.Lstat("/proc/self/ns/user")
		return errors.Is(err, fs.ErrNotExist)
	}},
}

// checkKernel refuses a kernel that lacks one of kernelNeeds.
func checkKernel() error {
	for _, need := range kernelNeeds {
		if !need.missing() {
			continue
		}
		var name unix.Utsname
		if err := unix.Uname(&name); err != nil {
			return err
		}
		return outcome.Config("a box needs %s, which came with Linux %s. This machine has Linux %s, and either that lacks "+
			"it, or a container hides it. Nothing was changed", need.what, need.since, unix.ByteSliceToString(name.Release[:]))
	}
	return nil
}
