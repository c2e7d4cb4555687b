// Package browser uses pages in a real browser, as people do.
package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/dom"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// awaitTime is how long something may take that must happen, on a busy machine.
const awaitTime = 5 * time.Minute

// Start starts a browser without a window. It ends with the test, and so do all its processes.
func Start(t *testing.T) context.Context {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil || os.Getenv("AXE_CORE") == "" {
		t.Skip("AXE_CORE names no folder with axe-core, or there is no chromium: `make test` installs both")
	}
	ctx, end := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.StartTimeout(awaitTime),
		chromedp.IgnoreCertErrors, // the console's is that of a test
		chromedp.NoSandbox)...)    // root can't have one, and it opens nothing but the console
	t.Cleanup(end)
	ctx, end = chromedp.NewContext(ctx)
	t.Cleanup(end)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	return ctx
}

// A Tab is somebody who looks at pages. He finds things as a screen reader does: by their role, and a part of their
// name.
type Tab struct {
	t       *testing.T
	ctx     context.Context
	home    string // what all addresses begin with that he may see
	scripts bool   // otherwise JavaScript is off, and he has to look again
	keys    bool   // he has no mouse

	Unanswered atomic.Bool // requests may fail from now on. The browser notes each, some of them late

	mu       sync.Mutex
	mistakes []string
}

// Open opens a tab with cookies of its own.
func Open(t *testing.T, browser context.Context, url string, scripts, keys bool) *Tab {
	t.Helper()
	ctx, end := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	t.Cleanup(end)
	p := &Tab{t: t, ctx: ctx, home: url[:strings.Index(url, "//")+2], scripts: scripts, keys: keys}
	p.home += strings.Split(url, "/")[2] + "/"
	p.must(chromedp.Do(ctx))
	p.ctx, end = context.WithTimeout(ctx, 4*awaitTime) // a browser may hang, too
	t.Cleanup(end)
	p.must(chromedp.Listen(p.ctx, p.hear))
	call(p, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true}) // like a window
	call(p, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !scripts})
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, m := range slices.Compact(p.mistakes) {
			t.Error(m)
		}
	})
	p.must(chromedp.Do(p.ctx, chromedp.Navigate(url)))
	return p
}

// refusals are what a browser notes of the page to sign in, and of a form that comes back.
var refusals = regexp.MustCompile(`status of (400|403|409)`)

// hear notes what a page must not do: fail, break the policy for its content, or ask elsewhere.
func (p *Tab) hear(event any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch e := event.(type) {
	case *log.EventEntryAdded:
		if e.Entry.Source == log.EntrySourceNetwork && p.Unanswered.Load() {
			return
		}
		if e.Entry.Level == log.EntryLevelError && !refusals.MatchString(e.Entry.Text) {
			p.mistakes = append(p.mistakes, fmt.Sprintf("the browser says: %s (%s)", e.Entry.Text, e.Entry.URL))
		}
	case *runtime.EventExceptionThrown:
		p.mistakes = append(p.mistakes, "a script failed: "+e.ExceptionDetails.Text)
	case *runtime.EventConsoleAPICalled:
		p.mistakes = append(p.mistakes, fmt.Sprintf("a script calls console.%s", e.Type))
	case *network.EventRequestWillBeSent:
		if !strings.HasPrefix(e.Request.URL, p.home) {
			p.mistakes = append(p.mistakes, "a request to "+e.Request.URL)
		}
	}
}

func (p *Tab) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func call[P, R any](p *Tab, command cdp.Command[P, R], with P) R {
	p.t.Helper()
	out, err := chromedp.Call(p.ctx, command, with)
	p.must(err)
	return out
}

// Eval returns what a script finds in the page. It also works where JavaScript is off.
func Eval[T any](p *Tab, script string) T {
	p.t.Helper()
	out, err := chromedp.Run(p.ctx, chromedp.Evaluate[T](script, chromedp.EvalAwaitPromise))
	p.must(err)
	return out
}

// A Thing is something in the tree that assistive technology gets.
type Thing struct {
	Role, Name         string
	focusable, Focused bool
	id                 cdp.BackendNodeID
}

func (x Thing) Is(role, name string) bool {
	return (role == "" || x.Role == role) && strings.Contains(x.Name, name)
}

