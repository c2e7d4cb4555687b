package console

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/server/serve"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/test/golden"
)

// A desk is a console whose command is a script. It notes what the console asks it and has it do.
type desk struct {
	t       *testing.T
	people  store.Store
	console *Console
	server  *httptest.Server
	dir     string
	stop    context.CancelFunc
	opened  atomic.Int64 // readings of deployments
	stored  atomic.Int64 // requests to the store with the people of shops
}

// asked is a store that counts the requests to it.
type asked struct {
	store.Store
	n *atomic.Int64
}

func (a asked) Get(ctx context.Context, key string, limit int64, unless string) (store.Object, error) {
	a.n.Add(1)
	return a.Store.Get(ctx, key, limit, unless)
}

// prelude lets a script do what the command does: accept its order, unless that is `denied`, and ask.
const prelude = `report() { echo "$1" >&"$CONSOLE_EVENTS"; }
ask() { printf '%s' "$2" >&2; report '{"kind":"asking","answer":"'$1'"}'; read answer; report '{"kind":"answered"}'; }
[ "$1" != denied ] || { echo 'not for you' >&2; exit 77; }
[ -z "$CONSOLE_ASKS" ] || exit 0
report '{"kind":"accepted"}'
`

func newDesk(t *testing.T, script string) *desk {
	t.Helper()
	d := &desk{t: t, dir: t.TempDir()}
	command, beside := filepath.Join(d.dir, "sluice"), filepath.Join(d.dir, "uploads/somebody's")
	left := filepath.Join(d.dir, "uploads", workFolder, "upload-1") // by a console that was killed
	d.must(os.MkdirAll(filepath.Dir(left), 0o755))
	d.must(errors.Join(os.WriteFile(beside, nil, 0o644), os.WriteFile(left, nil, 0o644)))
	d.must(os.WriteFile(command, []byte("#!/bin/sh\necho x >>"+d.dir+"/ran\n"+prelude+script), 0o755))
	for _, name := range []string{"shops", "other"} {
		d.must(os.Mkdir(filepath.Join(d.dir, name), 0o755))
	}
	people := func(fleet string) (store.Store, error) {
		if _, err := os.Stat(filepath.Join(d.dir, fleet)); err != nil {
			return nil, nil
		}
		s, err := store.Open("file://" + filepath.Join(d.dir, fleet))
		return asked{s, &d.stored}, err
	}
	var err error
	d.people, err = people("shops")
	d.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	d.console = &Console{Command: command, People: people, Open: d.open, Folder: filepath.Join(d.dir, "uploads"),
		MaxUpload: 100_000,
		Fleets:    func() ([]string, error) { return []string{"other", "shops"}, nil }, Log: slog.New(slog.DiscardHandler)}
	wait, err := d.console.Run(ctx)
	d.must(err)
	if _, err := os.Stat(beside); err != nil {
		t.Errorf("it has removed what is not its own: %v", err)
	}
	d.empty()
	d.console.tries.Burst = 1_000_000
	d.server = httptest.NewUnstartedServer(nil)
	d.server.Config = d.console.Server()
	d.server.StartTLS()
	d.stop = func() { cancel(); wait() }
	t.Cleanup(func() { d.stop(); d.server.Close() })
	return d
}

// kept counts what there is of uploads and commands.
func (d *desk) kept() int {
	d.t.Helper()
	all, err := os.ReadDir(d.console.Folder)
	d.must(err)
	return len(all)
}

// empty checks that nothing is left of them.
func (d *desk) empty() {
	d.t.Helper()
	if n := d.kept(); n > 0 {
		d.t.Errorf("%d are left", n)
	}
}

// ran returns how often the command has run.
func (d *desk) ran() int {
	text, _ := os.ReadFile(filepath.Join(d.dir, "ran"))
	return len(text)
}

// awaitTime is the most that anything may take here. Only what fails comes near it.
const awaitTime = 5 * time.Minute

// await waits until something is so.
func (d *desk) await(what string, so func() bool) {
	d.t.Helper()
	for end := time.Now().Add(awaitTime); !so(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			d.t.Fatalf("waited too long for %s", what)
		}
	}
}

func (d *desk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *desk) token(s store.Store, name string, role contract.Role, until time.Time) string {
	d.t.Helper()
	made, err := token.MakeFor(d.t.Context(), s, contract.Token{Label: contract.Label(name), Role: role,
		At: contract.At(time.Now()), Until: contract.At(until)})
	d.must(err)
	return made
}

func (d *desk) client(token string) *consoleapi.Client {
	d.t.Helper()
	c, err := consoleapi.NewClient(d.server.URL+"/shops", token, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE",
		Bytes: d.server.Certificate().Raw}))
	d.must(err)
	return c
}

