// Package config says what a box follows, and with which settings. The operator promotes that, as
// the setup in component box. The owner of the box has the last word: in /etc/sluice/box.conf, and
// in a <component>.conf for each component for which he wants something else. Both have lines of
// the form SLUICE_KEY=VALUE. An unknown key is an error, because it may be a misspelt restriction.
package config

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// EnvPrefix begins the name of every key and environment variable of Sluice.
const EnvPrefix = "SLUICE"

// Defaults of box.conf.
const (
	DefaultPoll = 2 * time.Second
	MinPoll     = 100 * time.Millisecond
	defaultLogs = 4        // lines of a failed service's log that the operator sees
	maxConf     = 64 << 10 // bytes of a configuration file
	MaxAdopt    = 64       // paths that a first roll may take over
)

// A Box is box.conf.
type Box struct {
	Store   string        // URL
	Label   string        // name of this box; the host's name if empty
	Fleet   string        // that the box belongs to
	Channel string        // of component box, which says what the box runs; "": nobody promotes that
	Rate    int64         // most bytes a second for a download; 0: no limit
	Poll    time.Duration // how often to read control/serial
	MinSoak time.Duration // shortest soak
	Window  Window        // in which rolls may begin
	// LogLines is how many of its last log lines explain why a service failed. With 0 the log
	// stays on the box.
	LogLines int
}

// Flags adds the keys of box.conf to a flag set. A flag or an environment variable
// overrules the file.
func (b *Box) Flags(fs *flag.FlagSet) {
	fs.StringVar(&b.Store, "store", "", "`URL` of the store: file:///srv/bucket or s3://bucket/prefix?endpoint=…")
	fs.StringVar(&b.Label, "label", "", "`name` of this box (default: the host's name)")
	fs.StringVar(&b.Fleet, "fleet", "", "`name` of the fleet this box belongs to")
	fs.StringVar(&b.Channel, "channel", "", "`name` of the channel of component box, which says what this box runs")
	fs.Int64Var(&b.Rate, "rate", 0, "`bytes` a second that all downloads together may take; 0 for no limit")
	DurationFlag(fs, &b.Poll, "poll", DefaultPoll, "how often the store is asked for news")
	DurationFlag(fs, &b.MinSoak, "min-soak", 0, "no soak is shorter than this")
	b.Window = Window{}
	fs.Var(&b.Window, "window", "`time` in which updates may begin, such as 'Sun 02:00 3h'; default: always")
	fs.IntVar(&b.LogLines, "log-lines", defaultLogs,
		"`number` of a failed service's last log lines that the operator sees; 0 for none")
}

// Check checks the settings, and sets the label if there is none.
func (b *Box) Check() error {
	var err error
	if b.Label, err = labelOr(b.Label); err != nil {
		return err
	}
	return cmp.Or(b.checkNames(), b.checkNumbers())
}

// checkNames checks those that are set.
func (b *Box) checkNames() error {
	if _, err := contract.Parse[contract.Label](b.Label); b.Label != "" && err != nil {
		return outcome.Config("SLUICE_LABEL: %w", err)
	}
	if _, err := contract.Parse[contract.Label](b.Fleet); b.Fleet != "" && err != nil { // nobody would hear such a box
		return outcome.Config("SLUICE_FLEET: %w", err)
	}
	if b.Channel != "" && !contract.Channel(b.Channel).Valid() {
		return outcome.Config("SLUICE_CHANNEL: %q is not the name of a channel", b.Channel)
	}
	return nil
}

// labelOr returns the name of this box: its own, or the host's.
func labelOr(own string) (string, error) {
	if own != "" {
		return own, nil
	}
	host, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("asking for the host's name: %w", err)
	}
	return strings.ToLower(host), nil
}

func (b *Box) checkNumbers() error {
	if b.Rate < 0 || b.MinSoak < 0 || b.LogLines < 0 || b.Poll < MinPoll {
		return outcome.Config("SLUICE_RATE, SLUICE_MIN_SOAK and SLUICE_LOG_LINES must not be negative, "+
			"SLUICE_POLL not below %s", MinPoll)
	}
	return nil
}

// LoadBox reads box.conf of a root. Without the file every key has its default. It does
// not check the label, which only fetch uses: a host with an odd name can still be
// updated.
func LoadBox(root layout.Root) (Box, error) {
	b, err := readBox(root)
	if err != nil {
		return b, err
	}
	return b, b.checkNumbers()
}

