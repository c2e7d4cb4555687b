package hand

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/test/browser"
	"sluice/test/sample"
)

// pointers are what the components of all boxes follow.
func (w *world) pointers() map[contract.Component]contract.Pointer {
	w.t.Helper()
	out := map[contract.Component]contract.Pointer{}
	for _, c := range []contract.Component{"edge", layout.Pipeline, layout.Box} {
		p, err := contract.Spoken.DecodePointer(mustPayload(w, w.raw(contract.PointerKey(c, "stable", 1))))
		w.must(err)
		out[c] = p
	}
	return out
}

// A change makes something else of what a box says of a component.
type change func(*contract.ComponentStatus)

// shop is what box n says. It runs what is promoted, unless edge is something else there.
func shop(n int, promoted map[contract.Component]contract.Pointer, edge change) contract.Heartbeat {
	b := contract.Heartbeat{Label: contract.Label(fmt.Sprintf("shop-%04d", n)),
		Components: map[contract.Component]contract.ComponentStatus{}}
	for name, p := range promoted {
		ago := func(days int) contract.Time {
			return contract.At(time.Now().Add(-time.Duration(days*24+n%24) * time.Hour))
		}
		now := string(p.Payload.Current.Version)
		c := contract.ComponentStatus{Channel: "stable", Running: now, Target: now, Result: &contract.Result{
			Schema: contract.One, Tuple: p.Tuple(), Outcome: outcome.Applied, Attempt: 1, Config: contract.Sum(nil), At: ago(0),
			DownMS: -1}}
		if name == "edge" {
			for i, v := range []contract.Version{"1.3.2", "1.3.0"} {
				c.Result.Before = append(c.Result.Before, contract.Ended{Tuple: contract.Tuple{Channel: "stable", Version: v,
					PromotedAt: ago(5 + 7*i)}, Outcome: outcome.Applied, At: ago(5 + 7*i - n%3)})
			}
			if edge != nil {
				edge(&c)
			}
		}
		b.Components[name] = c
	}
	return b
}

// What edge is on some boxes.
func rollsBack(c *contract.ComponentStatus) {
	c.Running, c.Result.Outcome = "1.4.0", outcome.RolledBack
	c.Result.Reason = "gate: edge.service ended with exit status 3; last lines of edge.service: starting edge 1.5.0 / " +
		"config: DATABASE_URL is not set"
}

func isDown(c *contract.ComponentStatus) {
	c.Drift = &contract.Drift{Schema: contract.One, Refs: []contract.DriftRef{{Ref: "service:edge.service",
		State: contract.NodeDown, Text: "it ended with exit status 1"}}}
}

func rolls(c *contract.ComponentStatus) {
	c.Running, c.Result = "1.4.0", nil
	c.Journal = &contract.JournalBrief{Phase: "gating", StartedAt: contract.At(time.Now())}
}

// hears is report for many boxes: a store would flush each file.
func (w *world) hears(b contract.Heartbeat) {
	w.t.Helper()
	for key, data := range w.signs(b) {
		path, temp := filepath.Join(w.bucket, key), filepath.Join(w.dir, "heard")
		w.must(os.MkdirAll(filepath.Dir(path), 0o755))
		w.must(os.WriteFile(temp, data, 0o644))
		w.must(os.Rename(temp, path))
	}
}

// silences makes a box silent: the store knows when it was heard last.
func (w *world) silences(label contract.Label) {
	w.t.Helper()
	then := time.Now().Add(-3 * time.Hour)
	w.must(os.Chtimes(filepath.Join(w.bucket, contract.StatusKey(label)), then, then))
}

// release makes a bundle of edge that declares values.
func (w *world) release(version string) string {
	w.t.Helper()
	dir := w.folder(version, script(version))
	manifest := map[string]any{}
	text, err := os.ReadFile(filepath.Join(dir, "manifest.json"))
	w.must(errors.Join(err, json.Unmarshal(text, &manifest)))
	manifest["values"] = map[string]contract.Value{"PORT": {Default: new("8080"), Pattern: "[0-9]+"},
		"REGION": {Default: new("eu-west")}, "API_KEY": {Secret: true}}
	text, err = json.Marshal(manifest)
	w.must(errors.Join(err, os.WriteFile(filepath.Join(dir, "manifest.json"), text, 0o644)))
	w.ok("sluice", "bundle", dir, "-o", dir+".tar.zst")
	return dir + ".tar.zst"
}

