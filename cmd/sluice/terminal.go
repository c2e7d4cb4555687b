package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"

	"sluice/internal/contract"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/ui/consolejob"
)

// progress shows a bar on a terminal, and nothing elsewhere. The caller tells done how
// many of all bytes are there; end removes the bar.
func progress(label string) (done func(n, total int64), end func()) {
	if !term.IsTerminal(int(os.Stderr.Fd())) {
		return func(int64, int64) {}, func() {}
	}
	var bar *progressbar.ProgressBar
	done = func(n, total int64) {
		if bar == nil {
			bar = progressbar.NewOptions64(total,
				progressbar.OptionSetWriter(os.Stderr), progressbar.OptionSetDescription(label), progressbar.OptionShowBytes(true),
				progressbar.OptionThrottle(100*time.Millisecond), progressbar.OptionClearOnFinish(),
				progressbar.OptionSetRenderBlankState(true)) // otherwise the first rate is that of no time
		}
		_ = bar.Set64(n)
	}
	return done, func() {
		if bar != nil {
			_ = bar.Finish()
		}
	}
}

// terminalProgress shows at a terminal how far a verb is.
type terminalProgress struct{}

func (terminalProgress) Copy(label string) (func(done, total int64), func()) { return progress(label) }
func (terminalProgress) Status(text string)                                  { program.Status("%s", text) }

// piped is what pipedInput has read so far.
var piped bytes.Buffer

// pipedInput returns standard input from its beginning, each time: with `-deployment all`, each deployment gets the
// secret. It ends after a byte more than a secret may have.
func pipedInput() io.Reader {
	again := io.MultiReader(bytes.NewReader(piped.Bytes()), io.TeeReader(os.Stdin, &piped))
	return io.LimitReader(again, contract.MaxSecret+1)
}

// readSecret reads a secret: from the person at the terminal, who does not see it, or else all of standard
// input.
func readSecret(ctx context.Context, name string, limit int) (text []byte, err error) {
	in := int(os.Stdin.Fd())
	if d := dialogOf(ctx); d != nil {
		text, err = d.secret(ctx)
	} else if !term.IsTerminal(in) {
		text, err = io.ReadAll(pipedInput())
	} else {
		state, serr := term.GetState(in)
		if serr != nil {
			return nil, serr
		}
		program.Eprintf("%s: ", name)
		defer reportQuestion(consolejob.Text)()
		done := make(chan struct{})
		go func() {
			text, err = term.ReadPassword(in)
			close(done)
		}()
		select {
		case <-done:
		case <-ctx.Done(): // ^C: the terminal must show again what is typed
			return nil, errors.Join(errUnconfirmed, term.Restore(in, state))
		}
		program.Eprintf("\n")
	}
	switch {
	case err != nil:
		return nil, err
	case len(text) == 0:
		return nil, outcome.Usage("%s: nothing was given. Type it, or pipe it in", name)
	case len(text) > limit:
		return nil, outcome.Usage("%s: a secret has 1 to %d bytes", name, limit)
	}
	return text, nil
}

// confirm asks the person at the terminal, unless they have said yes already. Without a
// terminal it returns an error that names the flag for yes. ^C ends it at once.
func confirm(ctx context.Context, yes bool, question string) error {
	if yes {
		return nil
	}
	return ask(ctx, question, "add -yes if you are sure")
}

var errUnconfirmed = errors.New("not confirmed: nothing was changed")

// ask asks the person at the terminal. otherwise says what to do without one.
func ask(ctx context.Context, question, otherwise string) error {
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		return outcome.Usage("%s There is no terminal to ask: %s", question, otherwise)
	}
	said, err := readAnswer(ctx, question+" [y/N]", consolejob.YesOrNo)
	if said = strings.ToLower(said); err == nil && (said == "y" || said == "yes") {
		return nil
	}
	return errUnconfirmed
}

// answer asks the person at the terminal for a line. An empty one means what is usual.
func answer(ctx context.Context, question, usual string) (string, error) {
	said, err := readAnswer(ctx, question, consolejob.Text)
	return cmp.Or(said, usual), err
}

func readAnswer(ctx context.Context, question string, kind consolejob.Answer) (string, error) {
	program.Eprintf("%s ", question)
	defer reportQuestion(kind)()
	line := make(chan string, 1)
	go func() {
		text, _ := bufio.NewReader(os.Stdin).ReadString('\n')
		line <- strings.TrimSpace(text)
	}()
	select {
	case text := <-line:
		return text, nil
	case <-ctx.Done():
		program.Eprintf("\n")
		return "", outcome.Stopped
	}
}
