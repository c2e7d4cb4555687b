package console

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"html"
	"html/template"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/ui/screen"
)

// The page shows what the command prints, laid out by the command itself (screen.MarkupEnv), and runs what somebody
// types. So it has each verb, with the same question and the same answer.

const (
	maxForm  = 16 << 10        // bytes, without a file
	lookTime = 2 * time.Minute // the first look at a large fleet is slow, above all on a busy machine
	keepLook = 2 * time.Second // for which all who may see the same see the same look
	maxLooks = 6               // at the same time

	maxOwnLooks = 2 // of one person
)

// A view is what the frame of all pages needs.
type view struct {
	Fleet, Here string // Here is the verb whose page it is
	Who         contract.Token
	Main        template.HTML // from the command, which has escaped it
	Live        bool          // it may change by itself
	Find        bool          // it has a list that words make shorter
	Of          string        // those words
	Run         bool          // it takes a command
	Job, Text   string
	Asks, Types bool  // the command waits for a yes or no, or for something else
	At          int64 // where its output is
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

// Runs reports whether he may run commands.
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
{{else}}<form class="answers" method="post"><input type="hidden" name="at" value="{{.At}}">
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

// excuse shows a browser why it gets nothing else.
func excuse(w http.ResponseWriter, r *http.Request, who visitor, err error) {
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

// lists shows the deployments to which a browser is signed in, and asks for the token of another one.
func (c *Console) lists(w http.ResponseWriter, r *http.Request, _ visitor) error {
	all, err := c.everywhere(r)
	if err != nil {
		return err
	}
	v := view{Signed: make([]signed, len(all)), Live: len(all) > 0}
	var looks sync.WaitGroup
	for i, who := range all {
		looks.Go(func() {
			l, err := c.look(r.Context(), who, []string{"status", "--"})
			says := cmp.Or(l.said, "none yet")
			if line, _, _ := strings.Cut(string(l.page), "\n"); strings.HasPrefix(line, "<h2") { // it has the counts
				says = html.UnescapeString(tag.ReplaceAllString(line, ""))
			}
			v.Signed[i] = signed{who.fleet, says}
			if err != nil {
				v.Signed[i].Says = err.Error()
			}
		})
	}
	looks.Wait()
	draw(w, http.StatusOK, v)
	return nil
}

// tag is one of HTML, in which the text has no such sign.
var tag = regexp.MustCompile(`<[^>]*>`)

// policy lets a page use what comes from this console, and nothing else (CSP).
const policy = "default-src 'none'; img-src 'self'; style-src 'self'; script-src 'self'; connect-src 'self'; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

func draw(w http.ResponseWriter, status int, v view) {
	var page bytes.Buffer
	_ = layout.Execute(&page, v) // a buffer takes all, and a view has all that the layout names
	send(w, status, "text/html; charset=utf-8", page.Bytes())
}

// A look is what a verb has shown somebody.
type look struct {
	page template.HTML // which the command has escaped
	text string        // what else it has printed
	said string
}

// A window is where all look who ask for the same.
type window struct {
	sync.Mutex // held while the verb runs
	at         time.Time
	look
}

// shows shows what a verb shows. The address has the command line: /shops/history?of=hello&channel=canary.
func (c *Console) shows(w http.ResponseWriter, r *http.Request, who visitor) error {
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
	draw(w, http.StatusOK, view{Fleet: who.fleet, Here: verb, Who: who.Token, Main: l.page, Text: l.text, Said: l.said,
		Live: true, Find: verb == "status", Of: of})
	return nil
}

// offers shows what takes a command.
func (c *Console) offers(w http.ResponseWriter, _ *http.Request, who visitor) error {
	v := view{Fleet: who.fleet, Here: "run", Who: who.Token, Run: true}
	for _, j := range c.his(who) {
		state := "runs"
		if _, _, asks := j.out.prompt(); asks {
			state = "waits for your answer"
		}
		v.Jobs = append(v.Jobs, running{j.id, j.line(), state})
	}
	draw(w, http.StatusOK, v)
	return nil
}

// look runs a verb that shows something. Many who look at the same time share one run, and a slow one holds up only
// those who wait for the same.
func (c *Console) look(ctx context.Context, who visitor, args []string) (look, error) {
	key := strings.Join(append([]string{who.fleet, string(who.Role), fmt.Sprint(who.Only)}, args...), "\x00")
	c.mu.Lock()
	maps.DeleteFunc(c.windows, func(_ string, old *window) bool {
		if !old.TryLock() {
			return false
		}
		defer old.Unlock()
		return time.Since(old.at) > keepLook
	})
	at := c.windows[key]
	if at == nil {
		at = &window{}
		c.windows[key] = at
	}
	c.mu.Unlock()
	at.Lock()
	defer at.Unlock()
	if time.Since(at.at) < keepLook {
		return at.look, nil
	}
	// Who waits may go, and the others go on to wait.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookTime)
	defer cancel()
	release, free := c.takes(who, "look", maxOwnLooks)
	if !free {
		return look{}, refuse(http.StatusTooManyRequests, "You wait for %d other pages already.", maxOwnLooks)
	}
	defer release()
	c.looking <- struct{}{}
	defer func() { <-c.looking }()
	cmd := c.command(ctx, who, consoleapi.Order{Args: args, Plain: true}, c.Folder, false)
	secret := rand.Text()
	cmd.Env = append(cmd.Env, screen.MarkupEnv+"="+secret)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	switch {
	case cmd.ProcessState == nil:
		return look{}, err
	case ctx.Err() != nil:
		return look{}, refuse(http.StatusGatewayTimeout, "The store was too slow for this page. Look again.")
	case cmd.ProcessState.ExitCode() == consoleapi.Denied:
		return look{}, refuse(http.StatusForbidden, "%s", errs.String())
	}
	text, rest, _ := strings.Cut(out.String(), secret)
	page, more, _ := strings.Cut(rest, secret)
	at.at, at.look = time.Now(), look{template.HTML(page), text + more, strings.TrimSpace(errs.String())}
	return at.look, nil
}

// types runs what somebody has typed, or the command of a button.
func (c *Console) types(w http.ResponseWriter, r *http.Request, who visitor) error {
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

// form reads a command from a form. Its fields are "arg", "rest" of the last of these, a "line" as for a shell, flags
// with their names, and a "file".
func (c *Console) form(w http.ResponseWriter, r *http.Request, who visitor) (consoleapi.Order, error) {
	o := consoleapi.Order{Terminal: [3]bool{true, false, false}, Plain: true, URL: "https://" + r.Host + "/" + who.fleet}
	field := func(name, value string) {
		switch {
		case name == "arg":
			o.Args = append(o.Args, value)
		case name == "rest" && len(o.Args) > 0:
			o.Args[len(o.Args)-1] += value
		case name == "line":
			if o.Args = words(value); len(o.Args) > 0 && o.Args[0] == "sluice" {
				o.Args = o.Args[1:]
			}
		case strings.HasPrefix(name, "-"):
			o.Args = append(o.Args, name+"="+value)
		}
	}
	r.Body = http.MaxBytesReader(w, r.Body, c.MaxUpload+maxForm)
	parts, err := r.MultipartReader()
	if err != nil {
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		text, err := io.ReadAll(r.Body)
		if err != nil {
			return o, refuse(http.StatusBadRequest, "The form did not arrive whole.")
		}
		for pair := range strings.SplitSeq(string(text), "&") { // in their order
			name, value, _ := strings.Cut(pair, "=")
			name, nerr := url.QueryUnescape(name)
			value, verr := url.QueryUnescape(value)
			if nerr != nil || verr != nil {
				return o, refuse(http.StatusBadRequest, "This is no form.")
			}
			field(name, value)
		}
		return o, nil
	}
	for {
		part, err := parts.NextPart()
		if errors.Is(err, io.EOF) {
			return o, nil
		}
		if err != nil {
			return o, refuse(http.StatusBadRequest, "The file did not arrive whole, or has more than %d bytes.", c.MaxUpload)
		}
		if part.FormName() == "file" {
			size := c.MaxUpload // nobody says how long it is, but it is shorter than the form
			if r.ContentLength >= 0 {
				size = min(size, r.ContentLength)
			}
			id, err := c.keep(w, who, part, size)
			if err != nil {
				return o, err
			}
			o.Args = append(o.Args, "-file", consoleapi.UploadPrefix+id+"/"+part.FileName())
			continue
		}
		text, err := io.ReadAll(io.LimitReader(part, maxForm))
		if err != nil {
			return o, refuse(http.StatusBadRequest, "The form did not arrive whole.")
		}
		field(part.FormName(), string(text))
	}
}

// words splits a line as a shell does, for what stands in quotes. It returns nothing if a quote stays open.
func words(line string) (out []string) {
	var word strings.Builder
	quote, open := rune(0), false
	for _, r := range line + " " {
		switch {
		case r == quote:
			quote = 0
		case quote == 0 && (r == '\'' || r == '"'):
			quote, open = r, true
		case quote == 0 && (r == ' ' || r == '\t'):
			if open || word.Len() > 0 {
				out = append(out, word.String())
			}
			word.Reset()
			open = false
		default:
			word.WriteRune(r)
		}
	}
	if quote != 0 {
		return nil
	}
	return out
}

// watches shows a job.
func (c *Console) watches(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	v := view{Fleet: who.fleet, Who: who.Token, Job: j.line()}
	text, status, over := j.out.text()
	v.Text, v.Ended, v.Bad, v.Live = text, over, status != "0", !over
	prompt, at, asks := j.out.prompt()
	v.Asks, v.At = strings.HasSuffix(prompt, "[y/N] "), at
	v.Types = asks && !v.Asks
	c.mu.Lock()
	v.Declined = j.declined
	c.mu.Unlock()
	draw(w, http.StatusOK, v)
	return nil
}

// says answers a job's question, or stops it.
func (c *Console) says(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	say, text := r.PostFormValue("say"), r.PostFormValue("text")
	at, _ := strconv.ParseInt(r.PostFormValue("at"), 10, 64)
	c.mu.Lock()
	late := at <= j.answered
	if !late {
		j.answered, j.declined = at, say == "n"
	}
	c.mu.Unlock()
	_, now, asks := j.out.prompt()
	switch {
	case say == "stop":
		j.cancel(nil)
	case late || !asks || now != at: // a second click, or an old page
	case say == "y" || say == "n":
		j.out.write(consoleapi.Stderr, []byte(say+"\n"))
		_, _ = io.WriteString(j.in, say+"\n") // it may have ended
	case text != "":
		_, _ = io.WriteString(j.in, strings.TrimRight(text, "\r\n")+"\n")
	}
	http.Redirect(w, r, r.URL.RequestURI(), http.StatusSeeOther)
	return nil
}
