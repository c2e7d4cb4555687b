package rollout

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/forecast"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/test/box"
)

// A scene is the fleet as one scenario has it: with a component of its own.
type scene struct {
	fleet
	component contract.Component
	port      int
}

// A view is what `sluice status -json` prints.
type view struct {
	Boxes    []status.Row     `json:"boxes"`
	Rollouts []status.Rollout `json:"rollouts"`
}

func (f fleet) status() (v view) {
	f.Helper()
	f.check(json.Unmarshal([]byte(f.sluice("status", "-json")), &v))
	return v
}

// row returns the zero value if there is none.
func (v view) row(label contract.Label, component contract.Component) status.Row {
	for _, r := range v.Boxes {
		if r.Label == string(label) && r.Component == string(component) {
			return r
		}
	}
	return status.Row{}
}

// rollout returns the zero value if there is none.
func (v view) rollout(p contract.Pointer) status.Rollout {
	for _, r := range v.Rollouts {
		if r.Target() == p.Target() && r.PromotedAt.Equal(p.PromotedAt.Time) {
			return r
		}
	}
	return status.Rollout{}
}

// promote runs a verb that prints a pointer.
func (s *scene) promote(args ...string) contract.Pointer {
	s.Helper()
	p, err := contract.Spoken.DecodePointer([]byte(s.sluice(with(args, "-yes", "-json")...)))
	s.check(err)
	return p
}

// install gives all boxes the first version.
func (s *scene) install(traits ...trait) {
	s.Helper()
	s.arrives(s.promote(with(s.pack("v1", traits...), "-spread", "0s")...), everyBox...)
}

// inWaves returns the flags for waves without a spread.
func inWaves(sizes string, bake time.Duration) []string {
	return []string{"-waves", sizes, "-bake", bake.String(), "-spread", "0s"}
}

// A plan is what -plan prints as JSON.
type plan struct {
	contract.Tuple
	Component contract.Component     `json:"component"`
	Waves     []forecast.PlannedWave `json:"waves"`
}

// pointer returns as much of the promote's pointer as names it.
func (p plan) pointer() contract.Pointer {
	return contract.Pointer{Component: p.Component, Channel: p.Channel, PromotedAt: p.PromotedAt,
		Payload: contract.PointerPayload{Current: contract.Release{Version: p.Version}}}
}

// planWith returns a command line whose promote has exactly these boxes as its first wave. The time of a promote
// chooses them, so it asks for plans until one has them, as an operator could.
func (s *scene) planWith(args []string, witnesses ...contract.Label) ([]string, plan) {
	s.Helper()
	slices.Sort(witnesses)
	var planned plan
	s.until(fmt.Sprintf("a plan that begins with %s", witnesses), func() error {
		planned = plan{}
		s.check(json.Unmarshal([]byte(s.sluice(with(args, "-plan", "-json")...)), &planned))
		if len(planned.Waves) < 2 {
			s.Fatalf("the plan has no waves: %+v", planned)
		}
		if !slices.Equal(planned.Waves[0].Witnesses, witnesses) {
			return fmt.Errorf("the last is %+v", planned)
		}
		return nil
	})
	return with(args, "-at", planned.PromotedAt.String()), planned
}

// promoteWith promotes with exactly these boxes as the first wave.
func (s *scene) promoteWith(args []string, witnesses ...contract.Label) contract.Pointer {
	s.Helper()
	args, _ = s.planWith(args, witnesses...)
	return s.promote(args...)
}

// ends waits until a promote has ended on a box in one of some ways.
func (s *scene) ends(p contract.Pointer, label contract.Label, ways ...outcome.Outcome) contract.Result {
	s.Helper()
	result, err := (&box.Fleet{Box: s.machines[label].Box}).Ended(s.Context(), p, ways...)
	if err != nil {
		// A service that loops pushes Sluice's own lines out of the end of the journal.
		own, _ := s.machines[label].Exec(s.Context(), "sh", "-c", `journalctl -q -o short-precise -n 40 -u "sluice-*@$0.*"
			systemctl list-jobs; systemctl status -n 0 "sluice-*@$0.service"`, string(p.Component))
		s.Fatalf("%s: %v\n%s%+v", label, err, own, s.status().row(label, p.Component))
	}
	return result
}

// arrives waits until some boxes run what is promoted, and the operator sees that.
func (s *scene) arrives(p contract.Pointer, labels ...contract.Label) {
	s.Helper()
	for _, label := range labels {
		s.ends(p, label, outcome.Applied, outcome.Noted)
	}
	s.rowsAre(p, string(status.Current), labels, func(r status.Row) bool {
		return r.State == status.Current && r.Running == r.Target && r.Reason == ""
	})
}

