package contract

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"sluice/internal/outcome"
	"sluice/internal/reason"
)

// Limits of plain documents.
const (
	MaxHint      = 4 << 10  // bytes of a hint
	MaxRecord    = 64 << 10 // bytes of a record
	MaxHeartbeat = 64 << 10 // bytes of a heartbeat
	MaxReport    = 96 << 10 // bytes of the envelope with a heartbeat
	MaxReason    = 1 << 10  // bytes of a reason; the rest is cut off
	MaxBefore    = 9        // promotes before the last one of which a box tells how they ended

	MaxEndedReason = 160      // bytes of the reason for how one of them ended
	MaxLog         = 64 << 10 // bytes of what the services that failed logged last
	MaxSerial      = 256      // bytes of control/serial
	MaxVersions    = 64       // versions whose digests are remembered

	// MaxComponents is how many components a box can follow. Each is a row of `sluice status`, and
	// a hostile heartbeat could otherwise bury the others.
	MaxComponents = 64
)

// Clip turns any bytes into one line of valid text with at most MaxReason bytes.
// Reasons contain what services log, and a service can log anything.
func Clip[T ~string](s T) T { return clipTo(MaxReason, s) }

func clipTo[T ~string](most int, text T) T {
	s := strings.ReplaceAll(strings.ToValidUTF8(string(text), "\uFFFD"), "\n", "; ")
	if len(s) <= most {
		return T(s)
	}
	return T(strings.ToValidUTF8(s[:most-len("…")], "") + "…")
}

// plain reads a document that nobody signs.
func plain[T any](s Speaks, l Ladder, data []byte, limit int) (v T, err error) {
	err = s.decode(l, data, limit, &v, "schema")
	return v, err
}

// A Hint is what verify asks root for. Root uses only Version and PromotedAt, and
// checks both: an attacker may have taken over verify.
type Hint struct {
	Schema     Step    `json:"schema"`
	Version    Version `json:"version"`
	PromotedAt Time    `json:"promoted_at"`
	Noop       bool    `json:"noop"`
	SeenAt     Time    `json:"seen_at"`
}

// DecodeHint reads a hint.
func (s Speaks) DecodeHint(data []byte) (Hint, error) {
	return plain[Hint](s, HintLadder, data, MaxHint)
}

// Encode writes a hint.
func (h Hint) Encode() []byte { return encode(h) }

// A Tuple identifies one promote. Every outcome belongs to one.
type Tuple struct {
	Channel    Channel `json:"channel"`
	Version    Version `json:"version"`
	PromotedAt Time    `json:"promoted_at"`
}

// Tuple returns the promote that a pointer stands for.
func (p Pointer) Tuple() Tuple { return Tuple{p.Channel, p.Payload.Current.Version, p.PromotedAt} }

// Equal reports whether two tuples are the same promote.
func (t Tuple) Equal(u Tuple) bool {
	return t.Channel == u.Channel && t.Version == u.Version && t.PromotedAt.Equal(u.PromotedAt.Time)
}

// A Record is a document that a program writes for itself or for others on the same box.
type Record interface{ record() }

// Seen is the watermark of each channel.
type Seen struct {
	Schema   Step              `json:"schema"`
	Channels map[Channel]Water `json:"channels" max:"maxListed"`
}

// Water is the newest promote that was verified on a channel, and who vouched for it.
type Water struct {
	PromotedAt Time `json:"promoted_at"`
	Vouched
}

// Vouched says whose signatures made a promote count, and by which trust document.
type Vouched struct {
	Trust  int      `json:"trust"`
	KeyIDs []string `json:"keyids" max:"maxListed"`
}

// A Build is one set of files with its values, and the promote that it came with.
type Build struct {
	Tuple
	ManifestSHA256 Digest `json:"manifest_sha256"`
	Values         Digest `json:"values,omitzero"` // of its environment file; "" if it declares no values
}

// Same reports whether two builds have the same files and values, even if they came with
// different promotes.
func (b Build) Same(c Build) bool { return b.SameFiles(c) && b.Values == c.Values }

