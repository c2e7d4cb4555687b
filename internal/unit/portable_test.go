package unit

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"sluice/test/golden"
)

func TestPortable(t *testing.T) {
	const same = "the same bytes"
	words := strings.Repeat(" word", 406)
	for name, c := range map[string]struct{ text, want string }{
		"clean":                  {"# a\n[Service]\nExecStart=/bin/a \\\n\t-b\nEnvironment=\\\n A=b\n", same},
		"CRLF alone":             {"[Service]\r\nType=exec\r\n", same},
		"a mark alone":           {"\ufeff[Service]\nType=exec\n", same},
		"a mark and a comment":   {"\ufeff# \xe4\n[Service]\nType=exec\n", "# \xe4\n[Service]\nType=exec\n"},
		"a mark and a backslash": {"\ufeff# a \\\n[Service]\nType=exec\n", "# a\n[Service]\nType=exec\n"},
		"CRLF in a long line":    {"[Service]\r\nExecStart=/bin/a \\\r\n -b\r\n", "[Service]\nExecStart=/bin/a \\\n -b\n"},
		"only CR":                {"# a\r[Service]\rType=exec\r", "# a\n[Service]\nType=exec\n"},
		"a comment within":       {"[Service]\nExecStop=/bin/a \\\n# b\n-c\n", "[Service]\n# b\nExecStop=/bin/a  -c\n"},
		"a comment's backslash":  {"[Service]\n#User=a \\\nUser=b\n", "[Service]\n#User=a\nUser=b\n"},
		"an escaped backslash":   {"[Unit]\nDescription=a\\\\\nAfter=b\n", "[Unit]\nDescription=a\\\\ \nAfter=b\n"},
		"a continued list":       {"[Service]\nStateDirectory=a\\\nb\n", "[Service]\nStateDirectory=a b\n"},
		"a continued program":    {"[Service]\nExecStart=/bin/a\\\n-b\n", "[Service]\nExecStart=/bin/a -b\n"},
		"a tab":                  {"[Service]\nExecStart=/bin/a\t-b\n", "[Service]\nExecStart=/bin/a -b\n"},
		"text of others":         {"[X-Notes]\nfree text\n[Unit]\n", "[X-Notes]\n[Unit]\n"},
		"a long line": {"[Service]\nExecStop=/a" + words + " #b-longer-word" + words[:50] + "\n",
			"[Service]\nExecStop=/a" + words[:len(words)-5] + "\\\nword #b-longer-word" + words[:50] + "\n"},
		"a long word":             {"[Service]\nEnvironment=A=" + strings.Repeat("a", 3000), ""},
		"a space behind":          {"[Service]\rExecStart=/bin/a \\ \r-b\r", ""},
		"no section":              {"Description=a\n[Unit]\n", ""},
		"a comment behind a type": {"[Service]\nType=oneshot # once\n", ""},
		"a capital":               {"[Service]\nType=Oneshot\n", ""},
		"two files joined":        {"\ufeff[Unit]\n\ufeff[Service]\n", ""},
		"one behind a section":    {"[Service] # a\n", ""},
		"Latin-1":                 {"# \xe4\n[Unit]\nDescription=\xe4\n", ""},
		"UTF-16":                  {"\xff\xfe[\x00", ""},
		"a no-break space":        {"[Service]\n\u00a0User=a\n", ""},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Portable("units/a.service", []byte(c.text))
			golden.Refusal(t, err, c.want == "")
			if want := strings.Replace(c.want, same, c.text, 1); string(got) != want {
				t.Errorf("%q, want %q", got, want)
			}
		})
	}
}

func TestPortableFragment(t *testing.T) {
	for text, want := range map[string]string{"u a\n": "u a\n", "u a\r\n": "u a\r\n", "\ufeffu a\r\n": "u a\n",
		"# b\ru a\r": "# b\nu a\n"} {
		got, err := Portable("sysusers.d/a.conf", []byte(text))
		if err != nil || string(got) != want || !slices.Equal(Users([]byte(text)), []string{"a"}) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func TestCommentsInFragments(t *testing.T) {
	for name, c := range map[string]struct {
		path, line string
		refused    bool
	}{
		"as a home":       {"sysusers.d/a.conf", `u a - "A" # why`, true},
		"in quotes":       {"sysusers.d/a.conf", `u a - "A # 1"`, false},
		"as an owner":     {"tmpfiles.d/a.conf", "d /srv/a 0755 # why", true},
		"as the argument": {"tmpfiles.d/a.conf", "f /srv/a 0644 - - - # content", false},
	} {
		t.Run(name, func(t *testing.T) {
			golden.Refusal(t, checkFragment(c.path, func(string) ([]byte, error) { return []byte(c.line), nil }), c.refused)
		})
	}
}

// checkPortable fails unless a file is refused, or packed in a form that means the same and stays as it is.
func checkPortable(t rapid.TB, data []byte) {
	portable, err := portableUnit(data)
	if err != nil {
		return
	}
	before, _ := Parse(withoutMark(data))
	after, err := Parse(portable)
	if err != nil || !slices.EqualFunc(before, after, func(a, b Option) bool {
		tabbed := a.Name == "ExecStart" && programAndTab.ReplaceAllString(a.Value, "$1 ") == b.Value
		return a.Section == b.Section && a.Name == b.Name && (a.Value == b.Value || tabbed)
	}) {
		t.Fatalf("%q is packed as %q: %v", data, portable, err)
	}
	if again, err := portableUnit(portable); err != nil || !bytes.Equal(again, portable) {
		t.Fatalf("%q is packed again as %q: %v", portable, again, err)
	}
}

func TestPortableKeepsTheMeaning(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { checkPortable(t, []byte(unitTexts.Draw(t, "unit"))) })
}

func FuzzUnit(f *testing.F) {
	for seed := range 8 {
		f.Add([]byte(unitTexts.Example(seed)))
	}
	f.Add([]byte("[Service]\r\nExecStart=/bin/a\t\\\r\n# b\r\n c\r\n[Install]\nAlso=a \\\n b"))
	f.Fuzz(func(t *testing.T, data []byte) { checkPortable(t, data) })
}
