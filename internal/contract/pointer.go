package contract

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// Limits of signed documents.
const (
	MaxEnvelope   = 64 << 10                 // bytes of an envelope; nothing reads more
	MaxPointer    = 48 << 10                 // bytes of an envelope that a writer makes
	MaxHistory    = 10                       // releases in a pointer's history
	MaxAudit      = 50                       // entries in a pointer's audit
	MaxSignatures = 16                       // signatures of an envelope that are checked
	MaxSpread     = Duration(24 * time.Hour) // of a promote
	MaxDeltas     = 16                       // deltas of an artifact
	keySize       = 32                       // bytes of a public key: Ed25519 (RFC 8032)
)

// An Envelope is a DSSE envelope: a payload and its signatures.
type Envelope struct {
	PayloadType string      `json:"payloadType"`
	Payload     []byte      `json:"payload" max:"MaxBoxes"` // base64 in JSON
	Signatures  []Signature `json:"signatures" max:"maxListed"`
}

// A Signature is one signature of an envelope. It stays text until it is checked, so
// that a malformed one does not make the others useless.
type Signature struct {
	KeyID string `json:"keyid"`
	Sig   string `json:"sig"`
}

// PayloadType returns the type of a document of l. The signature covers it, so that
// nobody can pass off a document of one family as one of another.
func PayloadType(l Ladder) string { return "application/vnd.sluice." + string(l) + "+json" }

// DecodeEnvelope reads an envelope. Nothing in it is proven yet. If the envelope's
// version is one that this build does not know, the error is an UpgradeError.
func (s Speaks) DecodeEnvelope(data []byte) (Envelope, error) {
	return s.DecodeEnvelopeUpTo(MaxEnvelope, data)
}

// DecodeEnvelopeUpTo is DecodeEnvelope for an envelope that may be larger than others.
func (s Speaks) DecodeEnvelopeUpTo(limit int, data []byte) (Envelope, error) {
	var e Envelope
	if len(data) > limit {
		return e, fmt.Errorf("reading an envelope: it is over %d bytes", limit)
	}
	if _, err := strictDecode(data, &e); err != nil {
		if payload, perr := payloadOf(data); perr == nil {
			// Nobody has signed it yet, so only its beginning is probed.
			if found, ok := probe(payload[:min(len(payload), MaxEnvelope)], "envelope"); ok {
				if err := s.Check(EnvelopeLadder, found); err != nil {
					return e, err
				}
			}
		}
		return e, fmt.Errorf("reading an envelope: %w", err)
	}
	return e, nil
}

// Encode writes the envelope.
func (e Envelope) Encode() []byte { return encode(e) }

// A Pointer names the current release of a channel.
type Pointer struct {
	Envelope   Step           `json:"envelope"`
	Deployment DeploymentID   `json:"deployment"`
	Trust      int            `json:"trust"` // the number of the trust document that its signers obeyed
	Component  Component      `json:"component"`
	Channel    Channel        `json:"channel"`
	PromotedAt Time           `json:"promoted_at"`
	Payload    PointerPayload `json:"payload"`
}

// Target returns the component and channel that the pointer is for.
func (p Pointer) Target() Target { return Target{p.Component, p.Channel} }

// A PointerPayload is the part that only pointers have.
type PointerPayload struct {
	Schema  Step      `json:"schema"`
	Current Release   `json:"current"`
	History []Release `json:"history" max:"MaxHistory"` // newest first
	Spread  Duration  `json:"spread"`
	Audit   []Audit   `json:"audit" max:"MaxAudit"` // newest first
	// Urgent: boxes don't wait until they may update (SLUICE_WINDOW). It is of this promote only.
	Urgent bool `json:"urgent,omitzero"`

	// Boxes install nothing from this pointer after ExpiresAt. A refresh changes these
	// two members, and never PromotedAt.
	ExpiresAt   Time `json:"expires_at,omitzero" since:"1.2"`
	RefreshedAt Time `json:"refreshed_at,omitzero" since:"1.2"`

	// WithData are the releases that a rollback has left. A box that runs one of them also goes back to the data that
	// it had with the current one. It is of this promote only.
	WithData []Version `json:"with_data,omitzero" since:"1.3" max:"MaxHistory+1"`

	Policy  *WavePolicy `json:"policy,omitzero" since:"1.4"`
	Rollout *Rollout    `json:"rollout,omitzero" since:"1.4"` // of this promote only
}

