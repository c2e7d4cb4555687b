package contract

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"sluice/test/golden"
)

const aSetup = `SLUICE_WINDOW=Sun 02:00 3h
hello=stable
hello.PORT=8081
hello.TEXT= a = b
hello@stable=2026-12-17T20:00:00.000000000Z
node-exporter=canary
[shop-7]
hello.PORT=8082
node-exporter=none
[shop-8]
other=stable
`

func TestSetup(t *testing.T) {
	s, err := DecodeSetup([]byte(aSetup))
	if err != nil || string(s.Encode()) != aSetup {
		t.Fatalf("%v\n%s", err, s.Encode())
	}
	for label, want := range map[Label]string{
		"shop-1": "hello=stable node-exporter=canary PORT=8081",
		"shop-7": "hello=stable PORT=8082",
		"shop-8": "hello=stable node-exporter=canary other=stable PORT=8081",
	} {
		box := s.For(label)
		if own, err := SectionOf([]byte(aSetup), label); err != nil || !maps.Equal(own, box) {
			t.Errorf("%s reads %v (%v), not %v", label, own, err, box)
		}
		components := map[Component]Channel{}
		for _, field := range strings.Fields(want) {
			key, value, _ := strings.Cut(field, "=")
			if key != "PORT" {
				components[Component(key)] = Channel(value)
			} else if values := box.Values("hello"); values["PORT"] != value || values["TEXT"] != " a = b" || len(values) != 2 {
				t.Errorf("%s: the values are %q", label, values)
			}
		}
		if !maps.Equal(box.Components(), components) {
			t.Errorf("%s follows %v, not %v", label, box.Components(), components)
		}
		if got := box.Settings(); len(got) != 1 || got["SLUICE_WINDOW"] != "Sun 02:00 3h" {
			t.Errorf("%s has the settings %v", label, got)
		}
	}
}

// A change for one of ten thousand boxes, of which 500 differ, is none for any other.
func TestTenThousandBoxes(t *testing.T) {
	setup := func(port string) []byte {
		s := Setup{"": {"hello": "stable", "hello.PORT": "8080"}}
		for i := range 500 {
			s[Label(fmt.Sprintf("box-%d", 20*i))] = Section{"hello.PORT": fmt.Sprint(9000 + i)}
		}
		s["box-40"]["hello.PORT"] = port
		return s.Encode()
	}
	before, after := setup("1"), setup("2")
	for i := range 10000 {
		label := Label(fmt.Sprint("box-", i))
		was, err := SectionOf(before, label)
		is, err2 := SectionOf(after, label)
		if err != nil || err2 != nil || maps.Equal(was, is) != (label != "box-40") {
			t.Fatalf("%s: %v, then %v (%v, %v)", label, was, is, err, err2)
		}
	}
}

func TestBadSetups(t *testing.T) {
	many := strings.Builder{}
	for i := range MaxComponents + 1 {
		many.WriteString("c" + strings.Repeat("x", i%20) + string(rune('a'+i/20)) + "=stable\n")
	}
	for _, text := range []string{
		"hello",
		"[shop-7]\nhello=",
		"hello=none",
		"hello=",
		"hello=Stable",
		"Hello=stable",
		"hello=stable\nhello=stable",
		"box=edge",
		"[shop-7]\nbox=edge",
		"[shop-7]\nsluice=none",
		"hello@stable=today",
		"hello@=2026-12-17T20:00:00.000000000Z",
		"[shop-7]\nhello@stable=2026-12-17T20:00:00.000000000Z",
		"hello.port=1",
		"hello.PORT=",
		"hello.PORT=\x1b[2J",
		"hello.PORT=" + string([]byte{0xff}),
		"hello.PORT=" + strings.Repeat("x", MaxValue+1),
		"SLUICE_=1",
		"[shop 7]",
		"[shop-7",
		"[shop-7]\n[shop-7]",
		"\n",
		many.String(),
		strings.Repeat("x", MaxSetup+1),
	} {
		t.Run(fmt.Sprintf("%.40q", text), func(t *testing.T) {
			_, err := DecodeSetup([]byte(text))
			golden.Verbatim(t, err)
		})
	}
}

func FuzzSetup(f *testing.F) {
	f.Add([]byte(aSetup))
	f.Add([]byte("SLUICE_SCHEMA=1.1\nSLUICE_GROUP=db\n[db-1]\nSLUICE_GROUP_KEY=" + MemberValue(witnessKey) + "\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if s, err := DecodeSetup(data); err == nil {
			again(t, "setup", s.Encode, func(b []byte) ([]byte, error) { s, err := DecodeSetup(b); return s.Encode(), err })
		}
	})
}
