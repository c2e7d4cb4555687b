package fleet

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// unlocked writes an operator's files. He may run two commands at once, and most files have no lock.
var unlocked = &durable.Disk{Shared: true, FollowLinks: true}

// A Home is what an operator's machine knows of one deployment, whatever the store says:
// whose signatures count, and what was promoted last. Whoever can write to the store could
// otherwise show anything, and have it signed.
//
//	deployment.json    what boxes are enrolled with; a secret
//	settings           SLUICE_KEY=VALUE: the store, the signing key, the vendor's releases
//	trust/<n>.json     the trust documents accepted so far
//	seen/<c>.json      the newest promotes of a component
//	seen/<c>/<ch>/<p>  what each of its versions on a channel is made of, for a platform
//	boxes.json         the newest list of accepted boxes
//	forgotten.json     the keys of boxes that were ever forgotten
//	looks              what boxes said at the last look: a cache
type Home struct {
	Dir        string // "" if only the deployment file is there, and nothing is remembered
	Deployment contract.Deployment
	settings   map[string]string
	memory     memory
}

// Names of files in a home.
const (
	deploymentFile = "deployment.json"
	recoveryFile   = "recovery.key"
	settingsFile   = "settings"
	homeLock       = "lock"
)

// DefaultName is the name of a deployment that was given none.
const DefaultName = "default"

// AllDeployments stands for each deployment that this machine knows, so none can have this name.
const AllDeployments = "all"

// HomeOf returns where the home of a deployment is.
func HomeOf(name string) (string, error) {
	if _, err := contract.Parse[contract.Label](name); err != nil {
		return "", outcome.Usage("-deployment %q: a name has a to z, 0 to 9, . and -", name)
	}
	if name == AllDeployments {
		return "", outcome.Usage("-deployment all stands for all that this machine knows, and this is for one: name it")
	}
	dir, ok := configFolder()
	if !ok {
		return "", outcome.Config("no folder for what this machine knows of deployments: set HOME or XDG_CONFIG_HOME")
	}
	return filepath.Join(dir, "sluice", name), nil
}

// configFolder returns $XDG_CONFIG_HOME or ~/.config, on every system. On macOS, os.UserConfigDir would ignore the
// variable and choose "Application Support", whose space breaks the commands that are printed for copying.
func configFolder() (dir string, ok bool) {
	if dir := os.Getenv("XDG_CONFIG_HOME"); dir != "" {
		return dir, filepath.IsAbs(dir)
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".config"), err == nil
}

// Names returns the names of all deployments that this machine holds, also of those whose folder it can't read: so
// nobody takes one for unknown because its mode is wrong.
func Names() ([]string, error) {
	one, err := HomeOf(DefaultName)
	if err != nil {
		return nil, err
	}
	all, err := os.ReadDir(filepath.Dir(one))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var names []string
	for _, entry := range all {
		dir, err := HomeOf(entry.Name())
		if err != nil { // nobody could name it
			continue
		}
		_, err = os.Lstat(filepath.Join(dir, deploymentFile))
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
			names = append(names, entry.Name())
		}
	}
	return names, nil
}

// homes returns what this machine knows of each deployment.
func homes() ([]*Home, error) {
	names, err := Names()
	if err != nil {
		return nil, err
	}
	var all []*Home
	for _, name := range names {
		dir, err := HomeOf(name)
		if err != nil {
			return nil, err
		}
		h, err := openHome(dir)
		if err != nil {
			return nil, err
		}
		all = append(all, h)
	}
	return all, nil
}