// Every address that there is, for everybody who may not have it: he is refused before anything else happens. The
// command does not run, nothing is written, and of the store only the tokens are read, once a token was shown.
func TestWhoMayWhat(t *testing.T) {
	d := newDesk(t, "")
	later := time.Now().Add(time.Hour)
	other, err := store.Open("file://" + filepath.Join(d.dir, "other"))
	d.must(err)
	box, err := token.Make(t.Context(), d.people, "box-1", "", time.Now())
	d.must(err)
	foreign := d.token(other, "bob", contract.RoleOwner, later)
	known := map[contract.Role]string{}
	for _, role := range []contract.Role{contract.RoleViewer, contract.RoleBuild, contract.RoleOwner} {
		known[role] = d.token(d.people, string(role), role, later)
	}
	owner := known[contract.RoleOwner]
	gone, old := d.token(d.people, "gone", contract.RoleOwner, later), d.token(d.people, "old", contract.RoleOwner, later)
	signedIn := map[string]string{}
	for _, given := range []string{owner, known[contract.RoleViewer], known[contract.RoleBuild], foreign, gone, old} {
		signedIn[given] = d.signs(given, "")
	}
	left := d.signs(owner, "")
	if status, _ := d.ask("POST", "/bye", "", "Cookie", left, "Origin", d.server.URL); status != http.StatusSeeOther {
		t.Fatal("signing out: ", status)
	}
	_, err = token.Revoke(t.Context(), d.people, "gone")
	d.must(err)
	d.must(d.expire("old"))

	// Whoever is somebody, and what he may.
	type caller struct {
		name    string
		headers []string // for addresses of the command, and for pages
		cookies []string
		role    contract.Role // "": nobody
		reads   int64         // of tokens
	}
	at := []string{"Origin", d.server.URL}
	bearer := func(given string) []string { return []string{"Authorization", "Bearer " + given} }
	cookie := func(value string) []string { return append([]string{"Cookie", value}, at...) }
	callers := []caller{
		{"nobody", nil, at, "", 0},
		{"not a token", bearer("x"), cookie(sessionCookie + "=x"), "", 0},
		{"a wrong token", bearer(strings.Repeat("A", 43)), cookie(sessionCookie + "=" + strings.Repeat("A", 26)), "", 1},
		{"another scheme", []string{"Authorization", "Basic " + owner}, at, "", 0},
		{"an expired one", bearer(old), cookie(signedIn[old]), "", 1},
		{"a revoked one", bearer(gone), cookie(signedIn[gone]), "", 1},
		{"of another deployment", bearer(foreign), cookie(signedIn[foreign]), "", 1},
		{"a box", bearer(box), at, "", 1},
		{"signed out", nil, cookie(left), "", 0},
		{"a cookie in the place of a token", []string{"Cookie", signedIn[owner]}, append(bearer(owner), at...), "", 0},
	}
	for _, origin := range [][]string{nil, {"Origin", "https://example.com"}, {"Origin", "null"},
		{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site", "Origin", d.server.URL}} {
		callers = append(callers, caller{"an owner's browser with " +
			strings.ReplaceAll(strings.Join(origin, " "), d.server.URL, "its own"), nil,
			append([]string{"Cookie", signedIn[owner]}, origin...), "", 0})
	}
	for role, given := range known {
		callers = append(callers, caller{string(role), bearer(given), cookie(signedIn[given]), role, 1})
	}

	for _, who := range callers {
		for _, route := range routes {
			method, path, _ := strings.Cut(route.pattern, " ")
			headers, foreign := who.headers, strings.HasPrefix(who.name, "an owner's browser")
			if route.page {
				headers = who.cookies
			}
			if foreign && (method == http.MethodGet || !route.page) { // to read is no harm: another site can't see it
				continue
			}
			if !foreign && route.least == "" && who.name != "nobody" { // anybody may, and one of them would sign out
				continue
			}
			t.Run(who.name+"/"+route.pattern, func(t *testing.T) {
				path = strings.NewReplacer("{fleet}", "shops", "{id}", "x", "{verb}", "status", "{$}", "",
					"{box}", "x", "{component}", "x", "{channel}", "x", "{kind}", "x").Replace(path)
				ran, stored, kept, opened := d.ran(), d.stored.Load(), d.kept(), d.opened.Load()
				status, page := d.ask(method, path, "token=x&line=status", headers...)
				if !foreign && route.least == "" || who.role.Includes(route.least) && who.role != "" {
					if status == http.StatusUnauthorized || status == http.StatusForbidden && path != "/" {
						t.Errorf("%d: %s", status, page)
					}
					d.await("its command to end, and its guard, which reads the tokens", func() bool {
						d.console.mu.Lock()
						defer d.console.mu.Unlock()
						return len(d.console.taken) == 0
					})
					return
				}
				want := http.StatusForbidden
				if !route.page && who.role == "" {
					want = http.StatusUnauthorized
				}
				if status != want {
					t.Errorf("%d, not %d: %s", status, want, page)
				}
				if read := d.stored.Load() - stored; read > who.reads {
					t.Errorf("%d requests to the store", read)
				}
				if d.ran() != ran || d.kept() > kept || who.role == "" && d.opened.Load() != opened {
					t.Error("the command has run, the deployment was read, or something was kept")
				}
			})
		}
	}
}

// ask makes a request with these headers, and follows no redirection.
func (d *desk) ask(method, path, body string, headers ...string) (int, string) {
	d.t.Helper()
	r, err := http.NewRequestWithContext(d.t.Context(), method, d.server.URL+path, strings.NewReader(body))
	d.must(err)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	answer, err := d.server.Client().Transport.RoundTrip(r)
	d.must(err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	d.must(err)
	return answer.StatusCode, strings.Join(answer.Header.Values("Set-Cookie"), "") + string(text)
}

// signs signs a browser in that has a cookie or none, and returns its new one.
func (d *desk) signs(given, cookie string) string {
	d.t.Helper()
	status, said := d.ask("POST", "/", "token="+given, "Origin", d.server.URL, "Cookie", cookie)
	if status != http.StatusSeeOther {
		d.t.Fatalf("signing in: %d %s", status, said)
	}
	cookie, _, _ = strings.Cut(said, ";")
	return cookie
}

// expire ends the life of somebody's token.
func (d *desk) expire(name string) error {
	known, etag, err := token.Read(d.t.Context(), d.people, "")
	if err != nil {
		return err
	}
	for hash, t := range known.Tokens {
		if string(t.Label) == name {
			t.Until = contract.At(time.Now().Add(-time.Second))
			known.Tokens[hash] = t
		}
	}
	_, err = store.PutBytes(d.t.Context(), d.people, token.Key, known.Encode(), store.Condition{IfMatch: etag})
	return err
}

// Strangers use up each other's tries, and nobody else's: all may be behind one address.
func TestTries(t *testing.T) {
	d := newDesk(t, "")
	d.console.tries = serve.Limits{Burst: 3}
	ann := d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour))
	wrong := []string{"Authorization", "Bearer " + strings.Repeat("A", 43)}
	d.await("too many tries", func() bool {
		status, _ := d.ask("GET", "/shops/me", "", wrong...)
		return status == http.StatusTooManyRequests
	})
	if _, err := d.client(ann).Me(t.Context()); err != nil {
		t.Error(err)
	}
	d.signs(ann, "")
}

