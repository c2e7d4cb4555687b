package console

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/server/serve"
	"sluice/internal/server/signon"
	"sluice/internal/token"
)

// This file has the two steps of single sign-on: to the provider, and back.

const (
	// No deployment can have the name "-".
	beginPath    = "/-/sign-in"
	callbackPath = "/-/callback"

	attemptCookie = "__Host-sluice-attempt"
	attemptLife   = 15 * time.Minute // that somebody may take at the provider
	// providerSession is how long a browser stays signed in, and so how long a change at the provider may go unnoticed.
	providerSession = 24 * time.Hour
)

var signInRoutes = []route{
	{"GET " + beginPath, "", true, (*Console).beginSignOn},
	{"GET " + callbackPath, "", true, (*Console).finishSignOn},
}

// beginSignOn sends a browser to the provider.
func (c *Console) beginSignOn(w http.ResponseWriter, r *http.Request, _ visitor) error {
	if err := c.mayAskProvider(r); err != nil {
		return err
	}
	next := c.signInFormFor(r).Next
	// A provider may send the browser back unasked. Another site must not sign somebody in who has just signed out.
	if from := r.Header.Get("Sec-Fetch-Site"); from == "cross-site" || from == "same-site" {
		http.Redirect(w, r, cmp.Or(next, "/"), http.StatusSeeOther)
		return nil
	}
	attempt := signon.NewAttempt()
	address, err := c.Provider.Begin(r.Context(), attempt, callbackURL(r))
	if err != nil {
		return c.signOnFailed(r, err)
	}
	setCookie(w, attemptCookie, string(attempt)+"."+base64.RawURLEncoding.EncodeToString([]byte(next)), attemptLife)
	http.Redirect(w, r, address, http.StatusSeeOther)
	return nil
}

// attemptOf returns the sign-in that a browser has begun, if any, and the page that it was after.
func attemptOf(r *http.Request) (attempt signon.Attempt, next string) {
	cookie, err := r.Cookie(attemptCookie)
	if err != nil {
		return "", ""
	}
	secret, encoded, _ := strings.Cut(cookie.Value, ".")
	decoded, _ := base64.RawURLEncoding.DecodeString(encoded) // whoever uses it checks it
	return signon.Attempt(secret), string(decoded)
}

// callbackURL may believe the request: the provider sends browsers only to the addresses that are registered there.
func callbackURL(r *http.Request) string { return "https://" + r.Host + callbackPath }

// finishSignOn signs a browser in to each deployment whose rules give its user a role.
func (c *Console) finishSignOn(w http.ResponseWriter, r *http.Request, _ visitor) error {
	if err := c.mayAskProvider(r); err != nil {
		return err
	}
	attempt, next := attemptOf(r)
	person, err := c.Provider.Finish(r.Context(), attempt, callbackURL(r), r.URL.Query())
	if err != nil {
		return c.signOnFailed(r, err)
	}
	setCookie(w, attemptCookie, "", 0)
	grants, err := c.grantsFor(r.Context(), person)
	switch {
	case len(grants) > 0:
		c.enter(w, r, grants, next)
		return nil
	case errors.Is(err, token.ErrNameTaken):
		return refuse(http.StatusForbidden, "Your name here would be %s, and a token has that name. An owner can take it "+
			"back: sluice forget %[1]s", token.AddressName(person.Address))
	case err != nil:
		return err
	}
	c.Log.Info("single sign-on: no rule gives a role", "email", person.Address, "groups", len(person.Marks)-1,
		"address", r.RemoteAddr)
	return refuse(http.StatusForbidden, "%s has no role here. Ask an owner for one.", person.Address)
}

// grantsFor lets somebody into the deployments where they have a role. An error in one keeps nobody out of the others.
func (c *Console) grantsFor(ctx context.Context, person signon.Person) (map[string]grant, error) {
	fleets, failed := c.Fleets()
	grants, now := map[string]grant{}, time.Now()
	entry := contract.Token{Label: token.AddressName(person.Address), At: contract.At(now),
		Until: contract.At(now.Add(providerSession))}
	for _, fleet := range fleets {
		var hash contract.Digest
		var err error
		if entry.Role, err = c.roleOf(fleet, person.Marks); entry.Role != "" {
			hash, err = c.noteSignIn(ctx, fleet, entry)
		}
		log := c.Log.With("who", string(entry.Label), "email", person.Address, "deployment", fleet)
		switch {
		case err != nil:
			log.Warn("single sign-on: " + err.Error())
			failed = errors.Join(failed, err)
		case entry.Role != "":
			log.Info("single sign-on: signed in", "role", string(entry.Role))
			grants[fleet] = grant{Hash: hash, Until: entry.Until, Marks: person.Marks}
		}
	}
	return grants, failed
}

func (c *Console) noteSignIn(ctx context.Context, fleet string, entry contract.Token) (contract.Digest, error) {
	people, err := c.People(fleet)
	if people == nil || err != nil {
		return "", cmp.Or(err, fmt.Errorf("deployment %q is gone", fleet))
	}
	return token.SignIn(ctx, people, entry)
}

// roleOf returns the role that the rules of a deployment give to somebody; "" if they give none.
func (c *Console) roleOf(fleet string, marks signon.Marks) (contract.Role, error) {
	if c.Provider == nil {
		return "", nil
	}
	rules, err := c.Rules(fleet)
	if err != nil {
		return "", err
	}
	return c.Provider.Role(rules, marks), nil
}

// mayAskProvider keeps strangers from flooding the provider through the console.
func (c *Console) mayAskProvider(r *http.Request) error {
	if c.Provider == nil {
		return refuse(http.StatusNotFound, "This console has no single sign-on. Sign in with a token.")
	}
	if !c.tries.Allow(serve.Address(r.RemoteAddr), strangers, 1) {
		return errTooManyTries
	}
	return nil
}

// signOnFailed logs why a sign-in has failed, and returns what a stranger may know of that.
func (c *Console) signOnFailed(r *http.Request, err error) error {
	failure, ok := errors.AsType[*signon.Failure](err)
	if !ok {
		return err
	}
	c.Log.Warn("single sign-on has failed: "+failure.Detail, "address", r.RemoteAddr)
	status := http.StatusForbidden
	if errors.Is(err, signon.ErrUnavailable) {
		status = http.StatusBadGateway
	}
	return refuse(status, "That did not work: %s.", failure.Kind)
}