// Life returns how long the pointer counts after a refresh; 0 means for ever.
func (p PointerPayload) Life() time.Duration { return p.ExpiresAt.Sub(p.RefreshedAt.Time) }

// A Release is one immutable version of a component.
type Release struct {
	Version    Version               `json:"version"`
	Artifacts  map[Platform]Artifact `json:"artifacts" max:"maxListed"`
	Source     string                `json:"source"` // release:<tag>, or file
	ReleasedAt Time                  `json:"released_at"`
}

// An Artifact is a release for one platform: the object in the store, and the digests
// that prove everything in it.
type Artifact struct {
	Key            string `json:"key"`
	Size           int64  `json:"size"`
	SHA256         Digest `json:"sha256"`
	TarSize        int64  `json:"tar_size"`
	ManifestSHA256 Digest `json:"manifest_sha256"`

	Deltas []Delta `json:"deltas,omitzero" since:"1.1" max:"MaxDeltas"` // of the current release only
}

// For returns the artifact for a machine: its own, or else the one that runs everywhere.
func (r Release) For(machine Platform) (Artifact, bool) {
	if a, ok := r.Artifacts[machine]; ok {
		return a, true
	}
	a, ok := r.Artifacts[Any]
	return a, ok
}

// By returns the artifact as it comes with a delta: another object, for the same files.
func (a Artifact) By(d Delta) Artifact {
	a.Key, a.Size, a.SHA256, a.Deltas = d.Key, d.Size, d.SHA256, nil
	return a
}

// WithoutDeltas returns the release for the history, which has no deltas.
func (r Release) WithoutDeltas() Release {
	kept := map[Platform]Artifact{}
	for p, a := range r.Artifacts {
		a.Deltas = nil
		kept[p] = a
	}
	r.Artifacts = kept
	return r
}

// A Delta is an object with which a box can make this artifact from another version's files.
type Delta struct {
	From               Version `json:"from"`
	FromManifestSHA256 Digest  `json:"from_manifest_sha256"`
	Key                string  `json:"key"`
	Size               int64   `json:"size"`
	SHA256             Digest  `json:"sha256"`
}

// An Audit entry says who did what. Op is the random id of the change. If the store's
// answer gets lost, the writer finds out by it whether the change was written.
type Audit struct {
	Action string `json:"action"`
	From   string `json:"from"`
	To     string `json:"to"`
	Actor  string `json:"actor"`
	At     Time   `json:"at"`
	Op     string `json:"op"`
}

// DecodePointer reads a pointer from the payload of an envelope.
func (s Speaks) DecodePointer(data []byte) (Pointer, error) {
	var p Pointer
	if err := s.statement(PointerLadder, data, MaxEnvelope, &p); err != nil {
		return p, err
	}
	return p, p.check()
}

// statement decodes the payload of an envelope. It has two versions: that of the outer
// part, which all families share, and that of its own family.
func (s Speaks) statement(l Ladder, data []byte, limit int, v any) error {
	if len(data) > limit {
		return fmt.Errorf("reading a %s document: it is over %d bytes", l, limit)
	}
	if found, ok := probe(data, "envelope"); ok {
		if err := s.Check(EnvelopeLadder, found); err != nil {
			return err
		}
	}
	return s.decode(l, data, limit, v, "payload", "schema")
}

// Needs returns the lowest step of the pointer ladder that has all that p uses, and the
// member that makes this step necessary.
func (p Pointer) Needs() (Step, string) {
	n := lowest(p)
	return n.step, n.member
}

// Encode writes the pointer, with the lowest version that has all it uses.
func (p Pointer) Encode() []byte {
	p.Payload.Schema = lowest(p).step
	return encode(p)
}

