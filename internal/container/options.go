package container

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/internal/phrase"
)

// Options are the configuration of an image, with what its unit says otherwise.
type Options struct {
	Config
	Binds       []Bind
	Secrets     []string // that the program also gets as variables
	StopTimeout time.Duration
	Signal      int // StopSignal, as Linux numbers it
}

// A Bind shows a file or a folder of the box in the container.
type Bind struct {
	Source, Target string
	ReadOnly       bool
}

// defaultStopTimeout is that of Docker, for which authors of images plan.
const defaultStopTimeout = 10 * time.Second

// ParseOptions reads the arguments of `enter run`, whose flags are named after those of `docker run`.
func ParseOptions(config Config, args []string) (Options, error) {
	o := Options{Config: config, StopTimeout: defaultStopTimeout}
	set := flag.NewFlagSet("enter run", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.StringVar(&o.User, "user", o.User, "")
	set.StringVar(&o.WorkingDir, "workdir", o.WorkingDir, "")
	set.StringVar(&o.StopSignal, "stop-signal", o.StopSignal, "")
	set.Func("stop-timeout", "", func(text string) (err error) {
		o.StopTimeout, err = phrase.ParseDuration(text)
		return err
	})
	set.Func("entrypoint", "", func(program string) error {
		o.Entrypoint = slices.DeleteFunc([]string{program}, func(word string) bool { return word == "" })
		o.Cmd = nil // it was meant for the other one
		return nil
	})
	set.Func("env", "", func(variable string) error {
		if !strings.Contains(variable, "=") {
			return errors.New("it must be NAME=VALUE")
		}
		o.Env = append(o.Env, variable)
		return nil
	})
	set.Func("env-secret", "", func(name string) error {
		o.Secrets = append(o.Secrets, name)
		return nil
	})
	set.Func("volume", "", o.addVolume)
	if err := set.Parse(args); err != nil {
		return o, fmt.Errorf("%w. See sluice-image(7)", err)
	}
	if set.NArg() > 0 {
		o.Cmd = set.Args()
	}
	var err error
	o.Signal, err = parseSignal(cmp.Or(o.StopSignal, "TERM"))
	return o, err
}

// addVolume reads PATH, which is a volume, or SOURCE:PATH[:ro], which is a bind.
func (o *Options) addVolume(text string) error {
	text, readOnly := strings.CutSuffix(text, ":ro")
	paths := strings.Split(text, ":")
	switch {
	case len(paths) > 2, len(paths) == 1 && readOnly, !path.IsAbs(paths[0]), !path.IsAbs(paths[len(paths)-1]):
		return errors.New("it must be /PATH, or /SOURCE:/PATH[:ro]")
	case len(paths) == 1:
		o.Volumes = append(o.Volumes, text)
	default:
		o.Binds = append(o.Binds, Bind{Source: paths[0], Target: path.Clean(paths[1]), ReadOnly: readOnly})
	}
	return nil
}

// signals are those of Linux on x86 and ARM, from 1 on (signal(7)). A Mac, which may read them too, has others.
var signals = strings.Fields(`HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT
	STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`)

// The real-time signals, as glibc numbers them. An image with systemd in it stops on SIGRTMIN+3.
const firstRealTime, lastRealTime = 34, 64

func parseSignal(text string) (int, error) {
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	if at := slices.Index(signals, name); at >= 0 {
		return at + 1, nil
	}
	digits, realTime := strings.CutPrefix(name, "RTMIN+")
	number, err := strconv.Atoi(digits)
	if realTime {
		number += firstRealTime
	}
	if err != nil || number < 1 || number > lastRealTime {
		return 0, fmt.Errorf("%q is no signal: give another one with -stop-signal", text)
	}
	return number, nil
}