// FindHome returns the home that -deployment means: the name of one, or a deployment file.
// Without it, it is the home with the store that was given, or the only one that there is.
func FindHome(which, url string) (*Home, error) {
	if strings.ContainsRune(which, filepath.Separator) || strings.HasSuffix(which, ".json") {
		if dir := filepath.Dir(which); filepath.Base(which) == deploymentFile {
			if _, err := os.Lstat(filepath.Join(dir, settingsFile)); err == nil { // it lies in a home, which remembers more
				return openHome(dir)
			}
		}
		d, err := ReadDeployment(which)
		return &Home{Deployment: d}, err
	}
	if which != "" {
		dir, err := HomeOf(which)
		if err != nil {
			return nil, err
		}
		h, err := openHome(dir)
		if near := nearHome(which); errors.Is(err, ErrUnknown) && near != "" {
			err = &outcome.UsageError{Err: unknownHome{which, near}}
		}
		return h, err
	}
	if h, err := HomeWith(url, nil); !errors.Is(err, ErrUnknown) {
		return h, err
	}
	all, err := homes()
	switch {
	case err != nil:
		return nil, err
	case len(all) == 0:
		return nil, ErrUnknown
	case len(all) == 1:
		return all[0], nil
	}
	return nil, outcome.Usage("this machine knows %d deployments: name one with -deployment: %s", len(all),
		strings.Join(namesOf(all), ", "))
}

// Deployments returns the names of all that this machine knows, also of those that it reaches through a console.
func Deployments() ([]string, error) {
	all, err := homes()
	there, serr := seats()
	names := namesOf(all)
	for _, dir := range there {
		names = append(names, filepath.Base(dir))
	}
	slices.Sort(names)
	if err = errors.Join(err, serr); err == nil && len(names) == 0 {
		err = ErrUnknown
	}
	return names, err
}

func namesOf(all []*Home) []string {
	var names []string
	for _, h := range all {
		names = append(names, filepath.Base(h.Dir))
	}
	return names
}

// An unknownHome is the name of a deployment that is near to another one. It may still be a new one.
type unknownHome struct{ name, near string }

func (u unknownHome) Error() string {
	return fmt.Sprintf("this machine knows no deployment %q: did you mean %q?", u.name, u.near)
}

func (u unknownHome) Is(target error) bool { return target == ErrUnknown }

// nearHome returns the deployment that was probably meant by a name that none has.
func nearHome(name string) string {
	names, _ := Deployments()
	return outcome.Nearest(name, names)
}

// HomeWith returns the home of the deployment that has a store, or an enrolment key. Each
// deployment has its own.
func HomeWith(url string, enrolment []byte) (*Home, error) {
	all, err := homes()
	if err != nil {
		return nil, err
	}
	for _, h := range all {
		if url != "" && h.settings["store"] == url || bytes.Equal(h.Deployment.Enrolment, enrolment) {
			return h, nil
		}
	}
	return nil, ErrUnknown
}

// ErrUnknown says that nothing on this machine tells whose signatures count.
var ErrUnknown = &outcome.ConfigError{Err: errors.New("this machine does not know the deployment. To begin one " +
	"in an empty store, run 'sluice init -store URL'. For one that is there, run 'sluice join' with the address of its " +
	"console, or with its deployment file: get that from a colleague, and never from the store")}