func (p Pointer) check() error {
	if slices.Contains(p.Payload.WithData, p.Payload.Current.Version) {
		return errors.New("reading a pointer: with_data lists the current release")
	}
	if p.Payload.Spread > MaxSpread {
		return fmt.Errorf("reading a pointer: its spread is over %s", time.Duration(MaxSpread))
	}
	if e := p.Payload; e.ExpiresAt.IsZero() != e.RefreshedAt.IsZero() || e.Life() < 0 {
		return fmt.Errorf("reading a pointer: it expires at %s, and was refreshed at %s", e.ExpiresAt, e.RefreshedAt)
	}
	if err := errors.Join(p.Payload.Policy.check(), p.Rollout().check()); err != nil {
		return fmt.Errorf("reading a pointer: %w", err)
	}
	for i, r := range append([]Release{p.Payload.Current}, p.Payload.History...) {
		if r.Version.Reserved() {
			return fmt.Errorf("reading a pointer: %q is a reserved version", r.Version)
		}
		for platform, a := range r.Artifacts {
			if i > 0 && a.Deltas != nil {
				return fmt.Errorf("reading a pointer: %s for %s: only the current release has deltas", r.Version, platform)
			}
			if err := a.check(p.Component, r.Version); err != nil {
				return fmt.Errorf("reading a pointer: %s for %s: %w", r.Version, platform, err)
			}
		}
	}
	return nil
}

func (a Artifact) check(c Component, v Version) error {
	if err := checkObject(a.Key, a.Size, c, v); err != nil {
		return err
	}
	if a.TarSize <= 0 {
		return errors.New("its size is not positive")
	}
	if a.TarSize > MaxUnpacked {
		return fmt.Errorf("it unpacks to %d bytes, the most is %d", a.TarSize, MaxUnpacked)
	}
	for _, d := range a.Deltas {
		if err := checkObject(d.Key, d.Size, c, v); err != nil {
			return fmt.Errorf("the delta from %s: %w", d.From, err)
		}
	}
	return nil
}

// checkObject checks the key and size of an object of a version.
func checkObject(key string, size int64, c Component, v Version) error {
	if err := KeyForm(key); err != nil {
		return err
	}
	if !strings.HasPrefix(key, BootstrapKey(c, v, "")) {
		return fmt.Errorf("key %q is not below %q", clip(key), BootstrapKey(c, v, ""))
	}
	if size <= 0 {
		return errors.New("its size is not positive")
	}
	return nil
}

// keyPart is long enough for every file name that consists of valid names.
var keyPart = spelling{versionForm.first, versionForm.rest, 255}

// KeyForm checks the name of an object: relative, clean, plain characters.
func KeyForm(key string) error {
	const maxKey = 512
	if key == "" || len(key) > maxKey || key != path.Clean(key) || path.IsAbs(key) {
		return fmt.Errorf("%q is no key: it must be a clean relative path of at most %d bytes", clip(key), maxKey)
	}
	for part := range strings.SplitSeq(key, "/") {
		if !keyPart.fits([]byte(part)) {
			return fmt.Errorf("%q is no key: %q must be a letter or digit, then letters, digits and . _ -", clip(key),
				clip(part))
		}
	}
	return nil
}

// Keys in the store.
const (
	SerialKey      = "control/serial"
	PointersPrefix = "control/system/"
	BundlesPrefix  = "bootstrap/"
	TrustPrefix    = "control/trust/"
	StatusPrefix   = "status/boxes/"
	LogsPrefix     = "status/logs/"
	FleetsPrefix   = "fleets/"
)

// PointersOf begins the keys of a component's pointers.
func PointersOf(c Component) string { return PointersPrefix + string(c) + "/" }

// WrittenMajor is the major of the pointers that are written.
const WrittenMajor = 1

// PointerKey is the key of a channel's pointer, written as one major. Each major has
// its own key, so that old and new boxes both find a pointer that they can read.
func PointerKey(c Component, ch Channel, major int) string {
	if major == 1 {
		return PointersOf(c) + string(ch) + ".json"
	}
	return fmt.Sprintf("%s%s.v%d.json", PointersOf(c), ch, major)
}

var pointerKeyForm = regexp.MustCompile(`^` + PointersPrefix + `([^/]+)/([^/.]+)(?:\.v([1-9][0-9]{0,5}))?\.json$`)

