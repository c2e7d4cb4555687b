package proxy

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"sluice/test/golden"
	"sluice/test/tinyproxy"
)

func TestFromEnvironment(t *testing.T) {
	tinyproxy.Setenv(t, "HTTPS_PROXY=capitals:1", "https_proxy=lower:1", "http_proxy=lower:2", "no_proxy=a,\n b\n")
	want := Settings{https: "capitals:1", http: "lower:2", except: "a, b"}
	if got := FromEnvironment(); got != want {
		t.Errorf("%#v, want %#v", got, want)
	}
}

func TestOver(t *testing.T) {
	kept := Settings{https: "kept:1", http: "kept:2", except: "kept"}
	for name, c := range map[string]struct{ given, want Settings }{
		"nothing":         {Settings{}, kept},
		"another proxy":   {Settings{https: "new:1"}, Settings{https: "new:1"}},
		"only exceptions": {Settings{except: "new"}, Settings{https: "kept:1", http: "kept:2", except: "new"}},
		"no proxy":        {Settings{except: "*"}, Settings{except: "*"}},
	} {
		if got, err := c.given.Over(func() (Settings, error) { return kept, nil }); err != nil || got != c.want {
			t.Errorf("%s: %#v, %v, want %#v", name, got, err, c.want)
		}
	}
	damaged := func() (Settings, error) { return Settings{}, errors.New("damaged") }
	if _, err := (Settings{}).Over(damaged); err == nil {
		t.Error("a damaged file is taken for no proxy")
	}
	if _, err := kept.Over(damaged); err != nil {
		t.Errorf("a damaged file can't be replaced: %v", err)
	}
}

func TestStringHasNoPassword(t *testing.T) {
	for value, want := range map[string]string{
		"http://user:secret@proxy:3128/":  "http://proxy:3128",
		"user:secret@proxy:3128":          "http://proxy:3128",
		"https://secret@proxy":            "https://proxy:443",
		"socks5://user:se@cret@[fd00::1]": "socks5://[fd00::1]:1080",
		"http://user:se%2Fcret@proxy":     "http://proxy:80",
		"http://user:12/secret@proxy":     "(no URL)",
		"http://user:12?secret@proxy":     "(no URL)",
		"http://user:12#secret@proxy":     "(no URL)",
		"http://user:se%cret@proxy":       "(no URL)",
		"user:secret":                     "(no URL)",
		"ftp://user:secret@proxy":         "(no URL)",
	} {
		if got := (Settings{https: value}).String(); got != "HTTPS_PROXY="+want {
			t.Errorf("%s is shown as %s, want %s", value, got, want)
		}
	}
}

func TestDecode(t *testing.T) {
	got, err := Decode([]byte("# the office\r\n\nhttps_proxy=http://u:a=b@proxy:1\r\n  NO_PROXY=a,b"))
	if want := (Settings{https: "http://u:a=b@proxy:1", except: "a,b"}); err != nil || got != want {
		t.Errorf("%#v, %v, want %#v", got, err, want)
	}
	for _, line := range []string{"http://u:secret@proxy", "u:secret=@proxy", "HTTPS_PROXI=secret", "HTTPS_PROXY"} {
		_, err := Decode([]byte("\n" + line))
		if golden.Wording(t, err); strings.Contains(fmt.Sprint(err), "secret") {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// What is decoded is stored and read again without a change.
func FuzzDecode(f *testing.F) {
	f.Add("HTTPS_PROXY=http://u:p@proxy:3128\nno_proxy= a,\tb \n# c\n")
	f.Add("http_proxy=[::1\xff\r")
	f.Fuzz(func(t *testing.T, text string) {
		settings, err := Decode([]byte(text))
		if err != nil {
			return
		}
		if again, err := Decode(settings.Encode()); err != nil || again != settings {
			t.Errorf("%s becomes %s, %v", settings, again, err)
		}
	})
}

func TestFileAsPeopleWriteIt(t *testing.T) {
	want := Settings{https: "http://user:secret@proxy:3128", except: "a,b"}
	for _, text := range []string{
		"HTTPS_PROXY=http://user:secret@proxy:3128\nNO_PROXY=a,b",
		"\ufeffHTTPS_PROXY = http://user:secret@proxy:3128\r\nNO_PROXY = a,b\r\n",
		"# the way out\rHTTPS_PROXY=http://user:secret@proxy:3128 # checked\rNO_PROXY=a,b",
		"export https_proxy=\"http://user:secret@proxy:3128\"\nexport no_proxy='a,b'\n",
	} {
		if got, err := Decode([]byte(text)); err != nil || got != want {
			t.Errorf("%q: %#v, %v", text, got, err)
		}
	}
}
