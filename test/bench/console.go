package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/internal/operator/profile"
	"sluice/internal/ui/fleet"
	"sluice/test/bucket"
)

const consoleMethod = `
The boxes are simulated, accepted, and have three components each. A rollout in waves is under way, and one box in a
hundred is in trouble. The bucket is a stand-in on the same processors, which delays each answer by 20 ms and counts the
requests. An owner asks over TLS on loopback, for each address in turn, 20 times a round. Not counted is the first
answer, which checks every signature. The first one after ten idle seconds or after a change waits for a new reading,
and is not measured either. The logs of a box are not listed: for them the console runs the command.

A tab asks for the overview every 2 s, for a minute; the tabs ask one after the other. The bench fails if an answer
takes over 200 ms, or if 20 tabs cost more requests than one. It allows a tenth more, for a last reading.`

// Targets, and what they are measured with.
const (
	mostAnswerTime = 200 * time.Millisecond
	consoleBoxes   = 10_000
	troubleEvery   = 100 // boxes
	asksARound     = 20
	manyTabs       = 20
	pollEvery      = 2 * time.Second // as the script of the pages does
	pollFor        = time.Minute
)

const (
	pagesPrefix = "/" + profile.DefaultName
	apiPrefix   = "/api/v1" + pagesPrefix
)

// consoleReads are the paths of what is asked for, as a page and of the API. "" stands for one that there is not.
var consoleReads = []struct{ name, page, api string }{
	{"the overview", "/", "/overview"},
	{"boxes", "/boxes", "/boxes"},
	{"a search of boxes", "/boxes?q=edge+1.0&sort=seen&page=99", "/boxes?q=edge+1.0&sort=seen&page=99"},
	{"a box", "/boxes/box-00100", "/boxes/box-00100"},
	{"releases", "/releases", "/channels"},
	{"a rollout", "/releases/edge/stable", "/channels/edge/stable"},
	{"kinds", "", "/kinds"},
	{"values", "/values", "/kinds/stable"},
	{"history", "/history", "/history"},
	{"invitations", "/invite", "/invitations"},
	{"people", "/people", "/people"},
	{"whose token it is", "", "/me"},
}

// console measures how long the users of a large fleet wait, and what their open tabs cost the store.
func console(ctx context.Context, b bench, t *table) (err error) {
	t.title = "A console with 10,000 boxes"
	t.head = []string{"", "a page: median ms", "slowest", "the API: median ms", "slowest"}
	dir, err := os.MkdirTemp("", "sluice-console-")
	if err != nil {
		return err
	}
	g := &gate{dir: dir}
	defer func() { err = errors.Join(err, g.remove()) }()
	standIn := &countedBucket{}
	s3 := httptest.NewServer(standIn)
	defer s3.Close()
	if err := errors.Join(g.certify(), operateFrom(dir)); err != nil {
		return err
	}
	home := filepath.Join(dir, "sluice", profile.DefaultName)
	if err := populateRolling(ctx, &standIn.Bucket, home, "s3://fleet?region=us-east-1&endpoint="+s3.URL); err != nil {
		return err
	}
	standIn.Late = far
	s, err := g.serve(ctx, func(address string) []string {
		return []string{filepath.Join(b.bin, "sluice-console"), "-listen", address, "-health", "", "-cert", g.at("crt"),
			"-tls-key", g.at("key"), "-folder", g.at("uploads")}
	})
	if err != nil {
		return err
	}
	defer s.stop()
	owner, err := signIn(ctx, b, g, s)
	if err != nil {
		return err
	}
	if err := owner.checkFleet(ctx); err != nil {
		return err
	}
	return errors.Join(owner.reads(ctx, b, t), owner.tabs(ctx, standIn, t))
}

// A countedBucket counts its requests.
type countedBucket struct {
	bucket.Bucket
	requests atomic.Int64
}

func (c *countedBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.requests.Add(1)
	c.Bucket.ServeHTTP(w, r)
}

// A user has signed in at a console.
type user struct {
	client     *http.Client
	url, token string
}

