package contract

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json/jsontext"
)

// A Component is the name of something that is updated as a whole.
type Component string

// A Channel is the name of the pointer that a box follows, such as stable.
type Channel string

// NoChannel stands in the place of a channel for a component that a box does without.
const NoChannel Channel = "none"

// A Version names one immutable release of a component. Versions are compared
// for equality only.
type Version string

// A Platform is GOOS-GOARCH, or Any.
type Platform string

// Any is the platform of a build that runs everywhere: it has no programs, or only scripts.
const Any Platform = "any"

// Runs reports whether a build for p runs on a machine.
func (p Platform) Runs(machine Platform) bool { return p == machine || p == Any }

// IsLinux reports whether a machine of this platform can be a box. An operator's may be another.
func (p Platform) IsLinux() bool { return strings.HasPrefix(string(p), "linux-") }

// A Label names a box.
type Label string

// A Digest is a lower-case hex SHA-256.
type Digest string

// A DeploymentID tells one deployment from all others. Whatever is signed for one must not
// count in another that has the same keys.
type DeploymentID string

// A Target is one channel of a component. As text it is component@channel.
type Target struct {
	Component Component
	Channel   Channel
}

// A spelling says what a name is made of. An operator reads those of thousands of boxes, and regular expressions take
// longer.
type spelling struct {
	first, rest class
	most        int // characters of the whole name
}

// A class is a set of characters.
type class uint8

const (
	small class = 1 << iota
	large
	digits
	dash
	dot
	underscore
	hexDigits
	base32Digits
)

// classes says for each byte which classes it belongs to.
var classes = func() (of [256]class) {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	for c, members := range map[class]string{small: letters, large: strings.ToUpper(letters), digits: "0123456789",
		dash: "-", dot: ".", underscore: "_", hexDigits: "0123456789abcdef", base32Digits: letters + "234567"} {
		for _, m := range members {
			of[m] |= c
		}
	}
	return of
}()

var (
	nameForm    = spelling{small, small | digits | dash, 32}
	versionForm = spelling{small | large | digits, small | large | digits | dot | underscore | dash, 64}
	machineForm = spelling{small | digits, small | digits, 16} // either half of a platform
	idForm      = spelling{base32Digits, base32Digits, 26}
	labelForm   = spelling{small | digits, small | digits | dot | dash, 63}
	digestForm  = spelling{hexDigits, hexDigits, 2 * sha256.Size}
)

// fits reports whether a name is spelled like this.
func (s spelling) fits(name []byte) bool {
	return len(name) > 0 && len(name) <= s.most && classes[name[0]]&s.first != 0 &&
		!slices.ContainsFunc(name[1:], func(c byte) bool { return classes[c]&s.rest == 0 })
}

// reserved has names that can't be components, because they mean something else in a
// path or on a command line. Never add one, not for a new verb either: somebody has a component of that name.
var reserved = map[string]bool{
	"trust": true, "before-sluice": true, "keygen": true, "init": true, "bundle": true,
	"update": true, "rollback": true, "status": true, "enroll": true, "why": true, "refresh": true,
	"door": true, "delta": true, "console": true, "hold": true, "resume": true, "upkeep": true, "help": true,
	"version": true, "identity": true, "join": true, "forget": true, "set": true, "history": true, "token": true,
	"leave": true, "sync": true,
}

// BeforeSluice is the version of the set in which a box saves what was there before a
// component's first roll. No release can have it.
const BeforeSluice Version = "before-sluice"

// Reserved reports whether no release may have this version. On a box, a release has a folder with its version as the
// name. Beside these are the folder of a marker (mark) and records (*.json), which a release must not replace.
func (v Version) Reserved() bool {
	return strings.EqualFold(string(v), string(BeforeSluice)) || v == "mark" || strings.HasSuffix(string(v), ".json")
}

func parse[T ~string](dst *T, what, form, s string, ok bool) error {
	if !ok {
		return fmt.Errorf("%q is not a valid %s: it must be %s", clip(s), what, form)
	}
	*dst = T(s)
	return nil
}

// clip shortens a value for a message. An attacker could otherwise fill the log.
func clip(s string) string {
	const most = 80
	if len(s) > most {
		return s[:most] + "…"
	}
	return s
}

// UnmarshalText parses a component's name.
func (c *Component) UnmarshalText(b []byte) error {
	if reserved[string(b)] {
		return fmt.Errorf("%q is a reserved name: call the component something else", b)
	}
	return parse(c, "component", "up to 32 small letters, digits and -, a letter first", string(b), nameForm.fits(b))
}

// UnmarshalText parses a channel's name.
func (c *Channel) UnmarshalText(b []byte) error {
	if string(b) == string(NoChannel) {
		return fmt.Errorf("%q can't be the name of a channel", NoChannel)
	}
	return parse(c, "channel", "up to 32 small letters, digits and -, a letter first", string(b), nameForm.fits(b))
}

// Valid reports whether c is the name of a channel.
func (c Channel) Valid() bool { return new(Channel).UnmarshalText([]byte(c)) == nil }

