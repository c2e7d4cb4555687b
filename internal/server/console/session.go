package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/phrase"
	"sluice/internal/token"
)

const (
	sessionCookie = "__Host-sluice"
	tokenSession  = 30 * phrase.Day  // that a browser stays signed in by a token, unless that ends before
	cookieLife    = 400 * phrase.Day // the console decides when a session ends, and a renewal puts that off
	maxNext       = 2000             // bytes of the address of a page. A cookie has room for it
)

// ours returns an error if a request may have been made up by a page of somebody else.
func ours(r *http.Request) error {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return nil
	}
	if r.Header.Get("Origin")+r.Header.Get("Sec-Fetch-Site") == "" || new(http.CrossOriginProtection).Check(r) != nil {
		return refuse(http.StatusForbidden, "This comes from another site, so nothing was done.")
	}
	return nil
}

// A signInForm is what a page needs to let somebody sign in. The form for a token posts "token" and "next" to /.
type signInForm struct {
	Provider string // its name; "" without single sign-on
	// ProviderLink begins single sign-on. It is for a link: the policy's form-action stops a form that leads elsewhere.
	ProviderLink string
	Next         string // the page to show afterwards; may be ""
}

// signInFormFor returns the form that leads to the page which a request was after.
func (c *Console) signInFormFor(r *http.Request) signInForm {
	var next string
	switch {
	case r.URL.Path == "/":
		next = r.PostForm.Get("next")
	case r.URL.Path == beginPath:
		next = r.URL.Query().Get("next")
	case r.URL.Path == callbackPath:
		_, next = attemptOf(r)
	case r.Method == http.MethodGet:
		next = r.URL.RequestURI()
	default: // what was posted is not done again
		next = "/" + r.PathValue("fleet") + "/"
	}
	var form signInForm
	if fleetOf(next) != "" {
		form.Next = next
	}
	if c.Provider != nil {
		form.Provider = c.Provider.Name()
		form.ProviderLink = beginPath
		if form.Next != "" {
			form.ProviderLink += "?next=" + url.QueryEscape(form.Next)
		}
	}
	return form
}

// fleetOf returns the deployment of which an address is a page; "" if it is none, or may lead to another site. Browsers
// read a backslash as a slash, and skip tabs and line ends.
func fleetOf(address string) string {
	odd := func(r rune) bool { return r <= ' ' || r > '~' || r == '\\' || r == '#' }
	file, _, _ := strings.Cut(address, "?")
	if len(address) > maxNext || strings.ContainsFunc(address, odd) || !strings.HasPrefix(file, "/") ||
		path.Clean(file) != strings.TrimSuffix(file, "/") {
		return ""
	}
	first, _, _ := strings.Cut(file[1:], "/")
	if _, err := contract.Parse[contract.Label](first); err != nil {
		return ""
	}
	return first
}