// Whoever loses his token loses what runs for him. One that expires leaves it alone.
func TestTakenBack(t *testing.T) {
	d := newDesk(t, `trap 'exit 3' TERM; echo here; while :; do sleep .05; done`)
	said := make(chan error, 1)
	for _, name := range []string{"ann", "bob"} {
		c := d.client(d.token(d.people, name, contract.RoleOwner, time.Now().Add(time.Hour)))
		go func() {
			var errs strings.Builder
			_, err := c.Run(t.Context(), consoleapi.Order{Args: []string{"x"}}, nil, io.Discard, &errs)
			if name == "ann" {
				said <- errors.Join(err, errors.New(errs.String()))
			}
		}()
	}
	d.await("both to run", func() bool { return len(d.console.open()) == 2 })
	d.must(d.expire("bob"))
	_, err := token.Revoke(t.Context(), d.people, "ann")
	d.must(err)
	d.await("one to end", func() bool { return len(d.console.open()) == 1 })
	if left := d.console.open()[0].who.Label; left != "bob" {
		t.Errorf("%s's command goes on", left)
	}
	if err := <-said; !errors.As(err, new(*consoleapi.Refused)) &&
		!strings.Contains(err.Error(), errTakenBack.Error()) {
		t.Error(err)
	}
}

// What a command prints comes whole and in order, and so does what it reads, also if the connection is lost again and
// again. Its exit status is that of the caller.
func TestOutput(t *testing.T) {
	d := newDesk(t, `i=0; while [ $i -lt 2000 ]; do echo "line $i"; i=$((i+1)); done; cat; echo bad >&2; exit 7`)
	c := d.client(d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour)))
	var cuts, typed atomic.Int64
	c.HTTP.Transport = cutting{c.HTTP.Transport, &cuts, &typed}
	ctx, cancel := context.WithTimeout(t.Context(), awaitTime)
	defer cancel()
	var out, errs strings.Builder
	status, err := c.Run(ctx, consoleapi.Order{Args: []string{"x"}}, strings.NewReader("typed"), &out, &errs)
	var want strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&want, "line %d\n", i)
	}
	if status != 7 || err != nil || out.String() != want.String()+"typed" || errs.String() != "bad\n" {
		t.Errorf("exit status %d, %v, %d bytes, %q", status, err, out.Len(), errs.String())
	}
	if cuts.Load() < 3 {
		t.Errorf("cut only %d times", cuts.Load())
	}
}

// cutting ends each answer with output after some bytes, and loses the first to what was typed.
type cutting struct {
	http.RoundTripper
	cuts, typed *atomic.Int64
}

