package console

import (
	"errors"
	"fmt"
	"html"
	"io"
	"log/slog"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/server/serve"
	"sluice/internal/server/signon"
	"sluice/internal/token"
)

// A team is a desk with single sign-on. Only the deployment shops has rules.
type team struct {
	*desk
	provider *provider
	settings atomic.Pointer[map[string]string]
	log      string // its file
}

var usualRules = map[string]string{"owners": "Ann@example.com, eve@example.com", "builders": "group:ci",
	"viewers": "group:all staff"}

func newTeam(t *testing.T) *team {
	m := &team{desk: newDesk(t, `[ "$1" != wait ] || { trap 'exit 3' TERM; while :; do sleep .05; done; }`)}
	account := func(address string, verified any, groups ...string) object {
		return object{"email": address, "email_verified": verified, "groups": groups}
	}
	m.provider = newProvider(t, m.server.URL+callbackPath, map[string]object{
		"ann":    account("ann@Example.com", true),
		"bob":    account("bob@example.com", true, "sales", "all staff"),
		"cai":    account("cai@example.com", "true", "all staff", "ci"),
		"dan":    account("dan@example.com", true, "sales", "ann@example.com"),
		"eve":    account("eve@example.com", false),
		"fay":    {"email": "fay@example.com", "groups": []string{"ci"}},
		"nobody": account("nobody@example.com", true),
	})
	m.log = filepath.Join(t.TempDir(), "log")
	log, err := os.Create(m.log)
	m.must(err)
	t.Cleanup(func() { _ = log.Close() })
	m.console.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	m.console.Rules = func(fleet string) (signon.Rules, error) {
		if fleet != "shops" {
			return nil, nil
		}
		return signon.ParseRules(*m.settings.Load())
	}
	return m
}

// run runs a subtest, for which the console has the usual rules and has not asked the provider yet.
func (m *team) run(name string, test func(t *testing.T)) {
	whole := m.t
	whole.Run(name, func(t *testing.T) {
		m.t = t
		defer func() { m.t = whole }()
		m.settings.Store(&usualRules)
		m.console.Provider = m.provider.client()
		test(t)
	})
}

// A trip is a browser on its way to the provider and back.
type trip struct {
	*team
	client *http.Client
	alter  map[string]url.Values // parameters that it changes, by path
	back   string                // the address to which the provider has sent it
	status int
	at     string // the page on which it has ended
	page   string
}

func (m *team) trip() *trip {
	jar, err := cookiejar.New(nil)
	m.must(err)
	b := &trip{team: m}
	b.client = &http.Client{Transport: m.server.Client().Transport, Jar: jar,
		CheckRedirect: func(r *http.Request, _ []*http.Request) error {
			query := r.URL.Query()
			for name, values := range b.alter[r.URL.Path] {
				query[name] = values
				r.URL.RawQuery = query.Encode()
			}
			if r.URL.Path == callbackPath {
				b.back = r.URL.String()
			}
			return nil
		}}
	return b
}

func (b *trip) arrive(answer *http.Response, err error) {
	b.t.Helper()
	b.must(err)
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	b.must(err)
	b.status = answer.StatusCode
	b.at = answer.Request.URL.String()
	b.page = html.UnescapeString(string(page))
}

const chatLink = "/shops/history?of=hello&channel=canary"

var providerLink = regexp.MustCompile(`href="(` + beginPath + `[^"]*)"`)

// signIn follows a link from a chat, chooses single sign-on, and fills in the provider's two forms.
func (b *trip) signIn(account string) *trip {
	b.t.Helper()
	b.arrive(b.client.Get(b.server.URL + chatLink))
	link := providerLink.FindStringSubmatch(b.page)
	if link == nil {
		b.t.Fatalf("no link to the provider: %s", b.page)
	}
	b.arrive(b.client.Get(b.server.URL + link[1]))
	for _, prompt := range []string{"login", "consent"} {
		if strings.HasPrefix(b.at, b.provider.server.URL+"/") {
			b.arrive(b.client.PostForm(b.at, url.Values{"prompt": {prompt}, "login": {account}, "password": {"any"}}))
		}
	}
	return b
}