// says lets boxes report. They run what is promoted, unless how has something else for them.
func (w *world) says(how map[int]change, first, last int) {
	w.t.Helper()
	promoted := w.pointers()
	for n := first; n <= last; n++ {
		w.hears(shop(n, promoted, how[n]))
	}
}

// acceptShops accepts all that have reported.
func (w *world) acceptShops() {
	w.t.Helper()
	fresh, err := verb.NewBoxes(w.t.Context(), later(w.op))
	w.must(err)
	delete(fresh, "box-1") // it never says anything
	w.must(verb.Accept(w.t.Context(), later(w.op), fresh))
}

// signIn opens the pages of a deployment for somebody.
func signIn(w *world, chromium context.Context, d *desk, role string, scripts, keys bool) *browser.Tab {
	w.t.Helper()
	p := browser.Open(w.t, chromium, d.url+"/"+w.name+"/", scripts, keys)
	p.Write("Your token", w.token(map[string]string{"owner": "ann", "viewer": "eve"}[role], "-role", role))
	p.Press("button", "Sign in")
	p.See("button", "Sign out")
	return p
}

// gallery inspects pages in one state of a deployment: those that are named, or in an exhaustive run all.
func gallery(w *world, p *browser.Tab, d *desk, state string, names ...string) {
	w.t.Helper()
	paths := map[string]string{"overview": "", "boxes": "boxes", "box": "boxes/shop-0002", "invite": "invite",
		"releases": "releases", "rollout": "releases/edge/stable", "values": "values", "history": "history",
		"people": "people"}
	if state == "empty" {
		delete(paths, "box")
		delete(paths, "rollout")
	}
	if sample.Exhaustive() {
		names = slices.Sorted(maps.Keys(paths))
	}
	for _, name := range names {
		p.Go(d.url + "/" + w.name + "/" + paths[name])
		p.Inspect(state + "-" + name)
	}
	p.Go(d.url + "/" + w.name + "/")
}

// People who use the console's pages in a real browser. test/box has the story with real boxes.
func TestPages(t *testing.T) {
	if testing.Short() {
		t.Skip("a browser takes its time")
	}
	t.Parallel()
	chromium := browser.Start(t)
	many := &world{t: t, dir: t.TempDir(), name: "chain"}
	many.begin()
	d := openDesk(many)
	t.Run("many boxes", func(t *testing.T) {
		t.Parallel()
		many.t = t
		crowded(many, chromium, d)
	})
	t.Run("three boxes", func(t *testing.T) {
		t.Parallel()
		w := &world{t: t, dir: t.TempDir(), name: "shops"}
		w.begin()
		story(w, chromium, d)
	})
}

// A page that gets no answer says since when, also in its tab. It goes on once the console is back.
func TestConsoleGoesAway(t *testing.T) {
	if testing.Short() {
		t.Skip("a browser takes its time")
	}
	t.Parallel()
	w := newWorld(t)
	d := openDesk(w)
	p := signIn(w, browser.Start(t), d, "owner", true, false)
	w.await("the page to have its script", func() bool { return browser.Eval[bool](p, `typeof look === "function"`) })
	p.Unanswered.Store(true)
	d.kill()
	p.See("", "There has been no answer since")
	p.See("RootWebArea", "No answer")
	d.start()
	p.See("RootWebArea", w.name)
	p.None("", "There has been no answer since")

	p.Press("link", "Releases")
	p.Write("Waves", "1,50%")
	for _, move := range [][2]string{{w.bucket, w.bucket + ".away"}, {w.bucket + ".away", w.bucket}} {
		w.must(os.Rename(move[0], move[1]))
		w.await("the page to tell whether the store is there", func() bool {
			return browser.Eval[bool](p, `!document.getElementById("stale")`) == (move[1] == w.bucket)
		})
	}
	if typed := browser.Eval[string](p, `document.querySelector("[name=waves]").value`); typed != "1,50%" {
		t.Errorf("of what was typed before the store went away, %q is left", typed)
	}
}

