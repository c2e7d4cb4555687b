// Package door is a stateless HTTP server in front of a private store, for boxes that
// have no credentials for the store. It serves only the objects that a box needs, and
// does not look into them. A box can write its heartbeat, its logs and its receipt, and once its keys.
// A machine with an invitation gets in by that (invitations.go).
//
// It proves nothing about what it serves. Boxes check signatures and digests as they
// would without a door. So an attacker who takes over the door can do no more than one
// who controls the store.
package door

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/server/serve"
	"sluice/internal/store"
	"sluice/internal/token"
)

// Times of one request.
const (
	storeTime  = 30 * time.Second // of one small request to the store
	retryAfter = 5 * time.Second  // what a caller must wait while the store does not answer
	headTime   = 10 * time.Second // for a caller to send the head of a request
	idleTime   = 3 * time.Minute  // of a connection; longer than a wait for the bell
	maxHead    = 16 << 10         // bytes of a request's head
	chunk      = 32 << 10         // bytes of a body in memory, for each caller
	maxLogged  = 200              // bytes of a request's target in the log
)

// A Door serves a store.
type Door struct {
	Store store.Store
	Log   *slog.Logger
	Poll  time.Duration // how often the door reads a bell that boxes wait for
	// The authorities of client certificates as they are now, and the SPIFFE trust domain. If
	// either is missing, no certificate counts.
	Authorities func() *x509.CertPool
	Domain      string

	tokens     token.Index
	tokensSaid string // the last error: each is logged once

	callers, strangers serve.Limits
	guests             serve.Guests
	bells              bells
	invitations        invitations
	receipts           *receipts
	metrics            *metrics
	closing            context.Context // ends when the door closes, so that no request waits longer
}

// Run keeps the tokens up to date until ctx ends. Call it before you serve. It returns
// when it has tried to read the tokens for the first time.
func (d *Door) Run(ctx context.Context) {
	d.closing = ctx
	d.metrics = newMetrics()
	d.receipts = newReceipts()
	d.bells.poll, d.bells.each = d.Poll, map[string]*ring{}
	d.invitations.each = map[string]*invitationList{"": {}}
	d.tokens.Store = d.Store
	d.loadTokens(ctx)
	go repeat(ctx, tokenEvery, func() { d.loadTokens(ctx) })
}

// Server is an http.Server with the door's limits. Give it a listener of serve.Listen.
func (d *Door) Server() *http.Server {
	s := &http.Server{Handler: d, ReadHeaderTimeout: headTime, IdleTimeout: idleTime, MaxHeaderBytes: maxHead,
		ErrorLog: slog.NewLogLogger(d.Log.Handler(), slog.LevelDebug)}
	d.guests.Count(s)
	return s
}

func (d *Door) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	began, out := time.Now(), &serve.Answer{ResponseWriter: w}
	who, a, err := d.admit(r)
	// Deferred, because a body that is cut off panics, and must be logged too.
	defer func() { d.note(a, who, r, out, time.Since(began), err) }()
	// The time that the caller has to read a small answer. pour sets its own.
	_ = http.NewResponseController(w).SetWriteDeadline(began.Add(a.wait + storeTime + serve.StallTime))
	out.Header().Set("Cache-Control", "no-store")
	out.Header().Set("X-Content-Type-Options", "nosniff")
	if a.kind == invited { // a stranger keeps no connection
		out.Header().Set("Connection", "close")
	}
	if err == nil {
		err = d.serve(out, r, a)
		if a.wait > 0 && err == nil {
			// Thousands may have been woken with this one: first they get their answers, too.
			_ = http.NewResponseController(out).Flush()
			runtime.Gosched()
		}
	} else {
		// Whoever is refused keeps no connection. Nor does the door read a body that nobody
		// wants; net/http would, before it answers.
		out.Header().Set("Connection", "close")
		_ = http.NewResponseController(w).SetReadDeadline(began)
	}
	if err != nil && out.Status == 0 {
		fail(out, err)
	} else if err != nil { // in the middle of a body: the caller must notice that the rest is missing
		serve.Cut(r)
		panic(http.ErrAbortHandler)
	}
}

// admit identifies the caller, reads what is asked for, and limits how often each may ask.
func (d *Door) admit(r *http.Request) (caller, ask, error) {
	a, err := parse(r)
	who, stranger := d.identify(r)
	if stranger != nil || a.kind == invited {
		switch {
		case !d.strangers.Allow(serve.Address(r.RemoteAddr), strangerRate, 1):
			return who, ask{}, errTooMany
		case a.kind == invited:
			return who, a, err
		}
		return who, ask{}, stranger
	}
	d.guests.Know(r, who.String())
	cost := 1
	if a.kind == asset {
		cost = bodyCost
	}
	if !d.callers.Allow(who.String(), callerRate, cost) {
		return who, a, errTooMany
	}
	if err != nil {
		return who, a, err
	}
	return who, a, who.may(a)
}

