package console

import (
	"errors"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/token"
)

// visitor returns whom the console takes a browser for; nobody, if it refuses it.
func (d *desk) visitor(fleet, cookie string) visitor {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("Cookie", cookie)
	r.SetPathValue("fleet", fleet)
	who, _ := d.console.session(r)
	return who
}

// reopenSessions leaves a console with the sessions that another one finds at its start.
func (d *desk) reopenSessions() {
	d.t.Helper()
	next := &Console{Fleets: d.console.Fleets, Folder: filepath.Dir(d.console.Folder), Log: d.console.Log}
	_, err := next.Run(d.t.Context())
	d.must(err)
	d.console.sessions = next.sessions
}

// sessionFiles returns the names and the contents of all.
func (d *desk) sessionFiles() string {
	d.t.Helper()
	files, err := filepath.Glob(filepath.Join(d.console.sessions.folder, "*"))
	d.must(err)
	var all strings.Builder
	for _, file := range files {
		data, err := os.ReadFile(file)
		d.must(err)
		if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
			d.t.Errorf("%v, %v", info, err)
		}
		all.WriteString(file + string(data))
	}
	return all.String()
}

func TestASignInSurvivesARestart(t *testing.T) {
	d := newDesk(t, "")
	given := d.token(d.people, "ann", contract.RoleOwner, time.Now().AddDate(1, 0, 0))
	replaced, left, old, damaged := d.signs(given, ""), d.signs(given, ""), d.signs(given, ""), d.signs(given, "")
	kept := d.signs(given, replaced)
	d.ask("POST", "/bye", "", "Cookie", left, "Origin", d.server.URL)
	ann := d.visitor("shops", old)
	d.console.sessions.replaceGrant(ann.browser, "shops", grant{Hash: ann.hash, Until: contract.At(time.Now())})
	if who := d.visitor("shops", old); who.Role != "" {
		t.Error("a session counts after its end")
	}
	file := filepath.Join(d.console.sessions.folder, string(d.visitor("shops", damaged).browser))
	d.must(os.WriteFile(file, []byte("{"), 0o600))

	d.reopenSessions()
	for cookie, want := range map[string]contract.Label{kept: "ann", replaced: "", left: "", old: "", damaged: ""} {
		if who := d.visitor("shops", cookie); who.Label != want || who.byProvider() {
			t.Errorf("%+v, and not %q", who, want)
		}
	}
	files := d.sessionFiles()
	if strings.Count(files, sessionFolder) != 1 || strings.Contains(files, given) ||
		strings.Contains(files, strings.TrimPrefix(kept, sessionCookie+"=")) {
		t.Errorf("on the disk: %s", files)
	}
}

func TestSessionsInAFolderForOthers(t *testing.T) {
	folder := t.TempDir()
	if err := os.Chmod(folder, 0o777); err != nil {
		t.Fatal(err)
	}
	if _, err := openSessions(folder, nil); err == nil {
		t.Error("it is taken")
	}
}

func TestASignInNeedsNoDisk(t *testing.T) {
	d := newDesk(t, "")
	d.must(os.Remove(d.console.sessions.folder))
	cookie := d.signs(d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour)), "")
	if d.visitor("shops", cookie).Label != "ann" {
		t.Error("ann is not signed in")
	}
}

func TestNobodyPushesOutTheSessionsOfOthers(t *testing.T) {
	d := newDesk(t, "")
	later := time.Now().Add(time.Hour)
	ann := d.signs(d.token(d.people, "ann", contract.RoleOwner, later), "")
	given := d.token(d.people, "eve", contract.RoleViewer, later)
	var eve []string
	for range maxOwnSessions + 1 {
		eve = append(eve, d.signs(given, ""))
	}
	for cookie, want := range map[string]contract.Label{ann: "ann", eve[0]: "", eve[1]: "eve"} {
		if who := d.visitor("shops", cookie); who.Label != want {
			t.Errorf("%q, and not %q", who.Label, want)
		}
	}
}

