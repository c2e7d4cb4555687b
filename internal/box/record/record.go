// Package record is root's state of a component: its records, and the sets that they
// name. It keeps damaged records from ever being read as "start afresh".
package record

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"sluice/internal/box/decide"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/trust"
)

// State is root's state of one component.
type State struct {
	Root layout.Root
	Disk *durable.Disk
	Name contract.Component
}

// Path returns where a place of this component is.
func (s State) Path(p layout.Place) string { return s.Root.Path(p, string(s.Name)) }

// Set returns the folder of a version's set.
func (s State) Set(v contract.Version) string { return s.Root.Set(string(s.Name), string(v)) }

// EnvironmentFile returns the file with the values of a build.
func (s State) EnvironmentFile(values contract.Digest) string {
	return filepath.Join(s.Path(layout.Environments), string(values))
}

// SecretsFolder returns the folder with the secrets of a build, in clear: only root can read it.
func (s State) SecretsFolder(values contract.Digest) string {
	return s.EnvironmentFile(values) + secrets
}

const secrets = ".secrets"

// Environment returns the digest of the values to which the link leads; "" if there is none.
func (s State) Environment() contract.Digest {
	target, err := os.Readlink(s.Path(layout.Environment))
	if err != nil {
		return ""
	}
	return contract.Digest(filepath.Base(target))
}

// A DamagedError is a record that can't be read.
type DamagedError struct {
	Path string
	Err  error
}

func (e *DamagedError) Error() string { return fmt.Sprintf("%q is damaged: %s", e.Path, e.Err) }
func (e *DamagedError) Unwrap() error { return e.Err }

// damages reports whether an error of reading a file says that the file is at fault:
// what it holds, or the disk below it. Any other error of a system call, as too many
// open files, says nothing of the file, which may be whole.
func damages(err error) bool {
	var errno unix.Errno
	return !errors.As(err, &errno) || errno == unix.EIO || errno == unix.EBADMSG || errno == unix.EUCLEAN
}

// Load reads a record. It reports whether there is one; one that holds no record is
// a DamagedError.
func Load[T contract.Record](s State, p layout.Place) (T, bool, error) {
	var v T
	data, err := durable.ReadFile(s.Path(p), contract.MaxRecord)
	if errors.Is(err, fs.ErrNotExist) {
		return v, false, nil
	}
	if err == nil {
		err = contract.Spoken.DecodeRecord(trimPadding(data), &v)
	}
	if err != nil && damages(err) {
		err = &DamagedError{s.Path(p), err}
	}
	return v, err == nil, err
}

// Intact is Load for root, where it can do without: a record that is missing or damaged
// is nil. One that can't be read now may say anything, so that is an error.
func Intact[T contract.Record](s State, p layout.Place) (*T, error) {
	v, ok, err := Load[T](s, p)
	var damaged *DamagedError
	if errors.As(err, &damaged) {
		return nil, nil
	}
	if !ok || err != nil {
		return nil, err
	}
	return &v, nil
}

// Optional is Load for a reader that can do without the record: if it is missing, or root has to
// repair it, the result is nil.
func Optional[T contract.Record](s State, p layout.Place) *T {
	v, ok, err := Load[T](s, p)
	if !ok || err != nil {
		return nil
	}
	return &v
}

// Components returns the components that root has state of, on this box.
func Components(root layout.Root) ([]contract.Component, error) {
	entries, err := os.ReadDir(root.Path(layout.Opt, ""))
	if err != nil {
		return nil, err
	}
	var out []contract.Component
	for _, e := range entries {
		if name, err := contract.Parse[contract.Component](e.Name()); err == nil && e.IsDir() {
			out = append(out, name)
		}
	}
	return out, nil
}

// RecoverCommand is what the owner of a box runs when recovery is stuck.
func (s State) RecoverCommand() string {
	return fmt.Sprintf("%s/bin/recover -component %s", layout.Root("/").Path(layout.Good, layout.Pipeline), s.Name)
}