func (c cutting) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := c.RoundTripper.RoundTrip(r)
	if err == nil && strings.Contains(r.URL.Path, "/output") {
		c.cuts.Add(1)
		answer.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(answer.Body, 7001), answer.Body}
	}
	if err == nil && strings.Contains(r.URL.Path, "/input") && c.typed.Add(1) == 1 {
		return nil, errors.Join(errors.New("the answer is lost"), answer.Body.Close())
	}
	return answer, err
}

// A command that prints faster than its caller reads waits for him.
func TestSlowReader(t *testing.T) {
	const size = 32 * keepOutput // more than the kernel takes in between
	// It begins once its caller reads: his first request is waited for only briefly.
	d := newDesk(t, fmt.Sprintf(`printf x; until [ -e "${0%%/*}/reads" ]; do sleep .01; done; yes sluice | head -c %d`,
		size-1))
	c := d.client(d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour)))
	got, wait := 0, sync.OnceFunc(func() {
		d.must(os.WriteFile(filepath.Join(d.dir, "reads"), nil, 0o600))
		d.await("the command to wait", func() bool {
			jobs := d.console.open()
			if len(jobs) == 0 { // it has not waited
				return true
			}
			o := jobs[0].out
			o.mu.Lock()
			defer o.mu.Unlock()
			return len(o.data) >= keepOutput-consoleapi.MaxFrame && o.start <= o.read
		})
	})
	status, err := c.Run(t.Context(), consoleapi.Order{Args: []string{"x"}}, nil, writes(func(p []byte) {
		wait()
		got += len(p)
	}), io.Discard)
	if status != 0 || err != nil || got != size {
		t.Errorf("exit status %d, %v, %d bytes of %d", status, err, got, size)
	}
}

// A caller may say that he has more than was written. It would end the console, and with it the commands of others.
func TestAheadOfTheOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOutput()
		o.follow(1 << 40)
		for range 3 * keepOutput / consoleapi.MaxFrame {
			o.write(consoleapi.Stdout, make([]byte, consoleapi.MaxFrame))
		}
		if data, _, lost, _ := o.from(o.start); lost || len(data) > keepOutput {
			t.Errorf("%d bytes are kept, %t", len(data), lost)
		}
	})
}

type writes func(p []byte)

func (w writes) Write(p []byte) (int, error) { w(p); return len(p), nil }

// What a command has left running does not hold it up, with or without a terminal.
func TestLeftOver(t *testing.T) {
	// What is left outlives the terminal's hangup, and waits for a pipe that stays open as long as this test runs.
	pipe := filepath.Join(t.TempDir(), "pipe")
	d := newDesk(t, fmt.Sprintf(`trap '' HUP; exec 3<%q; read -r line <&3 & echo here`, pipe))
	d.must(syscall.Mkfifo(pipe, 0o600))
	writer, err := os.OpenFile(pipe, os.O_RDWR, 0)
	d.must(err)
	defer writer.Close()
	c := d.client(d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour)))
	t.Run("both", func(t *testing.T) { // at the same time
		for name, terminal := range map[string][3]bool{"with a terminal": {true, true, true}, "without": {}} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				ctx, cancel := context.WithTimeout(t.Context(), awaitTime)
				defer cancel()
				var out strings.Builder
				status, err := c.Run(ctx, consoleapi.Order{Args: []string{"x"}, Terminal: terminal}, nil, &out, io.Discard)
				if status != 0 || err != nil || strings.TrimSpace(out.String()) != "here" {
					t.Errorf("exit status %d, %v: %s", status, err, out.String())
				}
			})
		}
	})
}

