package node

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/graph"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/systemd"
)

// A package of Debian may have a unit of the same name as a component: that of a service which Sluice has taken over,
// or one that came later. The files in /etc win, so Sluice's unit runs. But when the package is removed, its scripts
// stop the unit by its name, and with a purge they disable it, too (deb-systemd-invoke(1), deb-systemd-helper(1)).
// Nobody wished that for Sluice's service. Only dpkg's log tells it from what a person does.

// Where dpkg keeps its log, and the files of each package.
const (
	dpkgLog   = "/var/log/dpkg.log"
	dpkgLists = "/var/lib/dpkg/info/*.list"
)

// Bytes that are read of a log, from its end, and of one list of files.
const (
	maxLogTail  = 64 << 10
	maxFileList = 16 << 20
)

// PackageOf returns the package that owns a file of this box, or "".
func PackageOf(root layout.Root, file string) string {
	lists, _ := filepath.Glob(root.Join(dpkgLists))
	for _, list := range lists {
		data, err := durable.ReadFile(list, maxFileList)
		for _, at := range []string{file, strings.TrimPrefix(file, "/usr")} { // /lib is a link to /usr/lib
			if err == nil && bytes.Contains(data, []byte("\n"+at+"\n")) {
				name, _, _ := strings.Cut(strings.TrimSuffix(filepath.Base(list), ".list"), ":")
				return name
			}
		}
	}
	return ""
}

// removing returns what dpkg did at a moment, if it removed or replaced a package; "" if not, or if nobody can tell.
func (k Maker) removing(at time.Time) string {
	f, err := durable.Open(k.State.Root.Join(dpkgLog))
	if err != nil {
		return ""
	}
	defer f.Close()
	if _, err := f.Seek(-maxLogTail, io.SeekEnd); err != nil {
		_, _ = f.Seek(0, io.SeekStart)
	}
	log, _ := io.ReadAll(io.LimitReader(f, maxLogTail))
	return removal(string(log), at)
}

// removal finds a moment in a log of dpkg, whose times are local ones, in whole seconds. What is done with a package
// lasts from the line that names it to the last of the lines that tell its status.
func removal(log string, at time.Time) string {
	var doing string
	var since time.Time
	for line := range strings.Lines(log) {
		f := strings.Fields(line)
		if len(f) < 4 {
			doing = ""
			continue
		}
		now, err := time.ParseInLocation(time.DateTime, f[0]+" "+f[1], time.Local)
		switch verb := f[2]; {
		case err != nil:
			doing = ""
		case verb == "status":
			if doing != "" && !at.Before(since) && at.Before(now.Add(time.Second)) {
				return doing
			}
		case slices.Contains([]string{"remove", "purge", "upgrade"}, verb):
			name, _, _ := strings.Cut(f[3], ":")
			if doing, since = "the removal of package "+name, now; verb == "upgrade" {
				doing = "the upgrade of package " + name
			}
		default:
			doing = ""
		}
	}
	return ""
}

// stoppedBy says what of dpkg's has stopped a unit; "" for nothing.
func (k Maker) stoppedBy(u systemd.Unit) string {
	if u.ActiveExit == 0 {
		return ""
	}
	return k.removing(time.Now().Add(-systemd.Since(u.ActiveExit)))
}

// disabledBy says what of dpkg's has disabled a unit; "" for nothing. If that was seen before, memory says when.
// Otherwise the folder that its link was in has changed then.
func (k Maker) disabledBy(memory graph.Memory) string {
	if memory.State == contract.NodeChanged {
		return k.removing(memory.Since.Time)
	}
	folders, _ := filepath.Glob(k.State.Root.Join(string(layout.SystemdUnits) + "/*.*s")) // .wants and .requires
	for _, folder := range folders {
		if st, err := os.Stat(folder); err == nil && st.IsDir() {
			if by := k.removing(st.ModTime()); by != "" {
				return by
			}
		}
	}
	return ""
}