// EndTrial ends the trial of a self-update, well or not. The record goes first:
// it decides.
func (s State) EndTrial() error {
	return errors.Join(s.Disk.Remove(s.Path(layout.Trial)), s.Disk.Remove(s.Path(layout.Prior)))
}

// Decision gathers what this box knows for deciding what a pointer means, which
// was checked by set: root's, or one that was walked to from there. A record that
// can't be read counts as none: root repairs it.
func (s State) Decision(p *contract.Pointer, set trust.Set, config contract.Digest) decide.In {
	in, _ := s.Known(nil)
	in.Pointer, in.Config = p, config
	if p != nil {
		in.Channel = p.Channel // which the set was asked for
	}
	in.Seen = set.Counting(s.Name, in.Seen)
	own, err := s.Trust()
	in.Ahead = err == nil && set.Number > own.Number
	return in
}

// Known gathers what root has recorded of the component. report is root's: a damaged
// record is moved aside and told to it. With nil, one that can't be read counts as
// missing, and stays.
func (s State) Known(report func(error)) (decide.In, error) {
	drift := Optional[contract.Drift](s, layout.Drift) // heal repairs this one, the journal and the trial
	// On a held box nothing is put back, unless a roll is open that may need it.
	mend := drift != nil && drift.SetDamaged && (s.Open() || !config.Held(s.Root, s.Name, time.Now()))
	in := decide.In{Platform: contract.Here(), Damaged: mend,
		Journal: Optional[contract.Journal](s, layout.Journal), Trial: Optional[contract.Trial](s, layout.Trial)}
	return in, errors.Join(read(s, layout.Seen, &in.Seen, report), read(s, layout.Applied, &in.Applied, report),
		read(s, layout.Result, &in.Result, report))
}

func read[T contract.Record](s State, p layout.Place, to **T, report func(error)) error {
	if report == nil {
		*to = Optional[T](s, p)
		return nil
	}
	v, ok, err := LoadOrQuarantine[T](s, p, report)
	if ok {
		*to = &v
	}
	return err
}

// LoadOrQuarantine is Load for root: a damaged record is moved aside under a
// name that says so and told to report, and then there is none.
func LoadOrQuarantine[T contract.Record](s State, p layout.Place, report func(error)) (T, bool, error) {
	v, ok, err := Load[T](s, p)
	var damaged *DamagedError
	if !errors.As(err, &damaged) {
		return v, ok, err
	}
	to := aside(damaged.Path)
	if err := s.Disk.Rename(damaged.Path, to); err != nil {
		return v, false, err
	}
	report(fmt.Errorf("%w: moved to %q", damaged, filepath.Base(to)))
	var none T
	return none, false, nil
}

// Keep copies a damaged record aside, under a name that says so, and tells report. The
// record stays until it is written anew.
func (s State) Keep(damaged *DamagedError, report func(error)) error {
	to := aside(damaged.Path)
	if _, err := durable.ReadFile(damaged.Path, contract.MaxRecord); err != nil {
		return s.Disk.Rename(damaged.Path, to) // no file of ours
	}
	report(fmt.Errorf("%w: a copy is kept as %q", damaged, filepath.Base(to)))
	return s.Disk.Keep(damaged.Path, to, contract.MaxRecord)
}

// aside is where a damaged record is kept, under a name that says so.
func aside(path string) string {
	return path + ".damaged-" + strconv.FormatInt(time.Now().UnixNano(), 10)
}

// Save writes a record durably, readable by all.
func (s State) Save(p layout.Place, r contract.Record) error {
	if st, err := os.Lstat(s.Path(p)); err == nil && st.IsDir() { // no record: nobody wrote it by us
		if err := s.Disk.Rename(s.Path(p), aside(s.Path(p))); err != nil {
			return err
		}
	}
	if err := s.Disk.WriteFile(s.Path(p), contract.EncodeRecord(r), 0o644); err != nil {
		return fmt.Errorf("recording %q: %w", s.Path(p), err)
	}
	return nil
}

