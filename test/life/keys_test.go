package life

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"pgregory.net/rapid"

	"sluice/internal/layout"
	"sluice/internal/reason"
	"sluice/test/box"
)

// A keyChange replaces the founder's key, by one of the two ways of docs/lost-key.md.
type keyChange struct {
	lost bool     // and not stolen: the recovery key signs in its place
	told []string // the boxes that learn of it at once
}

func changeKeys(t *rapid.T, m *model) *step {
	change := &keyChange{lost: rapid.Bool().Draw(t, "lost")}
	for _, b := range m.boxes {
		if !b.held {
			change.told = append(change.told, b.label)
		}
	}
	m.founderKey++
	return &step{keyChange: change}
}

// readsSecret reports whether an operator's key can read the secret that is promoted, if there is one.
func (m *model) readsSecret(operator person) bool {
	setup := m.channels[setups].current().release
	return operator == colleague || setup.lines.secret() == "" || setup.sealedFor == m.founderKey
}

// encryptAgain encrypts the secret for the keys of today. The founder leaves that to the colleague if need be.
func encryptAgain(_ *rapid.T, m *model) *step {
	if m.lines().secret() == "" || !m.maySet() {
		return nil
	}
	if !m.readsSecret(m.operator) {
		m.operator = colleague
	}
	m.set(nil, false)
	return &step{command: append([]string{"set", "-again"}, pace(false)...)}
}

// forget forgets a box by mistake, and mends that as docs/boxes.md says. The box gets new keys, and so needs the secret
// again.
func forget(t *rapid.T, m *model) *step {
	b, ok := oneOf(t, m.boxes, func(b *machine) bool { return !b.held })
	if !ok || !m.maySet() {
		return nil
	}
	m.forgotten = len(m.channels[setups].changes)
	for _, c := range components {
		b.acceptedAfter = append(b.acceptedAfter, m.channels[c].current())
	}
	s := encryptAgain(t, m)
	if s == nil {
		s = &step{}
	}
	s.forgotten = b.label
	return s
}

// exitConfig is the exit status of a command that the operator's key is not good for.
const exitConfig = 78

// publishTrust signs trust.json with some keys, publishes it, and returns its number.
func (w *world) publishTrust(keys ...string) int {
	sign := []string{"trust", "sign", "trust.json", "-yes"}
	for _, key := range keys {
		sign = append(sign, "-key", w.keyFile(key))
	}
	w.must(sign...)
	published := report[struct {
		Number  int      `json:"trust_document"`
		Skipped []string `json:"skipped"`
	}](w, "trust", "publish", "trust.json", "-yes")
	w.fail("pointers are not signed again", published.Skipped)
	return published.Number
}

func (w *world) changeKeys(change keyChange) {
	w.check(os.Rename(w.keyFile("operator.key"), w.keyFile("old.key")))
	w.check(os.Rename(w.keyFile("operator.pub"), w.keyFile("old.pub")))
	w.must("keygen", "-o", w.keyFile("operator"))
	w.must("trust", "add", w.keyFile("operator.pub"), "-family", "pointer,trust")
	w.must("trust", "remove", w.keyFile("old.pub"))
	signers := []string{"old.key", "operator.key"}
	if change.lost {
		signers = []string{"recovery.key"}
	}
	number := w.publishTrust(signers...)

	// On the other machine, too, which has yet to hear of the change.
	for _, operator := range operators {
		a := w.as(operator).sluice("", "update", "-file", web.name+"-1.tar.zst", "-key", w.keyFile("old.key"), "-yes")
		if a.status != exitConfig {
			w.Fatalf("want the old key refused, but for the %s %s", operator, a)
		}
	}
	// Until then a box would take what the old key signs.
	for _, label := range change.told {
		document := layout.Root(w.boxes[label].Root).TrustFile(setups.name, number)
		w.check(box.Until(w.Context(), label+" to accept the trust document", box.RollTime, func() (bool, error) {
			_, err := os.Stat(document)
			return err == nil, err
		}))
	}
}

// checkReaders checks whose key can read the secret: only such a key can encrypt it again.
func (p *player) checkReaders(want expectation) {
	for operator, reads := range want.readers {
		wanted := exitConfig
		if reads {
			wanted = 0
		}
		if a := p.as(operator).sluice("", "set", "-again", "-plan"); a.status != wanted {
			p.Fatalf("want exit status %d, but for the %s %s", wanted, operator, a)
		}
	}
}

// forget has one operator forget a box, and the other one accept it again.
func (p *player) forget(s *step) {
	label, other := s.forgotten, p.as(s.operator.other())
	forgotten := report[struct {
		Box     bool     `json:"box"`
		Secrets []string `json:"secrets"`
	}](p.world, "forget", label, "-yes")
	var secrets []string
	if len(s.want.readers) > 0 {
		secrets = []string{secretKey(mail)}
	}
	if !forgotten.Box || !slices.Equal(forgotten.Secrets, secrets) {
		p.Fatalf("forget says %+v, want a box that could read %q", forgotten, secrets)
	}

	// fetch reports when it starts.
	p.shell(label, "systemctl reset-failed sluice-fetch && systemctl restart sluice-fetch")
	other.awaitRows(label, "not to be believed", func(r row) bool { return r.Reason.List().Has(reason.BadSignature) })
	revoked := p.heartbeatKey(label)
	p.shell(label, "/srv/sluice enroll /srv/deployment.json")
	if p.heartbeatKey(label) == revoked {
		p.Fatalf("%s goes on with the key that was forgotten", label)
	}
	other.awaitRows(label, "to be new", func(r row) bool { return r.New && r.Component != "" })
	other.accept()
}

func (w *world) heartbeatKey(label string) string {
	key, err := os.ReadFile(filepath.Join(w.boxes[label].Root, "etc/sluice/identity/heartbeat.key"))
	w.check(err)
	return string(key)
}

// awaitRows waits until status has rows of a box, and all of them fit.
func (w *world) awaitRows(label, what string, fits func(row) bool) {
	w.Helper()
	w.check(box.Until(w.Context(), label+" "+what, box.RollTime, func() (bool, error) {
		rows := slices.DeleteFunc(w.status(), func(r row) bool { return r.Label != label })
		all := len(rows) > 0 && !slices.ContainsFunc(rows, func(r row) bool { return !fits(r) })
		return all, fmt.Errorf("status has %+v", rows)
	}))
}
