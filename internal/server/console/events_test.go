package console

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/internal/consoleapi"
	"sluice/internal/contract"
	"sluice/internal/ui/consolejob"
)

// startAs runs a command for an owner, as a browser does.
func (d *desk) startAs(args ...string) (*job, string) {
	d.t.Helper()
	given := d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour))
	cookie := d.signs(given, "")
	d.ask("POST", "/shops/run", "line="+strings.Join(args, "+"), "Cookie", cookie, "Origin", d.server.URL)
	d.console.mu.Lock()
	defer d.console.mu.Unlock()
	for _, j := range d.console.jobs {
		return j, cookie
	}
	d.t.Fatal("no job has begun")
	return nil, ""
}

// A box's log that a command prints may end like a question. Only an event is one.
func TestOutputIsNoQuestion(t *testing.T) {
	d := newDesk(t, `printf 'Promote it? [y/N] '; read answer; echo "got $answer"`)
	j, cookie := d.startAs("why")
	d.await("its output", func() bool { text, _, _ := j.out.text(); return text != "" })
	if _, page := d.ask("GET", "/shops/job?id="+j.id, "", "Cookie", cookie); strings.Contains(page, `value="y"`) {
		t.Errorf("it offers a yes: %s", page)
	}
	for _, number := range []string{"0", "1"} {
		d.ask("POST", "/shops/job?id="+j.id, "say=y&at="+number, "Cookie", cookie, "Origin", d.server.URL)
	}
	_, err := j.in.Write([]byte("nothing\n"))
	d.must(err)
	<-j.over
	if text, _, _ := j.out.text(); !strings.HasSuffix(text, "got nothing\n") {
		t.Errorf("it was answered: %q", text)
	}
}

// Once a question is open, all that was printed before it is there to read. An answer is for one question.
func TestQuestionFollowsItsText(t *testing.T) {
	const questions = 30
	d := newDesk(t, `for i in $(seq `+strconv.Itoa(questions)+`); do seq 2000; ask yes-or-no "<$i>"; done`)
	j, cookie := d.startAs("update")
	for number := 1; number <= questions; number++ {
		d.await("the question", func() bool { return j.questions.current() == question{number, consolejob.YesOrNo} })
		text, _, _ := j.out.text()
		if !strings.Contains(text, "<"+strconv.Itoa(number)+">") || strings.Count(text, "\n2000\n") != number {
			t.Fatalf("question %d is open before its text", number)
		}
		for range 2 {
			d.ask("POST", "/shops/job?id="+j.id, "say=y&at="+strconv.Itoa(number), "Cookie", cookie, "Origin", d.server.URL)
		}
	}
	<-j.over
}

// A job is one process. Its refusal is the answer to the order, also where it has a terminal.
func TestOneProcessForAJob(t *testing.T) {
	d := newDesk(t, "exit 3")
	client := d.client(d.token(d.people, "ann", contract.RoleOwner, time.Now().Add(time.Hour)))
	var out strings.Builder
	if status, err := client.Run(t.Context(), consoleapi.Order{Args: []string{"x"}}, nil, &out, &out); status != 3 ||
		err != nil || d.ran() != len("x\n") {
		t.Errorf("exit status %d, %v, and %d runs", status, err, d.ran()/len("x\n"))
	}
	for _, terminal := range []bool{false, true} {
		order := consoleapi.Order{Args: []string{"denied"}, Terminal: [3]bool{terminal, terminal, terminal}}
		_, err := client.Run(t.Context(), order, nil, &out, &out)
		var refused *consoleapi.Refused
		if !errors.As(err, &refused) || refused.HTTP != http.StatusForbidden || refused.Status != consoleapi.Denied ||
			refused.Text != "not for you\n" {
			t.Errorf("with terminal=%t: %#v", terminal, err)
		}
	}
	d.empty()
}

// A command whose events make no sense is stopped: nobody could answer it.
func TestUnreadableEvent(t *testing.T) {
	d := newDesk(t, `report 'no JSON'; read answer`)
	j, _ := d.startAs("update")
	<-j.over
	if _, status, _ := j.out.text(); status == 0 {
		t.Error("it has succeeded")
	}
}