func signIn(ctx context.Context, b bench, g *gate, s *server) (*user, error) {
	var said bytes.Buffer
	grant := exec.CommandContext(ctx, filepath.Join(b.bin, "sluice"), "token", "ann", "-role", "owner")
	grant.Stderr = &said
	token, err := grant.Output()
	if err != nil {
		return nil, fmt.Errorf("sluice token: %w: %s", err, &said)
	}
	cert, err := os.ReadFile(g.at("crt"))
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	jar, err := cookiejar.New(nil)
	if err != nil {
		return nil, err
	}
	u := &user{url: "https://" + s.address, token: strings.TrimSpace(string(token)), client: &http.Client{Jar: jar,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: manyTabs}}}
	form, err := http.NewRequestWithContext(ctx, http.MethodPost, u.url+"/",
		strings.NewReader(url.Values{"token": {u.token}}.Encode()))
	if err != nil {
		return nil, err
	}
	form.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	form.Header.Set("Origin", u.url)
	_, err = u.send(form) // it leads to the overview, which is the first answer
	return u, err
}

// checkFleet makes sure that the console sees what the method says.
func (u *user) checkFleet(ctx context.Context) error {
	body, err := u.get(ctx, apiPrefix+"/overview")
	if err != nil {
		return err
	}
	var overview struct{ Boxes fleet.Counts }
	err = json.Unmarshal(body, &overview)
	if n := overview.Boxes; err == nil && (n.All != consoleBoxes || n.Trouble != consoleBoxes/troubleEvery || n.New > 0) {
		return fmt.Errorf("the console sees other boxes than were made: %+v", n)
	}
	return err
}

func (u *user) get(ctx context.Context, path string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, u.url+path, nil)
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(path, apiPrefix) {
		request.Header.Set("Authorization", "Bearer "+u.token)
	}
	return u.send(request)
}

func (u *user) send(request *http.Request) ([]byte, error) {
	answer, err := u.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s: %.2000s", request.URL.Path, answer.Status, body)
	}
	return body, err
}

// reads times each address. It pauses between them, so that the console reads the store again meanwhile.
func (u *user) reads(ctx context.Context, b bench, t *table) (slow error) {
	const pause = 5 * time.Millisecond
	var paths []string
	for _, read := range consoleReads {
		if read.page != "" {
			paths = append(paths, pagesPrefix+read.page)
		}
		paths = append(paths, apiPrefix+read.api)
	}
	took := map[string][]time.Duration{}
	for range b.rounds * asksARound {
		for _, path := range paths {
			began := time.Now()
			if _, err := u.get(ctx, path); err != nil {
				return err
			}
			took[path] = append(took[path], time.Since(began))
			if err := rest(ctx, pause); err != nil {
				return err
			}
		}
	}
	for _, read := range consoleReads {
		row := []any{read.name}
		for _, path := range []string{pagesPrefix + read.page, apiPrefix + read.api} {
			if len(took[path]) == 0 {
				row = append(row, "", "")
				continue
			}
			slowest := slices.Max(took[path])
			row = append(row, fmt.Sprintf("%.1f", median(took[path]).Seconds()*1000), slowest.Milliseconds())
			if slowest > mostAnswerTime {
				slow = errors.Join(slow, fmt.Errorf("%s has taken %s", path, slowest))
			}
		}
		t.add(row...)
	}
	return slow
}

// tabs counts what one open tab costs the store, and many.
func (u *user) tabs(ctx context.Context, standIn *countedBucket, t *table) error {
	requests := map[int]int64{}
	for _, tabs := range []int{1, manyTabs} {
		if err := rest(ctx, 2*pollEvery); err != nil { // for the reading that is under way
			return err
		}
		before := standIn.requests.Load()
		if err := u.poll(ctx, tabs); err != nil {
			return err
		}
		requests[tabs] = standIn.requests.Load() - before
	}
	t.add("**a minute of open tabs**", "**store requests**", "", "", "")
	t.add("one tab", requests[1], "", "", "")
	t.add(fmt.Sprintf("%d tabs", manyTabs), requests[manyTabs], "", "", "")
	if requests[manyTabs] > requests[1]+requests[1]/10 {
		return fmt.Errorf("%d tabs cost %d requests, and one costs %d", manyTabs, requests[manyTabs], requests[1])
	}
	return nil
}

// poll keeps tabs open, which ask one after the other.
func (u *user) poll(ctx context.Context, tabs int) error {
	errs := make([]error, tabs)
	began := time.Now()
	var open sync.WaitGroup
	for tab := range tabs {
		open.Go(func() {
			first := pollEvery * time.Duration(tab) / time.Duration(tabs)
			for at := first; at < pollFor && errs[tab] == nil; at += pollEvery {
				if errs[tab] = rest(ctx, time.Until(began.Add(at))); errs[tab] == nil {
					_, errs[tab] = u.get(ctx, pagesPrefix+"/")
				}
			}
		})
	}
	open.Wait()
	return errors.Join(errs...)
}
