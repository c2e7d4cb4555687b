// Package consolejob is what a console and the command that it runs tell each other.
//
// The console says in variables for whom the command runs. The command reports events on a pipe of their own, a line of
// JSON each. So the console never has to interpret what is printed, which may quote a hostile box.
package consolejob

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"syscall"

	"sluice/internal/contract"
	"sluice/internal/ui/change"
)

// The command is upgraded before its console, so it must understand the variables of every released one.
const (
	userVariable   = "CONSOLE_FOR"
	urlVariable    = "CONSOLE_URL"
	checkVariable  = "CONSOLE_ASKS"
	pageVariable   = "CONSOLE_MARKUP"
	changeVariable = "CONSOLE_CHANGE"
	eventsVariable = "CONSOLE_EVENTS"
)

// eventsDescriptor is that of the first of exec.Cmd.ExtraFiles.
const eventsDescriptor = 3

// eventsPipe is opened once: each os.File closes its descriptor when it is collected.
var eventsPipe = sync.OnceValue(func() *os.File {
	syscall.CloseOnExec(eventsDescriptor) // a program that the command starts must not report in its name
	return os.NewFile(eventsDescriptor, "events")
})

// A Purpose is what a console runs the command for.
type Purpose int

// The purposes.
const (
	Run    Purpose = iota // do what the command line says
	Check                 // only exit with 0 if the user may run it
	Page                  // a browser has followed a link, so nothing may change
	Change                // report a card, wait for a Reply, and report the result
)

// A Job is one run of the command for a user of a console.
type Job struct {
	User    contract.Token
	URL     string // of the deployment, as the user reaches it
	Purpose Purpose

	events io.Writer // nil under a console of release a235723, which reads none
}

// Environment returns the variables for a command whose first extra file is the pipe for events.
func (j Job) Environment() []string {
	user, _ := json.Marshal(j.User) // of valid names
	variables := []string{
		userVariable + "=" + string(user),
		urlVariable + "=" + j.URL,
		eventsVariable + "=" + strconv.Itoa(eventsDescriptor),
	}
	switch j.Purpose {
	case Check:
		variables = append(variables, checkVariable+"=true")
	case Page:
		variables = append(variables, pageVariable+"=true")
	case Change:
		variables = append(variables, changeVariable+"=true")
	}
	return variables
}

// Current returns the job that this process is; nil if no console runs it.
func Current() (*Job, error) {
	user, served := os.LookupEnv(userVariable)
	if !served {
		return nil, nil
	}
	job := &Job{URL: os.Getenv(urlVariable)}
	if err := contract.DecodeLenient([]byte(user), &job.User); err != nil {
		return nil, fmt.Errorf("reading %s: %w", userVariable, err)
	}
	switch {
	case os.Getenv(checkVariable) != "":
		job.Purpose = Check
	case os.Getenv(pageVariable) != "":
		job.Purpose = Page
	case os.Getenv(changeVariable) != "":
		job.Purpose = Change
	}
	if os.Getenv(eventsVariable) == strconv.Itoa(eventsDescriptor) {
		job.events = eventsPipe()
	}
	return job, nil
}

// Report sends an event. Without a console that reads events, it does nothing.
func (j *Job) Report(event Event) error {
	if j == nil || j.events == nil {
		return nil
	}
	if err := json.NewEncoder(j.events).Encode(event); err != nil {
		return fmt.Errorf("reporting to the console: %w", err)
	}
	return nil
}

// A Kind says what has happened.
type Kind string

// The kinds of events.
const (
	Accepted Kind = "accepted" // the command line is right, and the user may run it. Nothing was done before
	Asking   Kind = "asking"   // the command waits for a line on standard input
	Answered Kind = "answered" // and has it, or waits no longer

	// Of a Change.
	Planned Kind = "planned" // it waits for a Reply to its card, and has written nothing
	Ended   Kind = "ended"   // with a result, a problem, or both if a part was written. After a no there is no such event
)

// An Answer is what a question takes.
type Answer string

// The answers.
const (
	YesOrNo Answer = "yes-or-no"
	Text    Answer = "text" // which may be a secret
)

// An Event is something that the command reports.
type Event struct {
	Kind   Kind   `json:"kind"`
	Answer Answer `json:"answer,omitzero"` // of Asking

	Card    *change.Card    `json:"card,omitzero"`    // of Planned
	Result  *change.Result  `json:"result,omitzero"`  // of Ended
	Problem *change.Problem `json:"problem,omitzero"` // of Ended
}

// maxEvent is the most bytes of an event. A card may name all boxes of a fleet.
const maxEvent = 16 << 20

// Read hands over each event until there are no more. A newer command may report other kinds, too.
func Read(from io.Reader, handle func(Event)) error {
	lines := bufio.NewScanner(from)
	lines.Buffer(nil, maxEvent)
	for lines.Scan() {
		var event Event
		if err := contract.DecodeLenient(lines.Bytes(), &event); err != nil {
			return fmt.Errorf("reading an event of the command: %w", err)
		}
		handle(event)
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("an event of the command has more than %d bytes", maxEvent)
	}
	return lines.Err()
}