// Conclude writes result.json: how a promote ended here. Everybody can read that. The last
// lines that its services logged go to a file of their own, which belong to this result only.
//
// It is for stage, which reads no report of the prober: all that it takes from the unprivileged side is the hint.
func (s State) Conclude(r contract.Result, lines string) error {
	return s.ConcludeAfter(decide.Aftermath{Drift: Optional[contract.Drift](s, layout.Drift)}, r, lines)
}

// ConcludeAfter is Conclude for apply. before is the Aftermath of when a roll began: while one is open no probe
// counts, and afterwards drift and values are those of another build.
func (s State) ConcludeAfter(before decide.Aftermath, r contract.Result, lines string) error {
	last, err := Intact[contract.Result](s, layout.Result)
	if err != nil {
		return err // how often it was tried must not be forgotten
	}
	if lines == "" {
		err = s.Disk.Remove(s.Path(layout.LastLines))
	} else {
		err = s.Disk.WriteFile(s.Path(layout.LastLines), []byte(contract.Clip(lines)), 0o640)
	}
	if err != nil { // a full disk must not hide how it ended
		r.Reason = r.Reason.Amend("its last lines could not be kept: %s", err)
	}
	r.Schema, r.Reason = contract.One, contract.Clip(r.Reason)
	if last != nil && !last.Tuple.Equal(r.Tuple) {
		*last = decide.Superseded(*last, before)
	}
	return s.Save(layout.Result, decide.Conclude(last, r))
}

// Revalued says in result.json how it ended that the good build was to get other values. The last
// lines stay those of the promote: the operator reads the others in the log of what failed.
func (s State) Revalued(r contract.Result, _ string) error {
	last, err := Intact[contract.Result](s, layout.Result)
	if err != nil {
		return err
	}
	r.Schema, r.Reason = contract.One, contract.Clip(r.Reason)
	next := decide.Revalued(last, r)
	if last == nil && next.Unfit == nil ||
		last != nil && bytes.Equal(contract.EncodeRecord(next), contract.EncodeRecord(*last)) {
		return nil
	}
	return s.Save(layout.Result, next)
}

// Told returns a result with what its services logged last, if this user may read that.
func (s State) Told(r contract.Result) contract.Result {
	lines, err := durable.ReadFile(s.Path(layout.LastLines), contract.MaxReason)
	switch {
	case r.Reason == "": // it went well
	case errors.Is(err, fs.ErrPermission):
		r.Reason = r.Reason.Amend("only root can see its last log lines")
	case err == nil:
		r.Reason = contract.Clip(r.Reason.Amend("%s", lines))
	}
	return r
}

// journalSize is one block: a journal is rewritten in place of one of the
// same size, so going back needs no new room.
const journalSize = 4096

// SaveJournal writes the open transaction, padded to one block, before what it
// tells of happens (I1).
func (s State) SaveJournal(j contract.Journal) error {
	data := contract.EncodeRecord(j)
	if pad := journalSize - len(data); pad > 0 {
		data = append(data, strings.Repeat(" ", pad-1)+"\n"...)
	}
	if err := s.Disk.WriteFile(s.Path(layout.Journal), data, 0o644); err != nil {
		return fmt.Errorf("writing the journal %q: %w", s.Path(layout.Journal), err)
	}
	return nil
}

// SaveStep says which node the open transaction has come to. It is only for those who watch, so a power cut may take
// it.
func (s State) SaveStep(j contract.Journal, node string) error {
	disk := durable.Disk{Scratch: true}
	return disk.WriteFile(s.Path(layout.Step), []byte(stepOf(j)+node), 0o644)
}

// stepOf begins what is said of a phase: what was said of another one is over.
func stepOf(j contract.Journal) string { return fmt.Sprintf("%s %s ", j.ID, j.Phase) }

// maxStep limits what is read of the node.
const maxStep = 4 << 10 // bytes

