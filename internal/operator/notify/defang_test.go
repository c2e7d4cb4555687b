package notify

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

var defanged = []struct{ name, text, want string }{
	{"plain", "down: a.service: it exited 78 (after 1.5s) at 12:30:01.", ""},
	{"slack", "<!here> <@U024BE7LH> <#C1|x>", "‹!here› ‹(at)U024BE7LH› ‹# C1|x›"},
	{"discord", "@everyone <@&12> </ban:1>", "(at)everyone ‹(at)& 12› ‹/ban: 1›"},
	{"teams", "<at>Ann</at> [pay](//evil)", "‹at›Ann‹/at› (pay)(//evil)"},
	{"mattermost", "@all ~town-square #tag ![x][y]", "(at)all ~ town-square # tag !(x)(y)"},
	{"entities", "&#64;here &lt;!here&gt;", "&# 64;here & lt;!here& gt;"},
	{"urls", "https://example.com/a s3://b mailto:x", "https: //example(.)com/a s3: //b mailto: x"},
	{"hosts", "www.example.org a.services 192.0.2.7:80", "www(.)example(.)org a(.)services 192(.)0(.)2(.)7:80"},
	{"other dots", "example。com пример.рф", "example(.)com пример(.)рф"},
	{"markup in a host", `example\.com example.*com* example.com.service`,
		`example\(.)com example(.)*com* example(.)com.service`},
	{"control characters", "a\n\x1b[2J\u202e\xff", "a ?(2J??"},
}

func TestDefang(t *testing.T) {
	for _, c := range defanged {
		t.Run(c.name, func(t *testing.T) {
			if c.want == "" {
				c.want = c.text
			}
			if got := defang(c.text); got != c.want {
				t.Errorf("got  %q\nwant %q", got, c.want)
			}
		})
	}
}

var (
	live     = regexp.MustCompile(`[<>@\[\]\n]|[&#~][\pL0-9]|:/|\pL:\pL|\.\pL|[0-9]+(\.[0-9]+){3}`)
	harmless = regexp.MustCompile(`\.(service|socket|timer|mount|conf|json)\b`)
)

// Whatever a box puts into its reason, its fleet or its name, the text of no event has a mention or a link.
func FuzzTextOfEvents(f *testing.F) {
	for _, c := range defanged {
		f.Add(c.text)
	}
	for pad := range 12 { // so that the limit cuts everywhere in a word
		f.Add(strings.Repeat("é", pad) + strings.Repeat(" @ a.service", 400))
	}
	f.Fuzz(func(t *testing.T, text string) {
		w := newPaperFleet(t, 0)
		w.end("a.example.com", "api", outcome.Refused, reason.Text(text))
		w.set("b.example.com", "db", status.Down, reason.Of(reason.Down, "%s", text).Text())
		w.set("c.example.com", "db", status.Silent, "")
		for key, r := range w.rows {
			r.Fleet = text
			w.rows[key] = r
		}
		if heard := w.look(); len(heard) < 3 {
			t.Fatalf("heard %q", heard)
		}
		for _, e := range w.last {
			if found := live.FindString(harmless.ReplaceAllString(e.Text, " ")); found != "" {
				t.Errorf("%q in %q", found, e.Text)
			}
			if len(e.Text) > maxText || !utf8.ValidString(e.Text+e.Reason) || len(e.Reason) > maxReason {
				t.Errorf("%+v", e)
			}
		}
	})
}