// nextPages says where a browser is led that wants to see a page.
var nextPages = map[string]string{
	chatLink:                                 chatLink,
	"/shops":                                 "/shops",
	"/shops/why?of=a//b":                     "/shops/why?of=a//b",
	"":                                       "/shops/",
	"/":                                      "/shops/",
	"/other/history":                         "/shops/", // which would ask for a token again
	"shops/history":                          "/shops/",
	"https://example.com/shops/":             "/shops/",
	"//example.com/shops/":                   "/shops/",
	`/\example.com`:                          "/shops/",
	"/\t/example.com":                        "/shops/",
	`/shops/../\example.com`:                 "/shops/",
	"/shops/..//example.com":                 "/shops/",
	"/shops/\r\nSet-Cookie: a=b":             "/shops/",
	"/shops/" + strings.Repeat("x", maxNext): "/shops/",
}

func TestALinkLeadsToItsPage(t *testing.T) {
	d := newDesk(t, "")
	given := d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour))
	for name, c := range map[string]struct{ method, path, body, next string }{
		"a link":             {"GET", chatLink, "", chatLink},
		"a wrong token":      {"POST", "/", "token=x&next=" + url.QueryEscape(chatLink), chatLink},
		"a form of the past": {"POST", "/shops/run", "line=status", "/shops/"},
		"another site":       {"POST", "/", "token=x&next=//example.com", ""},
	} {
		t.Run(name, func(t *testing.T) {
			_, page := d.ask(c.method, c.path, c.body, "Origin", d.server.URL)
			if !strings.Contains(page, `name="next" value="`+html.EscapeString(c.next)+`"`) ||
				strings.Contains(page, beginPath) {
				t.Error(page)
			}
		})
	}
	for next, want := range nextPages {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, d.server.URL,
			strings.NewReader(url.Values{"token": {given}, "next": {next}}.Encode()))
		d.must(err)
		r.Header = http.Header{"Origin": {d.server.URL}, "Content-Type": {"application/x-www-form-urlencoded"}}
		answer, err := d.server.Client().Transport.RoundTrip(r)
		d.must(err)
		d.must(answer.Body.Close())
		if got := answer.Header.Get("Location"); got != want {
			t.Errorf("%q leads to %q", next, got)
		}
		// A browser sends no strict cookie with a link on another site.
		if cookie := answer.Cookies()[0]; cookie.SameSite != http.SameSiteLaxMode || !cookie.Secure || !cookie.HttpOnly {
			t.Errorf("the cookie is %s", cookie)
		}
	}
}

func FuzzNextStaysHere(f *testing.F) {
	for next := range nextPages {
		f.Add(next)
	}
	f.Fuzz(func(t *testing.T, next string) {
		fleet := fleetOf(next)
		if fleet == "" {
			return
		}
		w := httptest.NewRecorder()
		http.Redirect(w, httptest.NewRequest(http.MethodPost, "/", nil), next, http.StatusSeeOther)
		if to := w.Header().Get("Location"); !strings.HasPrefix(to, "/"+fleet) || strings.ContainsAny(to, "\\\t\r\n") {
			t.Errorf("%q leads to %q", next, to)
		}
	})
}

// The browser in which somebody renews their token goes on with the new one. No other does.
func TestABrowserFollowsItsRenewal(t *testing.T) {
	for name, c := range map[string]struct {
		verb             string
		replace, follows bool
	}{
		"its own":                  {verb: "token", follows: true},
		"that of another browser":  {verb: "status"},
		"a replacement by another": {verb: "token", replace: true},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDesk(t, "read line")
			given := d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour))
			here, elsewhere := d.signs(given, ""), d.signs(given, "")
			ann := d.visitor("shops", here)
			_, err := d.console.run(t.Context(), ann, consoleapi.Order{Args: []string{c.verb}})
			d.must(err)
			j, write := d.console.open()[0], token.Renew
			if c.replace {
				write = token.MakeFor
			}
			until := contract.At(time.Now().AddDate(0, 0, 90))
			_, err = write(t.Context(), d.people, contract.Token{Label: "ann", Role: contract.RoleOwner,
				At: contract.At(time.Now()), Until: until})
			d.must(errors.Join(err, j.in.Close()))
			<-j.left
			d.reopenSessions()
			if who := d.visitor("shops", here); who.Until.Equal(until.Time) != c.follows || (who.Role == "") != c.replace {
				t.Errorf("here: %+v", who.Token)
			}
			if who := d.visitor("shops", elsewhere); who.Until.Equal(until.Time) || d.console.takenBack(ann) != c.replace {
				t.Errorf("elsewhere: %+v", who.Token)
			}
		})
	}
}
