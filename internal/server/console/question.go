package console

import (
	"sync"

	"sluice/internal/ui/consolejob"
)

// A question is one that a command has asked.
type question struct {
	number int               // from 1 on: an old page, or a second click, must not answer the next one
	answer consolejob.Answer // that it waits for; "": none any more
}

func (q question) open() bool { return q.answer != "" }

// questions follows what one command asks.
type questions struct {
	mu       sync.Mutex
	last     question
	declined bool // a browser has said no to it
}

func (q *questions) ask(answer consolejob.Answer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last = question{number: q.last.number + 1, answer: answer}
	q.declined = false
}

// close notes that the command waits no longer.
func (q *questions) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last.answer = ""
}

func (q *questions) current() question {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.last
}

// take closes a question for a browser that answers it, and reports whether it was still open.
func (q *questions) take(answered question, declined bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.last != answered {
		return false
	}
	q.last.answer = ""
	q.declined = declined
	return true
}

func (q *questions) wasDeclined() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.declined
}
