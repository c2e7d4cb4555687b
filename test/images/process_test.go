package images

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// A process is the first one of a container.
type process struct {
	machine
	dir string // in /proc
}

// program returns the process of an image: the child of systemd-nspawn, which is that of the main process.
func (m machine) program(component string) process {
	m.t.Helper()
	pid := m.run(`child() { cat /proc/$1/task/*/children | tr -d ' '; }
		child $(child $(systemctl show -p MainPID --value ` + component + `))`)
	return process{m, m.Proc(pid)}
}

func (p process) read(name string) string {
	p.t.Helper()
	return string(must[[]byte](p.t)(os.ReadFile(filepath.Join(p.dir, name))))
}

// list returns the arguments, or the environment.
func (p process) list(name string) []string {
	p.t.Helper()
	return strings.Split(strings.TrimRight(p.read(name), "\x00"), "\x00")
}

// status returns a line of /proc/PID/status.
func (p process) status(name string) string {
	p.t.Helper()
	_, rest, _ := strings.Cut(p.read("status"), "\n"+name+":")
	line, _, _ := strings.Cut(rest, "\n")
	return strings.Join(strings.Fields(line), " ")
}

// An identity is as whom a process runs.
type identity struct{ user, group, groups string }

func (p process) runsAs(want identity) {
	p.t.Helper()
	all := func(id string) string { return strings.TrimSpace(strings.Repeat(id+" ", 4)) } // real, effective, saved, files
	got := identity{p.status("Uid"), p.status("Gid"), p.status("Groups")}
	if got != (identity{all(want.user), all(want.group), want.groups}) {
		p.t.Errorf("it runs as %+v, want %+v", got, want)
	}
}

// dockersCapabilities is the bounding set of `docker run`.
const dockersCapabilities = 0xa80425fb

// hasFewRights checks what the process and its children can ever get.
func (p process) hasFewRights() {
	p.t.Helper()
	const want = dockersCapabilities &^ (1<<unix.CAP_NET_RAW | 1<<unix.CAP_MKNOD)
	for _, set := range []string{"CapBnd", "CapPrm", "CapInh"} {
		got := must[uint64](p.t)(strconv.ParseUint(p.status(set), 16, 64))
		if got&^want != 0 || set == "CapBnd" && got != want {
			p.t.Errorf("%s is %x, and the limit %x", set, got, want)
		}
	}
}

func (p process) hasVariables(want ...string) {
	p.t.Helper()
	for _, variable := range want {
		if got := p.list("environ"); !slices.Contains(got, variable) {
			p.t.Errorf("no %s in %q", variable, got)
		}
	}
}

// A tree describes each path below a root: type, mode, owner, content or target, capabilities and hard links.
type tree map[string]string

// furnished is what every container has from its box.
var furnished = []string{"dev", "proc", "sys", "etc/hosts", "etc/resolv.conf", "run/host", "run/sluice"}

// readTree reads all but the paths that it is to skip.
func readTree(root string, skip []string) (tree, error) {
	all := tree{}
	names := map[[2]uint64]string{}
	root += "/" // it may be a link
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		name, _ := filepath.Rel(root, path)
		if slices.Contains(furnished, name) || slices.Contains(skip, name) {
			if entry.IsDir() {
				return fs.SkipDir
			}
			return nil
		}
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		stat := info.Sys().(*syscall.Stat_t)
		var content string
		switch info.Mode().Type() {
		case fs.ModeSymlink:
			content, err = os.Readlink(path)
		case 0:
			content, err = describeFile(path)
			if inode := [2]uint64{uint64(stat.Dev), stat.Ino}; names[inode] == "" {
				names[inode] = name
			} else {
				content += ", a link to " + names[inode]
			}
		}
		all[name] = fmt.Sprintf("%s %d:%d %s", info.Mode(), stat.Uid, stat.Gid, content)
		return err
	})
	return all, err
}

func describeFile(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	capabilities := make([]byte, 64)
	size, err := unix.Fgetxattr(int(file.Fd()), "security.capability", capabilities)
	if err != nil && !errors.Is(err, unix.ENODATA) {
		return "", err
	}
	sum := sha256.New()
	_, err = io.Copy(sum, file)
	return fmt.Sprintf("%x, capabilities %x", sum.Sum(nil), capabilities[:max(size, 0)]), err
}

// unpacked returns the tree that umoci makes of a release.
func (f *folder) unpacked(release string, skip []string) tree {
	f.t.Helper()
	dir := filepath.Join(f.t.TempDir(), "umoci")
	f.run("umoci unpack --image " + ociLayout(f, release) + " " + dir)
	all := must[tree](f.t)(readTree(dir+"/rootfs", skip))
	check(f.t, os.RemoveAll(dir))
	return all
}

// skeleton is what enter and systemd-nspawn make if an image lacks it.
var skeleton = []string{"etc", "root", "run", "usr", "var"}

// sees compares the tree of the process with that of its image.
func (p process) sees(want tree, skip []string) {
	p.t.Helper()
	got := must[tree](p.t)(readTree(p.dir+"/root", skip))
	both := maps.Clone(got)
	maps.Copy(both, want)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		if got[name] != want[name] && (want[name] != "" || !slices.Contains(skeleton, name)) {
			p.t.Errorf("/%s is %q, and in the image %q", name, got[name], want[name])
		}
	}
}
