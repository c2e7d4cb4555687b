package life

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/test/box"
	"sluice/test/sample"
)

// How many steps a script has. A step takes about four seconds, and as much processor time.
const (
	shortScript = 10
	longScript  = 250
)

// number reads a variable of the environment, for which 0 is the same as none.
func number(t *testing.T, variable string, otherwise int) int {
	text := os.Getenv(variable)
	if text == "" || text == "0" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		t.Fatalf("%s=%q: it must be a positive number", variable, text)
	}
	return n
}

func TestLife(t *testing.T) {
	seed := number(t, "RAPID_SEED", 1+rand.IntN(1e9))
	script := scripts(number(t, "LIFE_STEPS", sample.Size(shortScript, longScript))).Example(seed)
	p := &player{world: newWorld(t), listener: newListener(t.TempDir())}
	p.watch = p.as(colleague).startWatch()
	var played []string
	defer func() {
		if t.Failed() {
			t.Logf("the steps so far:\n%s\nTo play them again: BIN=$PWD/bin RAPID_SEED=%d LIFE_STEPS=%d go test -count=1 "+
				"-timeout 0 -v -run 'TestLife$' ./test/life", strings.Join(played, "\n"), seed, len(played))
		}
	}()
	t.Logf("seed %d", seed)
	for i, s := range script {
		played = append(played, fmt.Sprintf("%3d %s", i+1, s))
		began := time.Now()
		p.play(s)
		t.Logf("%s (%s)", played[i], time.Since(began).Round(100*time.Millisecond))
	}
	p.checkWatch(script[len(script)-1].want)
}

// A player plays steps in the world, and checks each.
type player struct {
	*world
	reality  reality           // after the last step
	verdicts map[place]verdict // after the last step
	listener *listener
	watch    *watch
}

func (p *player) play(s *step) {
	p.world = p.as(s.operator)
	for _, r := range s.rejects {
		p.reject(r)
	}
	if s.keyChange != nil {
		p.as(founder).changeKeys(*s.keyChange)
		p.watch.doubt()
	}
	if s.forgotten != "" {
		p.forget(s)
	}
	if s.beside != nil && s.beside.release != nil {
		p.pack(s.beside.release)
	}
	if s.release != nil {
		p.pack(s.release)
	}
	var planned []plannedEffect
	if s.command != nil {
		planned = p.plan(s)
		p.operate(s)
	}
	if s.script != "" {
		p.shell(s.box, s.script)
	}
	if s.reboots {
		p.check(p.boxes[s.box].Halt())
		p.check(p.boxes[s.box].Boot(p.Context()))
	}

	now := p.settle(s.want)
	p.checkEffects(s.want, now)
	if s.plans() {
		p.checkPlan(planned, s.want, now)
	}
	p.checkCheck(s.want)
	p.checkWhy(s.want)
	p.checkEvents(s.want)
	p.checkReaders(s.want)
	p.fail("the other operator is told otherwise", wrongVerdicts(p.as(s.operator.other()).status(), s.want.verdicts))
	p.check(p.watch.last().err)
	p.reality = now
	p.verdicts = s.want.verdicts
}

// patience is how long -wait follows a promote that is known not to end.
const patience = 3 * time.Second

// operate gives the command of a step, and checks how it ends.
func (p *player) operate(s *step) {
	timeout := box.RollTime
	if s.wait == lasts {
		timeout = patience
	}
	follow := []string{"-wait", "-timeout", timeout.String()}
	if s.beside == nil {
		p.checkEnding(s, p.sluice(s.input, slices.Concat(s.command, follow, []string{"-yes"})...))
		return
	}
	for _, a := range p.race(s, follow) {
		p.checkEnding(s, a)
	}
}

// checkEnding checks how a command has ended that has promoted something, and has followed the boxes.
func (p *player) checkEnding(s *step, a answer) {
	wanted := map[wait][]int{succeeds: {0}, fails: {1}, halts: {1}, lasts: {1, 69}}[s.wait]
	if !slices.Contains(wanted, a.status) {
		p.Fatalf("want one of the exit statuses %v, but %s", wanted, a)
	}
	if s.wait == halts && !strings.Contains(a.stderr, "is current again") {
		p.Fatalf("want it halted, but %s", a)
	}
	if s.wait != succeeds && s.wait != fails {
		return
	}
	// Nothing is waited for here: that is what the command was for.
	if wrong := p.observe(p.reality).facts.differences(s.want.facts); len(wrong) > 0 {
		p.Fatalf("-wait has ended before the boxes:\n%s\n%s", strings.Join(wrong, "\n"), a)
	}
}

// settle waits until the boxes run what they should, and status and history say so.
func (p *player) settle(want expectation) (now reality) {
	var wrong []string
	checks := []func() []string{
		func() []string { return wrongVerdicts(p.status(), want.verdicts) },
		func() []string { return p.wrongHistory(want.history) },
		func() []string {
			now = p.observe(p.reality)
			return append(now.facts.differences(want.facts), missingEffects(want, now, p.reality)...)
		},
	}
	err := box.Until(p.Context(), "the step to end", box.RollTime, func() (bool, error) {
		return !slices.ContainsFunc(checks, func(check func() []string) bool { return len(check()) > 0 }), nil
	})
	if err == nil {
		return now
	}
	for _, check := range checks {
		wrong = append(wrong, check()...)
	}
	p.Fatalf("%v:\n%s", err, strings.Join(wrong, "\n"))
	return now
}