func trimPadding(data []byte) []byte {
	return []byte(strings.TrimRight(string(data), " \n"))
}

// Open reports whether a transaction is open. A disk that can't tell counts as
// yes: who goes on from there reads the journal, and says what is wrong.
func (s State) Open() bool {
	_, err := os.Lstat(s.Path(layout.Journal))
	return !errors.Is(err, fs.ErrNotExist)
}

// Brief is what others see of the open transaction; nil without one that can be
// read.
func (s State) Brief() *contract.JournalBrief {
	j := Optional[contract.Journal](s, layout.Journal)
	switch {
	case j == nil:
		return nil
	case !atWork(j.Worker, Boot()):
		return &contract.JournalBrief{Phase: contract.Cut, Node: string(j.Phase), Tries: j.Tries, StartedAt: j.StartedAt}
	}
	step, _ := durable.ReadFile(s.Path(layout.Step), maxStep)
	node, _ := strings.CutPrefix(string(step), stepOf(*j))
	if node == string(step) {
		node = j.Node
	}
	return &contract.JournalBrief{Phase: j.Phase, Node: node, Tries: j.Tries, StartedAt: j.StartedAt}
}

// Worker names this process, for the journal of what it is at work on. The lock
// would tell others the same; but whoever can open a lock can hold it.
func Worker() string { return fmt.Sprintf("%s/%d", Boot(), os.Getpid()) }

// atWork reports whether the process that a journal names is alive in a boot, as far as
// can be told.
func atWork(worker, now string) bool {
	boot, process, _ := strings.Cut(worker, "/")
	if now != "" && boot != "" && now != boot {
		return false
	}
	pid, err := strconv.Atoi(process)
	return err != nil || !errors.Is(unix.Kill(pid, 0), unix.ESRCH)
}

// Boot tells this boot from others by the socket that the manager made in it. The
// kernel's own name for it is hidden from a sandbox (ProcSubset=pid), and the two who
// compare have different ones.
func Boot() string {
	st, err := os.Lstat("/run/systemd/private")
	if err != nil {
		return ""
	}
	return strconv.FormatInt(st.ModTime().UnixNano(), 36)
}

// TrustNumber is the number of the newest document that root has accepted, whether
// it can be read or not; 0 if there is none.
func (s State) TrustNumber() (int, error) { return durable.HighestNumber(s.Path(layout.Trust)) }

// Trust returns the trust in force: the newest document that root has
// accepted. A component that is new here has the trust of the box.
func (s State) Trust() (trust.Set, error) {
	newest, err := s.TrustNumber()
	if err != nil {
		return trust.Set{}, err
	}
	if newest == 0 && s.Name != layout.Box {
		if set, err := (State{Root: s.Root, Name: layout.Box}).Trust(); err == nil {
			return set, nil
		}
	}
	if newest == 0 {
		return trust.Set{}, outcome.Config("this box trusts no key for component %q yet: enroll it", s.Name)
	}
	data, err := durable.ReadFile(s.Root.TrustFile(string(s.Name), newest), contract.MaxEnvelope)
	var set trust.Set
	if err == nil {
		set, err = trust.Accepted(data)
	}
	switch {
	case err == nil:
		return set, nil
	case contract.IsUpgrade(err) || !damages(err):
		return set, fmt.Errorf("trust document %d of component %q: %w", newest, s.Name, err)
	}
	return set, outcome.Config("trust document %d of component %q is damaged on this box: enroll it again: %w", newest,
		s.Name, err)
}

// Manifest reads the manifest of a set, and its digest.
func Manifest(set string) (contract.Manifest, contract.Digest, error) {
	data, err := durable.ReadFile(filepath.Join(set, contract.ManifestName), contract.MaxManifest)
	if err != nil {
		return contract.Manifest{}, "", err
	}
	m, err := contract.Spoken.DecodeManifest(data)
	return m, contract.Sum(data), err
}
