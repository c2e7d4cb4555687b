package program

import (
	"fmt"
	"strings"
	"sync/atomic"

	"sluice/internal/leak"
)

// given has what may be secret of the command line and the environment. Whatever is printed or logged goes through it,
// so no message has to mind what it quotes.
var given atomic.Pointer[leak.Secrets]

func secrets() leak.Secrets {
	if all := given.Load(); all != nil {
		return *all
	}
	return nil
}

// A misplacedSecret is an error that would have repeated a secret. It has the exit status of its cause.
type misplacedSecret struct {
	secret leak.Secret
	cause  error
}

// withoutSecrets returns an error that says what has happened in place of one that repeats a secret.
func withoutSecrets(err error) error {
	if err == nil {
		return nil
	}
	if secret, repeated := secrets().RepeatedBy(err.Error()); repeated {
		return &misplacedSecret{secret, err}
	}
	return err
}

func (e *misplacedSecret) Unwrap() error { return e.cause }

func (e *misplacedSecret) Error() string {
	source, kind := e.secret.Source, e.secret.Kind
	if kind.IsFile() { // the cause has nothing to add, and may be pages long
		return fmt.Sprintf("%s holds %s, which is not shown. Where a file is wanted, give its name, and not what is in it",
			source, kind)
	}
	advice := "check that it is in the right place"
	if kind == leak.Token || kind == leak.Random {
		advice = "where a file is wanted, give its name, and not what is in it"
	}
	return fmt.Sprintf("%s\n%s holds what looks like %s, which is not shown: %s",
		strings.TrimSpace(secrets().Hide(e.cause.Error())), source, kind, advice)
}
