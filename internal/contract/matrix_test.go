package contract

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/test/golden"
)

// readers are how each golden document is read, by any build.
var readers = map[string]func(Speaks, []byte) error{
	"pointer":     func(s Speaks, b []byte) error { _, err := s.DecodePointer(b); return err },
	"trust":       func(s Speaks, b []byte) error { _, err := s.DecodeTrust(b); return err },
	"manifest":    func(s Speaks, b []byte) error { _, err := s.DecodeManifest(b); return err },
	"hint":        func(s Speaks, b []byte) error { _, err := s.DecodeHint(b); return err },
	"heartbeat":   func(s Speaks, b []byte) error { _, err := s.DecodeHeartbeat(b); return err },
	"deployment":  func(s Speaks, b []byte) error { _, err := s.DecodeDeployment(b); return err },
	"enrolment":   func(s Speaks, b []byte) error { _, err := s.DecodeEnrolment(b); return err },
	"boxes":       func(s Speaks, b []byte) error { _, err := s.DecodeBoxes(b); return err },
	"acts":        func(s Speaks, b []byte) error { _, err := s.DecodeActs(b); return err },
	"invitations": func(s Speaks, b []byte) error { _, err := s.DecodeInvitations(b); return err },
	"terms":       func(s Speaks, b []byte) error { _, err := s.DecodeTerms(b); return err },
	"envelope":    func(s Speaks, b []byte) error { _, err := s.DecodeEnvelope(b); return err },
	"receipt":     func(s Speaks, b []byte) error { _, err := s.DecodeReceipt(b); return err },
	"bakes":       readRecord[Bakes], "turn": readRecord[Turn],
	"seen": readRecord[Seen], "applied": readRecord[Applied], "staged": readRecord[Staged],
	"versions": readRecord[Versions],
	"journal":  readRecord[Journal], "drift": readRecord[Drift], "trial": readRecord[Trial], "result": readRecord[Result],
	"verdict": readRecord[Verdict], "pending": readRecord[Pending], "contact": readRecord[Contact],
	"downloads": readRecord[Downloads], "excused": readRecord[Excused], "probes": readRecord[ProbeReport],
}

func readRecord[T Record](s Speaks, b []byte) error {
	var v T
	return s.DecodeRecord(b, &v)
}

// ladderOf is the ladder that the documents of a name stand on.
func ladderOf(name string) Ladder {
	switch name {
	case "pointer", "trust", "manifest", "hint", "heartbeat", "envelope", "enrolment", "boxes", "receipt", "acts":
		return Ladder(name)
	case "deployment":
		return TrustLadder
	case "invitations", "terms":
		return InvitationsLadder
	}
	return RecordsLadder
}

// A goldenDocument is a document of a minor, kept for ever.
type goldenDocument struct {
	name string
	step Step
	data string
}

func goldens(t *testing.T) []goldenDocument {
	t.Helper()
	paths, err := filepath.Glob("testdata/golden/*.json")
	if err != nil || len(paths) < len(readers) {
		t.Fatalf("%d golden documents, %v", len(paths), err)
	}
	var out []goldenDocument
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		stem := strings.TrimSuffix(filepath.Base(path), ".json")
		i := strings.LastIndex(stem, "-")
		name, _, _ := strings.Cut(stem, "-")
		step, err := Parse[Step](stem[i+1:])
		if err != nil || readers[name] == nil {
			t.Fatalf("%s: %v", path, err)
		}
		out = append(out, goldenDocument{name, step, string(data)})
	}
	return out
}