func (p *Tab) Things() (all []Thing) {
	tree, err := chromedp.Call(p.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	if err != nil { // the next page comes
		p.must(p.ctx.Err())
		return nil
	}
	text := func(v *accessibility.Value) (s string) {
		if v != nil {
			_ = json.Unmarshal(v.Value, &s) // it may be no text
		}
		return s
	}
	for _, n := range tree.Nodes {
		if n.Ignored {
			continue
		}
		x := Thing{Role: text(n.Role), Name: text(n.Name), id: n.BackendDOMNodeID}
		for _, property := range n.Properties {
			yes := string(property.Value.Value) == "true"
			x.focusable = x.focusable || yes && property.Name == accessibility.PropertyNameFocusable
			x.Focused = x.Focused || yes && property.Name == accessibility.PropertyNameFocused
		}
		all = append(all, x)
	}
	return all
}

// See waits until something is there. A role may be "".
func (p *Tab) See(role, name string) Thing {
	p.t.Helper()
	for end := time.Now().Add(awaitTime); ; time.Sleep(100 * time.Millisecond) {
		all := p.Things()
		if i := slices.IndexFunc(all, func(x Thing) bool { return x.Is(role, name) }); i >= 0 {
			return all[i]
		}
		if time.Now().After(end) {
			p.t.Fatalf("there is no %s %q: %s", role, name, Eval[string](p, "document.body.innerText"))
		}
		if i := slices.IndexFunc(all, func(x Thing) bool { return x.Is("link", "Look again") }); i >= 0 {
			p.click(all[i])
		}
	}
}

// None checks that something is not there, when the page is.
func (p *Tab) None(role, name string) {
	p.t.Helper()
	for _, x := range p.Things() {
		if x.Is(role, name) {
			p.t.Errorf("there is a %s %q", x.Role, x.Name)
		}
	}
}

// hit presses what is in the middle of an element, if it is that.
const hit = `function() {
	if (!this.isConnected) return "gone";
	this.scrollIntoView({ block: "center", behavior: "instant" });
	const r = this.getClientRects()[0];
	const at = document.elementFromPoint(r.x + r.width / 2, r.y + r.height / 2);
	if (!this.contains(at)) return "covered by " + at?.outerHTML;
	this.click();
	return "";
}`

// click reports whether the thing was still there.
func (p *Tab) click(x Thing) bool {
	p.t.Helper()
	node, err := chromedp.Call(p.ctx, dom.ResolveNode, dom.ResolveNodeParams{BackendNodeID: x.id})
	if err != nil {
		p.must(p.ctx.Err())
		return false
	}
	said, err := chromedp.Call(p.ctx, runtime.CallFunctionOn, runtime.CallFunctionOnParams{FunctionDeclaration: hit,
		ObjectID: node.Object.ObjectID, ReturnByValue: new(true)})
	if err != nil {
		p.must(p.ctx.Err())
		return false
	}
	var why string
	p.must(json.Unmarshal(said.Result.Value, &why))
	if strings.HasPrefix(why, "covered") {
		p.t.Fatalf("%s %q is %s", x.Role, x.Name, why)
	}
	return why == ""
}

// Press uses a link or a button.
func (p *Tab) Press(role, name string) {
	p.t.Helper()
	if !p.keys {
		for !p.click(p.See(role, name)) {
		}
		return
	}
	p.Reach(role, name)
	p.must(chromedp.Do(p.ctx, chromedp.KeyEvent(kb.Enter)))
}

// maxTabs is more than any page has to go through.
const maxTabs = 300

// Reach goes to something with the tab key alone, and sees where it is on its way.
func (p *Tab) Reach(role, name string) {
	p.t.Helper()
	p.See(role, name)
	var way []string
	for range maxTabs {
		all := p.Things()
		at := slices.IndexFunc(all, func(x Thing) bool { return x.Focused && x.Role != "RootWebArea" })
		if at >= 0 && all[at].Is(role, name) {
			return
		}
		p.must(chromedp.Do(p.ctx, chromedp.KeyEvent(kb.Tab)))
		if seen := Eval[string](p, `(() => {
			const e = document.activeElement, r = e.getBoundingClientRect(), s = getComputedStyle(e);
			if (e === document.body) return "";
			return s.outlineStyle === "none" || r.bottom < 0 || r.top > innerHeight ? "unseen: " + e.outerHTML : e.outerHTML;
		})()`); strings.HasPrefix(seen, "unseen") {
			p.t.Errorf("the focus is %s", seen)
		} else {
			way = append(way, seen)
		}
	}
	p.t.Fatalf("the tab key does not lead to %s %q, but to %s", role, name, strings.Join(way, "\n"))
}

// Write types into a field.
func (p *Tab) Write(name, text string) {
	p.t.Helper()
	p.Type("textbox", name, text)
}

// Type types into any kind of field, in the place of what stands there. In a list, that chooses.
func (p *Tab) Type(role, name, text string) {
	p.t.Helper()
	if p.keys {
		p.Reach(role, name)
	} else {
		call(p, dom.Focus, dom.FocusParams{BackendNodeID: p.See(role, name).id})
	}
	Eval[bool](p, "document.activeElement.select?.(), true") // as the tab key does
	p.must(chromedp.Do(p.ctx, chromedp.KeyEvent(text)))
}

// Go follows a link from elsewhere.
func (p *Tab) Go(url string) {
	p.t.Helper()
	p.must(chromedp.Do(p.ctx, chromedp.Navigate(url)))
}

// Upload chooses a file for a field.
func (p *Tab) Upload(name, file string) {
	p.t.Helper()
	call(p, dom.SetFileInputFiles, dom.SetFileInputFilesParams{Files: []string{file},
		BackendNodeID: p.See("button", name).id})
}

// A size is that of a screen, and how large its owner wants text.
type size struct {
	width, height, font int64
	scheme              string
}

var (
	desktop = size{1280, 800, 16, "light"}
	sizes   = map[string]size{"desktop": desktop, "dark": {1280, 800, 16, "dark"}, "phone": {360, 780, 16, "light"},
		"phone-dark": {360, 780, 16, "dark"}, "large-text": {1280, 800, 32, "light"}}
)

func (p *Tab) resize(s size) {
	p.t.Helper()
	call(p, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{Width: s.width, Height: s.height,
		DeviceScaleFactor: 1, Mobile: s.width < 500})
	call(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: s.scheme}}})
	call(p, page.SetFontSizes, page.SetFontSizesParams{FontSizes: &page.FontSizes{Standard: s.font}})
}

