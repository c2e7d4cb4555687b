package reason

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"testing"
)

// What the released programs have stored is read as they meant it, and written back byte for byte.
func TestStoredForm(t *testing.T) {
	for text, want := range map[Text]List{
		"":                     nil,
		"spread":               {{Spread, ""}},
		"gate: not within 20s": {{Gate, "not within 20s"}},
		"off: a.timer is masked; unproved: probe tcp :80 failed": {{Off, "a.timer is masked"},
			{Unproved, "probe tcp :80 failed"}},
		"clock: 3h ahead; unseen":            {{Clock, "3h ahead"}, {Unseen, ""}},
		"unseen; config: line 3":             {{Unseen, ""}, {Configuration, "line 3"}},
		"down: a: exit 1; b: exit 2":         {{Down, "a: exit 1; b: exit 2"}},
		"values: it keeps them: gate: x":     {{Values, "it keeps them: gate: x"}},
		"of-tomorrow: a newer box; arm: x":   {{"", "of-tomorrow: a newer box"}, {Arm, "x"}},
		"gateway: is no code; nor is held x": {{"", "gateway: is no code; nor is held x"}},
	} {
		if got := text.List(); !slices.Equal(got, want) {
			t.Errorf("%q is read as %q", text, got)
		}
		if got := want.Text(); got != text {
			t.Errorf("%q is written as %q", text, got)
		}
	}
}

// What a service has logged stays part of the reason that quotes it.
func FuzzDetailIsNoReason(f *testing.F) {
	for _, detail := range []string{"x; config: no such file", "x\nheld", "; clock: y; down; ", "a;; data: b", "held;",
		": "} {
		f.Add(detail)
	}
	f.Fuzz(func(t *testing.T, detail string) {
		text := List{{Gate, "log: " + detail}}.Text().Amend("%s", detail).With(Reason{Off, "x"})
		got := text.List()
		if len(got) != 2 || got[0].Code != Gate || got[1] != (Reason{Off, "x"}) {
			t.Errorf("%q is read as %q", text, got)
		}
	})
}

// A captured box writes what it likes.
func FuzzList(f *testing.F) {
	for _, text := range []string{"gate: x; held", "held; held; held:", "; ", "gate: ", "x; io: ; io"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, stored string) {
		text := Text(stored)
		list := text.List()
		if len(list) > 0 && (list[0] != text.First() || list[0].Code != text.Code()) {
			t.Errorf("%q begins with %q, with %q, and with code %q", text, list[0], text.First(), text.Code())
		}
		for i, r := range list {
			if !r.Code.Known() && (i > 0 || r.Code != "") {
				t.Errorf("%q has the reason %q", text, r)
			}
		}
	})
}

func TestAmendSaysItOnce(t *testing.T) {
	text := Text("gate: x").Amend("going back: %s", "y")
	if again := text.Amend("going back: y"); text != "gate: x; going back: y" || again != text {
		t.Errorf("%q, then %q", text, again)
	}
}

func TestEveryCodeHasOneEntry(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "codes.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	codes := 0
	for node := range ast.Preorder(file) {
		if literal, is := node.(*ast.BasicLit); is {
			codes++
			code, _ := strconv.Unquote(literal.Value)
			if e := Code(code).Entry(); !Code(code).Known() || e.Means == "" || e.Do == "" {
				t.Errorf("%s has the entry %+v", code, e)
			}
		}
	}
	if codes != len(table) {
		t.Errorf("%d codes, %d entries", codes, len(table))
	}
	for _, e := range table {
		if e.Severity == Fault && e.Actor == Nobody {
			t.Errorf("%s needs a person, and does not say which", e.Code)
		}
	}
}