// Every minor that this build reads has a document that is kept, and what came
// with it a row in docs/contracts.md.
func TestEveryMinorIsKept(t *testing.T) {
	have := map[string]bool{"setup 1.0": true, "setup 1.1": true} // no JSON: TestSetupVersions has them
	for _, g := range goldens(t) {
		have[string(ladderOf(g.name))+" "+g.step.String()] = true
	}
	docs, err := os.ReadFile("../../docs/contracts.md")
	if err != nil {
		t.Fatal(err)
	}
	table := string(docs)
	for l, steps := range Spoken {
		for _, s := range steps {
			for minor := range s.Minor + 1 {
				step := Step{s.Major, minor}
				if !have[string(l)+" "+step.String()] {
					t.Errorf("no golden document of %s %s", l, step)
				}
				if row := fmt.Sprintf("| %s | %s |", l, step); step != One && !strings.Contains(table, row) {
					t.Errorf("docs/contracts.md has no row %q", row)
				}
			}
		}
	}
	// A member that came later is in its row.
	var walk func(t reflect.Type)
	known := map[reflect.Type]bool{}
	walk = func(typ reflect.Type) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice || typ.Kind() == reflect.Map {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct || known[typ] || typ == reflect.TypeFor[Time]() {
			return
		}
		known[typ] = true
		for i := range typ.NumField() {
			f := typ.Field(i)
			if since := f.Tag.Get(sinceTag); since != "" {
				name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
				if !regexp.MustCompile(`(?m)^\| [a-z]+ \| ` + regexp.QuoteMeta(since) + " \\|.*`" + name + "`").MatchString(table) {
					t.Errorf("%s of %s came with %s, docs/contracts.md does not say so", name, typ, since)
				}
			}
			walk(f.Type)
		}
	}
	for _, v := range []any{Pointer{}, Trust{}, Manifest{}, Hint{}, Heartbeat{}, Deployment{}, Envelope{}, Enrolment{},
		Boxes{}, Seen{},
		Applied{}, Staged{}, Versions{}, Journal{}, Drift{}, Trial{}, Result{}, Verdict{}, Pending{}, Contact{},
		Downloads{}} {
		walk(reflect.TypeOf(v))
	}
	if !known[reflect.TypeFor[Delta]()] {
		t.Error("the walk does not get to deltas")
	}
}

// stamp says of a document that it is of another step.
func stamp(doc, member string, s Step) string {
	before, after, _ := strings.Cut(doc, `"`+member+`":`) // the first is the document's own
	_, after, _ = strings.Cut(strings.TrimLeft(after, ` "`), `"`)
	return before + `"` + member + `": "` + s.String() + `"` + after
}

// Documents of every step, read by builds that read other ones: as the table in
// docs/contracts.md has it, word for word.
func TestMatrix(t *testing.T) {
	builds := map[string][]Step{"1.0 only": {{1, 0}}, "this one": nil, "1.2 and 2.0": {{1, 2}, {2, 0}},
		"2.1 only": {{2, 1}}}
	stamps := []string{"0.9", "1.0", "1.1", "1.2", "1.3", "1.4", "1.5", "2.0", "3.0"}
	reads := map[string][]string{"1.0 only": {"1.0"}, "1.2 and 2.0": {"1.0", "1.1", "1.2", "2.0"}, "2.1 only": {"2.0"}}
	// Of everything else, this build reads 1.0.
	this := map[Ladder][]string{PointerLadder: {"1.0", "1.1", "1.2", "1.3", "1.4"}, ManifestLadder: {"1.0", "1.1", "1.2"},
		RecordsLadder: {"1.0", "1.1"}, EnrolmentLadder: {"1.0", "1.1"}}
	// judge wants no error for a step that is read. Otherwise it wants that of Check: see TestVersionCheck.
	judge := func(t *testing.T, what string, read bool, ofCheck, err error) {
		t.Helper()
		var up *UpgradeError
		if (err == nil) != read || err != nil && (err.Error() != fmt.Sprint(ofCheck) || !errors.As(err, &up)) {
			t.Errorf("%s: %v, want %v", what, err, ofCheck)
		}
	}
	for _, g := range goldens(t) {
		l := ladderOf(g.name)
		for build, steps := range builds {
			t.Run(fmt.Sprintf("%s-%s read by %s", g.name, g.step, build), func(t *testing.T) {
				speaks, table := Spoken, reads["1.0 only"]
				if steps != nil {
					speaks, table = Speaks{EnvelopeLadder: {One}, l: steps}, reads[build]
				} else if this[l] != nil {
					table = this[l]
				}
				for _, at := range stamps {
					step, err := Parse[Step](at)
					if err != nil {
						t.Fatal(err)
					}
					what := "stamped " + at
					read := slices.Contains(table, at)
					if g.name == "envelope" { // its version is in what it carries; decoded elsewhere
						if step == One {
							judge(t, what, true, nil, readers[g.name](speaks, []byte(g.data)))
						}
						continue
					}
					doc := stamp(g.data, "schema", step)
					err = readers[g.name](speaks, []byte(doc))
					if read && step.before(g.step) { // it uses more than it says
						golden.Verbatim(t, err)
					} else {
						judge(t, what, read, speaks.Check(l, step), err)
					}
					// The same where strict decoding would fail first.
					if !read {
						judge(t, what+", with a member nobody knows", read, speaks.Check(l, step),
							readers[g.name](speaks, []byte(strings.Replace(doc, "{", `{"novel": [{}], `, 1))))
					}
					if g.name == "pointer" || g.name == "trust" {
						sealed := stamp(g.data, "envelope", step)
						sealedSpeaks := Speaks{EnvelopeLadder: steps, PointerLadder: Spoken[PointerLadder], TrustLadder: {{1, 2}}}
						if steps == nil {
							sealedSpeaks[EnvelopeLadder] = Spoken[EnvelopeLadder]
							read = step == One
						}
						judge(t, what+" (its envelope)", read, sealedSpeaks.Check(EnvelopeLadder, step),
							readers[g.name](sealedSpeaks, []byte(sealed)))
					}
				}
			})
		}
	}
}

