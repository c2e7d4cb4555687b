// Package console runs the operator's command for people and build servers who hold neither the signing key
// nor the store's credentials. There is one implementation of each verb, the command itself: the console finds
// out who a user is. The command, which knows its flags, checks them against verb.Policies and reports events
// (package consolejob).
package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/server/serve"
	"sluice/internal/server/signon"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/ui/change"
	"sluice/internal/ui/fleet"
)

// Limits.
const (
	headTime   = 10 * time.Second // for the head of a request
	lingerTime = 5 * time.Second  // for a stranger to stop sending what was refused
	strangers  = 1                // tries a second of an address that has not proved who it is
	triesBurst = 10               // of these at once
)

const workFolder = "sluice-console-work"

// A Console runs the operator's command for whoever has a token of a deployment on this machine.
type Console struct {
	Command   string                                  // path of the operator's command
	Fleets    func() ([]string, error)                // the deployments on this machine
	People    func(fleet string) (store.Store, error) // has the tokens of a deployment's people; nil: there is no such
	Open      func(fleet string) (*repo.Repo, error)  // opens a deployment for reading
	Folder    string                                  // has folders of their own for uploads and for sessions
	MaxUpload int64                                   // bytes
	Log       *slog.Logger

	Provider *signon.Provider                         // nil without single sign-on
	Rules    func(fleet string) (signon.Rules, error) // for those who come from Provider

	closing   context.Context // ends when the server stops
	metrics   *metrics
	tries     serve.Limits
	guests    serve.Guests
	stall     time.Duration
	linger    time.Duration
	reserving sync.Mutex // held while somebody gets room for an upload
	mu        sync.Mutex
	jobs      map[string]*job
	uploads   map[string]*upload
	sessions  *sessionStore
	windows   map[string]*window
	observers map[string]*fleet.Observer
	looking   chan struct{}  // has a place for each look at the same time
	taken     map[string]int // places, by whose they are and what for
}

// A visitor is an authenticated user.
type visitor struct {
	contract.Token
	fleet string
	hash  contract.Digest // of the token

	browser contract.Digest // where their session is; "" if they have shown a token
	marks   signon.Marks    // only after single sign-on
}

// A route is something to ask for.
type route struct {
	pattern string
	least   contract.Role // that it takes; "": anybody may
	page    bool          // it is for a browser, which proves itself with its session, and not with a token
	serve   func(c *Console, w http.ResponseWriter, r *http.Request, who visitor) error
}

// routes are all that there is to ask for.
var routes = slices.Concat(readRoutes, changeRoutes, viewRoutes, signInRoutes, []route{
	// What the command asks for on somebody's machine.
	{"GET /{fleet}/me", contract.RoleViewer, false, (*Console).me},
	{"POST /{fleet}/uploads", contract.RoleBuild, false, (*Console).receive},
	{"POST /{fleet}/jobs", contract.RoleViewer, false, (*Console).order},
	{"GET /{fleet}/jobs/{id}/output", contract.RoleViewer, false, (*Console).output},
	{"POST /{fleet}/jobs/{id}/input", contract.RoleViewer, false, (*Console).input},
	{"DELETE /{fleet}/jobs/{id}", contract.RoleViewer, false, (*Console).stop},

	{"GET /{$}", "", true, (*Console).getDeployments},
	{"POST /{$}", "", true, (*Console).signIn},
	{"POST /bye", "", true, (*Console).signOut},
	{"GET /style.css", "", true, (*Console).asset},
	{"GET /live.js", "", true, (*Console).asset},
	{"GET /icon.svg", "", true, (*Console).asset},
	{"GET /{fleet}", "", true, (*Console).slash},
	{"GET /{fleet}/changes/{id}", contract.RoleBuild, true, (*Console).getChange},
	{"POST /{fleet}/changes/{id}", contract.RoleBuild, true, (*Console).postDecision},
	{"GET /{fleet}/run", contract.RoleBuild, true, (*Console).getRun},
	{"POST /{fleet}/run", contract.RoleBuild, true, (*Console).postRun},
	{"GET /{fleet}/job", contract.RoleViewer, true, (*Console).getJob},
	{"POST /{fleet}/job", contract.RoleViewer, true, (*Console).postAnswer},
})