// SameFiles reports whether two builds are one release, with whatever values.
func (b Build) SameFiles(c Build) bool {
	return b.Version == c.Version && b.ManifestSHA256 == c.ManifestSHA256
}

// Applied says which set is good.
type Applied struct {
	Schema Step `json:"schema"`
	Build
	At      Time     `json:"at"`
	Unarmed []string `json:"unarmed,omitzero" max:"maxListed"` // units that could not be enabled: off by nobody's wish
}

// Staged says which set apply may install, and who vouched for it: apply asks whether they
// still count. It may have to wait for weeks.
type Staged struct {
	Schema Step `json:"schema"`
	Build
	Vouched
	Urgent    bool `json:"urgent,omitzero"`     // as the pointer says
	ExpiresAt Time `json:"expires_at,omitzero"` // as the pointer says

	WithData []Version `json:"with_data,omitzero" since:"1.1" max:"maxListed"` // as the pointer says
}

// Versions remembers the digest of each version's manifest, so that a version can't
// come back with other bytes.
type Versions struct {
	Schema   Step       `json:"schema"`
	Versions VersionLog `json:"versions" max:"MaxRecord"`
}

// A VersionLog is a JSON object in the order in which the box first saw the versions,
// so that it can forget the oldest first.
type VersionLog []VersionEntry

// A VersionEntry is one version and the digest of its manifest.
type VersionEntry struct {
	Version        Version
	ManifestSHA256 Digest
}

// Find returns the digest of a version's manifest.
func (l VersionLog) Find(v Version) (Digest, bool) {
	for _, e := range l {
		if e.Version == v {
			return e.ManifestSHA256, true
		}
	}
	return "", false
}

// With returns l with one more entry. If that makes more than MaxVersions, it leaves
// out the oldest entries that are not in keep.
func (l VersionLog) With(v Version, d Digest, keep func(Version) bool) VersionLog {
	if _, known := l.Find(v); known {
		return l
	}
	out := append(slices.Clone(l), VersionEntry{v, d})
	for i := 0; i < len(out)-1 && len(out) > MaxVersions; {
		if keep(out[i].Version) {
			i++
			continue
		}
		out = slices.Delete(out, i, i+1)
	}
	return out
}

// MarshalJSONTo writes the object in its order.
func (l VersionLog) MarshalJSONTo(e *jsontext.Encoder) error {
	if err := e.WriteToken(jsontext.BeginObject); err != nil {
		return err
	}
	for _, v := range l {
		if err := e.WriteToken(jsontext.String(string(v.Version))); err != nil {
			return err
		}
		if err := e.WriteToken(jsontext.String(string(v.ManifestSHA256))); err != nil {
			return err
		}
	}
	return e.WriteToken(jsontext.EndObject)
}

// UnmarshalJSONFrom reads the object in its order.
func (l *VersionLog) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	t, err := d.ReadToken()
	if err != nil {
		return err
	}
	if t.Kind() != '{' {
		return fmt.Errorf("versions is no object")
	}
	out := VersionLog{}
	for d.PeekKind() == '"' {
		var e VersionEntry
		if err := json.UnmarshalDecode(d, &e.Version); err != nil {
			return err
		}
		if d.PeekKind() == 'n' {
			return fmt.Errorf("version %s is null", e.Version)
		}
		if err := json.UnmarshalDecode(d, &e.ManifestSHA256); err != nil {
			return err
		}
		out = append(out, e)
	}
	*l = out
	_, err = d.ReadToken()
	return err
}

// A Phase says how far a roll has come. internal/box/apply/phases.go explains each.
type Phase string