// A document is stamped with the lowest step that has all it uses.
func TestLowestMinor(t *testing.T) {
	for name, c := range map[string]struct {
		p      Pointer
		want   Step
		member string
	}{
		"nothing new":   {samplePointer(), One, ""},
		"deltas":        {withDeltas(samplePointer()), Step{1, 1}, "payload.current.artifacts.linux-amd64.deltas"},
		"expiry":        {withExpiry(samplePointer()), Step{1, 2}, "payload.expires_at"},
		"data":          {withData(samplePointer()), Step{1, 3}, "payload.with_data"},
		"waves":         {withWaves(samplePointer()), Step{1, 4}, "payload.policy"},
		"both":          {withExpiry(withDeltas(samplePointer())), Step{1, 2}, "payload.expires_at"},
		"stamped above": {func() Pointer { p := samplePointer(); p.Payload.Schema = Step{1, 2}; return p }(), One, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if step, member := c.p.Needs(); step != c.want || member != c.member {
				t.Errorf("needs %s because of %q", step, member)
			}
			p, err := Spoken.DecodePointer(c.p.Encode())
			if err != nil || p.Payload.Schema != c.want {
				t.Errorf("stamped %s, %v", p.Payload.Schema, err)
			}
		})
	}
}

// Majors stand side by side, and no key is that of two pointers.
func TestPointerKeys(t *testing.T) {
	for key, c := range map[string]struct {
		component Component
		channel   Channel
		major     int
	}{
		"control/system/edge/stable.json":     {"edge", "stable", 1},
		"control/system/edge/stable.v2.json":  {"edge", "stable", 2},
		"control/system/edge/stable.v12.json": {"edge", "stable", 12},
	} {
		t.Run(key, func(t *testing.T) {
			if got := PointerKey(c.component, c.channel, c.major); got != key {
				t.Errorf("the key is %s", got)
			}
			if component, channel, major, ok := ParsePointerKey(key); !ok || component != c.component || channel != c.channel ||
				major != c.major {
				t.Errorf("%s %s %d %v", component, channel, major, ok)
			}
		})
	}
	for _, key := range []string{"control/system/edge/stable.v1.json", "control/system/edge/stable.v02.json",
		"control/system/edge/stable.v2", "control/system/Edge/stable.json",
		"control/system/edge/x/stable.json", "control/system/edge/.json", "control/trust/1.json",
		"control/system/edge/stable.v9999999.json"} {
		t.Run(key, func(t *testing.T) {
			if _, _, _, ok := ParsePointerKey(key); ok {
				t.Error("it is taken for a pointer's")
			}
		})
	}
}
