package console

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/server/signon"
)

const (
	sessionFolder  = "sluice-console-sessions"
	maxSessions    = 10_000
	maxOwnSessions = 32      // of one token or person, who could otherwise push out all others
	maxSessionFile = 8 << 20 // bytes
)

// A session is a browser that has signed in. It is never changed, only replaced.
type session struct {
	Grants map[string]grant `json:"grants" max:"maxListed"` // by deployment
}

// A grant lets a browser into one deployment, as long as its entry among the tokens counts.
type grant struct {
	Hash  contract.Digest `json:"hash"` // of the entry
	Until contract.Time   `json:"until"`
	Marks signon.Marks    `json:"marks,omitzero" max:"maxListed"` // only after single sign-on
}

// until returns when the last grant ends.
func (s session) until() (last time.Time) {
	for _, g := range s.Grants {
		if g.Until.After(last) {
			last = g.Until.Time
		}
	}
	return last
}

// valid returns a copy without the grants that have ended.
func (s session) valid(now time.Time) session {
	left := session{Grants: map[string]grant{}}
	for fleet, g := range s.Grants {
		if g.Until.After(now) {
			left.Grants[fleet] = g
		}
	}
	return left
}

// shares reports whether two sessions are of the same token or person.
func (s session) shares(other session) bool {
	for fleet, g := range s.Grants {
		if other.Grants[fleet].Hash == g.Hash {
			return true
		}
	}
	return false
}

// A sessionStore has the sessions by the hashes of their cookies, and a file for each, so that they survive a restart.
// Nothing in it signs anybody in.
type sessionStore struct {
	folder string
	log    *slog.Logger
	disk   durable.Disk

	changing sync.Mutex // held during a change, which waits for the disk
	mu       sync.Mutex // held to write all, or to read it without the other
	all      map[contract.Digest]session
}

// openSessions reads the sessions of earlier runs. One that can't be read only costs its browser a sign-in.
func openSessions(folder string, log *slog.Logger) (*sessionStore, error) {
	s := &sessionStore{folder: folder, log: log, all: map[contract.Digest]session{}}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, err
	}
	info, err := os.Lstat(folder)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() || info.Mode().Perm()&0o077 != 0 || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return nil, fmt.Errorf("%q says who is signed in, so it must be a folder for this user alone: remove it", folder)
	}
	files, err := os.ReadDir(folder)
	for _, file := range files {
		path := filepath.Join(folder, file.Name())
		at, found, err := readSession(path)
		if err == nil && found.until().After(time.Now()) {
			s.all[at] = found
			continue
		}
		if err := errors.Join(err, os.Remove(path)); err != nil {
			log.Warn(fmt.Sprintf("reading a session: %s, ignoring", err))
		}
	}
	return s, err
}

func readSession(path string) (at contract.Digest, s session, err error) {
	if at, err = contract.Parse[contract.Digest](filepath.Base(path)); err != nil {
		return "", session{}, err
	}
	data, err := durable.ReadFile(path, maxSessionFile)
	if err == nil {
		err = contract.DecodeKnown(data, &s) // a member of a newer console may be a restriction
	}
	return at, s, err
}

// get returns what is valid of a session; it has no grants if there is none.
func (s *sessionStore) get(at contract.Digest) session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[at].valid(time.Now())
}

// add keeps a new session, and ends those that are over or too many.
func (s *sessionStore) add(at contract.Digest, added session) {
	s.changing.Lock()
	defer s.changing.Unlock()
	own, kept := 1, 1
	for _, old := range slices.SortedFunc(maps.Keys(s.all), func(a, b contract.Digest) int {
		return s.all[b].until().Compare(s.all[a].until()) // the last to end comes first
	}) {
		shared := added.shares(s.all[old])
		if shared {
			own++
		}
		if s.all[old].until().After(time.Now()) && kept < maxSessions && (!shared || own <= maxOwnSessions) {
			kept++
		} else if err := s.remove(old); err != nil {
			s.log.Warn(fmt.Sprintf("removing a session: %s, ignoring", err))
		}
	}
	s.write(at, added)
}

// replaceGrant changes a session, unless it has ended.
func (s *sessionStore) replaceGrant(at contract.Digest, fleet string, g grant) {
	s.changing.Lock()
	defer s.changing.Unlock()
	if changed := s.get(at); len(changed.Grants) > 0 {
		changed.Grants[fleet] = g
		s.write(at, changed)
	}
}

// write does not fail: a full disk must not keep out somebody who has to halt a release.
func (s *sessionStore) write(at contract.Digest, written session) {
	data, _ := json.Marshal(written) // of plain values
	if err := s.disk.WriteFile(filepath.Join(s.folder, string(at)), data, 0o600); err != nil {
		s.log.Warn(fmt.Sprintf("a sign-in will not survive a restart: %s, ignoring", err))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all[at] = written
}

// end ends a session, if there is one.
func (s *sessionStore) end(at contract.Digest) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if _, there := s.all[at]; !there {
		return nil
	}
	return s.remove(at)
}

func (s *sessionStore) remove(at contract.Digest) error {
	s.mu.Lock()
	delete(s.all, at)
	s.mu.Unlock()
	if err := s.disk.Remove(filepath.Join(s.folder, string(at))); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