// A Journal describes the roll that is open.
type Journal struct {
	Schema    Step        `json:"schema"`
	ID        string      `json:"id"`
	Component Component   `json:"component"`
	Phase     Phase       `json:"phase"`
	Node      string      `json:"node"` // the node that is being changed, or ""
	Target    Build       `json:"target"`
	Good      *Build      `json:"good,omitzero"`                    // absent: a first install
	WasActive []string    `json:"was_active" max:"maxListed"`       // units that were active when it began
	Off       []string    `json:"off,omitzero" max:"maxListed"`     // units that the owner has disabled or masked
	Failing   []string    `json:"failing,omitzero" max:"maxListed"` // faults of the good build: see roll.examine
	Reason    reason.Text `json:"reason"`
	Tries     int         `json:"tries"`
	StartedAt Time        `json:"started_at"`
	Worker    string      `json:"worker"` // who is at work on it: the boot, a slash, the process
	// Data are the copies of what the services own, which go back with the good build.
	Data []Copy `json:"data,omitzero" since:"1.1" max:"maxListed"`
	// Returns names the copies that the target has its own data from. Then Data are no copies, but what stood there.
	Returns string `json:"returns,omitzero" since:"1.1"`
}

// A Copy is one of a folder that a service owns.
type Copy struct {
	Folder string `json:"folder"`
	Inode  int64  `json:"inode"` // of the copy: once it stands in its place, the folder has gone back; 0: there was none
}

// A Result is how the last promote ended here.
type Result struct {
	Schema Step `json:"schema"`
	Tuple
	Outcome outcome.Outcome `json:"outcome"`
	Reason  reason.Text     `json:"reason"`
	Attempt int             `json:"attempt"`
	Config  Digest          `json:"config"` // of the component's .conf
	At      Time            `json:"at"`
	TookMS  int64           `json:"took_ms"`
	DownMS  int64           `json:"down_ms"`         // between good answers around the restart; -1 if no probe could tell
	Values  Digest          `json:"values,omitzero"` // with which the promote ended so
	// Unfit says how it ended that the good build was to get other values, if it has kept its old
	// ones. No promote is to blame for that.
	Unfit *Result `json:"unfit,omitzero"`
	// Before has how earlier promotes ended here, newest first, so that a rollback hides nothing. It
	// decides nothing.
	Before []Ended `json:"before,omitzero" max:"maxListed"`
	// Downloaded is in bytes; 0: none, or not known. Only a heartbeat has it: root does not know.
	Downloaded int64 `json:"downloaded,omitzero"`
}

// An Ended is how a promote ended on a box.
type Ended struct {
	Tuple
	Outcome    outcome.Outcome `json:"outcome"`
	Reason     reason.Text     `json:"reason"` // at most MaxEndedReason bytes
	At         Time            `json:"at"`
	Downloaded int64           `json:"downloaded,omitzero"` // as in a Result
}

// Began returns when the box began what has ended so.
func (r Result) Began() Time { return At(r.At.Add(-time.Duration(r.TookMS+1) * time.Millisecond)) }

// Ended returns the result without its details.
func (r Result) Ended() Ended {
	return Ended{r.Tuple, r.Outcome, clipTo(MaxEndedReason, r.Reason), r.At, r.Downloaded}
}

// Endings returns how the last promotes ended, newest first.
func (r Result) Endings() []Ended {
	return append([]Ended{r.Ended()}, r.Before[:min(len(r.Before), MaxBefore)]...)
}

// OldValues says why the good build keeps its old values; the zero value if it has those that are promoted.
func (r *Result) OldValues() reason.Reason {
	if r == nil || r.Unfit == nil {
		return reason.Reason{}
	}
	if r.Unfit.Outcome == outcome.Deferred { // it waits, or one is missing
		return r.Unfit.Reason.First()
	}
	return reason.Of(reason.Values, "it keeps its old values: %s", r.Unfit.Reason)
}

// Terminal reports whether the box must not try the promote again. config is the
// current digest of the component's .conf. If it has changed since a refusal as
// foreign-file, the box's owner may have fixed the cause.
func (r Result) Terminal(config Digest) bool {
	if r.Outcome == outcome.Refused && r.Reason.Code() == reason.ForeignFile && r.Config != config {
		return false
	}
	return outcome.Terminal(r.Outcome, r.Reason.Code(), r.Attempt)
}

