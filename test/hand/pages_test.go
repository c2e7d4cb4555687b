package hand

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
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
	c.Result.Reason = "gate: edge.service ended with exit status 3; its last lines: config: DATABASE_URL is not set"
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

// signIn opens the pages of a deployment for somebody.
func signIn(w *world, browser context.Context, d *desk, role string, scripts, keys bool) *tab {
	w.t.Helper()
	p := openTab(w.t, browser, d.url+"/"+w.name+"/", scripts, keys)
	p.see("textbox", "Your token")
	if role == "owner" {
		p.inspect("sign-in")
		p.write("Your token", "nonsense")
		p.press("button", "Sign in")
		p.see("", "is not valid here")
	}
	p.write("Your token", w.token("the-"+role, "-role", role))
	p.press("button", "Sign in")
	p.see("button", "Sign out")
	return p
}

// People who use the console's pages in a real browser.
func TestPages(t *testing.T) {
	if testing.Short() {
		t.Skip("a browser takes its time")
	}
	t.Parallel()
	browser := browse(t)
	many := &world{t: t, dir: t.TempDir(), name: "chain"}
	many.begin()
	d := openDesk(many)
	t.Run("many boxes", func(t *testing.T) { // alone: it counts how long the browser is busy
		many.t = t
		crowded(many, browser, d)
	})
	for name, c := range map[string]struct {
		fleet         string
		scripts, keys bool
	}{
		"with JavaScript and without a mouse": {"shops", true, true},
		"without JavaScript":                  {"plain-shops", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := &world{t: t, dir: t.TempDir(), name: c.fleet}
			w.begin()
			story(w, browser, d, c.scripts, c.keys)
		})
	}
}

// A page that gets no answer says since when. If the console is back, and knows nobody any more, it says what that
// means for what he has begun.
func TestConsoleGoesAway(t *testing.T) {
	if testing.Short() {
		t.Skip("a browser takes its time")
	}
	t.Parallel()
	w := newWorld(t)
	w.promote(w.bundle("1", script("1")))
	w.promote(w.bundle("2", script("2")))
	d := openDesk(w)
	p := signIn(w, browse(t), d, "owner", true, false)
	p.press("button", "Roll back")
	p.see("button", "Yes")
	p.unanswered.Store(true)
	d.kill()
	p.see("", "There has been no answer since")
	d.start()
	p.see("textbox", "Your token")
	p.see("", "it has stopped what ran for you")
}

// story is a release that some boxes don't keep.
func story(w *world, browser context.Context, d *desk, scripts, keys bool) {
	const boxes = 36
	w.promote(w.bundle("1.4.0", script("1.4.0")))
	say := func(how map[int]change, numbers ...int) {
		w.t.Helper()
		promoted := w.pointers()
		for _, n := range numbers {
			w.hears(shop(n, promoted, how[n]))
		}
	}
	all := make([]int, boxes)
	for i := range all {
		all[i] = i + 1
	}
	say(nil, all...)
	fresh, err := verb.NewBoxes(w.t.Context(), later(w.op))
	w.must(err)
	delete(fresh, "box-1") // it never says anything
	w.must(verb.Accept(w.t.Context(), later(w.op), fresh))
	next := w.bundle("1.5.0", script("1.5.0"))

	// All is well.
	p := signIn(w, browser, d, "owner", scripts, keys)
	p.see("heading", "36 of 36 current")
	p.inspect("well")
	p.press("link", "History")
	p.see("heading", "promoted")
	p.inspect("history")
	p.press("link", "Settings")
	p.see("heading", "stable")
	p.inspect("settings")

	// An update, with its question.
	p.press("link", "Release")
	p.see("button", "Promote")
	p.inspect("release")
	p.upload("Bundle", next)
	p.press("button", "Promote")
	p.see("button", "Yes")
	p.inspect("question")
	p.press("button", "Yes")
	p.see("", "Done.")
	p.press("link", "See the boxes")
	p.see("heading", "36 waiting")

	// It is seen live, and who is somewhere on the page stays there.
	eval[bool](p, "window.stays = true")
	if keys {
		p.reach("button", "Halt")
	}
	say(map[int]change{1: rolls, 2: rolls, 3: rolls}, all[:12]...)
	p.see("heading", "9 of 36 current, 3 rolling")
	if scripts && !eval[bool](p, "window.stays === true") {
		p.t.Error("the page was loaded again")
	}
	if keys && !slices.ContainsFunc(p.things(), func(x thing) bool { return x.focused && x.is("button", "Halt") }) {
		p.t.Error("the focus is lost when the page changes")
	}
	p.inspect("rolling")

	// Some are in trouble.
	say(map[int]change{2: rollsBack, 9: isDown}, all...)
	w.silences("shop-0005")
	p.see("heading", "3 need you")
	p.see("", "DATABASE_URL is not set")
	p.see("", "it ended with exit status 1")
	p.see("", "silent")
	p.inspect("trouble")
	p.press("link", "shop-0002")
	p.see("heading", "shop-0002")
	p.see("", "DATABASE_URL is not set")
	p.inspect("box")
	p.press("button", "Sign out")
	p.see("textbox", "Your token")

	// Who only looks has nothing to press.
	p = signIn(w, browser, d, "viewer", scripts, keys)
	p.see("heading", "3 need you")
	for _, where := range []string{"Boxes", "Settings"} {
		p.press("link", where)
		p.see("link", where)
		for _, x := range p.things() {
			if x.role == "button" && !x.is("", "Sign out") && !x.is("", "Find") {
				p.t.Errorf("a viewer gets the button %q", x.name)
			}
		}
	}
	p.none("link", "Release")
}

// crowded is a fleet of more boxes than a page may have elements, of which 12 need somebody.
func crowded(w *world, browser context.Context, d *desk) {
	const (
		maxBytes = 100_000 // of the first page
		maxNodes = 1_000
	)
	boxes := sample.Size(1_200, 10_000)
	w.promote(w.bundle("1.4.0", script("1.4.0")))
	w.promote(w.bundle("1.5.0", script("1.5.0")))
	promoted := w.pointers()
	how := map[int]change{boxes / 2: isDown, 815: isDown}
	for n := range 7 {
		how[boxes/10*n+17] = rollsBack
	}
	for n := 1; n <= boxes; n++ {
		w.hears(shop(n, promoted, how[n]))
	}
	for _, n := range []int{5, 6, 7} {
		w.silences(contract.Label(fmt.Sprintf("shop-%04d", n)))
	}
	// The first look checks every signature, and on a busy machine a page would not wait for that.
	w.ok("sluice", "status", "-deployment", w.name)
	p := signIn(w, browser, d, "viewer", true, false)
	p.see("heading", "12 need you")
	p.see("link", "7 boxes")
	p.inspect("many")
	eval[bool](p, `new PerformanceObserver((l) => (window.long ??= []).push(...l.getEntries().map((e) => e.duration)))
		.observe({ type: "longtask" }), true`)
	w.hears(shop(boxes/2, promoted, nil))
	p.see("heading", "11 need you")
	size := eval[map[string]int](p, `({ bytes: document.documentElement.outerHTML.length,
		nodes: document.querySelectorAll("*").length, long: Math.round(Math.max(0, ...window.long ?? [])) })`)
	if size["bytes"] > maxBytes || size["nodes"] > maxNodes {
		w.t.Errorf("a page of %d bytes and %d elements", size["bytes"], size["nodes"])
	}
	w.t.Logf("SHOW %d boxes are a page of %d bytes and %d elements; the longest task of an update took %d ms",
		boxes, size["bytes"], size["nodes"], size["long"])
}
