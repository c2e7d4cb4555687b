package merge

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"
)

func TestLines(t *testing.T) {
	for name, row := range map[string]struct {
		base, ours, theirs, want string // with blanks for line ends
		conflicts                []int
	}{
		"apart":                {"a b c d ", "A b c d ", "a b c D ", "A b c D ", nil},
		"neighbours":           {"a b c ", "a B c ", "a b C ", "a B C ", nil},
		"the same change":      {"a b c ", "a B c ", "a B c d ", "a B c d ", nil},
		"one line":             {"x=1 b c ", "x=2 b c ", "x=3 b C ", "x=2 b C ", []int{1}},
		"removed and changed":  {"a x=1 c ", "a c ", "a x=2 c ", "a c ", []int{2}},
		"changed and removed":  {"a x=1 c ", "a x=2 c ", "a c ", "a x=2 c ", []int{2}},
		"added at one place":   {"a c ", "a y=1 c ", "a x=1 c ", "a x=1 y=1 c ", nil},
		"a section is added":   {"[a] ", "[a] y=1 ", "[a] [b] x=1 ", "[a] y=1 [b] x=1 ", nil},
		"one setting is added": {"a c ", "a x=1 c ", "a x=2 c ", "a x=1 c ", []int{2}},
		"without a last end":   {"a b", "a b c", "A b", "A b c ", nil},
		"line ends of Windows": {"a b ", "a\r b\r c\r ", "A b ", "A\r b\r c\r ", nil},
	} {
		t.Run(name, func(t *testing.T) {
			lines := strings.NewReplacer(" ", "\n").Replace
			got, conflicts := Lines(lines(row.base), lines(row.ours), lines(row.theirs))
			if got != lines(row.want) || !slices.Equal(conflicts, row.conflicts) {
				t.Errorf("%q, conflicts at %v", got, conflicts)
			}
		})
	}
}

// No line of the user's is lost, none that the user has removed comes back, and a change of theirs is taken or named.
func TestLinesLoseNoEdit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var base, ours, theirs []string
		for i := range rapid.IntRange(0, 12).Draw(t, "lines") {
			line := fmt.Sprintf("key%d=old\n", i)
			base = append(base, line)
			edit := func(who string) []string {
				changed, added := fmt.Sprintf("key%d=%s\n", i, who), fmt.Sprintf("%s%d=new\n", who, i)
				return rapid.SampledFrom([][]string{{line}, {line}, {line}, nil, {changed}, {line, added}}).Draw(t, who)
			}
			ours = append(ours, edit("ours")...)
			theirs = append(theirs, edit("theirs")...)
		}
		merged, conflicts := Lines(strings.Join(base, ""), strings.Join(ours, ""), strings.Join(theirs, ""))
		check := func(side []string) {
			for _, line := range slices.Concat(base, side) {
				is := slices.Contains(side, line)
				if is != slices.Contains(base, line) && is != strings.Contains(merged, line) {
					t.Fatalf("%q in:\n%s", line, merged)
				}
			}
		}
		if check(ours); len(conflicts) == 0 {
			check(theirs)
		}
	})
}

var rules = Rules{IsSet: func(path string) bool { return strings.HasPrefix(path, "set") }, Key: "id",
	Theirs: []string{"forced"}}

func TestJSON(t *testing.T) {
	for name, row := range map[string]struct{ base, ours, theirs, want, conflicts string }{
		"spacing and order stay": {`{"a":1,"b":1}`, "{\n\t\"mine\" : [ 1,2 ],\n\t\"b\": 1,\n\t\"a\": 1\n}\n",
			`{"a": 2, "c": 3}`, "{\n\t\"mine\" : [ 1,2 ],\n\t\"a\": 2,\n\t\"c\": 3\n}\n", ""},
		"both change a member": {`{"o": {"a": 1, "b": 1}}`, `{"o": {"a": 2, "b": 1}}`, `{"o": {"a": 3, "b": 3}}`,
			`{"o": {"a": 2, "b": 3}}`, "o.a"},
		"removed stays removed": {`{"o": {"a": 1}, "b": 1}`, `{}`, `{"o": {"a": 1, "c": 1}, "b": 1}`, `{}`, "o"},
		"a set": {`{"set": ["a", "b", "c"]}`, `{"set": ["b", "c", "mine"]}`, `{"set": ["a", "c", "new"]}`,
			`{"set": ["c", "mine", "new"]}`, ""},
		"a set that is gone":   {`{"set": ["a"]}`, `{}`, `{"set": ["a", "b"]}`, `{"set": ["b"]}`, ""},
		"a set that both make": {`{}`, `{"set": ["a"]}`, `{"set": ["b"]}`, `{"set": ["a", "b"]}`, ""},
		"objects in a set": {`{"set": [{"id": "a"}]}`, `{"set": [{"id": "a", "x": 1}]}`,
			`{"set": [{"id": "a", "y": 1}, {"id": "b"}]}`, `{"set": [{"id": "a", "x": 1, "y": 1}, {"id": "b"}]}`, ""},
		"a list is one value": {`{"l": ["a"]}`, `{"l": ["a", "b"]}`, `{"l": ["c"]}`, `{"l": ["a", "b"]}`, "l"},
		"forced":              {`{"forced": 1}`, `{"forced": 2}`, `{"forced": 1}`, `{"forced": 1}`, ""},
		"forced away":         {`{"a": 1}`, `{"forced": 2, "a": 1}`, `{"a": 1}`, `{"a": 1}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, conflicts, err := rules.JSON(row.base, row.ours, row.theirs)
			if err != nil || got != row.want || strings.Join(conflicts, " ") != row.conflicts {
				t.Errorf("%s, conflicts at %v, %v", got, conflicts, err)
			}
		})
	}
}

func FuzzJSON(f *testing.F) {
	f.Add(`{"set": [1, {"id": 2}], "a": {}}`, ` { "set" : [ {"id":2,"b":[]} , 1,1 ] } `, `{"set":[],"a":{"\u0062":null}}`)
	f.Fuzz(func(t *testing.T, base, ours, theirs string) {
		merged, _, err := rules.JSON(base, ours, theirs)
		if err == nil && !jsontext.Value(merged).IsValid() {
			t.Errorf("no JSON: %s", merged)
		}
		if same, _, err := (Rules{IsSet: rules.IsSet}).JSON(base, ours, base); err == nil && same != ours {
			t.Errorf("without a change of theirs: %q", same)
		}
		Lines(base, ours, theirs)
	})
}