var errTooMany = refuse(http.StatusTooManyRequests, "too many requests")

func fail(w http.ResponseWriter, err error) {
	var r *refusal
	var word store.Refusal
	status, text := http.StatusBadGateway, "the store does not answer as it should"
	switch {
	case errors.As(err, &r):
		status, text = r.status, r.text
	case errors.As(err, &word):
		status, text = http.StatusForbidden, word.Error()
		w.Header().Set(store.RefusalHeader, string(word))
	case store.IsNotExist(err):
		status, text = http.StatusNotFound, "there is nothing of that name"
	case errors.Is(err, store.ErrConflict):
		status, text = http.StatusPreconditionFailed, "it is there already"
	case errors.Is(err, store.ErrRange):
		status, text = http.StatusRequestedRangeNotSatisfiable, "the object is not that long"
	case errors.Is(err, store.ErrTransient), errors.Is(err, context.DeadlineExceeded):
		status, text = http.StatusServiceUnavailable, "the store does not answer now"
	}
	switch status {
	case http.StatusServiceUnavailable, http.StatusTooManyRequests:
		w.Header().Set("Retry-After", strconv.Itoa(int(retryAfter/time.Second)))
	case http.StatusUnauthorized:
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	http.Error(w, text, status)
}

// tree returns the part of the store that belongs to a fleet.
func (d *Door) tree(fleet string) (store.Store, error) {
	if fleet == "" {
		return d.Store, nil
	}
	return store.Prefix(d.Store, contract.FleetPrefix(fleet))
}

func (d *Door) serve(w http.ResponseWriter, r *http.Request, a ask) error {
	s, err := d.tree(a.fleet)
	if err != nil {
		return err
	}
	switch {
	case a.kind == invited:
		return d.serveInvitation(w, r, s, a)
	case r.Method == http.MethodPut:
		return d.take(w, r, s, a)
	case a.kind == asset:
		return d.stream(w, r, s, a)
	case a.kind == news:
		d.tellNews(w, r, a)
		return nil
	}
	limit := int64(contract.MaxReport) // the largest of all that a box reads at once
	unless := tag(r.Header.Get("If-None-Match"))
	var o store.Object
	if a.wait > 0 && unless != "" {
		ctx, cancel := context.WithTimeout(r.Context(), a.wait)
		defer cancel()
		d.metrics.waiting.Inc()
		o, err = d.bells.wait(ctx, d.closing, a.fleet, s, unless)
		d.metrics.waiting.Dec()
	} else {
		ctx, cancel := context.WithTimeout(r.Context(), storeTime)
		defer cancel()
		if a.kind == receipt {
			o, err = d.receipts.get(ctx, d.closing, s, caller{a.label, a.fleet})
		} else {
			o, err = s.Get(ctx, a.key, limit, unless)
		}
	}
	if errors.Is(err, store.ErrNotModified) {
		w.Header().Set("ETag", quote(unless))
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.Itoa(len(o.Data)))
	w.Header().Set("ETag", quote(o.ETag))
	if r.Method == http.MethodHead {
		w.WriteHeader(http.StatusOK)
		return nil
	}
	_, _ = w.Write(o.Data) // the caller may have gone
	return nil
}

// tellNews answers once some boxes have written receipts, or the wait is over.
func (d *Door) tellNews(w http.ResponseWriter, r *http.Request, a ask) {
	ctx, cancel := context.WithTimeout(r.Context(), a.wait)
	defer cancel()
	changed, next := d.receipts.wait(ctx, d.closing, a.fleet, a.boxes, a.cursor)
	var names []string
	for _, label := range changed {
		names = append(names, string(label))
	}
	w.Header().Set(store.BoxesHeader, strings.Join(names, " "))
	w.Header().Set(store.CursorHeader, strconv.FormatInt(next, 10))
	w.WriteHeader(http.StatusNoContent)
}

// quote and tag convert a store's ETag to that of HTTP, and back (RFC 9110, 8.8.3).
func quote(etag string) string { return `"` + strings.Trim(etag, `"`) + `"` }

func tag(header string) string { return strings.Trim(strings.TrimPrefix(header, "W/"), `"`) }

// stream sends an object, with no more than one chunk of it in memory.
func (d *Door) stream(w http.ResponseWriter, r *http.Request, s store.Store, a ask) error {
	body, err := s.Open(r.Context(), a.key, max(a.offset, 0))
	if err != nil {
		return err
	}
	defer body.Close()
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("ETag", quote(body.ETag))
	h.Set("Accept-Ranges", "bytes")
	if tag(r.Header.Get("If-None-Match")) == strings.Trim(body.ETag, `"`) && body.ETag != "" {
		w.WriteHeader(http.StatusNotModified)
		return nil
	}
	left, status := body.Size, http.StatusOK
	if a.offset >= 0 {
		left, status = body.Size-a.offset, http.StatusPartialContent
		h.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", a.offset, body.Size-1, body.Size))
	}
	h.Set("Content-Length", strconv.FormatInt(left, 10))
	w.WriteHeader(status)
	if r.Method == http.MethodHead {
		return nil
	}
	return pour(w, body, left)
}

// pour copies a body. It gives up a caller who does not read: many of those could
// otherwise use up the door's connections.
func pour(w http.ResponseWriter, body io.Reader, left int64) error {
	control, buf := http.NewResponseController(w), make([]byte, chunk)
	for left > 0 {
		n, err := io.ReadFull(body, buf[:min(left, chunk)])
		if n == 0 && err != nil {
			return fmt.Errorf("reading an object of the store, %d bytes before its end: %w", left, err)
		}
		if err := control.SetWriteDeadline(time.Now().Add(serve.StallTime)); err != nil {
			return err
		}
		if _, err := w.Write(buf[:n]); err != nil {
			return err
		}
		left -= int64(n)
	}
	return nil // the deadline stays: net/http still has the last bytes
}

// take stores a box's own heartbeat or keys. It does not look into them. Keys are never
// replaced: whoever has a box's token could otherwise speak for it.
func (d *Door) take(w http.ResponseWriter, r *http.Request, s store.Store, a ask) error {
	data, err := readBody(w, r, a)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), storeTime)
	defer cancel()
	etag, err := store.PutBytes(ctx, s, a.key, data, store.Condition{IfNone: a.kind == keys})
	if a.kind == receipt { // also if the store's answer was lost
		d.receipts.wrote(caller{a.label, a.fleet})
	}
	if err != nil {
		return err
	}
	w.Header().Set("ETag", quote(etag))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func readBody(w http.ResponseWriter, r *http.Request, a ask) ([]byte, error) {
	control := http.NewResponseController(w)
	if err := control.SetReadDeadline(time.Now().Add(storeTime)); err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(r.Body, a.size+1))
	if err != nil || int64(len(data)) != a.size {
		return nil, refuse(http.StatusBadRequest, "the body is shorter than its Content-Length")
	}
	return data, control.SetReadDeadline(time.Time{})
}