// A Trial is a self-update of the pipeline that must still prove itself in use. It ends
// when the new pipeline has completed a request.
type Trial struct {
	Schema     Step    `json:"schema"`
	Version    Version `json:"version"`         // on trial
	Prior      Version `json:"prior"`           // the last that proved itself; heal goes back to it
	PromotedAt Time    `json:"promoted_at"`     // of the promote on trial
	UptimeS    int64   `json:"uptime_s"`        // seconds that the box has been up since, as heal counts them
	Proved     bool    `json:"proved,omitzero"` // stage has done its part of the proof, apply has not
}

// A Verdict is verify's result for a download. Root does not rely on it.
type Verdict struct {
	Schema     Step        `json:"schema"`
	Version    Version     `json:"version"`
	PromotedAt Time        `json:"promoted_at"`
	Key        string      `json:"key"`
	SHA256     Digest      `json:"sha256"`
	Verdict    string      `json:"verdict"`
	Reason     reason.Text `json:"reason"`
	Warnings   []string    `json:"warnings" max:"maxListed"`
	Attempt    int         `json:"attempt"`
}

// The verdicts.
const (
	VerdictGood     = "good"
	VerdictBad      = "bad"      // the bytes are no good: fetch downloads them again
	VerdictDeferred = "deferred" // verify could not tell
)

// A Pending is what fetch waits for. fetch writes it for itself, and reads it after a restart.
type Pending struct {
	Schema Step `json:"schema"`
	Tuple
	WaitedMS   int64 `json:"waited_ms"`  // how long it has waited of its part of the spread
	Asked      bool  `json:"asked"`      // the marker fetched was raised for it
	Attempts   int   `json:"attempts"`   // the number of verify's last verdict that it has taken into account
	Downloaded int64 `json:"downloaded"` // bytes
}

// Downloads is what fetch has downloaded for the last promotes. It decides nothing.
type Downloads struct {
	Schema   Step       `json:"schema"`
	Promotes []Download `json:"promotes" max:"maxListed"` // newest first: one under way, and those of a Result
}

// A Download is what one promote has cost a box, with the tries that failed.
type Download struct {
	Tuple
	Bytes int64 `json:"bytes"`
}

// A Contact is what fetch tells the box's owner about the store. It is lost at boot.
type Contact struct {
	Schema  Step                      `json:"schema"`
	At      Time                      `json:"at"`                    // when the store last answered; zero: not yet
	Trouble string                    `json:"trouble"`               // why it does not answer, or ""
	Waits   map[Component]reason.Text `json:"waits" max:"maxListed"` // what each waits for, as in the heartbeat
}

func (Seen) record()      {}
func (Applied) record()   {}
func (Staged) record()    {}
func (Versions) record()  {}
func (Journal) record()   {}
func (Result) record()    {}
func (Drift) record()     {}
func (Trial) record()     {}
func (Verdict) record()   {}
func (Pending) record()   {}
func (Downloads) record() {}
func (Contact) record()   {}

// DecodeRecord reads a record into v, a pointer to one.
func (s Speaks) DecodeRecord(data []byte, v any) error {
	return s.decode(RecordsLadder, data, MaxRecord, v, "schema")
}

// CheckRecord is the version check for a record that may not decode. It ignores a
// record without a version: that one is damaged, and not too new.
func (s Speaks) CheckRecord(data []byte) error {
	if found, ok := probe(data, "schema"); ok {
		return s.Check(RecordsLadder, found)
	}
	return nil
}

// EncodeRecord writes a record, with the lowest version that has all it uses.
func EncodeRecord(r Record) []byte {
	stamped := reflect.New(reflect.TypeOf(r)).Elem()
	stamped.Set(reflect.ValueOf(r))
	stamped.FieldByName("Schema").Set(reflect.ValueOf(lowest(r).step))
	return encode(stamped.Interface())
}

// A Heartbeat is what a box publishes about itself, signed by its own key.
type Heartbeat struct {
	Schema     Step         `json:"schema"`
	Deployment DeploymentID `json:"deployment"`
	Label      Label        `json:"label"`
	Fleet      string       `json:"fleet"`
	Platform   Platform     `json:"platform"`
	At         Time         `json:"at"`
	Boot       string       `json:"boot"` // the boot that it comes from
	// a boot of another machine that reports under the label
	Twin       string                        `json:"twin,omitzero"`
	Speaks     Speaks                        `json:"speaks" max:"MaxHeartbeat"`
	Components map[Component]ComponentStatus `json:"components" max:"MaxComponents"`
}