// who returns whom the console takes the browser for.
func (b *trip) who(fleet string) visitor {
	at, err := url.Parse(b.server.URL)
	b.must(err)
	var cookies []string
	for _, cookie := range b.client.Jar.Cookies(at) {
		cookies = append(cookies, cookie.String())
	}
	return b.visitor(fleet, strings.Join(cookies, "; "))
}

func (b *trip) expectRefused(status int, why error) {
	b.t.Helper()
	if b.status != status || why != nil && !strings.Contains(b.page, why.Error()) {
		b.t.Errorf("%d at %s: %s", b.status, b.at, b.page)
	}
	if who := b.who("shops"); who.Role != "" {
		b.t.Errorf("signed in as %+v", who.Token)
	}
}

func TestSingleSignOn(t *testing.T) {
	m := newTeam(t)
	m.testRefusals()
	m.testRoles()
	m.testRevocation()
	m.testOutage()
	m.run("no secret is logged or kept", func(t *testing.T) {
		back, err := url.Parse(m.trip().signIn("bob").back)
		m.must(err)
		log, err := os.ReadFile(m.log)
		m.must(err)
		for _, secret := range []string{clientSecret, back.Query().Get("code"), back.Query().Get("state")} {
			if strings.Contains(string(log)+m.sessionFiles(), secret) {
				t.Errorf("%q is in the log or a session", secret)
			}
		}
		if kept := m.sessionFiles(); strings.Contains(kept, "example.com") || strings.Contains(kept, "sales") {
			t.Errorf("sessions have more than hashes: %s", kept)
		}
	})
}

