package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/internal/contract"
	"sluice/internal/ui/change"
	"sluice/internal/ui/fleet"
	"sluice/internal/ui/pages"
	"sluice/internal/ui/screen"
)

// policy lets a page use what comes from this console, and nothing else (CSP).
const policy = "default-src 'none'; img-src 'self'; style-src 'self'; script-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// A view returns the main part of a page of a deployment.
type view func(c *Console, r *http.Request, who visitor) (pages.Content, error)

// pageRoutes returns the routes of a page. Its forms are sent to its own address, so one that is wrong can come back
// where it was.
func pageRoutes(pattern string, least contract.Role, content view) []route {
	get := func(c *Console, w http.ResponseWriter, r *http.Request, who visitor) error {
		return c.show(w, r, who, content, pages.Form{})
	}
	post := func(c *Console, w http.ResponseWriter, r *http.Request, who visitor) error {
		return c.postChange(w, r, who, content)
	}
	leastToPost := least
	if !least.Includes(contract.RoleBuild) {
		leastToPost = contract.RoleBuild
	}
	path := strings.TrimPrefix(pattern, "GET ")
	return []route{{pattern, least, true, get}, {"POST " + path, leastToPost, true, post}}
}

// show draws a page, with a form that has come back if there is one.
func (c *Console) show(w http.ResponseWriter, r *http.Request, who visitor, content view, form pages.Form) error {
	main, err := content(c, r, who)
	if err != nil {
		return err
	}
	page := pages.Page{Frame: c.frame(r, who), Content: main}
	page.Form = form
	if form.Problem != nil {
		return draw(w, form.Problem.Code.Status(), page)
	}
	return draw(w, http.StatusOK, page)
}

// frameTime is how long a page that needs no store waits for the health in its title.
const frameTime = time.Second

func (c *Console) frame(r *http.Request, who visitor) pages.Frame {
	frame := pages.Frame{Now: time.Now()}
	if who.Label == "" {
		return frame
	}
	frame.Fleet = who.fleet
	frame.User = who.Token
	ctx, cancel := context.WithTimeout(r.Context(), frameTime)
	defer cancel()
	reading, err := c.reading(ctx, who)
	if err != nil {
		reading, err = c.observer(who.fleet).Latest()
	}
	if err == nil {
		frame.Health, frame.Headline = reading.Summary()
		frame.Stale = reading.WhyStale()
		frame.ReadAt = reading.At
	}
	done, _, err := c.changeOf(who, r.URL.Query().Get(afterParameter))
	// What a promote has said of its future is not to stand above its failure.
	if err == nil && done.Result != nil && (done.Action != change.Promote || frame.Health != fleet.Trouble) {
		frame.Notes = done.Result.Notes
	}
	return frame
}

func draw(w http.ResponseWriter, status int, page pages.Page) error {
	html, err := page.HTML()
	if err == nil {
		send(w, status, "text/html; charset=utf-8", html)
	}
	return err
}

var failureTitles = map[int]string{http.StatusNotFound: "Not found", http.StatusForbidden: "Not allowed"}

// renderError shows a browser why it gets nothing else.
func (c *Console) renderError(w http.ResponseWriter, r *http.Request, who visitor, err error) {
	why := refused(err)
	status := why.status
	if status == http.StatusUnauthorized { // which would have to name a way that browsers know (RFC 9110, 15.5.2)
		status = http.StatusForbidden
	}
	page := pages.Page{Frame: c.frame(r, who), Content: c.signInPage(r, why.Text)}
	if who.Label != "" {
		page.Content = pages.Failure{Title: cmp.Or(failureTitles[status], "That did not work"), Said: why.Text,
			MayPass: status == http.StatusServiceUnavailable && r.Method == http.MethodGet}
	}
	if err := draw(w, status, page); err != nil {
		http.Error(w, why.Text, status)
	}
}

func (c *Console) signInPage(r *http.Request, said string) pages.SignIn {
	form := c.signInFormFor(r)
	return pages.SignIn{Said: said, Provider: form.Provider, ProviderLink: form.ProviderLink, Next: form.Next}
}

// getDeployments shows the deployments to which a browser is signed in, and asks for another one.
func (c *Console) getDeployments(w http.ResponseWriter, r *http.Request, _ visitor) error {
	all, err := c.everywhere(r)
	if err != nil {
		return err
	}
	content := c.signInPage(r, "")
	content.Deployments = make([]pages.Deployment, len(all))
	var readings sync.WaitGroup
	for i, who := range all {
		readings.Go(func() {
			shown := pages.Deployment{Name: who.fleet, Health: fleet.Trouble, Headline: fleet.Unreadable}
			if reading, err := c.reading(r.Context(), who); err == nil {
				shown.Health, shown.Headline = reading.Summary()
			}
			content.Deployments[i] = shown
		})
	}
	readings.Wait()
	return draw(w, http.StatusOK, pages.Page{Content: content})
}

func (c *Console) asset(w http.ResponseWriter, r *http.Request, _ visitor) error {
	health := fleet.Health(r.URL.Query().Get("health"))
	switch {
	case r.URL.Path == "/style.css":
		http.ServeFileFS(w, r, pages.Assets, "assets/style.css")
	case r.URL.Path == "/icon.svg" && slices.Contains(fleet.Healths, health):
		http.ServeFileFS(w, r, pages.Assets, "assets/icon-"+string(health)+".svg")
	default: // `sluice status -html` has the same
		http.ServeFileFS(w, r, screen.Assets, "assets"+r.URL.Path)
	}
	return nil
}

// slash leads to the page of a deployment, whose address people type without its end.
func (c *Console) slash(w http.ResponseWriter, r *http.Request, _ visitor) error {
	http.Redirect(w, r, "/"+url.PathEscape(r.PathValue("fleet"))+"/", http.StatusSeeOther)
	return nil
}