// A ComponentStatus is one component of a heartbeat, or of `sluice box`.
type ComponentStatus struct {
	Channel    string        `json:"channel"` // "" if the box's configuration can't be read
	Running    string        `json:"running"` // "" if nothing is applied
	Target     string        `json:"target"`  // "" if no pointer has been read
	Pending    reason.Text   `json:"pending"` // what it waits for, and what keeps it from going on
	Held       bool          `json:"held"`
	Result     *Result       `json:"result,omitzero"`
	Downloaded int64         `json:"downloaded"` // bytes, for the last promote
	Journal    *JournalBrief `json:"journal,omitzero"`
	Trial      *Trial        `json:"trial,omitzero"` // component sluice, while a self-update is on trial
	Drift      *Drift        `json:"drift,omitzero"` // what differs from the good build
	Front      *Verdict      `json:"front,omitzero"` // from verify; root has not checked it
	Gone       bool          `json:"gone,omitzero"`  // the box does not want it any more, and still has it
}

// Cut is the phase that others see of a transaction that nobody is at work on;
// its node is the phase that it was cut in.
const Cut Phase = "cut"

// A JournalBrief is the part of the journal that a heartbeat shows.
type JournalBrief struct {
	Phase     Phase  `json:"phase"`
	Node      string `json:"node"`
	Tries     int    `json:"tries"`
	StartedAt Time   `json:"started_at,omitzero"`
}

// StuckAfter is how old a roll may be that nobody works on. heal starts the recovery
// of one within a minute.
const StuckAfter = 5 * time.Minute

// Stuck reports whether the box can't end the roll without help: recovery has failed
// more than once, or does not begin.
func (j JournalBrief) Stuck(now time.Time) bool {
	return j.Phase == Cut && (j.Tries > 1 || j.Age(now) > StuckAfter)
}

// Age is how long ago the roll began; 0 if that is not known.
func (j JournalBrief) Age(now time.Time) time.Duration {
	if j.StartedAt.IsZero() {
		return 0
	}
	return max(now.Sub(j.StartedAt.Time), 0).Round(time.Second)
}

// Services are the units that the roll waits for, to stop or to start. They are put into
// commands that people copy, and a captured box writes what it likes.
func (j JournalBrief) Services() []string {
	var out []string
	for ref := range strings.FieldsSeq(j.Node) {
		if unit, ok := strings.CutPrefix(ref, "service:"); ok && unitForm.MatchString(unit) {
			out = append(out, unit)
		}
	}
	return out
}

// DecodeHeartbeat reads a heartbeat from the payload of an envelope.
func (s Speaks) DecodeHeartbeat(data []byte) (Heartbeat, error) {
	h, err := plain[Heartbeat](s, HeartbeatLadder, data, MaxHeartbeat)
	if err == nil {
		err = h.check()
	}
	return h, err
}

// check returns what a heartbeat names that can't be that. People read these names and copy them into
// commands, and a captured box writes what it likes. Only reasons are its own words.
func (h Heartbeat) check() error {
	errs := []error{named[Label]("fleet", h.Fleet)}
	for _, c := range h.Components {
		errs = append(errs, named[Channel]("channel", c.Channel), named[Version]("running", c.Running),
			named[Version]("target", c.Target))
		if r := c.Result; r != nil {
			for _, e := range r.Endings() {
				errs = append(errs, word("outcome", string(e.Outcome)))
			}
		}
		if j := c.Journal; j != nil {
			errs = append(errs, word("phase", string(j.Phase)))
			if j.Phase == Cut {
				errs = append(errs, word("node", j.Node))
			}
		}
	}
	return cmp.Or(errs...)
}