// readBox is LoadBox without its check.
func readBox(root layout.Root) (Box, error) {
	var b Box
	set := flag.NewFlagSet("box.conf", flag.ContinueOnError)
	b.Flags(set)
	err := Complete(set, root)
	return b, err
}

// Complete sets the flags that are not set yet: from box.conf, and then from what is promoted.
func Complete(set *flag.FlagSet, root layout.Root) error {
	path := root.Path(layout.BoxConf, "")
	data, err := readLimited(path, maxConf)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = parse(set, path, data)
	}
	if err != nil {
		return err
	}
	own, err := labelOr(set.Lookup("label").Value.String())
	if err != nil {
		return err
	}
	promoted, err := setup(root, own)
	if err != nil {
		return err
	}
	if err := promote(set, promoted, false); err != nil {
		return fmt.Errorf("what is promoted for this box: %w", err)
	}
	return nil
}

// unpromotable are the keys of box.conf that are the box's own.
var unpromotable = []string{"store", "label", "fleet", "channel"}

// promote sets the flags that are not set yet from the settings of a section. Unless it is strict
// it ignores those that this build does not know: a box must not stop because it went back to an
// older one.
func promote(set *flag.FlagSet, s contract.Section, strict bool) error {
	given := map[string]bool{}
	set.Visit(func(f *flag.Flag) { given[f.Name] = true })
	for key, value := range s.Settings() {
		name := flagOf(key)
		known := set.Lookup(name) != nil && !slices.Contains(unpromotable, name)
		switch {
		case given[name]:
		case known && strict && Portable(key, value) != value:
			return outcome.Config("%s: a setup must have %q as %q", key, value, Portable(key, value))
		case known:
			if err := set.Set(name, value); err != nil {
				return outcome.Config("%s: %w", key, Unfit(set.Lookup(name).Value, value, err))
			}
		case strict:
			if slices.Contains(unpromotable, name) {
				return outcome.Config("%s can't be promoted: only the box itself can set it, in its box.conf", key)
			}
			return outcome.Config("this needs a newer sluice, or %w", Unknown(key, names(set)))
		}
	}
	return nil
}

// CheckSetup returns an error if this box can't do what a setup says.
func CheckSetup(root layout.Root, s contract.Setup) error {
	own, _, err := owner(root)
	if err != nil {
		return err
	}
	return CheckSettings(s.For(contract.Label(own.Label)))
}

// CheckSettings returns what is wrong with the keys of box.conf in a section.
func CheckSettings(s contract.Section) error {
	var b Box
	set := flag.NewFlagSet("setup", flag.ContinueOnError)
	b.Flags(set)
	if err := promote(set, s, true); err != nil {
		return err
	}
	return b.checkNumbers()
}

// owner reads from box.conf which box this is, and reports whether there is one. What else is wrong
// there, LoadBox says: a typo must not hide what the box runs.
func owner(root layout.Root) (b Box, there bool, _ error) {
	data, err := readLimited(root.Path(layout.BoxConf, ""), maxConf)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return b, false, err
	}
	for s := range settings(data) {
		switch flagOf(s.key) {
		case "label":
			b.Label = s.value
		case "channel":
			b.Channel = s.value
		}
	}
	b.Label, err = labelOr(b.Label)
	return b, data != nil, err
}

// setup returns what is promoted for a box: nothing, until a release of component box was applied.
func setup(root layout.Root, label string) (contract.Section, error) {
	if _, err := os.Lstat(root.Path(layout.Good, layout.Box)); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	data, err := setupText(root)
	if err != nil {
		return nil, err
	}
	return contract.SectionOf(data, contract.Label(label))
}

func setupText(root layout.Root) ([]byte, error) {
	data, err := readLimited(filepath.Join(root.Path(layout.Good, layout.Box), contract.SetupName), contract.MaxSetup)
	if err != nil {
		return nil, fmt.Errorf("reading what is promoted for this box: %w", err)
	}
	return data, nil
}

func flagOf(key string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(key, EnvPrefix+"_")), "_", "-")
}

// OperatorKeys are the settings that an operator's machine keeps for a deployment.
var OperatorKeys = []string{"store", "key", "releases", "vendor-key", "console", "owners", "builders", "viewers"}

// RoleKeys are those of them that say who gets a role by a console's single sign-on.
var RoleKeys = map[contract.Role]string{
	contract.RoleOwner:  "owners",
	contract.RoleBuild:  "builders",
	contract.RoleViewer: "viewers",
}

