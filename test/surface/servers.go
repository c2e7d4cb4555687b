package surface

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/test/suite"
)

// A server is a door or a console that runs until its test ends.
type server struct {
	t           *testing.T
	url, health string
	client      *http.Client
}

// startServer runs a command with a certificate and addresses of its own, and waits until it answers.
func startServer(t *testing.T, c *exec.Cmd) server {
	t.Helper()
	// Nobody else uses this address, so nobody takes a port between here and the server's start.
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.N(254), rand.N(256), 1+rand.N(254))
	listen, health := freeAddresses(t, host)
	authority := suite.NewAuthority(t)
	cert, key := authority.Write(t.TempDir(), "server", authority.Pair(host))
	c.Args = append(c.Args, "-cert", cert, "-tls-key", key, "-listen", listen, "-health", health)
	var log strings.Builder
	c.Stderr = &log
	must(t, c.Start())
	ended := make(chan struct{})
	go func() {
		_ = c.Wait() // it is killed
		close(ended)
	}()
	t.Cleanup(func() {
		_ = c.Process.Kill() // it may have ended
		<-ended
	})
	s := server{t: t, url: "https://" + listen, health: "http://" + health, client: &http.Client{
		Transport:     &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authority.Pool}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	for {
		if connection, err := net.Dial("tcp", health); err == nil { // it is opened last
			must(t, connection.Close())
			return s
		}
		select {
		case <-ended:
			t.Fatalf("%s: %s", c, &log)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func freeAddresses(t *testing.T, host string) (string, string) {
	var addresses [2]string
	for i := range addresses {
		listener, err := net.Listen("tcp", host+":0")
		must(t, err)
		defer listener.Close()
		addresses[i] = listener.Addr().String()
	}
	return addresses[0], addresses[1]
}

// request returns the status and the body of an answer. It waits out a rate limit.
func (s server) request(method, url, token string) (int, string) {
	s.t.Helper()
	for {
		var body io.Reader
		if method == http.MethodPut {
			body = strings.NewReader("{}")
		}
		request, err := http.NewRequest(method, url, body)
		must(s.t, err)
		if token != "" {
			request.Header.Set("Authorization", "Bearer "+token)
		}
		answer, err := s.client.Do(request)
		must(s.t, err)
		text, err := io.ReadAll(answer.Body)
		must(s.t, err)
		must(s.t, answer.Body.Close())
		if answer.StatusCode != http.StatusTooManyRequests || token == "" {
			return answer.StatusCode, string(text)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// listHealth lists what a server has for monitoring, and returns its metrics.
func (s server) listHealth(l listing, name string) string {
	if status, _ := s.request(http.MethodGet, s.health+"/healthz", ""); status != http.StatusNotFound {
		l.add("route %s-health GET /healthz", name)
	}
	status, metrics := s.request(http.MethodGet, s.health+"/metrics", "")
	if status == http.StatusOK {
		l.add("route %s-health GET /metrics", name)
	}
	listMetrics(l, metrics)
	return metrics
}

// listDoor lists the requests that a door grants to a box.
func (b build) listDoor(t *testing.T, l listing) {
	bucket := t.TempDir()
	tokens := map[string]string{"": strings.Repeat("A", 43), "acme": strings.Repeat("Q", 43)} // by fleet
	prefixes := map[string]string{"": "", "acme": "fleets/acme/"}
	files := map[string]string{}
	var known []string
	for fleet, token := range tokens {
		known = append(known, fmt.Sprintf(`"%x": {"label": "box-1", "fleet": %q, "at": %q}`,
			sha256.Sum256([]byte(token)), fleet, someTime))
		for _, key := range doorKeys {
			if !strings.HasPrefix(key, "status/") && !strings.Contains(key, "?") { // a box writes those
				files[prefixes[fleet]+key] = "{}"
			}
		}
	}
	files["control/door/tokens.json"] = `{"schema": "1.0", "tokens": {` + strings.Join(known, ", ") + `}}`
	writeFiles(t, bucket, files)
	program := "sluice-door"
	if b.programs[program] == "" {
		program = "door"
	}
	door := startServer(t, b.command(bucket, program, "-store", "file://"+bucket))
	for fleet, token := range tokens {
		for _, key := range doorKeys {
			for _, method := range []string{http.MethodPut, http.MethodGet, http.MethodHead} {
				path := "/" + prefixes[fleet] + key
				if status, _ := door.request(method, door.url+path, token); status < http.StatusMultipleChoices {
					l.add("route door %s %s", method, path)
				}
			}
		}
	}
	door.listHealth(l, "door")
}

var (
	routePattern = regexp.MustCompile(`^(GET|HEAD|POST|PUT|PATCH|DELETE) /\S*$`)
	wildcard     = regexp.MustCompile(`\{\w+\}`)
)

// listConsole asks a console for each pattern of the source, and lists those that its metrics say it has served.
func (b build) listConsole(t *testing.T, l listing, code source) {
	if b.programs["sluice-console"] == "" {
		return
	}
	console := startServer(t, b.command(t.TempDir(), "sluice-console"))
	var patterns []string
	for _, text := range code.constantStrings() {
		if routePattern.MatchString(text) {
			patterns = append(patterns, text)
			method, path, _ := strings.Cut(strings.TrimSuffix(text, "{$}"), " ")
			console.request(method, console.url+wildcard.ReplaceAllString(path, "x"), "")
		}
	}
	// A request is counted after its answer, and before the next one on its connection is read.
	console.request(http.MethodGet, console.url+"/", "")
	metrics := console.listHealth(l, "console")
	for _, pattern := range patterns {
		if strings.Contains(metrics, `"`+pattern+`"`) {
			l.add("route console %s", wildcard.ReplaceAllString(pattern, "*"))
		}
	}
}

const someTime = "2026-01-02T03:04:05.000000000Z"

// listBoxMetrics lists the metrics of a box that has something to say in each.
func (b build) listBoxMetrics(t *testing.T, l listing) {
	if !l["flag sluice box -metrics VALUE"] {
		return
	}
	root := t.TempDir()
	writeFiles(t, root, map[string]string{
		"etc/sluice/box.conf":   "SLUICE_LABEL=box-1\nSLUICE_STORE=file://" + root + "\n",
		"etc/sluice/hello.conf": "SLUICE_CHANNEL=stable\n",
		"opt/sluice/hello/drift.json": fmt.Sprintf(`{"schema": "1.0", "at": %q, "set_damaged": false,
			"refs": [{"ref": "service:hello.service", "state": "down", "text": ""}]}`, someTime),
		"opt/sluice/hello/result.json": fmt.Sprintf(`{"schema": "1.0", "channel": "stable", "version": "1.0",
			"promoted_at": %q, "outcome": "applied", "reason": "", "attempt": 1, "config": "%x", "at": %[1]q,
			"took_ms": 1, "down_ms": 0}`, someTime, sha256.Sum256(nil)),
	})
	if status, out := run(t, b.command(root, "sluice", "box", "-root", root, "-metrics", "box.prom")); status != 0 {
		t.Fatalf("sluice box -metrics: %s", out)
	}
	metrics, err := os.ReadFile(filepath.Join(root, "box.prom"))
	must(t, err)
	listMetrics(l, string(metrics))
}

var (
	metricType   = regexp.MustCompile(`(?m)^# TYPE (sluice_\w+) (\w+)$`)
	metricSample = regexp.MustCompile(`(?m)^(sluice_\w+)\{(.*)\} `)
	metricLabel  = regexp.MustCompile(`(\w+)="[^"]*"`)
)

// listMetrics lists Sluice's own metrics in a text for Prometheus, with their types and the names of their labels.
func listMetrics(l listing, text string) {
	for _, metric := range metricType.FindAllStringSubmatch(text, -1) {
		l.add("metric %s %s", metric[1], metric[2])
	}
	for _, sample := range metricSample.FindAllStringSubmatch(text, -1) {
		for _, label := range metricLabel.FindAllStringSubmatch(sample[2], -1) {
			l.add("metric %s label %s", sample[1], label[1])
		}
	}
}
