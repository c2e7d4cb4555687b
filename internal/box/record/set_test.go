package record

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
)

// However many processors share the work, no file is left out, and of two that are wrong the first is told.
func TestEveryFileIsChecked(t *testing.T) {
	set := t.TempDir()
	files := make([]contract.File, 20)
	write := func(i int, text string) {
		if err := os.WriteFile(filepath.Join(set, files[i].Path), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for i := range files {
		files[i] = contract.File{Path: fmt.Sprint("file-", i), Size: 4, Mode: 0o644, SHA256: contract.Sum([]byte("good"))}
		write(i, "good")
	}
	if err := checkFiles(set, files, time.Time{}); err != nil {
		t.Fatal(err)
	}
	for i := len(files) - 1; i >= 0; i-- {
		write(i, "evil")
		if err := checkFiles(set, files, time.Time{}); err == nil || !strings.Contains(err.Error(), files[i].Path+`"`) {
			t.Errorf("%s is wrong: %v", files[i].Path, err)
		}
	}
}

// What was checked counts for a moment, and not if the machine has started or its clock was set back since.
func TestJustNow(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		age, up time.Duration
		want    bool
	}{
		"just now": {time.Second, time.Hour, true}, "long ago": {moment, time.Hour, false},
		"before the machine started": {10 * time.Second, 5 * time.Second, false},
		"by a clock that was ahead":  {-time.Second, time.Hour, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := justNow(now.Add(-c.age), now, c.up); got != c.want {
				t.Error(got)
			}
		})
	}
}

// A file is read unless nobody has touched it since it was checked.
func TestTouchedFilesAreRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("evil"), 0o644); err != nil {
		t.Fatal(err)
	}
	st, err := os.Lstat(path)
	if err != nil {
		t.Fatal(err)
	}
	at := Changed(st)
	want := contract.File{Path: "file", Size: 4, Mode: 0o644, SHA256: contract.Sum([]byte("good"))}
	for checked, read := range map[time.Time]bool{{}: true, at: true, at.Add(1): false} {
		if err := checkFile(path, want, checked); (err != nil) != read {
			t.Errorf("changed %s, checked %s: %v", at, checked, err)
		}
	}
	want.Size = 5
	if checkFile(path, want, at.Add(1)) == nil {
		t.Error("its size is not looked at")
	}
}

// The values of the good build, of an open roll and of the link stay.
func TestPruneValues(t *testing.T) {
	s := newState(t)
	values := map[string]contract.Digest{}
	build := func(name string) contract.Build {
		values[name] = contract.Sum([]byte(name))
		return contract.Build{Tuple: contract.Tuple{Channel: "stable", Version: "1"}, ManifestSHA256: contract.Sum(nil),
			Values: values[name]}
	}
	good, link := build("good"), build("link")
	err := errors.Join(os.MkdirAll(s.Path(layout.Sets), 0o755), os.MkdirAll(s.Path(layout.Environments), 0o755),
		os.Symlink("environments/"+string(link.Values), s.Path(layout.Environment)),
		s.Save(layout.Applied, contract.Applied{Schema: contract.One, Build: build("applied")}),
		s.SaveJournal(contract.Journal{Schema: contract.One, Component: "edge", Phase: "gating", Target: build("target"),
			Good: &good, WasActive: []string{}}))
	build("nobody's")
	for _, v := range values {
		err = errors.Join(err, os.WriteFile(s.EnvironmentFile(v), nil, 0o644))
	}
	if err := errors.Join(err, s.Prune()); err != nil {
		t.Fatal(err)
	}
	for name, v := range values {
		if _, err := os.Lstat(s.EnvironmentFile(v)); (err == nil) != (name != "nobody's") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Which sets stay, and that nothing goes while that can't be told.
func TestPrune(t *testing.T) {
	build := func(v contract.Version) contract.Build {
		return contract.Build{Tuple: contract.Tuple{Channel: "stable", Version: v}, ManifestSHA256: contract.Sum(nil)}
	}
	all := []string{".8.partial", "1", "2", "3", "4", "5", "6", "7", "before-sluice"}
	for name, c := range map[string]struct {
		change func(s State) error
		left   []string
	}{
		"all are named": {func(State) error { return nil }, []string{"1", "2", "3", "4", "5", "6",
			string(contract.BeforeSluice)}},
		"nothing was applied": {func(s State) error { return os.Remove(s.Path(layout.Applied)) },
			[]string{"1", "2", "3", "4", "5", "6", "before-sluice"}},
		"nothing is staged": {func(s State) error { return os.Remove(s.Path(layout.StagedRecord)) },
			[]string{"1", "2", "3", "5", "6", string(contract.BeforeSluice)}},
		"no roll is open": {func(s State) error { return os.Remove(s.Path(layout.Journal)) }, []string{"1", "2", "3", "4",
			string(contract.BeforeSluice)}},
		"a record can't be read now": {func(s State) error {
			path := s.Path(layout.StagedRecord)
			if err := os.Remove(path); err != nil {
				return err
			}
			return os.Symlink(path, path) // ELOOP
		}, all},
	} {
		t.Run(name, func(t *testing.T) {
			s := newState(t)
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			for _, set := range all {
				must(os.MkdirAll(s.Set(contract.Version(set)), 0o755))
			}
			must(os.Symlink("sets/1", s.Path(layout.Good)))
			must(os.Symlink("sets/2", s.Path(layout.Current)))
			must(os.Symlink("sets/3", s.Path(layout.Prior)))
			must(s.Save(layout.Applied, contract.Applied{Schema: contract.One, Build: build("1")}))
			must(s.Save(layout.StagedRecord, contract.Staged{Schema: contract.One, Build: build("4")}))
			good := build("6")
			must(s.SaveJournal(contract.Journal{Schema: contract.One, Component: "edge", Phase: "gating", Target: build("5"),
				Good: &good, WasActive: []string{}}))
			must(c.change(s))
			err := s.Prune()
			entries, rerr := os.ReadDir(s.Path(layout.Sets))
			must(rerr)
			var left []string
			for _, e := range entries {
				left = append(left, e.Name())
			}
			if !slices.Equal(left, c.left) || (err != nil) != (len(left) == len(all)) {
				t.Errorf("%v are left, not %v: %v", left, c.left, err)
			}
		})
	}
}
