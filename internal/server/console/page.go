package console

import (
	"bytes"
	"cmp"
	"html/template"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/ui/consolejob"
	"sluice/internal/ui/screen"
)

// The pages show the documents that verbs report, and run what a user types. So they have each verb, with the same
// question and the same answer.

// A view is what the frame of all pages needs.
type view struct {
	Fleet, Here string // Here is the verb whose page it is
	Who         contract.Token
	Main        template.HTML // of the document that the verb has reported
	Live        bool          // it may change by itself
	Find        bool          // it has a list that words make shorter
	Of          string        // those words
	Run         bool          // it takes a command
	Job, Text   string
	Asks, Types bool // the command waits for a yes or no, or for something else
	Question    int  // its number
	Ended, Bad  bool
	Declined    bool // somebody has said no
	Jobs        []running
	Said        string
	Signed      []signed // the deployments to which this browser is signed in
}

// A running command, for a list.
type running struct{ ID, Line, Asks string }

// A signed is a deployment to which a browser is signed in.
type signed struct{ Name, Says string }

// Runs reports whether the user may run commands.
func (v view) Runs() bool { return v.Who.Role.Includes(contract.RoleBuild) }

var layout = template.Must(template.New("").Parse(`<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{{if .Fleet}}{{.Fleet}} · {{end}}Sluice</title>
<link rel="icon" href="/icon.svg" type="image/svg+xml">
<link rel="stylesheet" href="/style.css">
{{if .Live}}<script src="/live.js" defer></script>{{end}}
</head>
<body>
<header>
<h1>{{or .Fleet "Sluice"}}</h1>
{{if .Who.Label}}<nav aria-label="Pages">
<a href="/{{.Fleet}}/"{{if eq .Here "status"}} aria-current="page"{{end}}>Boxes</a>
<a href="/{{.Fleet}}/history"{{if eq .Here "history"}} aria-current="page"{{end}}>History</a>
<a href="/{{.Fleet}}/set"{{if eq .Here "set"}} aria-current="page"{{end}}>Settings</a>
{{if .Runs}}<a href="/{{.Fleet}}/run"{{if eq .Here "run"}} aria-current="page"{{end}}>Release</a>{{end}}
<a href="/">Deployments</a>
</nav>{{end}}
{{if or .Who.Label .Signed}}<form method="post" action="/bye">
<button class="quiet">Sign out {{.Who.Label}}</button></form>{{end}}
</header>
<main{{if .Live}} data-live{{end}}>
{{.Main}}
{{if .Signed}}<h2>Deployments</h2>
<table>
<thead><tr><th scope="col">NAME</th><th scope="col">BOXES</th></tr></thead>
{{range .Signed}}<tbody><tr><td><a href="/{{.Name}}/">{{.Name}}</a></td><td>{{.Says}}</td></tr></tbody>
{{end}}</table>{{end}}
{{if .Job}}<h2>sluice {{.Job}}</h2>{{end}}
{{if .Text}}<pre>{{.Text}}</pre>{{end}}
{{if .Job}}{{if .Ended}}<p class="{{if .Declined}}{{else if .Bad}}bad{{else}}good{{end}}">
{{if .Declined}}Nothing was changed.{{else if .Bad}}It has failed.{{else}}Done.{{end}}
<a href="/{{.Fleet}}/">See the boxes</a></p>
{{else}}<form class="answers" method="post"><input type="hidden" name="at" value="{{.Question}}">
{{if .Asks}}<button name="say" value="y">Yes</button>
<button class="no" name="say" value="n">No</button>
{{else if .Types}}<label>Your answer<input name="text" type="password" autocomplete="off" required></label>
<button>Send</button>
{{else}}<p class="busy">It runs.</p>
<button class="no" name="say" value="stop">Stop</button>{{end}}</form>{{end}}{{end}}
{{if .Said}}{{if .Who.Label}}{{if not .Main}}<h2>That did not work</h2>{{end}}{{end}}
<p role="alert">{{.Said}}</p>{{end}}
{{if .Jobs}}<h2>Commands of yours that run</h2>
<table><thead><tr><th scope="col">COMMAND</th><th scope="col">STATE</th></tr></thead>
{{range .Jobs}}<tbody><tr><td><a href="job?id={{.ID}}">sluice {{.Line}}</a></td><td>{{.Asks}}</td></tr></tbody>
{{end}}</table>{{end}}
{{if .Run}}<h2>Promote a release</h2>
<form class="fields" method="post" enctype="multipart/form-data">
<input type="hidden" name="arg" value="update">
<label>Bundle<input name="file" type="file" required></label>
<label>Channel<input name="-channel" value="stable" autocomplete="off" spellcheck="false" autocapitalize="none"></label>
<button>Promote</button></form>
<h2>Run any command</h2>
<form class="fields" method="post">
<label>sluice<input name="line" autocomplete="off" spellcheck="false" autocapitalize="none" required
placeholder="rollback hello -channel canary"></label>
<button>Run</button></form>{{end}}
{{if not .Who.Label}}<form class="narrow" method="post" action="/">
<label>Your token{{if .Signed}} for another deployment{{end}}
<input name="token" type="password" autocomplete="current-password" required{{if not .Signed}} autofocus{{end}}></label>
<p><button>Sign in</button></p></form>{{end}}
</main>
{{if .Who.Label}}<footer>
{{if .Find}}<form class="fields" action="/{{.Fleet}}/status"><label>
Find boxes, by name, component, channel, version or state
<input name="of" value="{{.Of}}" type="search" autocomplete="off" spellcheck="false" autocapitalize="none"></label>
<button>Find</button></form>{{end}}
{{if .Live}}<noscript><p><a href="">Look again</a></p></noscript>{{end}}
</footer>{{end}}
</body>
</html>
`))

