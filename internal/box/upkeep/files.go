package upkeep

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"sluice/internal/box/node"
	"sluice/internal/contract"
	"sluice/internal/layout"
)

// maxFolders is how many folders of a set are watched: the kernel gives each user 8,192 or more
// (inotify(7), max_user_watches). What is in others is found once an hour.
const maxFolders = 1024

// events are changes of what is in a folder.
const events = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVED_FROM | unix.IN_MOVED_TO | unix.IN_CLOSE_WRITE |
	unix.IN_ATTRIB | unix.IN_ONLYDIR

// lock is the name of a component's lock.
var lock = path.Base(string(layout.Lock))

// files wakes its reader when something changes in the folders of a build, or in the configuration.
type files struct {
	wake chan struct{}
	fd   int
	file *os.File // of fd: a read of it ends when it is closed

	mu   sync.Mutex
	sets map[int32]contract.Component // watches of what is in a set
	hit  map[contract.Component]bool  // sets that were touched
}

func newFiles() (*files, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	f := &files{wake: make(chan struct{}, 1), fd: fd, file: os.NewFile(uintptr(fd), "inotify"),
		sets: map[int32]contract.Component{}, hit: map[contract.Component]bool{}}
	go f.read()
	return f, nil
}

func (f *files) close() { _ = f.file.Close() }

// read notes what was touched until the descriptor is closed.
func (f *files) read() {
	buffer := make([]byte, 64<<10)
	for {
		n, err := f.file.Read(buffer)
		if err != nil {
			return
		}
		news := false
		f.mu.Lock()
		for at := 0; at+unix.SizeofInotifyEvent <= n; {
			watch := int32(binary.NativeEndian.Uint32(buffer[at:]))
			name, inSet := f.sets[watch]
			if inSet {
				f.hit[name] = true
			}
			from := at + unix.SizeofInotifyEvent
			at = from + int(binary.NativeEndian.Uint32(buffer[at+12:]))
			// Each of root's looks takes the component's lock, and changes nothing else.
			news = news || inSet || string(bytes.TrimRight(buffer[from:at], "\x00")) != lock
		}
		f.mu.Unlock()
		if !news {
			continue
		}
		select {
		case f.wake <- struct{}{}:
		default:
		}
	}
}

// touched reports, once, whether something in the set of a component was touched.
func (f *files) touched(name contract.Component) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	hit := f.hit[name]
	delete(f.hit, name)
	return hit
}

// follow watches the folders of a build, and no longer those of the one before it.
func (f *files) follow(root layout.Root, name contract.Component, b node.Build) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for watch, of := range f.sets {
		if of == name {
			_, _ = unix.InotifyRmWatch(f.fd, uint32(watch)) // it may have gone with its folder
			delete(f.sets, watch)
		}
	}
	add := func(dir string) int32 {
		watch, err := unix.InotifyAddWatch(f.fd, dir, events)
		if err != nil {
			return -1
		}
		return int32(watch)
	}
	for _, p := range []layout.Place{layout.OptOf, layout.Environments, layout.SystemdUnits, layout.Sysusers,
		layout.Tmpfiles} {
		add(root.Path(p, string(name)))
	}
	add(root.Path(layout.Etc, "")) // when a hold ends, repairs may be due
	left := maxFolders
	_ = filepath.WalkDir(b.Set, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() {
			return nil
		}
		if left--; left < 0 {
			return filepath.SkipAll
		}
		if watch := add(path); watch >= 0 {
			f.sets[watch] = name
		}
		return nil
	})
}
