package contract

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/test/golden"
)

var witnessKey = bytes.Repeat([]byte{1}, keySize)

func withWaves(p Pointer) Pointer {
	bake := Duration(10 * time.Minute)
	p.Payload.Policy = &WavePolicy{Waves: WaveSizes{{1, false}, {10, true}}, Bake: bake}
	p.Payload.Rollout = &Rollout{Bake: bake, Pause: &Pause{On: true, At: at, By: "ann@example.com"},
		Waves: []Wave{
			{Witnesses: map[Label][]byte{"box-1": witnessKey}, Need: 1, StopAfter: 1, Spread: Duration(time.Second)},
			{Share: WholeShare, Spread: Duration(time.Minute)}},
		Changes: map[Component]Change{"edge": ChangeValues}, Only: "box-1", Ungrouped: []Label{"box-2"}}
	return p
}

var sampleEntry = ReceiptEntry{Version: "1.0.0", PromotedAt: at, Standing: StandingPassed, Since: at, Left: true}

func sampleReceipt() Receipt {
	return Receipt{Schema: One, Deployment: deployment, Label: "box-1", Group: "db", Rolling: true,
		Down: []Component{"edge"}, Promotes: map[Target]ReceiptEntry{{"edge", "stable"}: sampleEntry}}
}

func TestWaveSizes(t *testing.T) {
	for text, want := range map[string]string{"1,10%,50%": "1,10%,50%", "1, 10%": "1,10%", "none": "none",
		"5%,20": "5%,20",
		"":      "", "0": "", "-1": "", "1,": "", "01": "", "1.5%": "", "101%": "", "50%,10%": "", "3,3": "", "100%,5": "",
		"1 10%": "", "1,2,3,4,5,6,7": ""} {
		t.Run(fmt.Sprintf("%q", text), func(t *testing.T) {
			sizes, err := ParseWaveSizes(text)
			if golden.Refusal(t, err, want == ""); err == nil && sizes.String() != want {
				t.Errorf("%s, want %s", sizes, want)
			}
		})
	}
}

// A box computes its place from these numbers, and must have one.
func TestRolloutRules(t *testing.T) {
	for name, change := range map[string]func(r *Rollout){
		"a last wave that lacks boxes": func(r *Rollout) { r.Waves[1].Share-- },
		"a share that shrinks":         func(r *Rollout) { r.Waves[0].Share = -1 },
		"a witness in two waves":       func(r *Rollout) { r.Waves[1].Witnesses = r.Waves[0].Witnesses },
		"a short key":                  func(r *Rollout) { r.Waves[0].Witnesses["box-1"] = []byte{1} },
		"a negative need":              func(r *Rollout) { r.Waves[0].Need = -1 },
		"too long a bake":              func(r *Rollout) { r.Bake = MaxBake + 1 },
		"too many witnesses": func(r *Rollout) {
			for i := range MaxWitnesses {
				r.Waves[0].Witnesses[Label(fmt.Sprint("other-", i))] = witnessKey
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := withWaves(samplePointer())
			change(p.Payload.Rollout)
			_, err := Spoken.DecodePointer(p.Encode())
			golden.Refusal(t, err, true)
		})
	}
}

// The largest rollout leaves room for a history in a pointer that a box reads.
func TestLargestRollout(t *testing.T) {
	p := withWaves(samplePointer())
	rollout := p.Payload.Rollout
	rollout.Waves = nil
	for wave := range MaxWaves {
		witnesses := map[Label][]byte{}
		for i := range MaxWitnesses {
			witnesses[Label(fmt.Sprintf("%s%d%02d", strings.Repeat("x", 60), wave, i))] = witnessKey
		}
		rollout.Waves = append(rollout.Waves, Wave{Witnesses: witnesses})
	}
	if signed := len(p.Encode()) * 4 / 3; signed > MaxPointer/2 {
		t.Errorf("it has %d bytes", signed)
	}
}

func TestSetupVersions(t *testing.T) {
	member := "[db-1]\nSLUICE_GROUP=db\nSLUICE_GROUP_KEY=" + MemberValue(witnessKey) + "\n"
	for name, c := range map[string]struct {
		text         string
		good, tooNew bool
	}{
		"without a version":     {text: "hello=stable\n", good: true},
		"with groups":           {text: "SLUICE_SCHEMA=1.1\nhello=stable\n" + member, good: true},
		"groups, but no stamp":  {text: "hello=stable\n" + member},
		"a minor to come":       {text: "SLUICE_SCHEMA=1.2\n?\n", tooNew: true},
		"a major to come":       {text: "SLUICE_SCHEMA=2.0\n?\n", tooNew: true},
		"a stamp further down":  {text: "hello=stable\nSLUICE_SCHEMA=1.1\n"},
		"no name of a group":    {text: "SLUICE_SCHEMA=1.1\nSLUICE_GROUP=Data Base\n"},
		"no key of a member":    {text: "SLUICE_SCHEMA=1.1\n[db-1]\nSLUICE_GROUP=db\nSLUICE_GROUP_KEY=AAAA\n"},
		"no version in a stamp": {text: "SLUICE_SCHEMA=new\n"},
	} {
		t.Run(name, func(t *testing.T) {
			setup, err := DecodeSetup([]byte(c.text))
			golden.Refusal(t, err, !c.good)
			if IsUpgrade(err) != c.tooNew || err == nil && string(setup.Encode()) != c.text {
				t.Errorf("%v, and it is written as\n%s", err, setup.Encode())
			}
		})
	}
}

func FuzzReceipt(f *testing.F) {
	seed(f, "receipt", "bakes", "turn")
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := Spoken.DecodeReceipt(data); err == nil {
			again(t, "receipt", r.Encode, func(b []byte) ([]byte, error) {
				r, err := Spoken.DecodeReceipt(b)
				return r.Encode(), err
			})
		}
		record(Bakes{}).fuzz(t, data)
		record(Turn{}).fuzz(t, data)
	})
}

func FuzzWaveSizes(f *testing.F) {
	f.Add("1,10%,50%")
	f.Fuzz(func(t *testing.T, text string) {
		if sizes, err := ParseWaveSizes(text); err == nil {
			if same, err := ParseWaveSizes(sizes.String()); err != nil || same.String() != sizes.String() {
				t.Errorf("%s is read again as %s, %v", sizes, same, err)
			}
		}
	})
}