// UnmarshalText parses a version.
func (v *Version) UnmarshalText(b []byte) error {
	return parse(v, "version", "up to 64 letters, digits, . _ and -, a letter or digit first", string(b),
		versionForm.fits(b))
}

// UnmarshalText parses a platform.
func (p *Platform) UnmarshalText(b []byte) error {
	system, processor, _ := bytes.Cut(b, []byte("-"))
	return parse(p, "platform", "like linux-amd64 or linux-arm64, or any", string(b), string(b) == string(Any) ||
		machineForm.fits(system) && machineForm.fits(processor))
}

// NewDeploymentID makes an id that no other deployment has.
func NewDeploymentID() DeploymentID { return DeploymentID(strings.ToLower(rand.Text())) }

// wavesMark ends the id of a deployment whose promotes have waves by default. The id is the only signed fact that never
// changes, that every operator has, and to which something can be added without locking out released programs. One in
// 2^40 of the earlier ids ends like this by chance; 90 random bits remain.
const wavesMark = "bywaves2"

// WithWaves returns an id for a new deployment whose promotes have waves by default.
func (d DeploymentID) WithWaves() DeploymentID { return d[:len(d)-len(wavesMark)] + wavesMark }

// HasWaves reports whether the promotes of the deployment have waves by default.
func (d DeploymentID) HasWaves() bool { return strings.HasSuffix(string(d), wavesMark) }

// UnmarshalText parses the id of a deployment.
func (d *DeploymentID) UnmarshalText(b []byte) error {
	return parse(d, "id of a deployment", "26 of a to z and 2 to 7", string(b), len(b) == idForm.most &&
		idForm.fits(b))
}

// UnmarshalText parses component@channel.
func (t *Target) UnmarshalText(b []byte) error {
	component, channel, ok := strings.Cut(string(b), "@")
	if !ok {
		return fmt.Errorf("%q is not a channel of a component: it must be like hello@canary", clip(string(b)))
	}
	return errors.Join(t.Component.UnmarshalText([]byte(component)), t.Channel.UnmarshalText([]byte(channel)))
}

// MarshalText writes component@channel.
func (t Target) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

func (t Target) String() string { return string(t.Component) + "@" + string(t.Channel) }

// UnmarshalText parses the name of a box.
func (l *Label) UnmarshalText(b []byte) error {
	return parse(l, "label", "up to 63 small letters, digits, . and -, a letter or digit first", string(b),
		labelForm.fits(b))
}

// UnmarshalText parses a digest.
func (d *Digest) UnmarshalText(b []byte) error {
	return parse(d, "digest", "64 lower-case hex digits", string(b), len(b) == digestForm.most && digestForm.fits(b))
}

// Parse returns s as a name of type T, or an error that says what is wrong with it.
func Parse[T any, P interface {
	*T
	UnmarshalText([]byte) error
}](s string) (T, error) {
	var v T
	err := P(&v).UnmarshalText([]byte(s))
	return v, err
}

// Here is the platform of this program.
func Here() Platform { return Platform(runtime.GOOS + "-" + runtime.GOARCH) }

// A Time is written in only one form, so that equal times are equal bytes.
type Time struct{ time.Time }

// TimeForm is that form: nine digits, Z.
const TimeForm = "2006-01-02T15:04:05.000000000Z"

// At returns t as a Time: UTC, without a monotonic reading.
func At(t time.Time) Time { return Time{t.Round(0).UTC()} }

// MarshalText writes the one form.
func (t Time) MarshalText() ([]byte, error) { return []byte(t.UTC().Format(TimeForm)), nil }

// UnmarshalText reads the one form.
func (t *Time) UnmarshalText(b []byte) error {
	// Package time has a fast way for RFC 3339. Of all that it accepts, only our form has these marks in these places.
	var v time.Time
	if len(b) != len(TimeForm) || b[len(time.DateTime)] != '.' || b[len(b)-1] != 'Z' || v.UnmarshalText(b) != nil {
		return fmt.Errorf("%q is not a time: it must be like %s", clip(string(b)), At(time.Unix(1e9, 0)))
	}
	t.Time = v
	return nil
}

// MarshalJSON and UnmarshalJSON hide the methods of time.Time, which accept other forms.
func (t Time) MarshalJSON() ([]byte, error) { return []byte(`"` + t.String() + `"`), nil }

// UnmarshalJSON reads the one form.
func (t *Time) UnmarshalJSON(b []byte) error {
	s, err := jsontext.AppendUnquote(make([]byte, 0, len(TimeForm)), b)
	if err != nil {
		return err
	}
	return t.UnmarshalText(s)
}

func (t Time) String() string { return t.UTC().Format(TimeForm) }

// A Duration is written in Go's form: 20s, 5m.
type Duration time.Duration

// MarshalText writes d as Go does.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText reads a duration that is not negative.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := time.ParseDuration(string(b))
	if err != nil || v < 0 {
		return fmt.Errorf("%q is not a duration: it must be like 20s or 5m, and not negative", clip(string(b)))
	}
	*d = Duration(v)
	return nil
}
