package contract

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"
)

// nearby returns all texts that differ from one by a byte: changed, added or left out.
func nearby(text string) (all []string) {
	for i := range len(text) + 1 {
		rest := text[min(i+1, len(text)):]
		all = append(all, text[:i]+rest)
		for b := range 256 {
			begin := text[:i] + string([]byte{byte(b)})
			all = append(all, begin+rest, begin+text[i:])
		}
	}
	return all
}

func TestSpellingsAreAsDocumented(t *testing.T) {
	for documented, s := range map[string]spelling{`[a-z][a-z0-9-]{0,31}`: nameForm, `[a-z0-9]{1,16}`: machineForm,
		`[A-Za-z0-9][A-Za-z0-9._-]{0,63}`: versionForm, `[a-z2-7]{1,26}`: idForm, `[0-9a-f]{1,64}`: digestForm,
		`[a-z0-9][a-z0-9.-]{0,62}`: labelForm, `[A-Za-z0-9][A-Za-z0-9._-]{0,254}`: keyPart, `[a-z]{1,32}`: ladderForm} {
		form := regexp.MustCompile("^" + documented + "$")
		for _, name := range append(nearby("a"), strings.Repeat("a", s.most), strings.Repeat("a", s.most+1)) {
			if got := s.fits([]byte(name)); got != form.MatchString(name) {
				t.Errorf("%q fits %s: %t", name, documented, got)
			}
		}
	}
}

func TestTimesHaveOneForm(t *testing.T) {
	for _, text := range append(nearby("2028-02-29T23:59:50.123456780Z"), "2028-02-29T23:59:50.1234+01:00",
		"2028-02-29T3:59:50.1234567890Z") {
		want, err := time.Parse(TimeForm, text)
		is := err == nil && want.Format(TimeForm) == text
		if got, err := Parse[Time](text); is != (err == nil) || is && got != At(want) {
			t.Errorf("%q is %s: %v", text, got, err)
		}
	}
}

// The list has room for as many boxes as the guide says, with the longest names.
func TestRoomForBoxes(t *testing.T) {
	const promised, tried = 100_000, 1_000
	boxes := map[Label]AcceptedBox{}
	for i := range tried {
		boxes[Label(fmt.Sprintf("%0*d", labelForm.most, i))] = AcceptedBox{keys, at,
			Channel(strings.Repeat("a", nameForm.most))}
	}
	e := sampleEnvelope()
	e.Payload = Boxes{One, deployment, at, BoxesPayload{One, boxes, nil}}.Encode()
	if size := len(e.Encode()) * (promised / tried); size > MaxBoxes {
		t.Errorf("%d boxes take %d bytes", promised, size)
	}
}

// Whoever writes to the store can make the list of boxes long, but not cost many times its size.
func TestLongEnvelopesThatNobodySigned(t *testing.T) {
	const many = 200_000
	object := []byte("{")
	for i := range many {
		object = fmt.Appendf(object, `"%x":0,`, i)
	}
	object = append(object, `"":0}`...)
	const sig = `{"keyid":"","sig":""}`
	for name, text := range map[string]string{
		"members":        string(object),
		"a wrong type":   `{"payloadType":"","signatures":[],"payload":` + string(object) + `}`,
		"signatures":     `{"payloadType":"","payload":"","signatures":[` + strings.Repeat(sig+",", many) + sig + `]}`,
		"in the payload": `{"payload":"` + base64.StdEncoding.EncodeToString(object) + `"}`,
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			data := []byte(text)
			runtime.ReadMemStats(&before)
			_, err := Spoken.DecodeEnvelopeUpTo(MaxBoxes, data)
			runtime.ReadMemStats(&after)
			if took := after.TotalAlloc - before.TotalAlloc; err == nil || took > 4*uint64(len(data)) {
				t.Errorf("%d bytes take %d: %v", len(data), took, err)
			}
		})
	}
}
