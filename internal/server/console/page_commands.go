package console

import (
	"io"
	"net/http"
	"strconv"
	"strings"

	"sluice/internal/consoleapi"
	"sluice/internal/outcome"
	"sluice/internal/ui/change"
	"sluice/internal/ui/consolejob"
	"sluice/internal/ui/pages"
)

// This file has the pages that run any command line, for what no other page has.

// getRun shows what takes a command.
func (c *Console) getRun(w http.ResponseWriter, r *http.Request, who visitor) error {
	var content pages.Command
	for _, j := range c.jobsOf(who) {
		if j.change == nil {
			content.Jobs = append(content.Jobs, pages.JobLine{ID: j.id, Line: j.line(), Asks: j.questions.current().open()})
		}
	}
	return draw(w, http.StatusOK, pages.Page{Frame: c.frame(r, who), Content: content})
}

// postRun runs what somebody has typed.
func (c *Console) postRun(w http.ResponseWriter, r *http.Request, who visitor) error {
	o, err := c.commandForm(w, r, who)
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
	if over {
		c.changed(who.fleet)
	}
	content := pages.Job{Line: j.line(), Text: text, Ended: over, Bad: status != outcome.ExitDone,
		Declined: j.questions.wasDeclined(), Question: asked.number, Asks: asked.answer == consolejob.YesOrNo,
		Types: asked.answer == consolejob.Text}
	return draw(w, http.StatusOK, pages.Page{Frame: c.frame(r, who), Content: content})
}

// postAnswer answers a job's question, or stops it.
func (c *Console) postAnswer(w http.ResponseWriter, r *http.Request, who visitor) error {
	j, err := c.job(r, who)
	if err != nil {
		return err
	}
	fields, err := c.readFields(w, r, who)
	if err != nil {
		return err
	}
	say, text := fields.Get("say"), fields.Get("text")
	number, _ := strconv.Atoi(fields.Get("at"))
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

// commandForm reads a command from a form. Its fields are "arg", "rest" of the last of these, a "line" as for a shell,
// flags with their names, and a "file". All but the line are for programs written against release a235723.
func (c *Console) commandForm(w http.ResponseWriter, r *http.Request, who visitor) (consoleapi.Order, error) {
	o := consoleapi.Order{Terminal: [3]bool{true, false, false}, Plain: true, URL: addressOf(r, who)}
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
	var files []change.Upload
	err := c.readForm(w, r, who, field, func(file change.Upload) {
		files = append(files, file)
		o.Args = append(o.Args, "-file", consoleapi.UploadPrefix+file.ID+"/"+file.Name)
	})
	if err != nil {
		c.dropAll(who, files)
	}
	return o, err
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