// Run makes the console ready, until ctx ends. Then it stops its commands, and wait returns when they have ended.
func (c *Console) Run(ctx context.Context) (wait func(), err error) {
	closing, stop := context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { stop(errClosing) })
	c.closing, c.jobs, c.uploads = closing, map[string]*job{}, map[string]*upload{}
	c.windows, c.looking = map[string]*window{}, make(chan struct{}, maxLooks)
	c.taken = map[string]int{}
	c.observers = map[string]*fleet.Observer{}
	c.metrics, c.tries.Burst = newMetrics(c), triesBurst
	c.stall, c.linger = serve.StallTime, lingerTime
	if c.sessions, err = openSessions(filepath.Join(c.Folder, sessionFolder), c.Log); err != nil {
		return nil, err
	}
	// What a killed console has left. The folder above may hold what is somebody else's.
	c.Folder = filepath.Join(c.Folder, workFolder)
	if err := os.RemoveAll(c.Folder); err != nil {
		return nil, err
	}
	if all, err := c.Fleets(); err == nil && len(all) == 0 {
		c.Log.Warn("this user has no deployment yet, so nobody can use the console: as this user, run 'sluice init' or " +
			"'sluice join', and then 'sluice token NAME -role owner'")
	}
	return func() {
		<-closing.Done()
		for _, j := range c.open() {
			<-j.over
		}
	}, os.MkdirAll(c.Folder, 0o700)
}

// Server is an http.Server with the console's limits.
func (c *Console) Server() *http.Server {
	mux := http.NewServeMux()
	for _, route := range routes {
		mux.HandleFunc(route.pattern, func(w http.ResponseWriter, r *http.Request) {
			began, out, body := time.Now(), &serve.Answer{ResponseWriter: w}, r.Body
			// An earlier request may have left one on this connection.
			_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
			who, err := c.admit(r, route)
			if err == nil {
				err = route.serve(c, out, r, who)
			}
			begun := out.Status != 0
			if err != nil && r.Method != http.MethodGet {
				defer c.early(out, body, who)()
			}
			switch {
			case err == nil, begun:
			case forAPI(r):
				failAPI(out, err)
			case route.page:
				c.renderError(out, r, who, err)
			default:
				fail(out, err)
			}
			c.metrics.Count(route.pattern, out.Status, time.Since(began))
			c.note(r, who, out.Status, err)
			if err != nil && begun { // a second answer would be read as the rest of the first
				panic(http.ErrAbortHandler)
			}
		})
	}
	s := &http.Server{Handler: serve.Proxied(plain(apiMisses(mux))), ReadHeaderTimeout: headTime,
		MaxHeaderBytes: 16 << 10, IdleTimeout: 3 * time.Minute,
		ErrorLog: slog.NewLogLogger(c.Log.Handler(), slog.LevelDebug)}
	c.guests.Count(s)
	return s
}

// early lets an answer go out while its caller still sends what nobody wants any more. Call what it returns after the
// answer: a connection that closed at once would be all that a proxy sees, and not the answer (RFC 9112, 9.6).
func (c *Console) early(w http.ResponseWriter, body io.Reader, who visitor) (end func()) {
	control := http.NewResponseController(w)
	w.Header().Set("Connection", "close")
	_ = control.EnableFullDuplex() // otherwise net/http reads on before it answers
	return func() {
		switch {
		case control.Flush() != nil:
		case who.Role != "": // nginx does not look for an answer as long as it has more to send, and can
			_, _ = c.copySlowly(io.Discard, body, control)
		case control.SetReadDeadline(time.Now().Add(c.linger)) == nil:
			_, _ = io.Copy(io.Discard, body)
		}
	}
}

// plain sets what all answers have.
func plain(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Content-Security-Policy", policy)
		w.Header().Set("Referrer-Policy", "no-referrer")
		next.ServeHTTP(w, r)
	})
}

// A refusal is an answer to somebody who gets nothing else.
type refusal struct {
	status int
	consoleapi.Answer
}

func (r *refusal) Error() string { return r.Text }

func refuse(status int, format string, args ...any) error {
	exit := outcome.ExitFailed
	if status == http.StatusForbidden {
		exit = consoleapi.Denied
	}
	return &refusal{status, consoleapi.Answer{Status: exit, Text: fmt.Sprintf(format, args...)}}
}

// refused returns what a caller hears of an error. Why the console itself has failed is for its log, unless its disk is
// full: others can help then, too.
func refused(err error) *refusal {
	r := &refusal{http.StatusInternalServerError, consoleapi.Answer{Status: outcome.ExitFailed,
		Text: "the console has failed: its log says why"}}
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		r.status, r.Text = http.StatusInsufficientStorage, "the disk of the console is full: its administrator must "+
			"make room. Nothing was changed"
	}
	var problem *change.Problem
	if errors.As(err, &problem) {
		errors.As(refuse(problem.Code.Status(), "%s", problem.Message), &r)
	}
	errors.As(err, &r)
	return r
}