// An upload of the limit is taken, from the command and from a browser. Whatever is wrong with one, the sender hears
// it, and nothing is left behind.
func TestUploads(t *testing.T) {
	d := newDesk(t, `for last; do :; done; wc -c <"$last"`)
	given := d.token(d.people, "ci", contract.RoleBuild, time.Now().Add(time.Hour))
	c, file, limit := d.client(given), filepath.Join(d.dir, "file"), int(d.console.MaxUpload)
	upload := func(size int) (string, error) {
		d.must(os.WriteFile(file, make([]byte, size), 0o600))
		return c.Upload(t.Context(), file, func(int64, int64) {})
	}
	t.Run("the limit", func(t *testing.T) {
		arg, err := upload(limit)
		d.must(err)
		var out strings.Builder
		status, err := c.Run(t.Context(), consoleapi.Order{Args: []string{arg}}, nil, &out, io.Discard)
		if status != 0 || err != nil || out.String() != fmt.Sprintln(limit) {
			t.Errorf("exit status %d, %v: %s", status, err, out.String())
		}
		_, err = c.Run(t.Context(), consoleapi.Order{Args: []string{arg}}, nil, &out, io.Discard)
		golden.Refusal(t, err, true) // a file is taken once
		d.empty()
	})
	t.Run("one byte more", func(t *testing.T) {
		if _, err := upload(limit + 1); err == nil || !strings.Contains(err.Error(), fmt.Sprint(limit)) {
			t.Error(err)
		}
		d.empty()
	})
	t.Run("too much, from a proxy that sends all before it listens", func(t *testing.T) {
		const size = 20 << 20 // more than the kernel takes in between
		defer func(was time.Duration) { d.console.linger = was }(d.console.linger)
		d.console.linger = 0 // however long that takes
		conn := d.sends(given, size)
		_, err := conn.Write(make([]byte, size))
		d.must(err)
		answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
		d.must(err)
		if answer.StatusCode != http.StatusRequestEntityTooLarge {
			t.Error(answer.Status)
		}
	})
	cookie := d.signs(given, "")
	for name, size := range map[string]int{"a form with the limit": limit, "a form with one byte more": limit + 1} {
		t.Run(name, func(t *testing.T) {
			status, said := d.ask("POST", "/shops/run", "--x\r\nContent-Disposition: form-data; name=\"arg\"\r\n\r\nupdate\r\n"+
				"--x\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\n"+strings.Repeat("x", size)+
				"\r\n--x--\r\n", "Cookie", cookie, "Origin", d.server.URL, "Content-Type", "multipart/form-data; boundary=x")
			if size == limit && status != http.StatusSeeOther || size > limit && (status != http.StatusRequestEntityTooLarge ||
				!strings.Contains(said, fmt.Sprint(limit))) {
				t.Errorf("%d: %s", status, said)
			}
			d.await("the command to end", func() bool { return len(d.console.open()) == 0 })
			d.empty()
		})
	}
	for name, field := range map[string]struct{ count, size int }{"many fields": {4000, 0}, "long fields": {5, 15_000}} {
		t.Run(name, func(t *testing.T) {
			defer func(was int64) { d.console.MaxUpload = was }(d.console.MaxUpload)
			d.console.MaxUpload = 1 << 20
			part := "--x\r\nContent-Disposition: form-data; name=\"arg\"\r\n\r\n" + strings.Repeat("x", field.size) + "\r\n"
			status, said := d.ask("POST", "/shops/run", strings.Repeat(part, field.count)+"--x--\r\n", "Cookie", cookie,
				"Origin", d.server.URL, "Content-Type", "multipart/form-data; boundary=x")
			if status != http.StatusBadRequest || !strings.Contains(said, fmt.Sprint(maxOrder)) {
				t.Errorf("%d: %s", status, said)
			}
		})
	}
	// What a sender does who says that he has 90,000 bytes.
	for name, sends := range map[string]func(conn net.Conn){
		"cut": func(conn net.Conn) {
			_, _ = conn.Write(make([]byte, 50_000))
			_ = conn.(*tls.Conn).CloseWrite()
		},
		"slow": func(conn net.Conn) {
			for err := error(nil); err == nil; time.Sleep(10 * time.Millisecond) {
				_, err = conn.Write([]byte("x"))
			}
		},
		"silent": func(net.Conn) {},
	} {
		t.Run(name, func(t *testing.T) {
			defer func(was time.Duration) { d.console.stall = was }(d.console.stall)
			d.console.stall = 300 * time.Millisecond // only here: on a busy machine an honest sender pauses that long
			conn := d.sends(given, 90_000)
			go sends(conn)
			answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
			d.must(err)
			text, _ := io.ReadAll(answer.Body)
			if answer.StatusCode != http.StatusBadRequest {
				t.Errorf("%s: %s", answer.Status, text)
			}
			d.empty()
		})
	}
	t.Run("many at once", func(t *testing.T) {
		d.console.stall = awaitTime
		var conns []net.Conn
		for i := range maxStored + 1 {
			if i%maxUploads == 0 {
				given = d.token(d.people, fmt.Sprint("ci-", i), contract.RoleBuild, time.Now().Add(time.Hour))
			}
			conns = append(conns, d.sends(given, limit))
			if i < maxStored {
				d.await("an upload to begin", func() bool { return d.kept() == i+1 })
			}
		}
		answer, err := http.ReadResponse(bufio.NewReader(conns[maxStored]), nil)
		d.must(err)
		if answer.StatusCode != http.StatusInsufficientStorage {
			t.Error(answer.Status)
		}
		for _, conn := range conns {
			conn.Close()
		}
		d.await("the uploads to go", func() bool { return d.kept() == 0 })
	})
}