// A sole owner is warned of the end of their token, and renews it without a command line or a script.
func TestRenewingInABrowser(t *testing.T) {
	if testing.Short() {
		t.Skip("a browser takes its time")
	}
	t.Parallel()
	w := newWorld(t)
	d := openDesk(w)
	p := browser.Open(t, browser.Start(t), d.url+"/"+w.name+"/people", false, false)
	p.Write("Your token", w.token("ann", "-role", "owner", "-expires", "5h"))
	p.Press("button", "Sign in")
	p.See("heading", "Let somebody in") // the link has led to its page
	p.Press("button", "Renew it")
	p.Press("button", "Renew your token")
	p.Press("link", "Done")
	p.See("cell", "in 30d")
	p.None("button", "Renew it")

	p.Write("Name", "bob")
	p.Write("Valid for", "90d")
	p.Press("button", "Make a token")
	p.Press("button", "Make a token for bob")
	p.Press("link", "Done")
	p.See("cell", "in 90d")
	life := browser.Eval[string](p, `document.querySelector("tbody tr:last-child [name=expires]").value`)
	if life != "90d" {
		t.Errorf("its renewal would last %s", life)
	}
}

// story is a release that some boxes don't keep, by keyboard alone.
func story(w *world, chromium context.Context, d *desk) {
	entrance := browser.Open(w.t, chromium, d.url+"/", true, true)
	entrance.Write("Your token", "nonsense")
	entrance.Press("button", "Sign in")
	entrance.See("", "is not valid here")
	entrance.Inspect("sign-in")

	w.ok("sluice", "forget", "box-1", "-deployment", w.name, "-yes")
	p := signIn(w, chromium, d, "owner", true, true)
	p.See("heading", "No boxes yet")
	gallery(w, p, d, "empty", "overview")

	w.promote(w.release("1.4.0"))
	w.says(nil, 1, 3)
	p.See("heading", "All 3 boxes are well")
	p.Press("button", "Review and accept")
	p.Press("button", "Accept 3")
	p.Press("link", "Done")
	p.See("rowheader", "shop-0003")
	p.None("button", "Review and accept")
	gallery(w, p, d, "well", "invite", "people")

	// What is wrong comes back beside its field, with what was typed.
	p.Press("link", "Releases")
	next := w.release("1.5.0")
	p.Upload("Bundles", next)
	p.Write("Waves", "1,banana")
	p.Press("button", "Review")
	p.See("alert", "")
	wrong := browser.Eval[string](p, `[...document.querySelectorAll("[aria-invalid]")].map((e) => e.value).join()`)
	if wrong != "1,banana" {
		w.t.Errorf("the field that is wrong has %q", wrong)
	}
	p.Inspect("wrong-form")
	p.Upload("Bundles", next)
	p.Write("Waves", "none")
	p.Press("button", "Review")
	p.See("button", "Promote 1.5.0 to 3 boxes")
	p.Inspect("card")
	p.Press("button", "Promote 1.5.0 to 3 boxes")
	p.See("heading", "edge 1.5.0 on stable")

	// It is seen live. Who is somewhere on the page stays there.
	browser.Eval[bool](p, "window.stays = true")
	p.Reach("button", "Roll back")
	w.says(map[int]change{2: rolls, 3: rolls}, 1, 3)
	p.See("heading", "Healthy on 1 of 3 boxes")
	w.says(map[int]change{2: rollsBack}, 1, 3)
	p.See("heading", "Failed on 1 of 3 boxes")
	p.See("RootWebArea", "1 box needs you")
	if !browser.Eval[bool](p, `window.stays && document.activeElement.textContent === "Roll back" &&
		document.querySelector("link[rel=icon]").href.endsWith("trouble")`) {
		w.t.Error("the page was loaded again, has lost its focus, or has kept its icon")
	}
	p.Press("link", "Overview")
	p.See("heading", "1 box needs you") // the next one is also on the page that it leaves
	p.See("heading", "edge 1.5.0 failed on shop-0002")
	p.None("", "DATABASE_URL is not set")
	p.Press("DisclosureTriangle", "Last lines of the log")
	w.silences("shop-0003")
	p.See("heading", "Nothing is heard from shop-0003")
	p.See("", "DATABASE_URL is not set") // still
	p.Inspect("trouble-unfolded")
	gallery(w, p, d, "trouble", "box", "rollout", "values", "history")

	// Who only looks has nothing to press, and reads no logs.
	p = signIn(w, chromium, d, "viewer", false, false)
	paths := []string{"", "boxes", "boxes/shop-0002", "releases", "releases/edge/stable", "values", "history"}
	for _, path := range paths {
		p.Go(d.url + "/" + w.name + "/" + path)
		p.See("RootWebArea", "2 boxes need you")
		for _, x := range p.Things() {
			if x.Role == "button" && !x.Is("", "Sign out") && !x.Is("", "Find") {
				w.t.Errorf("/%s: a viewer gets the button %q", path, x.Name)
			}
		}
		if browser.Eval[bool](p, `document.body.textContent.includes("DATABASE_URL")`) {
			w.t.Errorf("/%s: a viewer reads a log", path)
		}
	}
}

