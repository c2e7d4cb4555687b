package config

import (
	"flag"
	"testing"
	"time"

	"sluice/test/golden"
)

func parseBox(text string) (Box, error) {
	var b Box
	set := flag.NewFlagSet("box.conf", flag.ContinueOnError)
	b.Flags(set)
	err := parse(set, "box.conf", []byte(text))
	return b, err
}

func TestFilesAsPeopleWriteThem(t *testing.T) {
	want := Box{Store: "s3://b/p?x=1#y", Label: "shop-7", Poll: time.Minute, LogLines: defaultLogs}
	for name, text := range map[string]string{
		"clean":              "SLUICE_STORE=s3://b/p?x=1#y\nSLUICE_LABEL=shop-7\nSLUICE_POLL=1m\n",
		"comments":           "SLUICE_STORE=s3://b/p?x=1#y # a\nSLUICE_LABEL=shop-7\t#it's\n; b=c\nSLUICE_POLL=1 min ; d",
		"quotes and comment": "SLUICE_STORE=\"s3://b/p?x=1#y\" # \"a\"\nSLUICE_LABEL='shop-7'# b\nSLUICE_POLL='1m'\n",
		"only CR":            "# a\rSLUICE_STORE=s3://b/p?x=1#y\rSLUICE_LABEL=shop-7\rSLUICE_POLL=1m\r",
		"Windows":            "\ufeffSLUICE_STORE=s3://b/p?x=1#y\r\nSLUICE_LABEL=shop-7\r\nSLUICE_POLL=1m\r\n",
		"for a shell":        "export SLUICE_STORE=s3://b/p?x=1#y\n  SLUICE_LABEL = shop-7 \nSLUICE_POLL=1m\n",
	} {
		t.Run(name, func(t *testing.T) {
			if got, err := parseBox(text); err != nil || got != want {
				t.Errorf("%+v, %v", got, err)
			}
		})
	}
}

func TestMalformedLines(t *testing.T) {
	for name, line := range map[string]string{
		"no value":         "SLUICE_STORE= # later",
		"an open quote":    `SLUICE_STORE="file:///srv`,
		"behind the quote": `SLUICE_STORE="file:///srv"/a`,
		"curly quotes":     "SLUICE_STORE=“file:///srv”",
		"a backslash":      `SLUICE_STORE="file:///s\rv\q"`,
		"a colon":          "SLUICE_LABEL: shop-7",
		"no unit":          "SLUICE_POLL=5",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := parseBox("# first\r" + line)
			golden.Refusal(t, err, true)
		})
	}
}

func TestReplace(t *testing.T) {
	const before = "#SLUICE_STORE=a\rexport SLUICE_STORE = b # c\rSLUICE_RATE=1"
	for value, want := range map[string]string{
		"":     "#SLUICE_STORE=a\nSLUICE_RATE=1\n",
		"d":    "#SLUICE_STORE=a\nSLUICE_RATE=1\nSLUICE_STORE=d\n",
		"d ;e": "#SLUICE_STORE=a\nSLUICE_RATE=1\nSLUICE_STORE=\"d ;e\"\n",
	} {
		if got := Replace([]byte(before), "SLUICE_STORE", value); string(got) != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// No file upsets the reader, and what Line writes comes back.
func FuzzSettings(f *testing.F) {
	f.Add("SLUICE_STORE='a' # b\rSLUICE_POLL=1d")
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = parseBox(text)
		if got, err := parseBox(Line("store", text)); err != nil || got.Store != text {
			t.Errorf("%q, %v", got.Store, err)
		}
	})
}