// An upload keeps its name, as far as that is harmless: errors name the file that somebody has sent.
func TestUploadNames(t *testing.T) {
	d := newDesk(t, `for f; do [ -f "$f" ] && echo "$f"; done`)
	c := d.client(d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour)))
	file := filepath.Join(d.dir, "hello.tar.zst")
	d.must(os.WriteFile(file, []byte("x"), 0o600))
	for name, want := range map[string]string{"hello (1).tar.zst": "hello (1).tar.zst", "ü.zst": "ü.zst", "": "_",
		"..": "_..", "../../x": "_.._.._x", "/etc/passwd": "_etc_passwd", "-x": "_-x", "a,b": "a_b", "a\x1b[2J\n": "a_[2J_",
		"\xff\u202e": "__", strings.Repeat("ü", 200): strings.Repeat("ü", maxName/2)} {
		t.Run(name, func(t *testing.T) {
			o := consoleapi.Order{}
			for range 2 { // those of two platforms may have one name
				arg, err := c.Upload(t.Context(), file, func(int64, int64) {})
				d.must(err)
				o.Args = append(o.Args, strings.TrimSuffix(arg, filepath.Base(file))+name)
			}
			var out strings.Builder
			_, err := c.Run(t.Context(), o, nil, &out, io.Discard)
			if err != nil || out.String() != want+"\n2-"+want+"\n" {
				t.Errorf("%q, %v, want %q", out.String(), err, want)
			}
		})
	}
	if err := c.May(t.Context(), consoleapi.Order{Args: []string{"-file", consoleapi.Upload("", file)}}); err != nil {
		t.Error(err)
	}
	d.empty()
}

// Others can help if the disk is full. All else is for the log.
func TestFailures(t *testing.T) {
	for name, err := range map[string]error{
		"a full disk": fmt.Errorf("keeping it: %w", &os.PathError{Op: "write", Err: syscall.ENOSPC}),
		"all else":    errors.New("a secret matter"),
	} {
		t.Run(name, func(t *testing.T) {
			says := refused(err).Text
			golden.Wording(t, says)
			command, browser := httptest.NewRecorder(), httptest.NewRecorder()
			fail(command, err)
			new(Console).renderError(browser, httptest.NewRequest("GET", "/", nil), visitor{}, err)
			for _, said := range []string{command.Body.String(), browser.Body.String()} {
				if !strings.Contains(said, says) || strings.Contains(said, "secret") {
					t.Error(said)
				}
			}
		})
	}
}

// A console that nobody can use says so.
func TestNoDeployment(t *testing.T) {
	var said strings.Builder
	c := &Console{Folder: t.TempDir(), Fleets: func() ([]string, error) { return nil, nil },
		Log: slog.New(slog.NewTextHandler(&said, nil))}
	if _, err := c.Run(t.Context()); err != nil || !strings.Contains(said.String(), "level=WARN") {
		t.Errorf("%v: %s", err, said.String())
	}
}

// sends begins an upload, and returns its connection.
func (d *desk) sends(given string, size int) net.Conn {
	d.t.Helper()
	conn, err := tls.Dial("tcp", d.server.Listener.Addr().String(), &tls.Config{InsecureSkipVerify: true})
	d.must(err)
	d.t.Cleanup(func() { conn.Close() })
	d.must(conn.SetDeadline(time.Now().Add(awaitTime)))
	_, err = fmt.Fprintf(conn, "POST /shops/uploads HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer %s\r\n"+
		"Content-Length: %d\r\n\r\n", given, size)
	d.must(err)
	return conn
}

// If the caller stops, or the console, the command is told, and the caller hears how it ended; and why, unless he did
// it.
func TestStop(t *testing.T) {
	for who, c := range map[string]struct {
		ends, status int
		verb, says   string
	}{
		"the caller":                   {3, 3, "update", ""},
		"the caller, who only watches": {0, 0, "status", ""},
		"the console":                  {3, 3, "update", consoleapi.Again([]string{"update"}) + "\n"},
		"the console, of a watcher":    {0, 1, "status", consoleapi.Again([]string{"update"}) + "\n"},
		"the console, of a rollback":   {3, 3, "rollback", "sluice history"},
	} {
		t.Run(who, func(t *testing.T) {
			want := c
			d := newDesk(t, fmt.Sprintf(`trap 'echo bye; exit %d' TERM; echo here; while :; do sleep .05; done`, c.ends))
			c := d.client(d.token(d.people, "ann", contract.RoleViewer, time.Now().Add(time.Hour)))
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			if want.says != "" {
				stop = d.stop
			}
			var out, errs strings.Builder
			status, err := c.Run(ctx, consoleapi.Order{Args: []string{want.verb}}, nil, stopper{&out, stop}, &errs)
			if status != want.status || err != nil || out.String() != "here\nbye\n" ||
				(errs.String() == "") != (want.says == "") || !strings.Contains(errs.String(), want.says) {
				t.Errorf("exit status %d, %v: %s%s", status, err, out.String(), errs.String())
			}
			d.empty()
		})
	}
}

type stopper struct {
	io.Writer
	stop context.CancelFunc
}

func (s stopper) Write(p []byte) (int, error) { s.stop(); return s.Writer.Write(p) }

