package life

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"pgregory.net/rapid"
)

// A person is an operator, with a home and a key of their own.
type person string

const (
	founder   person = "founder"
	colleague person = "colleague" // has joined before the first secret, and keeps one key
)

var operators = []person{founder, colleague}

func (p person) other() person {
	if p == founder {
		return colleague
	}
	return founder
}

// admitColleague takes the steps of docs/keys.md.
func (w *world) admitColleague() {
	joining := w.as(colleague)
	joining.must("join", "deployment.json")
	w.must("trust", "add", joining.keyFile("operator.pub"))
	w.publishTrust("operator.key")
}

// promoteSideBySide has each operator promote another component at the same moment. Both must succeed.
func promoteSideBySide(t *rapid.T, m *model) *step {
	own, ok := oneOf(t, components, m.steady)
	if !ok {
		return nil
	}
	theirs, ok := oneOf(t, components, func(c *component) bool { return c != own && m.steady(c) })
	wait := succeeds
	if !ok {
		theirs, ok = oneOf(t, components, m.unused)
		wait = noWait
	}
	if !ok {
		return nil
	}
	beside := m.update(theirs, anyFiles(t), false)
	beside.kind = "beside"
	beside.operator = m.operator.other()
	beside.wait = wait
	s := m.update(own, anyFiles(t), false)
	s.beside = beside
	return s
}

// unused reports whether no box has a component, or is to get it.
func (m *model) unused(c *component) bool {
	return !m.followed(c) && !slices.ContainsFunc(m.boxes, func(b *machine) bool { return b.reports(c) })
}

// contest has both operators set the same greeting at the same moment, each to a value of their own. Only one may
// succeed. The model can't know who, so it has one mark for the value of either.
func contest(t *rapid.T, m *model) *step {
	c, ok := oneOf(t, components, m.followed)
	if !ok || !m.maySet() || !m.readsSecret(founder) { // or it would matter who wins
		return nil
	}
	greeting := m.mark("greeting")
	m.set(lines{{key: greetingKey(c)}: string(greeting)}, false)
	command := func(operator person) []string {
		return append([]string{"set", greetingKey(c) + "=" + string(greeting.of(operator))}, pace(false)...)
	}
	other := m.operator.other()
	return &step{command: command(m.operator), contested: greeting,
		beside: &step{kind: "against", operator: other, command: command(other)}}
}

// of returns the value that an operator enters into a contest.
func (m mark) of(operator person) mark { return m + "-of-" + mark(operator) }

// A question is a command that waits at a terminal for its operator to agree.
type question struct {
	*world
	args     []string
	process  *exec.Cmd
	keyboard io.Writer
	screen   chan string // all of it, once the command has ended
}

// prompt ends a question.
const prompt = "[y/N]"

func (w *world) outputFile() string { return filepath.Join(w.home(), "output.json") }

// ask runs a command until it asks.
func (w *world) ask(args []string) *question {
	line := fmt.Sprintf("exec '%s' %s >'%s'", filepath.Join(w.bin, "sluice"), strings.Join(args, " "), w.outputFile())
	q := &question{world: w, args: args, process: w.command("script", "-qec", line, os.DevNull),
		screen: make(chan string, 1)}
	output, err := q.process.StdoutPipe()
	w.check(err)
	q.keyboard, err = q.process.StdinPipe()
	w.check(err)
	w.check(q.process.Start())
	screen, shown := bufio.NewReader(output), ""
	for !strings.HasSuffix(shown, prompt) {
		more, err := screen.ReadString(prompt[len(prompt)-1])
		shown += more
		if err != nil {
			w.Fatalf("sluice %s asks nothing: %v: %s", strings.Join(args, " "), q.process.Wait(), shown)
		}
	}
	go func() {
		rest, _ := io.ReadAll(screen)
		q.screen <- shown + string(rest)
	}()
	return q
}

func (q *question) agree() {
	_, err := io.WriteString(q.keyboard, "y\n")
	q.check(err)
}

// end waits until the command has ended.
func (q *question) end() answer {
	screen := <-q.screen
	var exit *exec.ExitError
	if err := q.process.Wait(); !errors.As(err, &exit) {
		q.check(err)
	}
	output, err := os.ReadFile(q.outputFile())
	q.check(err)
	return q.withoutSecret(answer{q.args, q.process.ProcessState.ExitCode(), string(output), screen})
}

// A pointer is what a command prints once it has promoted.
type pointer struct {
	Component string `json:"component"`
	Payload   struct {
		Current struct {
			Version string `json:"version"`
		} `json:"current"`
	} `json:"payload"`
}

// race gives the two commands of a step, and returns the answers of those that have promoted. Both stand at their
// question before either goes on, so neither has seen what the other does.
func (p *player) race(s *step, follow []string) (promoted []answer) {
	var questions []*question
	for _, part := range []*step{s, s.beside} {
		args := slices.Concat(part.command, []string{"-json"})
		if part.wait != noWait || s.contested != "" {
			args = append(args, follow...)
		}
		questions = append(questions, p.as(part.operator).ask(args))
	}
	for _, q := range questions {
		q.agree()
	}
	var answers []answer
	for _, q := range questions {
		a := q.end()
		answers = append(answers, a)
		if !q.hasPromoted(a) {
			continue
		}
		promoted = append(promoted, a)
		if s.contested != "" {
			p.Logf("    the %s wins", q.operator)
			p.winners[s.contested.of(q.operator)] = s.contested
		}
	}
	wanted := len(questions)
	if s.contested != "" {
		wanted = 1
	}
	if len(promoted) != wanted {
		p.Fatalf("want %d of them to promote, but %s", wanted, answers)
	}
	return promoted
}

// hasPromoted reports whether a command says that it has promoted something. Then that must be the newest change of its
// component. Otherwise the command must have failed.
func (w *world) hasPromoted(a answer) bool {
	pointers := decode[pointer](w, a.stdout)
	if len(pointers) == 0 && a.status != 1 {
		w.Fatalf("want exit status 1 without a pointer, but %s", a)
	}
	for _, p := range pointers {
		changes := w.history()[p.Component]
		if len(changes) == 0 || changes[len(changes)-1].To != p.Payload.Current.Version {
			w.Fatalf("a promote is lost: the history is %+v, though %s", changes, a)
		}
	}
	return len(pointers) > 0
}