func (m *team) testRefusals() {
	const toProvider, discovery = "/auth", "/.well-known/openid-configuration"
	for name, c := range map[string]struct {
		account string
		fault   fault
		alter   map[string]url.Values
		why     error
	}{
		"wrong audience":     {fault: fault{claims: object{"aud": "another"}}, why: signon.ErrInvalid},
		"wrong issuer":       {fault: fault{claims: object{"iss": "https://id.example.com"}}, why: signon.ErrInvalid},
		"an expired token":   {fault: fault{claims: object{"exp": time.Now().Unix() - 1}}, why: signon.ErrInvalid},
		"another's key":      {fault: fault{claims: object{}, key: newKey(m.t)}, why: signon.ErrInvalid},
		"no nonce":           {fault: fault{claims: object{"nonce": nil}}, why: signon.ErrInvalid},
		"no ID token":        {fault: fault{path: "/token", answer: object{"id_token": nil}}, why: signon.ErrInvalid},
		"another's userinfo": {fault: fault{path: "/me", answer: object{"sub": "bob"}}, why: signon.ErrInvalid},
		"no address":         {fault: fault{path: "/me", answer: object{"email": "ann"}}, why: signon.ErrInvalid},
		"too many groups": {fault: fault{path: "/me", answer: object{"groups": make([]string, 1001)}},
			why: signon.ErrInvalid},
		"an endless answer": {fault: fault{path: "/me", answer: object{"name": strings.Repeat("x", 1<<20)}},
			why: signon.ErrInvalid},
		"issued to another client": {fault: fault{claims: object{"aud": []string{"sluice", "another"}, "azp": "another"}},
			why: signon.ErrInvalid},
		"wrong issuer in the configuration": {why: signon.ErrUnavailable,
			fault: fault{path: discovery, answer: object{"issuer": "https://id.example.com"}}},
		"an endpoint without TLS": {why: signon.ErrUnavailable,
			fault: fault{path: discovery, answer: object{"authorization_endpoint": "http://" + m.server.URL[8:]}}},

		"wrong nonce": {alter: map[string]url.Values{toProvider: {"nonce": {"another"}}}, why: signon.ErrInvalid},
		"wrong state": {alter: map[string]url.Values{toProvider: {"state": {"another"}}}, why: signon.ErrState},
		"no state":    {alter: map[string]url.Values{callbackPath: {"state": nil}}, why: signon.ErrState},
		"wrong PKCE challenge": {why: signon.ErrState,
			alter: map[string]url.Values{toProvider: {"code_challenge": {strings.Repeat("A", 43)}}}},
		"wrong issuer in the redirect": {why: signon.ErrInvalid,
			alter: map[string]url.Values{callbackPath: {"iss": {"https://id.example.com"}}}},
		"declined": {alter: map[string]url.Values{toProvider: {"prompt": {"none"}}}, why: signon.ErrDeclined},

		"an unverified address":                  {account: "eve", why: signon.ErrUnverified},
		"in a group, with an unverified address": {account: "fay", why: signon.ErrUnverified},
		"unverified in the ID token alone": {why: signon.ErrUnverified,
			fault: fault{claims: object{"email": "eve@example.com", "email_verified": false}}},
		"in no group":                 {account: "nobody"},
		"in groups that have no role": {account: "dan"},
	} {
		m.run(name, func(t *testing.T) {
			m.provider.has(t, c.fault)
			b, status := m.trip(), http.StatusForbidden
			b.alter = c.alter
			if errors.Is(c.why, signon.ErrUnavailable) {
				status = http.StatusBadGateway
			}
			if c.account == "" {
				c.account = "ann"
			}
			b.signIn(c.account).expectRefused(status, c.why)
			if known, err := m.console.tokens(t.Context(), "shops"); len(known) > 0 || err != nil || m.sessionFiles() != "" {
				t.Errorf("something is left behind: %v, %v", known, err)
			}
			if !strings.Contains(b.page, url.QueryEscape(chatLink)) {
				t.Errorf("another try would not lead to the page: %s", b.page)
			}
		})
	}
	m.run("a wrong client secret", func(*testing.T) {
		m.console.Provider.Secret = "wrong-" + clientSecret
		m.trip().signIn("ann").expectRefused(http.StatusBadGateway, signon.ErrUnavailable)
	})
	m.run("the way back of another browser", func(*testing.T) {
		b := m.trip()
		b.arrive(b.client.Get(m.trip().signIn("ann").back))
		b.expectRefused(http.StatusForbidden, signon.ErrState)
	})
	m.run("the name of a token", func(t *testing.T) {
		m.token(m.people, "bob.at.example.com", contract.RoleOwner, time.Now().Add(time.Hour))
		m.trip().signIn("bob").expectRefused(http.StatusForbidden, nil)
		_, err := token.Revoke(t.Context(), m.people, "bob.at.example.com")
		m.must(err)
	})
	m.run("begun by another site", func(t *testing.T) {
		if status, said := m.ask("GET", beginPath, "", "Sec-Fetch-Site", "cross-site"); status != http.StatusSeeOther ||
			strings.Contains(said, attemptCookie) || strings.Contains(said, m.provider.server.URL) {
			t.Errorf("%d: %s", status, said)
		}
	})
}

func (m *team) testRoles() {
	for name, c := range map[string]struct {
		account string
		fault   fault
		role    contract.Role
	}{
		"by address":              {account: "ann", role: contract.RoleOwner},
		"by group":                {account: "bob", role: contract.RoleViewer},
		"the higher of two":       {account: "cai", role: contract.RoleBuild},
		"signed again, as it was": {"ann", fault{claims: object{}}, contract.RoleOwner}, // so faults fail for their own sake
		"by a group in the ID token": {"nobody", fault{path: "/me", answer: object{"sub": "not asked"},
			claims: object{"email": "nobody@example.com", "email_verified": true, "groups": []string{"ci"}}},
			contract.RoleBuild},
	} {
		m.run(name, func(t *testing.T) {
			m.provider.has(t, c.fault)
			b := m.trip().signIn(c.account)
			if b.status != http.StatusOK || b.at != m.server.URL+chatLink {
				t.Fatalf("%d at %s: %s", b.status, b.at, b.page)
			}
			m.reopenSessions()
			who := b.who("shops")
			if who.Role != c.role || string(who.Label) != c.account+".at.example.com" || !who.byProvider() ||
				!token.ByProvider(who.Token) || time.Until(who.Until.Time) > providerSession {
				t.Errorf("%+v", who)
			}
			if elsewhere := b.who("other"); elsewhere.Role != "" {
				t.Errorf("in a deployment without rules: %+v", elsewhere)
			}
		})
	}
}

