package enroll

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"sluice/internal/box/apply"
	"sluice/internal/box/fetch"
	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/store"
)

// Settings are the files by which enroll tells a box who it is and where its store is, as they were at one moment.
// They hold secrets.
type Settings []savedFile

type savedFile struct {
	Path   string      `json:"path"` // on the box
	Exists bool        `json:"exists"`
	Mode   fs.FileMode `json:"mode"`
	Data   []byte      `json:"data"`
}

// keyPaths are the box's own keys: that for heartbeats, and that for secrets.
var keyPaths = [2]string{filepath.Join(string(layout.Identity), fetch.KeyFile), string(layout.SecretsKey)}

// ReadSettings reads the settings of a machine, which need not be a box.
func ReadSettings(root layout.Root) (Settings, error) {
	if root.Live() && os.Geteuid() != 0 {
		return nil, outcome.Config("enrolling changes the whole system: run it as root")
	}
	paths := append([]string{string(layout.BoxConf)}, keyPaths[:]...)
	for _, dropIn := range layout.DropIns {
		paths = append(paths, string(dropIn))
	}
	for _, name := range []string{store.S3File, store.TokenFile, store.ClientCertFile, store.ClientKeyFile,
		store.CAFile, store.ProxyFile} {
		paths = append(paths, filepath.Join(string(layout.Identity), name))
	}
	var settings Settings
	for _, path := range paths {
		file, err := save(root, path)
		if err != nil {
			return nil, err
		}
		settings = append(settings, file)
	}
	return settings, nil
}

func save(root layout.Root, path string) (savedFile, error) {
	info, err := os.Stat(root.Join(path))
	if errors.Is(err, fs.ErrNotExist) {
		return savedFile{Path: path}, nil
	}
	if err != nil {
		return savedFile{}, err
	}
	data, err := durable.ReadFile(root.Join(path), contract.MaxRecord)
	return savedFile{Path: path, Exists: true, Mode: info.Mode().Perm(), Data: data}, err
}

// Restore puts the settings back, and reports whether any had changed.
func (s Settings) Restore(root layout.Root, disk *durable.Disk) (changed bool, _ error) {
	for _, was := range s {
		is, err := save(root, was.Path)
		if err != nil {
			return changed, err
		}
		if is.Exists == was.Exists && bytes.Equal(is.Data, was.Data) {
			continue
		}
		changed = true
		path := root.Join(was.Path)
		// The store may have the new keys for good. Without them, the next try would find the box's name taken.
		if is.Exists && slices.Contains(keyPaths[:], was.Path) {
			if err := disk.WriteFile(path+nextKey, is.Data, is.Mode); err != nil {
				return changed, err
			}
		}
		if was.Exists {
			err = disk.WriteFile(path, was.Data, was.Mode)
		} else {
			err = disk.Remove(path)
		}
		if err != nil {
			return changed, err
		}
	}
	return changed, nil
}

// A snapshot is what a machine was before it was enrolled.
type snapshot struct {
	settings Settings
	wasBox   bool
	absent   []string // folders of Sluice that it did not have, each before the one above it
}

func (e *Enroller) snapshot() (snapshot, error) {
	settings, err := ReadSettings(e.Root)
	before := snapshot{settings: settings, wasBox: e.hasPipeline() && !Leaving(e.Root)}
	for _, path := range []string{filepath.Dir(string(layout.FetchIdentityDropIn)),
		filepath.Dir(string(layout.PointerIdentityDropIn)), string(layout.Identity), string(layout.Etc),
		string(layout.Data), string(layout.Opt)} {
		if !there(e.Root.Join(path)) {
			before.absent = append(before.absent, path)
		}
	}
	return before, err
}

// hasPipeline reports whether Sluice's programs are installed, or are being installed.
func (e *Enroller) hasPipeline() bool {
	state := record.State{Root: e.Root, Name: layout.Pipeline}
	return state.Open() || there(state.Path(layout.Applied))
}

// undo takes back an enrolment that has failed. Accounts stay, as they do when a box leaves.
func (e *Enroller) undo(ctx context.Context, before snapshot) error {
	if !before.wasBox && e.hasPipeline() { // its programs may be at work already: only 'sluice leave' removes them
		return errors.New("this machine is still enrolled: run this again, or 'sluice leave'")
	}
	changed, err := before.settings.Restore(e.Root, e.Disk)
	if err == nil && changed && before.wasBox {
		err = errors.Join(e.Manager.Reload(ctx), apply.Restart(ctx, e.Manager, apply.FetchService))
		e.Log.Warn("this box has its earlier settings back")
	}
	e.Retract(ctx)
	if err != nil {
		return fmt.Errorf("restoring this machine's earlier settings: %w", err)
	}
	for _, path := range before.absent {
		if path == string(layout.Data) || path == string(layout.Opt) {
			err = errors.Join(err, e.Disk.RemoveTree(e.Root.Join(path)))
		} else {
			_ = e.Disk.Remove(e.Root.Join(path)) // it stays if it has the keys for the next try
		}
	}
	return err
}

// A newcomer is a box that a store has only just heard of.
type newcomer struct {
	store store.Store
	label contract.Label
}

// retractTime is how long the store is waited for, which may be why the enrolment has failed.
const retractTime = 10 * time.Second

// Retract removes from the store what a failed enrolment has said of a new box, so that its operator does not take the
// box for enrolled. A door lets no box remove anything: there the row stays, and becomes silent.
func (e *Enroller) Retract(ctx context.Context) {
	if e.newcomer == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, retractTime)
	defer cancel()
	for _, key := range []string{contract.StatusKey(e.newcomer.label), contract.EnrolmentKey(e.newcomer.label)} {
		_ = e.newcomer.store.Delete(ctx, key)
	}
}
