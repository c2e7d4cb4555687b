package hand

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/internal/contract"
	changes "sluice/internal/ui/change"
	"sluice/internal/ui/fleet"
	"sluice/test/bucket"
	"sluice/test/suite"
)

// read returns as text what a successful answer has at a place such as boxes.0.label. # is the length of a list.
func (u apiUser) read(path, place string) string {
	w := u.d.w
	w.t.Helper()
	status, body := u.asks("GET", path)
	if status != http.StatusOK {
		w.t.Fatalf("%s: status %d: %s", path, status, body)
	}
	var value any
	w.must(json.Unmarshal([]byte(body), &value))
	for step := range strings.SplitSeq(place, ".") {
		list, _ := value.([]any)
		members, _ := value.(map[string]any)
		switch index, err := strconv.Atoi(step); {
		case step == "#":
			value = len(list)
		case err == nil && index < len(list):
			value = list[index]
		default:
			value = members[step]
		}
	}
	if value == nil {
		return ""
	}
	return fmt.Sprint(value)
}

// asks is asksOnce, until a busy machine has read the store.
func (u apiUser) asks(method, path string) (status int, body string) {
	u.d.w.t.Helper()
	u.d.w.await("a reading", func() bool {
		status, body = u.asksOnce(method, path)
		return !strings.Contains(body, fleet.ErrSlow.Error())
	})
	return status, body
}