// Key returns the name of a flag in files and in the environment.
func Key(name string) string {
	return EnvPrefix + "_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// Line returns the line of a file that sets a key.
func Line(key, value string) string { return Key(key) + "=" + strconv.Quote(value) }

// Operator reads an operator's settings, by key.
func Operator(path string) (map[string]string, error) {
	data, err := readLimited(path, maxConf)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // without it, nothing is set
		return nil, err
	}
	set, out := flag.NewFlagSet(path, flag.ContinueOnError), map[string]string{}
	for _, key := range OperatorKeys {
		set.String(key, "", "")
	}
	err = parse(set, path, data)
	set.Visit(func(f *flag.Flag) { out[f.Name] = f.Value.String() })
	return out, err
}

// A Component is what a box follows of one component.
type Component struct {
	Channel contract.Channel
	Pinned  bool              // by the owner of the box: what is promoted does not count
	Values  map[string]string // that are promoted for this box, by name
	Floor   contract.Time     // no older promote is taken from this channel, even if the box has seen none
	// Adopt lists files that the first roll may take over, by absolute path. Somebody
	// installed them by hand.
	Adopt []string
	// Digest is of all this. When it changes, the cause may be gone why a promote was refused as
	// foreign-file, or why its values could not be had.
	Digest contract.Digest
}

// LoadComponent says how a box follows a component. If it does not, the error is fs.ErrNotExist.
func LoadComponent(root layout.Root, name contract.Component) (Component, error) {
	own, _, err := owner(root)
	if err != nil {
		return Component{}, err
	}
	promoted, err := setup(root, own.Label)
	if err != nil {
		return Component{}, err
	}
	return component(root, name, own, promoted)
}

func component(root layout.Root, name contract.Component, own Box, promoted contract.Section) (Component, error) {
	c := Component{Channel: promoted.Components()[name], Values: promoted.Values(name)}
	path := root.Path(layout.ComponentConf, string(name))
	switch {
	case name == layout.Box:
		c.Channel, c.Digest = contract.Channel(own.Channel), contract.Sum([]byte(own.Channel))
		return c, c.check(name, path)
	case name == layout.Pipeline && own.Channel != "" && c.Channel == "":
		c.Channel = "stable"
	}
	data, err := readLimited(path, maxConf)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, err
	}
	var channel, adopt string
	set := flag.NewFlagSet(filepath.Base(path), flag.ContinueOnError)
	set.StringVar(&channel, "channel", "", "")
	set.StringVar(&adopt, "adopt", "", "")
	if err := parse(set, path, data); err != nil {
		return c, err
	}
	set.Visit(func(f *flag.Flag) { c.Pinned = c.Pinned || f.Name == "channel" })
	if c.Pinned {
		c.Channel = contract.Channel(channel)
	}
	c.Floor = promoted.Floor(contract.Target{Component: name, Channel: c.Channel})
	if c.Channel == contract.NoChannel && name != layout.Pipeline {
		c.Channel = ""
	}
	for _, value := range slices.Sorted(maps.Keys(c.Values)) {
		data = fmt.Appendf(data, "%s=%s\n", value, c.Values[value])
	}
	isSecret := func(value string) bool { return contract.SecretOf(value) != "" }
	if slices.ContainsFunc(slices.Collect(maps.Values(c.Values)), isSecret) {
		// Each setup has the secrets encrypted anew, under the same ids, and perhaps for this box at last.
		set, _ := os.Readlink(root.Path(layout.Good, layout.Box))
		data = append(data, set...)
	}
	c.Digest = contract.Sum(data)
	c.Adopt = strings.Fields(adopt)
	if len(c.Adopt) > MaxAdopt {
		return c, outcome.Config("%q: SLUICE_ADOPT: it has %d paths, but the limit is %d", path, len(c.Adopt), MaxAdopt)
	}
	for _, p := range c.Adopt {
		if !filepath.IsAbs(p) || filepath.Clean(p) != p {
			return c, outcome.Config("%q: SLUICE_ADOPT: %q must be an absolute path, without %q or a slash at its end", path, p,
				"..")
		}
	}
	return c, c.check(name, path)
}