// A browser signs in, runs a command, answers its question, and signs out. What others
// make it send does nothing.
func TestPages(t *testing.T) {
	d := newDesk(t, `ask yes-or-no 'Promote it? [y/N] '; echo "you said $answer" >&2
		ask text 'Name:'; echo "and $answer"`)
	later := time.Now().Add(time.Hour)
	ann, eve := d.token(d.people, "ann", contract.RoleOwner, later), d.token(d.people, "eve", contract.RoleViewer, later)
	browser := func() *http.Client {
		jar, err := cookiejar.New(nil)
		d.must(err)
		return &http.Client{Transport: d.server.Client().Transport, Jar: jar}
	}
	ask := func(b *http.Client, method, path string, form url.Values, origin string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, d.server.URL+path, strings.NewReader(form.Encode()))
		d.must(err)
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if origin != "" {
			r.Header.Set("Origin", origin)
		}
		answer, err := b.Do(r)
		d.must(err)
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		d.must(err)
		return answer.StatusCode, answer.Request.URL.RequestURI() + " " + string(text)
	}
	own := d.server.URL
	one := browser()
	if status, page := ask(one, "GET", "/shops/", nil, ""); status != 403 || !strings.Contains(page, `name="token"`) {
		t.Errorf("%d %s", status, page)
	}
	if status, page := ask(one, "POST", "/", url.Values{"token": {"wrong"}}, own); status != 403 ||
		!strings.Contains(page, stranger.Error()) {
		t.Errorf("%d %s", status, page)
	}
	if status, page := ask(one, "POST", "/", url.Values{"token": {ann}}, own); status != 200 ||
		!strings.Contains(page, "/shops/run") {
		t.Errorf("%d %s", status, page)
	}
	run := url.Values{"line": {"update hello -from canary"}}
	for name, origin := range map[string]string{"another site": "https://example.com", "nowhere": ""} {
		if status, page := ask(one, "POST", "/shops/run", run, origin); status != 403 {
			t.Errorf("from %s: %d %s", name, status, page)
		}
	}
	status, page := ask(one, "POST", "/shops/run", run, own)
	job, _, _ := strings.Cut(page, " ")
	for end := time.Now().Add(awaitTime); !strings.Contains(page, `value="y"`) && time.Now().Before(end); {
		status, page = ask(one, "GET", job, nil, "")
	}
	if status != 200 || !strings.Contains(page, "sluice update hello -from canary") {
		t.Fatalf("%d %s", status, page)
	}
	answer := url.Values{"say": {"y"}, "at": {regexp.MustCompile(`name="at" value="(\d+)"`).FindStringSubmatch(page)[1]}}
	ask(one, "POST", job, answer, own)
	_, page = ask(one, "POST", job, answer, own) // a second click
	until := func(what string) {
		t.Helper()
		for end := time.Now().Add(awaitTime); !strings.Contains(page, what); _, page = ask(one, "GET", job, nil, "") {
			if time.Now().After(end) {
				t.Fatalf("it never says %q: %s", what, page)
			}
		}
	}
	until(`name="text"`)
	answer = url.Values{"text": {"ann"}, "at": {regexp.MustCompile(`name="at" value="(\d+)"`).FindStringSubmatch(page)[1]}}
	ask(one, "POST", job, answer, own)
	until(`id="ended"`)
	if !strings.Contains(page, "Promote it? [y/N] y\nyou said y") || !strings.Contains(page, "and ann") {
		t.Error(page)
	}

	two := browser()
	if _, page := ask(two, "POST", "/", url.Values{"token": {eve}}, own); !strings.Contains(page, "/bye") ||
		strings.Contains(page, "/shops/run") {
		t.Errorf("a viewer gets %s", page)
	}
	for name, c := range map[string][2]string{"runs": {"POST", "/shops/run"}, "another's job": {"GET", job}} {
		if status, page := ask(two, c[0], c[1], run, own); status != 403 && status != 404 {
			t.Errorf("a viewer %s: %d %s", name, status, page)
		}
	}

	at, err := url.Parse(own)
	d.must(err)
	old := one.Jar.Cookies(at)
	ask(one, "POST", "/bye", nil, own)
	one.Jar.SetCookies(at, old)
	alert := regexp.MustCompile(`role="alert">.*<p>(.*)</p>`)
	for _, request := range [][2]string{{"GET", "/shops/"}, {"POST", job}} { // with an old cookie
		status, page := ask(one, request[0], request[1], answer, own)
		if status != http.StatusForbidden {
			t.Fatalf("%s: %d %s", request[0], status, page)
		}
		golden.Wording(t, alert.FindStringSubmatch(page)[1])
	}
}

