package secret

import "testing"

func TestRedact(t *testing.T) {
	for name, c := range map[string]struct {
		secrets    []string
		text, want string
	}{
		"none is known":     {nil, "tangerine", "tangerine"},
		"each occurrence":   {[]string{"tangerine"}, "tangerine, u:tangerine@h", "[secret], u:[secret]@h"},
		"with its line end": {[]string{" tangerine\r\n"}, "<tangerine>", "<[secret]>"},
		"several lines":     {[]string{"{\n  plum\n  quince\n}"}, "{\nb: quince\nplum.", "{\nb: [secret]\n[secret]."},
		"one in another":    {[]string{"plum", "plum-2024"}, "is plum-2024.", "is [secret]."},
		"two that overlap":  {[]string{"abcdef", "defghi"}, "(abcdefghi)", "([secret])"},
		"over itself":       {[]string{"abab"}, "(ababab)", "([secret])"},
		"cut at the end":    {[]string{"tangerine"}, "tange, tange", "tange, [secret]"},
		"too short":         {[]string{"", "on"}, "connection", "connection"},
		"not UTF-8":         {[]string{"\xff\x00\xfe\x01"}, "é\xff\x00\xfe\x01é", "é[secret]é"},
	} {
		var r Redactor
		for _, secret := range c.secrets {
			r.Add([]byte(secret))
		}
		if got := r.Redact(c.text); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