// renderError shows a browser why it gets nothing else.
func renderError(w http.ResponseWriter, r *http.Request, who visitor, err error) {
	why := refused(err)
	status := why.status
	if status == http.StatusUnauthorized { // which would have to name a way that browsers know (RFC 9110, 15.5.2)
		status = http.StatusForbidden
	}
	draw(w, status, view{Fleet: r.PathValue("fleet"), Who: who.Token, Said: why.Text})
}

func (c *Console) asset(w http.ResponseWriter, r *http.Request, _ visitor) error {
	http.ServeFileFS(w, r, screen.Assets, "assets"+r.URL.Path)
	return nil
}

// slash leads to the page of a deployment, whose address people type without its end.
func (c *Console) slash(w http.ResponseWriter, r *http.Request, _ visitor) error {
	http.Redirect(w, r, "/"+url.PathEscape(r.PathValue("fleet"))+"/", http.StatusSeeOther)
	return nil
}

// getDeployments shows the deployments to which a browser is signed in, and asks for the token of another one.
func (c *Console) getDeployments(w http.ResponseWriter, r *http.Request, _ visitor) error {
	all, err := c.everywhere(r)
	if err != nil {
		return err
	}
	v := view{Signed: make([]signed, len(all)), Live: len(all) > 0}
	var looks sync.WaitGroup
	for i, who := range all {
		looks.Go(func() {
			l, err := c.look(r.Context(), who, []string{"status", "--"})
			v.Signed[i] = signed{who.fleet, cmp.Or(l.page.Summary(), l.said, "none yet")}
			if err != nil {
				v.Signed[i].Says = err.Error()
			}
		})
	}
	looks.Wait()
	draw(w, http.StatusOK, v)
	return nil
}

// policy lets a page use what comes from this console, and nothing else (CSP).
const policy = "default-src 'none'; img-src 'self'; style-src 'self'; script-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

func draw(w http.ResponseWriter, status int, v view) {
	var page bytes.Buffer
	_ = layout.Execute(&page, v) // a buffer takes all, and a view has all that the layout names
	send(w, status, "text/html; charset=utf-8", page.Bytes())
}

// getPage shows what a verb shows. The address has the command line: /shops/history?of=hello&channel=canary.
func (c *Console) getPage(w http.ResponseWriter, r *http.Request, who visitor) error {
	verb, of := cmp.Or(r.PathValue("verb"), "status"), r.FormValue("of")
	args := []string{verb}
	for _, name := range slices.Sorted(maps.Keys(r.Form)) {
		if name != "of" {
			args = append(args, "-"+name+"="+r.Form.Get(name))
		}
	}
	l, err := c.look(r.Context(), who, append(append(args, "--"), strings.Fields(of)...))
	if err != nil {
		return err
	}
	draw(w, http.StatusOK, view{Fleet: who.fleet, Here: verb, Who: who.Token, Main: template.HTML(l.page.HTML()),
		Text: l.text, Said: l.said, Live: true, Find: verb == "status", Of: of})
	return nil
}

// getRun shows what takes a command.
func (c *Console) getRun(w http.ResponseWriter, _ *http.Request, who visitor) error {
	v := view{Fleet: who.fleet, Here: "run", Who: who.Token, Run: true}
	for _, j := range c.jobsOf(who) {
		state := "runs"
		if j.questions.current().open() {
			state = "waits for your answer"
		}
		v.Jobs = append(v.Jobs, running{j.id, j.line(), state})
	}
	draw(w, http.StatusOK, v)
	return nil
}

// postRun runs what somebody has typed, or the command of a button.
func (c *Console) postRun(w http.ResponseWriter, r *http.Request, who visitor) error {
	o, err := c.form(w, r, who)
	if err != nil {
		return err
	}
	id, err := c.run(r.Context(), who, o)
	if err != nil {
		return err
	}
	http.Redirect(w, r, "/"+who.fleet+"/job?id="+id, http.StatusSeeOther)
	return nil
}

// getJob shows a job.
func (c *Console) getJob(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	asked := j.questions.current() // first: the text then has all that the question is about
	text, status, over := j.out.text()
	draw(w, http.StatusOK, view{Fleet: who.fleet, Who: who.Token, Job: j.line(), Text: text, Ended: over, Live: !over,
		Bad: status != outcome.ExitDone, Declined: j.questions.wasDeclined(), Question: asked.number,
		Asks: asked.answer == consolejob.YesOrNo, Types: asked.answer == consolejob.Text})
	return nil
}

// postAnswer answers a job's question, or stops it.
func (c *Console) postAnswer(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	say, text := r.PostFormValue("say"), r.PostFormValue("text")
	number, _ := strconv.Atoi(r.PostFormValue("at"))
	switch {
	case say == "stop":
		j.cancel(nil)
	case (say == "y" || say == "n") && j.questions.take(question{number, consolejob.YesOrNo}, say == "n"):
		j.out.write(consoleapi.Stderr, []byte(say+"\n"))
		_, _ = io.WriteString(j.in, say+"\n") // it may have ended
	case text != "" && j.questions.take(question{number, consolejob.Text}, false):
		_, _ = io.WriteString(j.in, strings.TrimRight(text, "\r\n")+"\n")
	}
	http.Redirect(w, r, r.URL.RequestURI(), http.StatusSeeOther)
	return nil
}
