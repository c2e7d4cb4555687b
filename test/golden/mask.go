package golden

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// temporaryFolder matches what t.TempDir and os.MkdirTemp make, wherever test/isolate or the user has them made.
var temporaryFolder = regexp.MustCompile(`(` + regexp.QuoteMeta(filepath.Clean(os.TempDir())) +
	`|/var/tmp|/tmp|/dev/shm)/[^/\s"']*\d{4}(/\d{3}\b)?`)

// variable is what differs between runs. The order counts: an id has a date in it.
var variable = []struct {
	form *regexp.Regexp
	mask string
}{
	{regexp.MustCompile(`\b(127\.0\.0\.1|localhost):\d{5}\b`), "$1:PORT"},
	{regexp.MustCompile(`0\.0\.0-dev|\d+\.\d+\.\d{14}\.g[0-9a-f]{7}(\.dirty[0-9a-f]{7})?`), "VERSION"},
	{regexp.MustCompile(`\b\d{4}-\d\d-\d\d\.\d{4,6}\.[0-9a-z]+\b`), "ID"},
	{regexp.MustCompile(`\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d|( [+-]\d{4})? UTC)?`), "TIME"},
	{regexp.MustCompile(`\b\d{4}-\d\d-\d\d\b`), "DATE"},
	{regexp.MustCompile(`\b\d\d:\d\d:\d\d\b( UTC)?`), "TIME"},
	{regexp.MustCompile(`\bage1[0-9a-z]{58}\b|\bRW[0-9A-Za-z+/]{54}`), "KEY"},
	{regexp.MustCompile(`\b([A-Z2-7]{26}|[a-z2-7]{26})\b`), "ID"}, // of rand.Text
	{regexp.MustCompile(`\b([0-9a-f]{12,}|[0-9A-F]{15,16}|[0-9a-f]{8}( [0-9a-f]{8}){3})\b`), "HEX"},
	{regexp.MustCompile(`\b(\d+(\.\d+)?(ns|µs|ms|s|m|h|d))+\b`), "DURATION"},
}

// maskAlways masks what no test can fix.
func maskAlways(text string) string {
	text = strings.ReplaceAll(text, "json: unable to ", "json: cannot ") // the JSON library picks one at random
	return temporaryFolder.ReplaceAllLiteralString(text, "$TMP")
}

func maskVariable(text string) string {
	for _, kind := range variable {
		text = kind.form.ReplaceAllString(text, kind.mask)
	}
	return text
}

// replace takes pairs of old and new. An empty old one would match everywhere, so it is left out.
func replace(text string, pairs []string) string {
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i] != "" {
			text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
		}
	}
	return text
}
