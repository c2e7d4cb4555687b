package plaintext

import (
	"bytes"
	"testing"
)

func TestClean(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"clean":            {"a\n\nä", "a\n\nä"},
		"Windows":          {"\ufeffa\r\n\r\nb\r\n", "a\n\nb\n"},
		"classic Mac OS":   {"a\r\rb", "a\n\nb"},
		"PowerShell":       {"\xff\xfea\x00\r\x00\n\x00\xe4\x00", "a\nä"},
		"big-endian":       {"\xfe\xff\x00a\xd8\x3d\xde\x00", "a😀"},
		"cut UTF-16":       {"\xff\xfea\x00b", "a\ufffd"},
		"a mark within it": {"a\ufeff", "a\ufeff"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Clean([]byte(c.text)); string(got) != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

func FuzzClean(f *testing.F) {
	f.Add([]byte("\xff\xfea\x00\r\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if got := Clean(data); bytes.Contains(got, []byte("\r")) {
			t.Errorf("%q", got)
		}
	})
}