func (m *team) testRevocation() {
	rules := func(settings map[string]string) func(*trip) {
		return func(*trip) { m.settings.Store(&settings) }
	}
	const name = "cai.at.example.com"
	for what, c := range map[string]struct {
		change func(*trip)
		role   contract.Role // afterwards
		stops  bool
	}{
		"signs in elsewhere":       {func(*trip) { m.trip().signIn("cai") }, contract.RoleBuild, false},
		"gets a higher role":       {rules(map[string]string{"owners": "cai@example.com"}), contract.RoleOwner, false},
		"keeps it by another rule": {rules(map[string]string{"builders": "group:all staff"}), contract.RoleBuild, false},
		"the rules are damaged":    {rules(map[string]string{"builders": "ci"}), "", false},
		"the sign-in ends":         {func(*trip) { m.must(m.expire(name)) }, "", false},
		"signs out":                {func(b *trip) { m.must(m.console.sessions.end(b.who("shops").browser)) }, "", false},
		"gets a lower role":        {rules(map[string]string{"viewers": "group:ci"}), contract.RoleViewer, true},
		"loses the role":           {rules(nil), "", true},
		"there is another issuer":  {func(*trip) { m.console.Provider.Issuer += "/other" }, "", true},
		"there is no provider":     {func(*trip) { m.console.Provider = nil }, "", true},
		"is forgotten, and signs in elsewhere": {func(*trip) {
			_, err := token.Revoke(m.t.Context(), m.people, name)
			m.must(err)
			m.trip().signIn("cai")
		}, "", true},
	} {
		m.run(what, func(t *testing.T) {
			b := m.trip().signIn("cai")
			before := b.who("shops")
			c.change(b)
			if role, stops := b.who("shops").Role, m.console.takenBack(before); role != c.role || stops != c.stops {
				t.Errorf("the role is %q, and commands are stopped: %t", role, stops)
			}
		})
	}
	m.run("only the commands of whoever loses a role are stopped", func(t *testing.T) {
		var jobs []*job
		for _, account := range []string{"ann", "cai"} { // in this order, their guards look
			who := m.trip().signIn(account).who("shops")
			_, err := m.console.run(t.Context(), who, consoleapi.Order{Args: []string{"wait"}})
			m.must(err)
			jobs = append(jobs, m.console.jobsOf(who)...)
		}
		m.settings.Store(&map[string]string{"owners": "ann@example.com"})
		m.await("one to end", func() bool { return len(m.console.open()) < 2 })
		if text, _, _ := jobs[1].out.text(); len(m.console.open()) != 1 || !strings.Contains(text, errTakenBack.Error()) {
			t.Errorf("%d run: %s", len(m.console.open()), text)
		}
		jobs[0].cancel(nil)
		<-jobs[0].left
	})
}

func (m *team) testOutage() {
	m.run("the provider is down for a while", func(t *testing.T) {
		before := m.trip().signIn("ann")
		m.console.Provider = m.provider.client()
		m.provider.has(t, fault{down: true})
		m.trip().signIn("bob").expectRefused(http.StatusBadGateway, signon.ErrUnavailable)
		m.signs(m.token(m.people, "gus", contract.RoleOwner, time.Now().Add(time.Hour)), "")
		m.provider.has(t, fault{})
		if before.who("shops").Role == "" || m.trip().signIn("bob").who("shops").Role == "" {
			t.Error("somebody is not signed in")
		}
	})
	m.run("strangers can't flood it", func(*testing.T) {
		m.console.tries = serve.Limits{Burst: 3}
		defer func() { m.console.tries = serve.Limits{Burst: 1_000_000} }()
		for _, path := range []string{beginPath, callbackPath} {
			m.await(fmt.Sprint("too many tries at ", path), func() bool {
				status, _ := m.ask("GET", path, "")
				return status == http.StatusTooManyRequests
			})
		}
	})
}