// admit finds out who asks, and whether they may. Until then nothing is read but who has which token.
func (c *Console) admit(r *http.Request, to route) (who visitor, err error) {
	if to.page {
		err = ours(r)
		if at, _ := c.shown(r); at != "" {
			c.guests.Know(r, string(at))
		}
	}
	switch {
	case err != nil || to.least == "":
		return who, err
	case to.page:
		who, err = c.session(r)
	default:
		given, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		if who, err = c.known(r, given, r.PathValue("fleet")); err == nil {
			c.guests.Know(r, string(who.hash))
		}
	}
	if err == nil && !who.Role.Includes(to.least) {
		err = refuse(http.StatusForbidden, "%s is %s here: this is for %s", who.Label, who.Role, to.least)
	}
	return who, err
}

// known returns whose token somebody has given, for one of these deployments. Whoever has one that counts is never
// refused because of others behind the same address: they only use up each other's tries.
func (c *Console) known(r *http.Request, given string, fleets ...string) (visitor, error) {
	err := stranger
	if token.Form(given) {
		for _, fleet := range fleets {
			// By the hash: the time of the look-up must tell an attacker nothing about a token.
			who, damaged := c.holder(r.Context(), fleet, token.Hash(given))
			if damaged == nil {
				return who, nil
			}
			if !errors.Is(damaged, stranger) { // which keeps nobody out of the others
				err = damaged
			}
		}
	}
	if errors.Is(err, stranger) {
		c.metrics.refused.Inc()
	}
	if !c.tries.Allow(serve.Address(r.RemoteAddr), strangers, 1) {
		err = errTooManyTries
	}
	return visitor{}, err
}

var errTooManyTries = refuse(http.StatusTooManyRequests, "too many tries: wait a few seconds")

// stranger is the answer to an unknown caller, who learns nothing, not even which deployments there are.
var stranger = refuse(http.StatusUnauthorized, "this token is not valid here, or no longer")

// holder returns whose token has a hash.
func (c *Console) holder(ctx context.Context, fleet string, hash contract.Digest) (visitor, error) {
	known, err := c.tokens(ctx, fleet)
	if err != nil {
		return visitor{}, err
	}
	t, there := known[hash]
	if !there || t.Role == "" || !time.Now().Before(t.Until.Time) {
		return visitor{}, stranger
	}
	return visitor{Token: t, fleet: fleet, hash: hash}, nil
}

// tokens returns who has a token of a deployment; nobody, if there is no such.
func (c *Console) tokens(ctx context.Context, fleet string) (map[contract.Digest]contract.Token, error) {
	if _, err := contract.Parse[contract.Label](fleet); err != nil {
		return nil, nil
	}
	people, err := c.People(fleet)
	if err != nil || people == nil {
		return nil, err
	}
	known, _, err := token.Read(ctx, people, "")
	return known.Tokens, err
}

// note logs a request. What people only look at, and strangers who look or try too often, are for whoever searches a
// fault.
func (c *Console) note(r *http.Request, who visitor, status int, err error) {
	level, why := slog.LevelInfo, ""
	if err != nil {
		why = ": " + err.Error()
	}
	var refused *refusal
	var problem *change.Problem
	switch looks := r.Method == http.MethodGet; {
	case errors.As(err, &problem) && problem.Code == change.Invalid: // it may quote what was typed in the wrong field
		why = ": the request is invalid"
	case err != nil && problem == nil && !errors.As(err, &refused):
		level = slog.LevelWarn
	case looks && err == nil, looks && who.Label == "", status == http.StatusTooManyRequests:
		level = slog.LevelDebug
	}
	c.Log.Log(r.Context(), level, "request"+why, "who", string(who.Label), "address", r.RemoteAddr, "method", r.Method,
		"path", r.URL.Path, "status", status)
}

func fail(w http.ResponseWriter, err error) {
	r := refused(err)
	answer(w, r.status, r.Answer)
}

func answer(w http.ResponseWriter, status int, a any) {
	data, _ := json.Marshal(a) // of plain values
	send(w, status, "application/json", append(data, '\n'))
}

// send sends a whole answer, and says how long it is: so its reader need not wait for the end of the connection.
func send(w http.ResponseWriter, status int, kind string, data []byte) {
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	w.WriteHeader(status)
	_, _ = w.Write(data) // the caller may have gone
}

// me says whose token the caller has.
func (c *Console) me(w http.ResponseWriter, _ *http.Request, who visitor) error {
	answer(w, http.StatusOK, who.Token)
	return nil
}