// named returns an error unless a member of a heartbeat is "" or a name of type T.
func named[T any, P interface {
	*T
	UnmarshalText([]byte) error
}](member, s string) error {
	if s == "" {
		return nil
	}
	if _, err := Parse[T, P](s); err != nil {
		return fmt.Errorf("heartbeat: %s: %w", member, err)
	}
	return nil
}

// word returns an error unless a member of a heartbeat is "" or a stable word. Newer builds know more of them.
func word(member, s string) error {
	if s != "" && !nameForm.fits([]byte(s)) {
		return fmt.Errorf("heartbeat: %s: %q is not a word", member, clip(s))
	}
	return nil
}

// Encode writes a heartbeat.
func (h Heartbeat) Encode() []byte { return dense(h) }

// Tokens holds the hashes of the tokens that a door accepts, and the boxes whose client
// certificates it does not accept.
type Tokens struct {
	Schema Step             `json:"schema"`
	Tokens map[Digest]Token `json:"tokens" max:"maxFleet"` // SHA-256 of the token
	Denied []Token          `json:"denied,omitzero" max:"maxFleet"`
}

// A Token says whose a token is, or which box is denied.
type Token struct {
	Label Label  `json:"label"`
	Fleet string `json:"fleet"` // "" for a box that belongs to no fleet below fleets/
	At    Time   `json:"at"`    // when it was made, or the box denied

	// Of a person or a build server at a console. A box has none of these.
	Role  Role     `json:"role,omitzero"`
	Only  []Target `json:"only,omitzero" max:"maxListed"` // what a build server may promote; empty: everything
	Until Time     `json:"until,omitzero"`                // it counts before this time
	By    Label    `json:"by,omitzero"`                   // who let it in, through the console; "" on its own machine
}

// ReadsLogs reports whether a user of a console may read what the services of a target have logged. A log may hold
// anything that a service knows, so that is for those who may replace the service anyway.
func (t Token) ReadsLogs(target Target) bool {
	return t.ReadsAllLogs() || t.Role == RoleBuild && slices.Contains(t.Only, target)
}

// ReadsAllLogs reports whether ReadsLogs holds for every target.
func (t Token) ReadsAllLogs() bool {
	return t.Role == RoleOwner || t.Role == RoleBuild && len(t.Only) == 0
}

// A Role says what somebody may do at a console.
type Role string

// The roles. Each may do what those before it may.
const (
	RoleViewer Role = "viewer" // looks
	RoleBuild  Role = "build"  // uploads, and promotes what it is for
	RoleOwner  Role = "owner"  // everything
)

var roles = []Role{RoleViewer, RoleBuild, RoleOwner}

// UnmarshalText parses a role.
func (r *Role) UnmarshalText(b []byte) error {
	if *r = Role(b); !slices.Contains(roles, *r) {
		return fmt.Errorf("%q is no role: there are viewer, build and owner", b)
	}
	return nil
}

// Includes reports whether r may do what another role may.
func (r Role) Includes(o Role) bool { return slices.Index(roles, r) >= max(0, slices.Index(roles, o)) }

// DecodeTokens reads tokens of at most limit bytes.
func (s Speaks) DecodeTokens(data []byte, limit int) (Tokens, error) {
	return plain[Tokens](s, RecordsLadder, data, limit)
}

// Encode writes tokens.
func (t Tokens) Encode() []byte { return encode(t) }

// Ages says since when an operator's machine has found releases as they are: named by no pointer, or current.
type Ages struct {
	Schema Step            `json:"schema"`
	At     Time            `json:"at"` // when it looked last
	Since  map[string]Time `json:"since" max:"maxFleet"`
}

// MaxAges is how many bytes such a document has at most.
const MaxAges = 1 << 20

// DecodeAges reads what a machine remembers of releases.
func (s Speaks) DecodeAges(data []byte) (Ages, error) {
	return plain[Ages](s, RecordsLadder, data, MaxAges)
}

// Encode writes it.
func (a Ages) Encode() []byte { return encode(a) }

// EncodeJSON writes what a program prints with -json.
func EncodeJSON(v any) []byte { return encode(v) }