// ParsePointerKey reads the key of a pointer.
func ParsePointerKey(key string) (c Component, ch Channel, major int, ok bool) {
	m := pointerKeyForm.FindStringSubmatch(key)
	if m == nil || c.UnmarshalText([]byte(m[1])) != nil || ch.UnmarshalText([]byte(m[2])) != nil {
		return "", "", 0, false
	}
	major = 1
	if m[3] != "" {
		major, _ = strconv.Atoi(m[3])
	}
	return c, ch, major, PointerKey(c, ch, major) == key
}

// FleetPrefix begins the keys of a fleet that shares a bucket with others.
func FleetPrefix(fleet string) string { return FleetsPrefix + fleet + "/" }

// TrustKey is the key of trust document n.
func TrustKey(n int) string { return fmt.Sprintf("%s%d.json", TrustPrefix, n) }

// ParseTrustKey reads the number in the key of a trust document.
func ParseTrustKey(key string) (int, bool) {
	digits, ok := strings.CutPrefix(strings.TrimSuffix(key, ".json"), TrustPrefix)
	n, err := strconv.Atoi(digits)
	return n, ok && err == nil && n > 0 && TrustKey(n) == key
}

// BootstrapKey is the key of a file of a version.
func BootstrapKey(c Component, v Version, asset string) string {
	return BundlesPrefix + string(c) + "/" + string(v) + "/" + asset
}

// ParseBootstrapKey reads the component and version in the key of a file.
func ParseBootstrapKey(key string) (c Component, v Version, asset string, ok bool) {
	parts := strings.SplitN(strings.TrimPrefix(key, BundlesPrefix), "/", 3)
	if len(parts) < 3 || c.UnmarshalText([]byte(parts[0])) != nil || v.UnmarshalText([]byte(parts[1])) != nil {
		return "", "", "", false
	}
	return c, v, parts[2], BootstrapKey(c, v, parts[2]) == key
}

// LogsKey is the key of what the services that failed on a box logged last, encrypted to the
// operators' keys.
func LogsKey(l Label) string { return LogsPrefix + string(l) + ".age" }

// StatusKey is the key of a box's heartbeat.
func StatusKey(l Label) string { return StatusPrefix + string(l) + ".json" }

// ParseBoxKey reads the box in a key of the store that begins with StatusPrefix or EnrolmentPrefix.
func ParseBoxKey(key, prefix string) (Label, bool) {
	l, err := Parse[Label](strings.TrimSuffix(strings.TrimPrefix(key, prefix), ".json"))
	return l, err == nil && prefix+string(l)+".json" == key
}

// A Trust is a trust document: it says whose signatures count.
type Trust struct {
	Envelope   Step         `json:"envelope"`
	Deployment DeploymentID `json:"deployment"` // made at random for document 1, and the same in all others
	PromotedAt Time         `json:"promoted_at"`
	Payload    TrustPayload `json:"payload"`
}

// A TrustPayload is the part that only trust documents have.
type TrustPayload struct {
	Schema   Step              `json:"schema"`
	Number   int               `json:"number"`
	Keys     map[string][]byte `json:"keys" max:"maxListed"` // key id → 32 bytes
	Families map[Ladder]Family `json:"families" max:"maxListed"`
	// Only has the ids of the keys that may sign the pointers of one target and nothing
	// else. One of them is enough.
	Only map[Target][]string `json:"only,omitzero" max:"maxListed,maxListed"`
	// Floors has the promote time of each target when the document was made. Boxes refuse
	// what is older: a key that is removed takes its watermarks along, and what another key
	// signed long ago must not count again.
	Floors Floors `json:"floors,omitzero" max:"maxListed"`
	// After ExpiresAt, boxes install nothing new until there is a newer document.
	ExpiresAt Time `json:"expires_at,omitzero"`
}

// A Family says which keys count for one family of documents, and how many of
// them must sign.
type Family struct {
	Keys      []string `json:"keys" max:"maxListed"`
	Threshold int      `json:"threshold"`
}

// Floors says which promotes are too old, for each target.
type Floors map[Target]Time

// Seen returns the floors of a component as watermarks. They count until there is a newer trust
// document than number trust.
func (f Floors) Seen(c Component, trust int) Seen {
	seen := Seen{One, map[Channel]Water{}}
	for t, at := range f {
		if t.Component == c {
			seen.Channels[t.Channel] = Water{at, Vouched{trust, []string{}}}
		}
	}
	return seen
}