// signIn takes a token, and finds out for which deployment it is.
func (c *Console) signIn(w http.ResponseWriter, r *http.Request, _ visitor) error {
	control := http.NewResponseController(w)
	if err := control.SetReadDeadline(time.Now().Add(c.stall)); err != nil {
		return err
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	given := strings.TrimSpace(r.PostFormValue("token"))
	if err := control.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	fleets, err := c.Fleets()
	if err != nil {
		return err
	}
	who, err := c.known(r, given, fleets...)
	if errors.Is(err, stranger) {
		return refuse(http.StatusForbidden, "That did not work: %s.", err)
	}
	if err != nil {
		return err
	}
	c.enter(w, r, map[string]grant{who.fleet: tokenGrant(who.hash)}, r.PostFormValue("next"))
	return nil
}

func tokenGrant(hash contract.Digest) grant {
	return grant{Hash: hash, Until: contract.At(time.Now().Add(tokenSession))}
}

// enter gives a browser a new session, and leads it to next, if that is a page which it can see. It stays signed in to
// other deployments.
func (c *Console) enter(w http.ResponseWriter, r *http.Request, grants map[string]grant, next string) {
	old, s := c.shown(r)
	maps.Copy(s.Grants, grants)
	if err := c.sessions.end(old); err != nil {
		c.Log.Warn(fmt.Sprintf("removing a session: %s, ignoring", err))
	}
	id := rand.Text()
	c.sessions.add(token.Hash(id), s)
	setCookie(w, sessionCookie, id, cookieLife)
	if _, there := grants[fleetOf(next)]; !there {
		next = "/"
		if fleets := slices.Collect(maps.Keys(grants)); len(fleets) == 1 {
			next += fleets[0] + "/"
		}
	}
	http.Redirect(w, r, next, http.StatusSeeOther)
}

// setCookie sets a cookie, or removes one that has no life. Lax lets it come along with a link on another site, and
// with the provider's redirect. That is safe because no GET changes a deployment, and ours checks all other requests.
func setCookie(w http.ResponseWriter, name, value string, life time.Duration) {
	http.SetCookie(w, &http.Cookie{Name: name, Value: value, Path: "/", Secure: true, HttpOnly: true,
		SameSite: http.SameSiteLaxMode, MaxAge: cmp.Or(int(life/time.Second), -1)})
}

// shown returns a copy of the session of a browser, and where it is; "" and an empty one if there is none.
func (c *Console) shown(r *http.Request) (contract.Digest, session) {
	if cookie, err := r.Cookie(sessionCookie); err == nil {
		at := token.Hash(cookie.Value) // not the value, so that the time of the look-up tells nothing about it
		if s := c.sessions.get(at); len(s.Grants) > 0 {
			return at, s
		}
	}
	return "", session{Grants: map[string]grant{}}
}

// session finds out who has signed in with this browser.
func (c *Console) session(r *http.Request) (visitor, error) {
	fleet := r.PathValue("fleet")
	at, s := c.shown(r)
	if g, there := s.Grants[fleet]; there {
		who, err := c.granted(r.Context(), fleet, g)
		who.browser = at
		return who, err
	}
	var why []string
	if r.Method != http.MethodGet {
		why = append(why, "This was not done.")
	}
	if _, err := r.Cookie(sessionCookie); err == nil && at == "" {
		why = append(why, "You are not signed in any more.")
	}
	return visitor{}, refuse(http.StatusForbidden, "%s", strings.Join(why, " "))
}

// errSignedOut is the answer to somebody whose single sign-on counts no longer.
var errSignedOut = refuse(http.StatusUnauthorized, "Your access was taken back. Sign in again, or ask an owner.")

// granted returns who somebody is now. After single sign-on, their role is what the rules say at this moment.
func (c *Console) granted(ctx context.Context, fleet string, g grant) (visitor, error) {
	who, err := c.holder(ctx, fleet, g.Hash)
	if len(g.Marks) == 0 {
		return who, err
	}
	if err == nil {
		who.marks = g.Marks
		who.Until = g.Until
		who.Role, err = c.roleOf(fleet, g.Marks)
	}
	switch {
	case errors.Is(err, stranger), err == nil && who.Role == "":
		return visitor{}, errSignedOut
	case err != nil:
		return visitor{}, err
	}
	return who, nil
}

// byProvider reports whether somebody has come by single sign-on. Their Until is the end of that sign-in.
func (v visitor) byProvider() bool { return len(v.marks) > 0 }

// takenBack reports whether somebody has lost the rights with which they came. The end of a token or of a sign-in is no
// such loss, and neither is a file that can't be read.
func (c *Console) takenBack(who visitor) bool {
	known, err := c.tokens(c.closing, who.fleet)
	if _, there := known[who.hash]; err == nil && !there {
		return true
	}
	if !who.byProvider() {
		return false
	}
	role, err := c.roleOf(who.fleet, who.marks)
	return err == nil && !role.Includes(who.Role)
}

// followRenewal moves a browser to the token that its user has made for themselves there, by a command that began at
// some time and has ended. Their other browsers end with the old token: one may be in the wrong hands.
func (c *Console) followRenewal(who visitor, args []string, began time.Time) {
	if who.browser == "" || who.byProvider() || args[0] != "token" {
		return
	}
	known, _ := c.tokens(c.closing, who.fleet)
	last, there := known[who.hash]
	if !there { // it was replaced by somebody else, for a reason
		return
	}
	for hash, t := range known {
		if t.Label == who.Label && t.At.After(began) && t.Until.After(last.Until.Time) {
			last = t
			c.sessions.replaceGrant(who.browser, who.fleet, tokenGrant(hash))
		}
	}
}

// everywhere returns who somebody is in each deployment to which this browser is signed in.
func (c *Console) everywhere(r *http.Request) ([]visitor, error) {
	var all []visitor
	_, s := c.shown(r)
	for _, fleet := range slices.Sorted(maps.Keys(s.Grants)) {
		who, err := c.granted(r.Context(), fleet, s.Grants[fleet])
		switch {
		case err == nil:
			all = append(all, who)
		case !errors.Is(err, stranger) && !errors.Is(err, errSignedOut):
			return nil, err
		}
	}
	return all, nil
}

func (c *Console) signOut(w http.ResponseWriter, r *http.Request, _ visitor) error {
	at, _ := c.shown(r)
	setCookie(w, sessionCookie, "", 0)
	if err := c.sessions.end(at); err != nil {
		return err
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
	return nil
}