// check returns an error if the box does not follow the component.
func (c Component) check(name contract.Component, path string) error {
	switch {
	case c.Channel == "" && c.Pinned && name != layout.Pipeline:
		return outcome.Config("the owner of this box wants no component %q: %q says SLUICE_CHANNEL=%s: %w", name, path,
			contract.NoChannel, fs.ErrNotExist)
	case c.Channel == "" && !c.Pinned:
		return outcome.Config("this box does not follow component %q: nobody promotes that, and there is no %q with "+
			"SLUICE_CHANNEL: %w", name, path, fs.ErrNotExist)
	case !c.Channel.Valid():
		return outcome.Config("%q: SLUICE_CHANNEL: %q is not the name of a channel", path, c.Channel)
	}
	return nil
}

// Components returns the names of the components that the box follows. A component whose
// configuration can't be read is one of them. It ignores files in /etc/sluice that are not named
// after a component. If it can't tell what is promoted, it returns those that it knows of, too.
func Components(root layout.Root) ([]contract.Component, error) {
	entries, err := os.ReadDir(root.Path(layout.Etc, ""))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	known := map[contract.Component]bool{}
	for _, e := range entries {
		stem, ok := strings.CutSuffix(e.Name(), ".conf")
		if name, err := contract.Parse[contract.Component](stem); ok && err == nil {
			known[name] = true
		}
	}
	own, there, oerr := owner(root)
	promoted, perr := setup(root, own.Label)
	if there {
		known[layout.Pipeline] = true
	}
	for name := range promoted.Components() {
		known[name] = true
	}
	var names []contract.Component
	for name := range known {
		if _, err := component(root, name, own, promoted); !errors.Is(err, fs.ErrNotExist) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, errors.Join(oerr, perr)
}

// Gone reports whether a component that is on the box is to go: what is promoted does not name it,
// or the owner of the box wants none. What can't be read is no reason to remove anything.
func Gone(root layout.Root, name contract.Component) bool {
	names, err := Components(root)
	if _, berr := LoadBox(root); berr != nil { // it may be another box than it seems
		return false
	}
	if err != nil || slices.Contains(names, name) || name == layout.Pipeline || name == layout.Box {
		return false
	}
	_, unpromoted := os.Lstat(root.Path(layout.Good, layout.Box))
	_, unsaid := os.Lstat(root.Path(layout.ComponentConf, string(name)))
	return unpromoted == nil || unsaid == nil
}

func readLimited(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err == nil && int64(len(data)) > limit {
		err = outcome.Config("%q is over %d bytes", path, limit)
	}
	return data, err
}

// parse sets the flags that are not set yet from lines of the form SLUICE_KEY=VALUE.
// Its errors name the file, the line and the key.
func parse(set *flag.FlagSet, path string, data []byte) error {
	given := map[string]bool{}
	set.Visit(func(f *flag.Flag) { given[f.Name] = true })
	seen := map[string]bool{}
	for s, err := range settings(data) {
		f := set.Lookup(flagOf(s.key))
		switch {
		case err != nil:
		case !strings.HasPrefix(s.key, EnvPrefix+"_"):
			err = fmt.Errorf("unknown key %q: keys begin with %s_", s.key, EnvPrefix)
		case seen[s.key]:
			err = fmt.Errorf("key %q is set twice", s.key)
		case f == nil:
			err = Unknown(s.key, names(set))
		case !given[f.Name]:
			if err = set.Set(f.Name, s.value); err != nil {
				err = fmt.Errorf("%s: %w", s.key, Unfit(f.Value, s.value, err))
			}
		}
		if err != nil {
			return outcome.Config("%w", contract.In(path, &contract.Mistake{Line: s.line, Err: err}))
		}
		seen[s.key] = true
	}
	return nil
}

func names(set *flag.FlagSet) []string {
	var out []string
	set.VisitAll(func(f *flag.Flag) { out = append(out, f.Name) })
	return out
}

// Unknown returns the error for a key that is none of these settings. It may be misspelt.
func Unknown(key string, names []string) error {
	var keys []string
	for _, name := range names {
		keys = append(keys, Key(name))
	}
	if near := outcome.Nearest(key, keys); near != "" {
		return fmt.Errorf("there is no setting %s: did you mean %s?", key, near)
	}
	return fmt.Errorf("there is no setting %s: see 'Keys of box.conf' in the guide", key)
}

// Unfit says why a flag can't have a value: of numbers and switches, package flag only says
// "parse error".
func Unfit(v flag.Value, text string, err error) error {
	getter, ok := v.(flag.Getter)
	if !ok {
		return err
	}
	switch getter.Get().(type) {
	case bool:
		return fmt.Errorf("%q must be true or false", text)
	case int, int64:
		return fmt.Errorf("%q must be a whole number", text)
	}
	return err
}
