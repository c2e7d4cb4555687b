package console

import (
	"crypto/rand"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/token"
)

const (
	sessionCookie = "__Host-sluice"
	sessionLife   = 12 * time.Hour // after somebody has signed in
	maxSessions   = 10_000
)

// A session is a browser that has shown tokens, one for each deployment. Each must go on to count.
type session struct {
	tokens map[string]contract.Digest // by deployment; never changed
	until  time.Time
}

// ours returns an error if a request may have been made up by a page of somebody else.
func ours(r *http.Request) error {
	if r.Method == http.MethodGet {
		return nil
	}
	if r.Header.Get("Origin")+r.Header.Get("Sec-Fetch-Site") == "" || new(http.CrossOriginProtection).Check(r) != nil {
		return refuse(http.StatusForbidden, "This comes from another site, so nothing was done.")
	}
	return nil
}

// signIn takes a token, and finds out for which deployment it is. The browser stays signed in to others.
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
	id, now := rand.Text(), session{map[string]contract.Digest{}, time.Now().Add(sessionLife)}
	maps.Copy(now.tokens, c.ends(r).tokens)
	now.tokens[who.fleet] = who.hash
	c.mu.Lock()
	for old, s := range c.sessions {
		if time.Now().After(s.until) || len(c.sessions) >= maxSessions {
			delete(c.sessions, old)
		}
	}
	c.sessions[token.Hash(id)] = now
	c.mu.Unlock()
	http.SetCookie(w, &http.Cookie{Name: sessionCookie, Value: id, Path: "/", Secure: true, HttpOnly: true,
		SameSite: http.SameSiteStrictMode, MaxAge: int(sessionLife / time.Second)})
	http.Redirect(w, r, "/"+who.fleet+"/", http.StatusSeeOther)
	return nil
}

// shown returns the session of a browser, and where it is; an empty one if there is none.
func (c *Console) shown(r *http.Request) (contract.Digest, session) {
	cookie, err := r.Cookie(sessionCookie)
	if err != nil {
		return "", session{}
	}
	at := token.Hash(cookie.Value) // not the value, so that the time of the look-up tells nothing about it
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.sessions[at]
	if time.Now().After(s.until) {
		return "", session{}
	}
	return at, s
}

// session finds out who has signed in with this browser.
func (c *Console) session(r *http.Request) (visitor, error) {
	fleet := r.PathValue("fleet")
	_, s := c.shown(r)
	if hash, there := s.tokens[fleet]; there {
		return c.holder(r.Context(), fleet, hash)
	}
	var why []string
	if r.Method != http.MethodGet {
		why = append(why, "This was not done.")
	}
	if _, err := r.Cookie(sessionCookie); err == nil && s.tokens == nil {
		why = append(why, "You are not signed in any more. If the console was restarted, it has stopped what ran for "+
			"you: 'History' shows whether that had promoted something.")
	}
	return visitor{}, refuse(http.StatusForbidden, "%s", strings.Join(why, " "))
}

// everywhere returns who somebody is in each deployment to which this browser is signed in.
func (c *Console) everywhere(r *http.Request) ([]visitor, error) {
	var all []visitor
	_, s := c.shown(r)
	for _, fleet := range slices.Sorted(maps.Keys(s.tokens)) {
		who, err := c.holder(r.Context(), fleet, s.tokens[fleet])
		if err == nil {
			all = append(all, who)
		} else if !errors.Is(err, stranger) {
			return nil, err
		}
	}
	return all, nil
}

// ends ends the session of a browser, and returns what it was.
func (c *Console) ends(r *http.Request) session {
	at, s := c.shown(r)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.sessions, at)
	return s
}

func (c *Console) signOut(w http.ResponseWriter, r *http.Request, _ visitor) error {
	c.ends(r)
	http.SetCookie(w, &http.Cookie{Name: sessionCookie, Path: "/", Secure: true, MaxAge: -1})
	http.Redirect(w, r, "/", http.StatusSeeOther)
	return nil
}