// DecodeTrust reads a trust document from the payload of an envelope.
func (s Speaks) DecodeTrust(data []byte) (Trust, error) {
	var t Trust
	if err := s.statement(TrustLadder, data, MaxEnvelope, &t); err != nil {
		return t, err
	}
	if t.Payload.Number < 1 {
		return t, fmt.Errorf("reading a trust document: it has number %d", t.Payload.Number)
	}
	for id, key := range t.Payload.Keys {
		if _, err := Parse[Digest](id); err != nil || len(key) != keySize {
			return t,
				fmt.Errorf("reading a trust document: key %q of %d bytes: an id is 64 lower-case hex digits, a key %d bytes",
					clip(id), len(key), keySize)
		}
	}
	for name, f := range t.Payload.Families {
		for i, id := range f.Keys {
			if _, there := t.Payload.Keys[id]; !there || slices.Contains(f.Keys[:i], id) {
				return t, fmt.Errorf("reading a trust document: family %q names key %q, which is not among the keys, or twice",
					name, clip(id))
			}
		}
		if f.Threshold < 1 || f.Threshold > min(len(f.Keys), MaxSignatures) {
			return t, fmt.Errorf("reading a trust document: family %q needs %d signatures of %d keys", name, f.Threshold,
				len(f.Keys))
		}
	}
	for target, ids := range t.Payload.Only {
		for i, id := range ids {
			if _, there := t.Payload.Keys[id]; !there || slices.Contains(ids[:i], id) {
				return t, fmt.Errorf("reading a trust document: %s names key %q, which is not among the keys, or twice", target,
					clip(id))
			}
		}
	}
	for target, floor := range t.Payload.Floors {
		if floor.After(t.PromotedAt.Time) { // it would lock out every honest promote
			return t, fmt.Errorf("reading a trust document: the floor of %s, %s, is later than the document", target, floor)
		}
	}
	return t, nil
}

// Encode writes the statement.
func (t Trust) Encode() []byte {
	t.Payload.Schema = lowest(t).step
	return encode(t)
}

// A Core is the part of a signed document that every build can read, even if it does
// not know the document's major. So it can never change.
type Core struct {
	Envelope   Step
	Deployment DeploymentID
	Component  Component
	Channel    Channel
	PromotedAt Time
}

// payloadOf returns the payload of an envelope and ignores its other members.
func payloadOf(document []byte) ([]byte, error) {
	if deeper(document, maxProbeDepth) {
		return nil, fmt.Errorf("the document nests deeper than %d", maxProbeDepth)
	}
	var payload []byte
	member, _ := find(document, "payload")
	if member.Kind() != '"' || json.Unmarshal(member, &payload) != nil {
		return nil, errors.New("the document has no payload in base64")
	}
	return payload, nil
}

// DecodeCore reads the routing core of an envelope and ignores everything else. Nothing
// in it is proven.
func DecodeCore(document []byte) (Core, error) {
	if len(document) > MaxEnvelope {
		return Core{}, fmt.Errorf("reading a routing core: the document is over %d bytes", MaxEnvelope)
	}
	var c Core
	payload, err := payloadOf(document)
	if err != nil {
		return c, fmt.Errorf("reading a routing core: %w", err)
	}
	if deeper(payload, maxProbeDepth) {
		return c, fmt.Errorf("reading a routing core: the payload nests deeper than %d", maxProbeDepth)
	}
	for _, m := range []struct {
		name string
		dst  interface{ UnmarshalText([]byte) error }
	}{{"envelope", &c.Envelope}, {"deployment", &c.Deployment}, {"component", &c.Component}, {"channel", &c.Channel},
		{"promoted_at", &c.PromotedAt}} {
		member, _ := find(payload, m.name)
		raw, err := jsontext.AppendUnquote(nil, member)
		if err == nil {
			err = m.dst.UnmarshalText(raw)
		}
		if err != nil {
			return Core{}, fmt.Errorf("reading a routing core: member %q: %w", m.name, err)
		}
	}
	return c, nil
}
