package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/test/debian"
	"sluice/test/released"
	"sluice/test/suite"
)

// Behind nginx with its default timeouts, an idle box has no failed poll, if box or door is today's.
func TestIdleBoxBehindNginx(t *testing.T) {
	packages := os.Getenv("NGINX")
	if packages == "" {
		t.Skip("NGINX does not name the packages of nginx: `make test` has them")
	}
	nginx := t.TempDir()
	libraries, err := debian.Unpack(t.Context(), packages, nginx)
	if err != nil {
		t.Fatal(err)
	}
	forEachRelease(t, func(t *testing.T, release released.Release) {
		old, today := programsOf(t, release), programsOf(t, unreleased)
		s := loadSnapshot(t, release)
		var mixes sync.WaitGroup // they only wait, so they need not take turns as parallel tests do
		defer mixes.Wait()
		for name, mix := range map[string]struct{ box, door programs }{
			"today's box and door":  {today, today},
			"old box, today's door": {old, today},
			"today's box, old door": {today, old},
		} {
			mixes.Go(func() {
				t.Run(name, func(t *testing.T) {
					w := s.restore(t, today, mix.box)
					w.finishRoll()
					door, log := w.behindNginx(w.startDoor(mix.door), nginx, libraries)
					w.enrollAt(door)
					w.start(w.prepareOnBox("fetch", "watch"))
					w.expectIdlePoll(log)
				})
			})
		}
	})
}

// behindNginx puts the nginx of the door's guide in front of a door. It returns that server, and its access log.
func (w *world) behindNginx(door server, root, libraries string) (server, string) {
	w.t.Helper()
	front, dir := door, filepath.Dir(door.caFile)
	address := suite.Address(w.t)
	front.url = "https://" + address
	block := regexp.MustCompile(`(?s)\n    server \{.*?\n    \}\n`).FindString(w.read("../../docs/door.md"))
	block = strings.NewReplacer("listen 443", "listen "+address, "https://127.0.0.1:8443", door.url,
		"/etc/sluice-door/door", dir+"/server").Replace(block)
	conf := filepath.Join(dir, "nginx.conf")
	w.must(os.WriteFile(conf, fmt.Appendf(nil, `daemon off; master_process off; pid pid; events {}
		http {
			log_format brief '$status $request_time $request_uri'; access_log access.log brief;
			client_body_temp_path b; proxy_temp_path p; fastcgi_temp_path f; uwsgi_temp_path u; scgi_temp_path s;
			%s
		}`, block), 0o644))
	c := w.prepare(workFolder, filepath.Join(root, "usr/sbin/nginx"), "-p", dir, "-c", conf, "-e", "stderr")
	c.Env = append(c.Env, libraries)
	w.startServer(c, address)
	return front, filepath.Join(dir, "access.log")
}

// expectIdlePoll waits until a poll has ended without news. No other may have failed before.
func (w *world) expectIdlePoll(log string) {
	w.t.Helper()
	const (
		patience     = 5 * time.Minute
		nginxTimeout = time.Minute
	)
	polls := regexp.MustCompile(`(?m)^(\d+) ([\d.]+) /control/serial\?wait=`)
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(time.Second) {
		for _, poll := range polls.FindAllStringSubmatch(w.read(log), -1) {
			status := poll[1]
			took, err := time.ParseDuration(poll[2] + "s")
			w.must(err)
			// One that is answered just as nginx gives up fails only now and then.
			if status != "200" && status != "304" || took >= nginxTimeout {
				w.t.Fatalf("a poll has ended with %s after %s", status, took)
			}
			if status == "304" {
				return
			}
		}
	}
	w.t.Fatalf("no poll has ended within %s:\n%s", patience, w.read(log))
}