// wait waits until some boxes tell why they don't begin with a promote, and checks that they never have.
func (s *scene) wait(p contract.Pointer, code reason.Code, labels ...contract.Label) {
	s.Helper()
	s.rowsAre(p, string(code), labels, func(r status.Row) bool {
		s.untouched(p, labels...)
		return r.Reason.List().Has(code)
	})
	s.untouched(p, labels...)
}

func (s *scene) rowsAre(p contract.Pointer, what string, labels []contract.Label, is func(status.Row) bool) {
	s.Helper()
	s.until(fmt.Sprintf("%s to say %q of %s", labels, what, status.ReleaseName(p)), func() error {
		view := s.status()
		for _, label := range labels {
			if r := view.row(label, p.Component); !is(r) {
				return fmt.Errorf("%s runs %s, and is %s: %s", label, r.Running, r.State, r.Reason)
			}
		}
		return nil
	})
}

// untouched checks that root has had nothing to do with a promote on some boxes.
func (s *scene) untouched(p contract.Pointer, labels ...contract.Label) {
	s.Helper()
	for _, label := range labels {
		state := s.machines[label].state(p.Component)
		staged := record.Optional[contract.Staged](state, layout.StagedRecord)
		if staged != nil && staged.Equal(p.Tuple()) {
			s.Fatalf("%s has staged %s", label, status.ReleaseName(p))
		}
		if result := record.Optional[contract.Result](state, layout.Result); result != nil && result.Equal(p.Tuple()) {
			s.Fatalf("%s has tried %s: %+v", label, status.ReleaseName(p), result)
		}
	}
}

// rolloutIs waits until the operator sees a rollout in a state and a wave.
func (s *scene) rolloutIs(p contract.Pointer, state status.RolloutState, wave int) (rollout status.Rollout) {
	s.Helper()
	s.until(fmt.Sprintf("%s to be %s in wave %d", status.ReleaseName(p), state, wave), func() error {
		if rollout = s.status().rollout(p); rollout.State != state || rollout.Wave != wave {
			return fmt.Errorf("it is %+v", rollout)
		}
		return nil
	})
	return rollout
}

// stops waits until a promote has failed on its only witness for a reason, and all other boxes know.
func (s *scene) stops(p contract.Pointer, witness contract.Label, code reason.Code) {
	s.Helper()
	s.wait(p, reason.Stopped, allBut(witness)...)
	s.stoppedBy(p, witness, code)
}

// stoppedBy waits until the operator sees who has stopped a rollout, and checks that no other box has begun.
func (s *scene) stoppedBy(p contract.Pointer, witness contract.Label, code reason.Code) {
	s.Helper()
	s.until("the operator to see who has stopped it, and why", func() error {
		r := s.status().rollout(p)
		if r.State != status.RolloutStopped || r.Wave != 1 || !slices.Equal(r.Failed, []contract.Label{witness}) ||
			!r.Reason.List().Has(code) {
			return fmt.Errorf("it is %+v", r)
		}
		return nil
	})
	s.untouched(p, allBut(witness)...)
	s.serve("v1 hello", allBut(witness)...)
}

// ask returns what the service answers on a box: its version and its greeting.
func (s *scene) ask(label contract.Label) (string, error) {
	conn, err := s.machines[label].network.dial(fmt.Sprintf("127.0.0.1:%d", s.port))
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(box.RollTime)); err != nil {
		return "", err
	}
	if _, err := io.WriteString(conn, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		return "", err
	}
	response, err := io.ReadAll(conn)
	_, body, complete := strings.Cut(string(response), "\r\n\r\n")
	if err == nil && !complete {
		err = io.ErrUnexpectedEOF
	}
	return body, err
}

// serve checks what the service answers on some boxes.
func (s *scene) serve(want string, labels ...contract.Label) {
	s.Helper()
	for _, label := range labels {
		if got, err := s.ask(label); got != want || err != nil {
			s.Fatalf("%s answers %q, want %q: %v", label, got, want, err)
		}
	}
}

// comeToServe waits until the service gives an answer on some boxes, and their rolls have ended.
func (s *scene) comeToServe(want string, labels ...contract.Label) {
	s.Helper()
	s.until(fmt.Sprintf("%s to answer %q", labels, want), func() error {
		for _, label := range labels {
			if got, err := s.ask(label); got != want || s.machines[label].state(s.component).Open() {
				return fmt.Errorf("%s answers %q, or still rolls: %v", label, got, err)
			}
		}
		return nil
	})
}

// rollBack takes all boxes back to the first version.
func (s *scene) rollBack() {
	s.Helper()
	s.arrives(s.promote("rollback", string(s.component)), everyBox...)
	s.serve("v1 hello", everyBox...)
}