// note logs and counts a request.
func (d *Door) note(a ask, who caller, r *http.Request, out *serve.Answer, took time.Duration, err error) {
	what := cmp.Or(string(a.kind), "other")
	d.metrics.Count(what, out.Status, took)
	d.metrics.bytes.Add(float64(out.Bytes))
	target, _, asked := strings.Cut(r.RequestURI, "?") // not the query: somebody may have put a secret there
	if asked {
		target += "?"
	}
	if len(target) > maxLogged {
		target = target[:maxLogged]
	}
	level, why := slog.LevelInfo, ""
	var refused *refusal
	if errors.As(err, new(store.Refusal)) {
		why = ": " + err.Error()
	} else if err != nil && !errors.As(err, &refused) && !store.IsNotExist(err) { // the store failed, or the body was cut
		level, why = slog.LevelWarn, ": "+err.Error()
	}
	d.Log.Log(r.Context(), level, "request"+why, "caller", who.String(), "address", r.RemoteAddr, "method", r.Method,
		"target", target, "status", out.Status, "bytes", out.Bytes, "ms", took.Milliseconds())
}

// healthy returns why the door can't serve, or nil.
func (d *Door) healthy(ctx context.Context) error {
	if _, err := d.Store.Get(ctx, contract.TrustKey(1), contract.MaxEnvelope, ""); !store.IsNotExist(err) {
		return err
	}
	// Only fleets use this bucket, so it has no trust document of its own.
	keys, err := d.Store.List(ctx, contract.FleetsPrefix)
	if err == nil && len(keys) == 0 {
		err = fmt.Errorf("%s has no trust document: it is no deployment, or is not there", d.Store)
	}
	return err
}