func openHome(dir string) (*Home, error) {
	d, err := ReadDeployment(filepath.Join(dir, deploymentFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, outcome.Config("%q: %w", filepath.Base(dir), ErrUnknown)
	}
	if err != nil {
		return nil, err
	}
	settings, err := config.Operator(filepath.Join(dir, settingsFile))
	for _, name := range []string{"key", "vendor-key"} {
		if file := settings[name]; file != "" && !filepath.IsAbs(file) {
			settings[name] = filepath.Join(dir, file)
		}
	}
	if key := credential(filepath.Base(dir) + ".key"); settings != nil && key != "" {
		settings["key"] = key
	}
	return &Home{Dir: dir, Deployment: d, settings: settings}, err
}

// ReadDeployment reads a deployment file.
func ReadDeployment(path string) (contract.Deployment, error) {
	data, err := named(path, contract.MaxEnvelope,
		"'sluice init -o FILE' writes the deployment file: get it from whoever did that")
	if err != nil {
		return contract.Deployment{}, err
	}
	return decodeDeployment(path, data)
}

// ReceiveDeployment reads a deployment file from standard input. So no other machine gets a copy of the
// secret that it is.
func ReceiveDeployment() (contract.Deployment, error) {
	data, err := io.ReadAll(io.LimitReader(os.Stdin, contract.MaxEnvelope+1))
	if err != nil {
		return contract.Deployment{}, outcome.Config("reading standard input: %w", err)
	}
	return decodeDeployment("standard input", data)
}

func decodeDeployment(name string, data []byte) (contract.Deployment, error) {
	d, err := contract.Spoken.DecodeDeployment(data)
	if err != nil {
		return d, &outcome.ConfigError{Err: &BadDeployment{data, contract.In(name, err)}}
	}
	return d, nil
}

// A BadDeployment is a file that was given as a deployment file, and does not decode as one.
type BadDeployment struct {
	Data []byte // it may have come from standard input, which nobody can read twice
	Err  error
}

func (e *BadDeployment) Error() string {
	return e.Err.Error() + ". Is it the deployment file, which 'sluice init' wrote?"
}

func (e *BadDeployment) Unwrap() error { return e.Err }

// NewHome makes the home of a deployment. settings are its SLUICE_ keys.
func NewHome(dir string, d contract.Deployment, settings map[string]string) (*Home, error) {
	h := &Home{Dir: dir, Deployment: d, settings: settings}
	first, err := trust.Accepted(d.Trust.Encode())
	if err != nil {
		return nil, outcome.Config("the deployment's trust document: %w", err)
	}
	var lines strings.Builder
	for _, key := range config.OperatorKeys {
		if v := settings[key]; v != "" {
			if filepath.Dir(v) == dir { // so that the home can be copied to another machine
				v = filepath.Base(v)
			}
			fmt.Fprintf(&lines, "%s\n", config.Line(key, v))
		}
	}
	if err := errors.Join(h.mkdir(""), h.mkdir("trust"), h.mkdir("seen"), h.accept(first, d.Trust.Encode()),
		unlocked.WriteFile(h.path(settingsFile), []byte(lines.String()), 0o600)); err != nil {
		return nil, err
	}
	return h, h.Save(d) // last: the home counts from now on
}

// Save writes the deployment file.
func (h *Home) Save(d contract.Deployment) error {
	h.Deployment = d
	return unlocked.WriteFile(h.path(deploymentFile), d.Encode(), 0o600)
}

// File is the path of the deployment file, "" if nothing is remembered.
func (h *Home) File() string {
	if h.Dir == "" {
		return ""
	}
	return h.path(deploymentFile)
}

// Recovery is where the recovery key lies until the operator has moved it away.
func (h *Home) Recovery() string { return h.path(recoveryFile) }

func (h *Home) path(parts ...string) string {
	return filepath.Join(append([]string{h.Dir}, parts...)...)
}

func (h *Home) mkdir(name string) error { return unlocked.Mkdir(h.path(name), 0o700) }

// Complete sets the flags from the settings that are not set yet.
func (h *Home) Complete(set *flag.FlagSet) error {
	given, err := map[string]bool{}, error(nil)
	set.Visit(func(f *flag.Flag) { given[f.Name] = true })
	for key, value := range h.settings {
		if set.Lookup(key) != nil && !given[key] { // no verb has all of them
			err = errors.Join(err, set.Set(key, value))
		}
	}
	return err
}

func (h *Home) trustFile(n int) string { return h.path("trust", fmt.Sprintf("%d.json", n)) }

// accept remembers a trust document.
func (h *Home) accept(set trust.Set, data []byte) error {
	if h.Dir == "" {
		return nil
	}
	return unlocked.WriteFile(h.trustFile(set.Number), data, 0o600)
}

// Lock keeps other commands out of what this machine remembers, until it is released.
func (h *Home) Lock(ctx context.Context) (release func(), _ error) {
	if h.Dir == "" {
		return func() {}, nil
	}
	if err := h.mkdir(""); err != nil {
		return nil, err
	}
	lock, err := durable.Acquire(ctx, h.path(homeLock))
	if err != nil {
		return nil, err
	}
	return lock.Release, nil
}

// accepted returns the newest trust document that counts here. The deployment file may be
// newer than what was accepted since.
func (h *Home) accepted() (trust.Set, []byte, error) {
	data := h.Deployment.Trust.Encode()
	set, err := trust.Accepted(data)
	if err != nil || h.Dir == "" {
		return set, data, err
	}
	newest, err := durable.HighestNumber(h.path("trust"))
	if err != nil || newest <= set.Number {
		return set, data, err
	}
	return h.document(newest)
}

// document returns a trust document that was accepted earlier.
func (h *Home) document(n int) (trust.Set, []byte, error) {
	if h.Dir == "" {
		return trust.Set{}, nil, outcome.Config("only a machine that has joined the deployment knows its trust document %d",
			n)
	}
	data, err := durable.ReadFile(h.trustFile(n), contract.MaxEnvelope)
	if err != nil {
		return trust.Set{}, nil, err
	}
	set, err := trust.Accepted(data)
	if err != nil {
		err = outcome.Config("%q: %w. Remove the file, and join the deployment again", h.trustFile(n), err)
	}
	return set, data, err
}

// Trust follows the store's trust documents from the newest that counts here. Even with an
// error it returns how far it came.
func (h *Home) Trust(ctx context.Context, s store.Store) (trust.Set, error) {
	set, own, err := h.accepted()
	if err != nil {
		return set, err
	}
	var keys []string
	var listed error
	var list sync.WaitGroup // every verb waits for this
	list.Go(func() { keys, listed = s.List(ctx, contract.TrustPrefix) })
	err = h.compare(ctx, s, set, own)
	if list.Wait(); err != nil || listed != nil {
		return set, cmp.Or(err, listed)
	}
	get := func(n int) ([]byte, error) {
		if !slices.Contains(keys, contract.TrustKey(n)) {
			return nil, fs.ErrNotExist
		}
		return store.TrustDocument(ctx, s, n)
	}
	for { // one Walk follows at most trust.MaxSteps documents
		begun := set.Number
		if set, err = set.Walk(get, h.accept); err != nil {
			return set, foreign(s, set.Number+1, err)
		}
		if set.Number-begun < trust.MaxSteps {
			return set, h.gap(ctx, s, set, keys)
		}
	}
}

// compare returns an error if the store does not have the trust document that counts here.
func (h *Home) compare(ctx context.Context, s store.Store, set trust.Set, own []byte) error {
	back := h.copyBack(set.Number)
	lies := func(w reason.Code, format string, args ...any) error {
		if other := elsewhere(ctx, s, set); other != "" {
			return outcome.Refuse(reason.WrongDeployment, "%s says that it is of deployment %s, not of %s. Nothing was "+
				"signed. Check -store and SLUICE_STORE. If the store is right, SOMEBODY ELSE WRITES TO YOUR STORE: find out who",
				s, other, set.Document.Deployment)
		}
		return outcome.Refuse(w, format, args...)
	}
	theirs, err := store.TrustDocument(ctx, s, set.Number)
	if store.IsNotExist(err) {
		if keys, err := s.List(ctx, contract.TrustPrefix); err != nil || len(keys) == 0 {
			return errors.Join(err, &outcome.ConfigError{Err: fmt.Errorf("%s %w", s, ErrNoDeployment)})
		}
		return lies(reason.Replay,
			"%s does not have trust document %d, which counts here: SOMEBODY ELSE WRITES TO YOUR STORE, or has put an old "+
				"copy of it back. Nothing was signed. Find out who may write to the store. %s", s, set.Number, back)
	}
	if err != nil {
		return err
	}
	e, err := contract.Spoken.DecodeEnvelope(theirs)
	mine, merr := contract.Spoken.DecodeEnvelope(own)
	if err == nil && merr == nil && bytes.Equal(e.Payload, mine.Payload) { // the signatures may differ
		return nil
	}
	return lies(reason.BadSignature, "trust document %d of %s is not the one that counts here. Is it the "+
		"store of another deployment? If not, SOMEBODY ELSE WRITES TO YOUR STORE. Nothing was signed, and boxes refuse what "+
		"he signs. Change who may write there. %s", set.Number, s, back)
}

// elsewhere returns the deployment that a store says it has, if it is another one. Nothing of
// that is proven.
func elsewhere(ctx context.Context, s store.Store, set trust.Set) contract.DeploymentID {
	data, err := store.TrustDocument(ctx, s, 1)
	if err != nil {
		return ""
	}
	first, err := trust.First(data)
	if err != nil || first.Document.Deployment == set.Document.Deployment {
		return ""
	}
	return first.Document.Deployment
}

// foreign adds to the refusal of a store's next trust document what it means to the operator.
func foreign(s store.Store, n int, err error) error {
	if !refused(err) {
		return err
	}
	return fmt.Errorf("%w. SOMEBODY ELSE WRITES TO YOUR STORE. Nothing was signed, and boxes refuse that document, too. "+
		"Change who may write there, then remove %s of %s", err, contract.TrustKey(n), s)
}

// ErrNoDeployment says that a store has no trust document: nobody has run `sluice init` on
// it, or it is not the store but, say, the folder that it is mounted on.
var ErrNoDeployment = errors.New("holds no deployment: check that this is the right store, and that it is mounted")

// gap returns an error if a trust document is missing before the store's last one. keys are those of all.
func (h *Home) gap(ctx context.Context, s store.Store, set trust.Set, keys []string) error {
	last := 0
	for _, key := range keys {
		if n, ok := contract.ParseTrustKey(key); ok {
			last = max(last, n)
		}
	}
	for n := 1; n < last; n++ {
		if n > set.Number && !genuine(ctx, s, set, last) {
			return outcome.Refuse(reason.BadSignature,
				"%s of %s is not from anybody who counts: SOMEBODY ELSE WRITES TO YOUR "+
					"STORE. Change who may write there, then remove it", contract.TrustKey(last), s)
		}
		if !slices.Contains(keys, contract.TrustKey(n)) {
			return outcome.Config("trust document %d is missing in %s, but %d is there: boxes can't get from one to "+
				"the other. %s", n, s, last, h.copyBack(n))
		}
	}
	return nil
}

// genuine reports whether somebody who counts now has signed a later trust document. It can't
// count yet, because one before it is missing. An older one may lie there under another name.
func genuine(ctx context.Context, s store.Store, set trust.Set, n int) bool {
	data, err := store.TrustDocument(ctx, s, n)
	if err != nil || !set.Signed(data) {
		return false
	}
	found, err := trust.Accepted(data)
	return err != nil || found.Number == n // this build may be too old to read it
}

// copyBack says how a trust document comes back to the store.
func (h *Home) copyBack(n int) string {
	if _, err := os.Lstat(h.trustFile(n)); h.Dir == "" || err != nil {
		return "Put it back from a copy"
	}
	return fmt.Sprintf("Copy %q back there, as %s", h.trustFile(n), contract.TrustKey(n))
}

func (h *Home) seenFile(c contract.Component) string { return h.path("seen", string(c)+".json") }

// seen returns the newest promotes of a component that this machine knows of. Without a
// record, those of the deployment file count until there is a newer trust document.
func (h *Home) seen(c contract.Component) (*contract.Seen, error) {
	first, err := trust.Accepted(h.Deployment.Trust.Encode())
	if err != nil {
		return nil, err
	}
	out := h.Deployment.Floors.Seen(c, first.Number)
	if h.Dir != "" {
		var own contract.Seen
		data, err := durable.ReadFile(h.seenFile(c), contract.MaxRecord)
		if err == nil {
			err = contract.Spoken.DecodeRecord(data, &own)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%q: %w", h.seenFile(c), err)
		}
		for ch, w := range own.Channels {
			if !w.PromotedAt.Before(out.Channels[ch].PromotedAt.Time) {
				out.Channels[ch] = w
			}
		}
	}
	return &out, nil
}

// see remembers a promote, if it is newer than what counts under set.
func (h *Home) see(ctx context.Context, set trust.Set, p trust.Pointer) error {
	if h.Dir == "" {
		return nil
	}
	release, err := h.Lock(ctx)
	if err != nil {
		return err
	}
	defer release()
	// Whose key is for one target can invent there what he likes: nothing is learned from him.
	if _, err := h.know(p.Pointer, !set.Delegated(p.Target(), p.Water().Vouched)); err != nil {
		return err
	}
	seen, err := h.seen(p.Component)
	if err != nil {
		return err
	}
	counting := set.Counting(p.Component, seen)
	last, water := counting.Channels[p.Channel], p.Water()
	if last.PromotedAt.After(water.PromotedAt.Time) || last.PromotedAt.Equal(water.PromotedAt.Time) &&
		last.Trust == water.Trust {
		return nil
	}
	counting.Channels[p.Channel] = water
	return unlocked.WriteFile(h.seenFile(p.Component), contract.EncodeRecord(*counting), 0o600)
}

func (h *Home) versionsFile(t contract.Target, platform contract.Platform) string {
	return h.path("seen", string(t.Component), string(t.Channel), string(platform))
}

// readVersions returns what a file of versions has; nothing if there is none.
func readVersions(path string) (contract.Versions, error) {
	known := contract.Versions{Schema: contract.One}
	data, err := durable.ReadFile(path, contract.MaxRecord)
	if err == nil {
		err = contract.Spoken.DecodeRecord(data, &known)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return known, fmt.Errorf("%q: %w", path, err)
	}
	return known, nil
}

// signedManifest returns the digest of the manifest with which this machine has seen a version promoted.
func (h *Home) signedManifest(t contract.Target, platform contract.Platform, v contract.Version) (contract.Digest,
	bool) {
	if h.Dir == "" {
		return "", false
	}
	known, _ := readVersions(h.versionsFile(t, platform)) // know tells of a damaged one
	return known.Versions.Find(v)
}

// know compares the releases of a pointer with what this machine knows of their versions on that channel: a
// version never changes. Whoever signs other bytes under a known version has a stolen key. It
// returns the versions that are new here, and remembers them if it is told to.
func (h *Home) know(p contract.Pointer, remember bool) (fresh []contract.Version, _ error) {
	if h.Dir == "" {
		return nil, nil
	}
	releases := append(slices.Clone(p.Payload.History), p.Payload.Current)
	platforms := map[contract.Platform]bool{}
	for _, r := range releases {
		for platform := range r.Artifacts {
			platforms[platform] = true
		}
	}
	for platform := range platforms {
		path := h.versionsFile(p.Target(), platform)
		known, err := readVersions(path)
		if err != nil {
			return nil, err
		}
		changed := false // its length tells nothing: a full log loses its oldest entry
		for _, r := range releases {
			a, there := r.Artifacts[platform]
			digest, before := known.Versions.Find(r.Version)
			switch {
			case there && before && digest != a.ManifestSHA256:
				return nil, outcome.Refuse(reason.Mutated,
					"%s for %s is signed with other bytes than before (manifest %s, now %s). "+
						"A version never changes: give what you have built anew another one. If nobody has, somebody has a key that "+
						"counts: see 'A key is stolen' in the guide", r.Version, platform, digest, a.ManifestSHA256)
			case there && !before:
				known.Versions = known.Versions.With(r.Version, a.ManifestSHA256, func(contract.Version) bool { return false })
				changed = true
				if !slices.Contains(fresh, r.Version) {
					fresh = append(fresh, r.Version)
				}
			}
		}
		if remember && changed {
			if err := errors.Join(unlocked.Mkdir(filepath.Dir(path), 0o700),
				unlocked.WriteFile(path, contract.EncodeRecord(known), 0o600)); err != nil {
				return nil, err
			}
		}
	}
	return fresh, nil
}

// targets returns the channels that this machine has seen a promote of.
func (h *Home) targets() ([]contract.Target, error) {
	var out []contract.Target
	for t := range h.Deployment.Floors {
		out = append(out, t)
	}
	if h.Dir == "" {
		return out, nil
	}
	files, err := filepath.Glob(h.path("seen", "*.json"))
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		c, err := contract.Parse[contract.Component](strings.TrimSuffix(filepath.Base(file), ".json"))
		if err != nil {
			continue
		}
		seen, err := h.seen(c)
		if err != nil {
			return nil, err
		}
		for ch := range seen.Channels {
			if t := (contract.Target{Component: c, Channel: ch}); !slices.Contains(out, t) {
				out = append(out, t)
			}
		}
	}
	return out, nil
}