// screenshots is where they go, for people.
const screenshots = "../../bin/screenshots"

// Inspect checks that everybody can read the page: with axe-core, on a small screen, in the dark, with large text. It
// leaves screenshots.
func (p *Tab) Inspect(name string) {
	p.t.Helper()
	script, err := os.ReadFile(filepath.Join(os.Getenv("AXE_CORE"), "node_modules/axe-core/axe.min.js"))
	p.must(err)
	p.must(os.MkdirAll(screenshots, 0o755))
	if !p.scripts { // the page came without any, but axe-core is one
		call(p, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{})
		defer func() {
			call(p, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
			p.must(chromedp.Do(p.ctx, chromedp.Reload()))
		}()
	}
	_, err = chromedp.Run(p.ctx, chromedp.Evaluate[chromedp.Void](string(script)+";0"))
	p.must(err)
	defer p.resize(desktop)
	for on, s := range sizes {
		if !p.scripts && on != "desktop" { // it is the same page
			continue
		}
		p.resize(s)
		if wide := Eval[string](p, fmt.Sprintf(`(() => {
			const most = %d;
			if (document.documentElement.scrollWidth <= most) return "";
			return [...document.querySelectorAll("body *")].filter((e) => e.getBoundingClientRect().right > most + 1)
				.slice(0, 3).map((e) => e.outerHTML.slice(0, 200)).join("\n") || "?";
		})()`, s.width)); wide != "" {
			p.t.Errorf("%s, %s: it is wider than the screen: %s", name, on, wide)
		}
		if got := Eval[int64](p, `parseFloat(getComputedStyle(document.body).fontSize)`); got != s.font {
			p.t.Errorf("%s, %s: the text has %d px, and its reader wants %d", name, on, got, s.font)
		}
		if s.font != desktop.font {
			continue
		}
		for _, finding := range Eval[[]string](p, `axe.run(document, { resultTypes: ["violations"], preload: false })
			.then((r) => r.violations.map((v) => v.help + ": " + v.nodes.slice(0, 3).map((n) => n.html).join("\n")))`) {
			p.t.Errorf("%s, %s: %s", name, on, finding)
		}
		picture, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
		p.must(err)
		if !p.scripts {
			on = "no-javascript"
		}
		p.must(os.WriteFile(filepath.Join(screenshots, name+"-"+on+".png"), picture, 0o644))
	}
}
