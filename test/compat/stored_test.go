package compat

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"sluice/internal/layout"
	"sluice/test/released"
)

// A snapshot is a world whose third roll of notes was cut, as a tar archive. That keeps modes, owners, links and empty
// folders, which git would not.
type snapshot struct {
	maker, heir released.Release
	tar         []byte
}

// historyFile has what `sluice history -json` printed before a snapshot was taken.
const historyFile = "history.json"

func takeSnapshot(t *testing.T, maker programs, heir released.Release) snapshot {
	w := newWorld(t, maker, heir)
	w.cutRoll()
	w.write(historyFile, w.sluice("history", "-json"), 0o644)
	// systemd-sysusers leaves shadow and gshadow to root alone, and no program reads them.
	archive := w.output(exec.Command("tar", "-c", "-C", w.dir, "--sort=name", "--format=posix", "--numeric-owner",
		"--exclude=./"+workFolder, "--exclude=*shadow*", "."))
	return snapshot{maker.release, heir, []byte(archive)}
}

// restore unpacks a snapshot for some programs to work on. It changes only what is bound to a place or to a time.
func (s snapshot) restore(t *testing.T, command, box programs) *world {
	w := emptyWorld(t)
	w.command = command
	w.box = box
	w.version = 3
	w.heir = s.heir
	w.used = featuresOf(s.maker, s.maker, s.maker, s.heir)
	unpack := exec.Command("tar", "-xp", "--numeric-owner", "-C", w.dir)
	unpack.Stdin = bytes.NewReader(s.tar)
	w.output(unpack)

	const oldDir = `/[^"=\s:]*/` // of the world that the snapshot was taken of
	for _, home := range []string{operatorHome, consoleHome} {
		for _, name := range []string{"deployment.json", "settings"} {
			w.rewrite(w.path(home, "sluice/default", name), "file://"+oldDir+storeFolder, w.storeURL())
		}
	}
	w.rewrite(w.place(layout.BoxConf, ""), "file://"+oldDir+storeFolder, w.storeURL())
	w.rewrite(w.path(consoleHome, "sluice/default/settings"), oldDir+"operator.key", w.operatorFile("operator.key"))

	// The token of a person counts for 30 days.
	tomorrow := time.Now().UTC().Add(24 * time.Hour).Format(time.DateOnly)
	w.rewrite(w.path(consoleHome, "sluice/default/people/control/door/tokens.json"), `"until": "[0-9-]+`,
		`"until": "`+tomorrow)

	// A journal knows the copy of the data by its inode.
	copies := w.glob(boxFolder, "var/lib/.notes.sluice-data/2@*")
	w.expect("the number of copies of version 2's data", len(copies), 1)
	info, err := os.Stat(copies[0])
	w.must(err)
	w.rewrite(w.place(layout.Journal, notes), `"inode": \d+`, fmt.Sprint(`"inode": `, info.Sys().(*syscall.Stat_t).Ino))
	return w
}

func storedFile(release released.Release) string {
	return filepath.Join("testdata", release.Commit+".tar.zst")
}

func loadSnapshot(t *testing.T, release released.Release) snapshot {
	t.Helper()
	packed, err := os.ReadFile(storedFile(release))
	if err != nil {
		t.Fatalf("%v: run GOLDEN=new go test ./test/compat -run TestStoredCopies", err)
	}
	archive, err := zstd.DecodeTo(nil, packed)
	if err != nil {
		t.Fatal(err)
	}
	return snapshot{release, unreleased, archive}
}

func (s snapshot) save(t *testing.T) {
	t.Helper()
	// With its long window, this level finds the large file again in each bundle and each set.
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err == nil {
		err = os.WriteFile(storedFile(s.maker), encoder.EncodeAll(s.tar, nil), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}