// A browser can be signed in to several deployments, finds each by its token alone, and is told how its boxes are. It
// sees only those whose tokens count.
func TestSeveralDeployments(t *testing.T) {
	d := newDesk(t, "")
	later := time.Now().Add(time.Hour)
	other, err := store.Open("file://" + filepath.Join(d.dir, "other"))
	d.must(err)
	first := d.signs(d.token(d.people, "ann", contract.RoleOwner, later), "")
	both := d.signs(d.token(other, "ann", contract.RoleViewer, later), first)
	sees := func(cookie string, names ...string) {
		t.Helper()
		status, page := d.ask("GET", "/", "", "Cookie", cookie)
		for _, name := range []string{"shops", "other"} {
			if status != http.StatusOK || strings.Contains(page, `href="/`+name+`/">`) != slices.Contains(names, name) ||
				strings.Count(page, `class="mark empty"`) != len(names) {
				t.Errorf("%d, and not %q: %s", status, names, page)
			}
		}
	}
	sees(both, "shops", "other")
	sees(first) // a new sign-in replaces the old cookie
	sees("")
	_, err = token.Revoke(t.Context(), other, "ann")
	d.must(err)
	sees(both, "shops")
	d.must(os.WriteFile(filepath.Join(d.dir, "other", token.Key), []byte("damaged"), 0o600))
	d.signs(d.token(d.people, "bob", contract.RoleOwner, later), "") // which keeps nobody out of the others
}

// What watches the console sees what it does, and whether it could.
func TestHealth(t *testing.T) {
	d := newDesk(t, "")
	d.ask("GET", "/shops/me", "", "Authorization", "Bearer "+strings.Repeat("A", 43))
	get := func(path string) (int, string) {
		w := httptest.NewRecorder()
		d.console.Health().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w.Code, w.Body.String()
	}
	status, text := get("/metrics")
	for _, line := range []string{`sluice_console_requests_total{kind="GET /{fleet}/me",status="401"} 1`,
		"sluice_console_refused_tokens_total 1", "sluice_console_commands 0", "sluice_console_request_seconds_count"} {
		if status != http.StatusOK || !strings.Contains(text, line) {
			t.Errorf("%d, without %s: %s", status, line, text)
		}
	}
	if status, text := get("/healthz"); status != http.StatusOK || text != "ok\n" {
		t.Errorf("%d, %s", status, text)
	}
	for name, breaks := range map[string]string{"the command": d.console.Command, "its folder": d.console.Folder} {
		d.must(os.Rename(breaks, breaks+".away"))
		if status, text := get("/healthz"); status != http.StatusServiceUnavailable {
			t.Errorf("without %s: %d, %s", name, status, text)
		}
		d.must(os.Rename(breaks+".away", breaks))
	}
}

// Where there is no room, nothing is left of an upload, and whoever watches the console hears it.
func TestNoRoom(t *testing.T) {
	d := newDesk(t, "")
	var was syscall.Rlimit
	signal.Ignore(syscall.SIGXFSZ)
	d.must(syscall.Getrlimit(syscall.RLIMIT_FSIZE, &was))
	d.must(syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 50_000, Max: was.Max}))
	_, err := d.console.reserve(visitor{}, "x", 60_000)
	d.must(syscall.Setrlimit(syscall.RLIMIT_FSIZE, &was))
	if err == nil || len(d.console.uploads) > 0 {
		t.Errorf("%v, and %d uploads wait", err, len(d.console.uploads))
	}
	d.empty()
	d.console.MaxUpload = 1 << 60
	w := httptest.NewRecorder()
	d.console.Health().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/healthz", nil))
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), d.console.Folder) {
		t.Errorf("%d: %s", w.Code, w.Body)
	}
}

// What a command unpacks is in its folder, where it counts, and goes with it.
func TestScratch(t *testing.T) {
	d := newDesk(t, `[ "$TMPDIR" = "$PWD" ] && mktemp`)
	c := d.client(d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour)))
	var out strings.Builder
	if status, err := c.Run(t.Context(), consoleapi.Order{Args: []string{"x"}}, nil, &out, io.Discard); status != 0 ||
		err != nil || !strings.HasPrefix(out.String(), d.console.Folder) {
		t.Errorf("exit status %d, %v: %s", status, err, out.String())
	}
	d.empty()
}

// Questions that nobody answers don't keep somebody from what he has to do now.
func TestOldQuestionsMakeWay(t *testing.T) {
	d := newDesk(t, `[ "$1" = halt ] || ask yes-or-no 'Promote it?'; echo halted`)
	c := d.client(d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour)))
	who, err := c.Me(t.Context())
	d.must(err)
	for range maxJobs {
		_, err := d.console.run(t.Context(), visitor{Token: who, fleet: "shops"},
			consoleapi.Order{Args: []string{"rollback"}})
		d.must(err)
	}
	d.await("all questions", func() bool {
		return !slices.ContainsFunc(d.console.open(), func(j *job) bool { return !j.questions.current().open() })
	})
	var out strings.Builder
	if status, err := c.Run(t.Context(), consoleapi.Order{Args: []string{"halt"}}, nil, &out, io.Discard); status != 0 ||
		err != nil || out.String() != "halted\n" {
		t.Errorf("exit status %d, %v: %s", status, err, out.String())
	}
}