// crowded is a fleet of more boxes than a page may have elements, of which 12 need somebody.
func crowded(w *world, chromium context.Context, d *desk) {
	const (
		maxBytes = 100_000 // of a page
		maxNodes = 1_200
	)
	boxes := sample.Size(1_200, 10_000)
	w.promote(w.release("1.4.0"))
	w.promote(w.release("1.5.0"))
	how := map[int]change{boxes / 2: isDown, 815: isDown}
	for n := range 7 {
		how[boxes/10*n+2] = rollsBack
	}
	w.says(how, 1, boxes)
	w.acceptShops()
	for _, n := range []int{5, 6, 7} {
		w.silences(contract.Label(fmt.Sprintf("shop-%04d", n)))
	}
	// The first look checks every signature, and on a busy machine a page would not wait for that.
	w.ok("sluice", "status", "-deployment", w.name)
	p := signIn(w, chromium, d, "owner", true, false)
	small := func() {
		w.t.Helper()
		size := browser.Eval[map[string]int](p, `({ bytes: document.documentElement.outerHTML.length,
			nodes: document.querySelectorAll("*").length })`)
		if size["bytes"] > maxBytes || size["nodes"] > maxNodes {
			w.t.Errorf("a page of %d bytes and %d elements", size["bytes"], size["nodes"])
		}
	}
	p.See("heading", "12 boxes need you")
	p.See("heading", "edge 1.5.0 failed on 7 boxes")
	small()
	gallery(w, p, d, "many", "overview", "boxes")
	p.Press("link", "Boxes")
	p.Press("link", "Next")
	p.See("", "Page 2 of")
	small()
	p.Type("searchbox", "Find boxes", "edge down\r")
	p.See("table", "2 boxes found")
	p.See("rowheader", "shop-0815")
	w.says(nil, 815, 815)
	p.See("table", "1 box found")
	if sample.Exhaustive() {
		w.says(nil, 1, boxes)
		p.See("heading", "No box matches")
		gallery(w, p, d, "many-well")
	}
}

// A pointer that somebody has overwritten is trouble, also if no box follows it.
func TestADamagedChannelIsNotWell(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")), "-channel", "canary")
	w.ok("sluice", "forget", "box-1", "-deployment", w.name, "-yes")
	w.must(os.WriteFile(filepath.Join(w.bucket, contract.PointerKey("edge", "canary", 1)), []byte("junk"), 0o644))
	eve := openDesk(w).apiUser("eve", "-role", "viewer")
	if health, boxes := eve.read("/overview", "health"), eve.read("/overview", "boxes.all"); health != "trouble" ||
		boxes != "0" {
		t.Errorf("%s, with %s boxes", health, boxes)
	}
}

func TestAPromoteThatExpiresIsNotWell(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")), "-expires", "2h")
	w.says(nil, 1, 1)
	eve := openDesk(w).apiUser("eve", "-role", "viewer")
	if health, boxes := eve.read("/overview", "health"), eve.read("/overview", "boxes.trouble"); health != "trouble" ||
		boxes != "0" {
		t.Errorf("%s, with %s boxes in trouble", health, boxes)
	}
}