// asksOnce makes a request without a body. A refusal must have the code of its status.
func (u apiUser) asksOnce(method, path string) (int, string) {
	w := u.d.w
	w.t.Helper()
	r, err := http.NewRequest(method, u.d.url+"/api/v1/"+w.name+path, nil)
	w.must(err)
	r.Header.Set("Authorization", "Bearer "+u.token)
	answer, err := u.client.Do(r)
	w.must(err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	w.must(err)
	code := fmt.Sprintf(`"code":%q`, changes.CodeOf(answer.StatusCode))
	if answer.StatusCode >= http.StatusBadRequest && !strings.Contains(string(body), code) {
		w.t.Errorf("%s: %s: %s", path, answer.Status, body)
	}
	return answer.StatusCode, string(body)
}

// Each answer in here is held against the OpenAPI document: see documented.
func TestReadingThroughTheAPI(t *testing.T) {
	t.Parallel()
	const boxes, secret, logLine = fleet.PageSize + 2, "hunter2", "DATABASE_URL"
	w := newWorld(t)
	d := openDesk(w)
	ann := d.apiUser("ann", "-role", "owner")
	ci := d.apiUser("ci", "-role", "build", "-only", "edge@canary")
	eve := d.apiUser("eve", "-role", "viewer")
	for _, path := range []string{"/overview", "/boxes", "/channels", "/kinds", "/history", "/invitations"} {
		ann.read(path, "") // the document allows no null for a list that is empty
	}

	w.promote(w.withValues("1.4.0"))
	w.says(nil, 1, boxes)
	w.acceptShops()
	ann.discard(ann.plan(changes.Request{Action: changes.Set, Name: "edge.PORT", Value: "81"}))
	ann.commit(ann.plan(changes.Request{Action: changes.Secret, Name: "edge.KEY", Value: secret}))
	w.says(nil, 1, boxes)
	promote := ann.plan(changes.Request{Action: changes.Promote, Waves: "2,50%", Bake: "10m"}, w.withValues("1.5.0"))
	ann.commit(promote)
	w.says(map[int]change{2: rollsBack, 3: isDown}, 1, 3)
	ann.commit(ann.plan(changes.Request{Action: changes.Invite, Name: "kiosk"})) // the console reads again after it

	w.row("answers", func(t *testing.T) {
		for _, c := range []struct{ path, place, want string }{
			{"/me", "name", "ann"},
			{"/overview", "health", "trouble"},
			{"/overview", "boxes.all", "52"},
			{"/overview", "stale", ""},
			{"/boxes", "boxes.#", "50"},
			{"/boxes?page=2&sort=name", "boxes.1.label", "shop-0052"},
			{"/boxes?health=trouble", "found", "2"},
			{"/boxes?q=shop-0007&kind=stable", "found", "1"},
			{"/boxes?new=true", "found", "0"},
			{"/boxes/shop-0002", "state", "rolled-back"},
			{"/boxes/shop-0002", "causes.0.remedy", "rollback"},
			{"/boxes/shop-0002/logs", "text", ""},
			{"/channels", "channels.0.version", "1.5.0"},
			{"/channels/edge/stable", "rollout.waves", "3"},
			{"/kinds", "kinds.0.follows.edge", "stable"},
			{"/kinds/stable", "values.0.name", "edge.KEY"},
			{"/kinds/stable", "values.0.is_set", "true"},
			{"/history?component=edge&channel=stable", "events.#", "2"},
			{"/history?component=edge&page=1", "events.0.change.to", "1.5.0"},
			{"/invitations", "invitations.0.name", "kiosk"},
			{"/people", "people.1.only.0", "edge@canary"},
		} {
			if got := ann.read(c.path, c.place); got != c.want {
				t.Errorf("%s has %q at %s, want %q", c.path, got, c.place, c.want)
			}
		}
	})

	w.row("wrong requests", func(t *testing.T) {
		for line, want := range map[string]int{
			"GET /boxes?health=fine": 400, "GET /boxes?sort=x": 400, "GET /boxes?new=x": 400, "GET /history?page=0": 400,
			"GET /boxes/nobody": 404, "GET /boxes/nobody/logs": 404, "GET /boxes/%ff": 404, "GET /kinds/none": 404,
			"GET /channels/edge/none": 404, "GET /nothing": 404, "DELETE /overview": 405,
		} {
			method, path, _ := strings.Cut(line, " ")
			if status, body := ann.asks(method, path); status != want {
				t.Errorf("%s: status %d, want %d: %s", line, status, want, body)
			}
		}
	})

	w.row("each operation for each role", func(t *testing.T) {
		checked := ann.client.Transport.(*documented)
		examples := strings.NewReplacer("/api/v1/{fleet}", "", "{box}", "shop-0002", "{component}", "edge",
			"{channel}", "stable", "{kind}", "stable", "{id}", promote.ID)
		nobody := ann
		nobody.token = ""
		for pattern, operation := range checked.operations {
			least, needed := operation.Extensions["x-role"].(string)
			if !needed {
				continue
			}
			method, path, _ := strings.Cut(examples.Replace(pattern), " ")
			if status, _ := nobody.asks(method, path); status != 401 && status != 429 {
				t.Errorf("%s without a token: status %d", pattern, status)
			}
			for role, user := range map[contract.Role]apiUser{contract.RoleViewer: eve, contract.RoleBuild: ci,
				contract.RoleOwner: ann} {
				status, body := user.asks(method, path)
				outOfScope := role == contract.RoleBuild && strings.HasSuffix(path, "/logs") // ci is only for one channel
				if allowed := role.Includes(contract.Role(least)) && !outOfScope; (status == http.StatusForbidden) == allowed {
					t.Errorf("%s for %s: status %d: %s", pattern, role, status, body)
				}
				if role != contract.RoleOwner && strings.Contains(body, logLine) || strings.Contains(body, secret) {
					t.Errorf("%s gives a log or a secret to %s: %s", pattern, role, body)
				}
			}
			if _, tried := checked.succeeded.Load(pattern); !tried {
				t.Errorf("no success of %s was held against the document", pattern)
			}
		}
		if _, body := ann.asks("GET", "/boxes/shop-0002"); !strings.Contains(body, logLine) {
			t.Errorf("an owner gets no log: %s", body)
		}
	})

	w.row("the store is lost", func(t *testing.T) {
		w.must(os.Rename(w.bucket, w.bucket+".gone"))
		w.await("the console to notice", func() bool { return eve.read("/overview", "stale") != "" })
		for _, path := range []string{"/boxes", "/boxes/shop-0002", "/boxes/shop-0002/logs", "/channels",
			"/channels/edge/stable", "/kinds", "/kinds/stable", "/history", "/invitations"} {
			if status, body := ann.asks("GET", path); status != http.StatusServiceUnavailable {
				t.Errorf("%s: status %d: %s", path, status, body)
			}
		}
		ann.read("/people", "") // they are not in the store
	})
}

// A store that is lost, or does not answer, costs neither the scrape nor the metrics of other deployments.
func TestFleetsInTheConsolesMetrics(t *testing.T) {
	t.Parallel()
	well, lost, slow := newWorld(t), newWorld(t), &world{t: t, dir: t.TempDir()}
	well.promote(well.bundle("1.4.0", script("1.4.0")))
	well.says(map[int]change{2: isDown}, 1, 3)
	lost.must(os.Rename(lost.bucket, lost.bucket+".gone"))
	var hangs atomic.Bool
	standIn := &bucket.Bucket{}
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hangs.Load() {
			<-t.Context().Done()
			return
		}
		standIn.ServeHTTP(w, r)
	}))
	t.Cleanup(s3.Close)
	slow.deploy("s3://fleet?region=us-east-1&endpoint=" + s3.URL)
	hangs.Store(true)
	homeOf := func(name string) string { return filepath.Join(homes(t), "sluice", name) }
	well.must(os.CopyFS(homeOf("the-same-again"), os.DirFS(homeOf(well.name))))

	health := suite.Address(t)
	openDesk(well, "-health", health)
	series := func(w *world, name, labels string) string {
		return fmt.Sprintf("\nsluice_fleet_%s{deployment=%q%s} ", name, w.op.Trust.Document.Deployment, labels)
	}
	scrapes := func(wanted ...string) (text string) {
		well.await(fmt.Sprint("the metrics ", wanted), func() bool {
			answer, err := (&http.Client{Timeout: 10 * time.Second}).Get("http://" + health + "/metrics")
			if err != nil { // it is opened last
				return false
			}
			defer answer.Body.Close()
			body, err := io.ReadAll(answer.Body)
			well.must(err)
			text = string(body)
			return !slices.ContainsFunc(wanted, func(line string) bool { return !strings.Contains(text, line) })
		})
		return text
	}
	text := scrapes("\nsluice_console_commands ", series(well, "store_up", "")+"1", series(lost, "store_up", "")+"0",
		series(slow, "store_up", "")+"0", series(well, "boxes", `,verdict="needs-person"`)+"1")
	if strings.Contains(text, series(lost, "boxes", `,verdict="needs-person"`)) {
		t.Error("a store that is lost looks as if no box needs anybody")
	}
	well.must(os.Rename(well.bucket, well.bucket+".gone"))
	lost.must(os.Rename(lost.bucket+".gone", lost.bucket))
	scrapes(series(well, "store_up", "")+"0", series(lost, "store_up", "")+"1")
}
