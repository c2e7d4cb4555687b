package console

import (
	"errors"
	"net/http"
	"net/url"

	"sluice/internal/contract"
	"sluice/internal/ui/change"
	"sluice/internal/ui/pages"
)

// afterParameter has the id of the change that has led to a page.
const afterParameter = "after"

// postChange takes a form of a page. It leads to the card, or shows the page again with what is wrong.
func (c *Console) postChange(w http.ResponseWriter, r *http.Request, who visitor, content view) error {
	typed := url.Values{}
	var uploads []change.Upload
	defer func() { c.dropAll(who, uploads) }()
	err := c.readForm(w, r, who, typed.Add, func(upload change.Upload) { uploads = append(uploads, upload) })
	if err != nil {
		return err
	}
	request, err := change.FromForm(typed)
	request.Uploads = uploads
	var state change.State
	if err == nil {
		state, err = c.propose(r.Context(), who, addressOf(r, who), request)
	}
	problem := state.Problem
	if err != nil && !errors.As(err, &problem) {
		return err
	}
	if problem == nil {
		http.Redirect(w, r, "/"+who.fleet+"/changes/"+state.ID, http.StatusSeeOther)
		return nil
	}
	if request.Action == change.Secret || problem == errSecretInClear {
		typed.Del("value")
	}
	return c.show(w, r, who, content, pages.Form{Typed: typed, Problem: problem})
}

// addressOf returns that of a deployment, as its user reaches it.
func addressOf(r *http.Request, who visitor) string { return "https://" + r.Host + "/" + who.fleet }

// getChange shows a card, or what has become of it. A promote leads to its rollout.
func (c *Console) getChange(w http.ResponseWriter, r *http.Request, who visitor) error {
	state, request, err := c.changeOf(who, r.PathValue("id"))
	if err != nil {
		return err
	}
	if done := state.Result; done != nil && len(done.Promoted) == 1 && state.Problem == nil {
		http.Redirect(w, r, rolloutPath(who, done.Promoted[0])+"?"+afterParameter+"="+state.ID, http.StatusSeeOther)
		return nil
	}
	content := pages.Change{State: state, Back: pageOf(who, request)}
	return draw(w, http.StatusOK, pages.Page{Frame: c.frame(r, who), Content: content})
}

// postDecision commits or discards a change.
func (c *Console) postDecision(w http.ResponseWriter, r *http.Request, who visitor) error {
	fields, err := c.readFields(w, r, who)
	if err != nil {
		return err
	}
	id, yes := r.PathValue("id"), fields.Get("answer") == "yes"
	_, request, err := c.changeOf(who, id)
	if err == nil {
		_, err = c.decide(r.Context(), who, id, yes)
	}
	if err != nil {
		return err
	}
	next := pageOf(who, request)
	if yes {
		next = r.URL.Path
	}
	http.Redirect(w, r, next, http.StatusSeeOther)
	return nil
}

func rolloutPath(who visitor, target contract.Target) string {
	return "/" + who.fleet + "/releases/" + url.PathEscape(string(target.Component)) + "/" +
		url.PathEscape(string(target.Channel))
}

// pageOf returns the page where changes of a kind are asked for.
func pageOf(who visitor, r change.Request) string {
	home := "/" + who.fleet + "/"
	switch r.Action {
	case change.Promote:
		return home + "releases"
	case change.RollBack, change.Pause, change.Continue:
		if r.Component != "" && r.Channel != "" {
			return rolloutPath(who, contract.Target{Component: contract.Component(r.Component),
				Channel: contract.Channel(r.Channel)})
		}
	case change.Set, change.Secret, change.Encrypt:
		if r.Box != "" {
			return home + "boxes/" + url.PathEscape(r.Box)
		}
		return home + "values?kind=" + url.QueryEscape(r.Channel)
	case change.Invite, change.Accept:
		return home + "boxes"
	case change.Token:
		return home + "people"
	}
	return home
}
